// Tests where a node sends connections in a cluster with several sites, and what it accepts from edge nodes. In the
// mesh of these tests n1 to n3 are the main site, n4 and n5 a shop, and n6 a farm.

import { expect, test } from "vitest";
import { asId } from "#core/base/ids.ts";
import type { ServiceRoutes } from "#core/model/network/routes.ts";
import type { NetworkView } from "#ports/node-network.ts";
import { preferOwnSite } from "#workers/agent/network/base/site-preference.ts";
import { renderResolvConf } from "#workers/agent/network/dns/resolv-conf.ts";
import { Zone } from "#workers/agent/network/dns/zone.ts";
import { planFirewall } from "#workers/agent/network/firewall/plan-firewall.ts";
import { renderRuleset } from "#workers/agent/network/firewall/ruleset.ts";
import { proxyConfig } from "#workers/agent/network/ingress/config/proxy-config.ts";
import { planServers } from "#workers/agent/network/ingress/plan-servers.ts";
import { meshWithSites } from "../network-fixtures.ts";
import { endpoint, FACTS, inNetworks, service, taskAt, viewOf } from "./views.ts";

const [IN_MAIN, IN_SHOP] = ["10.210.2.10", "10.210.5.10"];

function viewAt(number: number, ...services: readonly ServiceRoutes[]): NetworkView {
  const view = viewOf(services, { mesh: meshWithSites() });
  const node = { ...view.node, nodeId: asId<"node">(`n${number}`), subnet: `10.210.${number}.0/24` };
  const route = { kind: "ingress", serviceId: asId<"service">("s1"), name: "web", maintenance: false } as const;
  return preferOwnSite({
    ...view,
    node,
    ingress: [{ ...route, routes: [{ host: "web.example", path: "/", port: 80, tls: "off" }] }],
  });
}

/** Returns the tasks to which a node sends connections of each kind. */
function targetsAt(number: number, endpoints: ServiceRoutes["endpoints"]) {
  const web = service(1, "web", endpoints, { ports: [{ published: 8_000, target: 80, protocol: "tcp" }] });
  const view = viewAt(number, web);
  const { chains } = planFirewall(view, FACTS);
  const addressesIn = (name: string) => (chains.get(name)?.rules ?? []).join().match(/10\.210\.\d\.\d+/g) ?? [];
  const { address: _address, ...withoutAddress } = web;
  const zone = new Zone(viewAt(number, withoutAddress), (items) => items);
  const resolve = (name: string) => {
    const answer = zone.answer({ kind: "host", cacheScope: "" }, name, "A");
    return answer.kind === "found" ? answer.records.map((record) => ("address" in record ? record.address : "")) : [];
  };
  return {
    serviceAddress: addressesIn("service.shop_web.s1"),
    dns: resolve("web"),
    allTasks: resolve("tasks.web"),
    publishedPort: addressesIn("tcp.8000"),
    ingress: proxyConfig(view).routes.flatMap(({ servers }) => servers.map(({ address }) => address)),
  };
}

function everywhere(...addresses: readonly string[]) {
  return { serviceAddress: addresses, dns: addresses, publishedPort: addresses, ingress: addresses };
}

test("connections stay in the caller's site if it has a ready task, and tasks.NAME lists all sites", () => {
  const endpoints = [endpoint(IN_MAIN), endpoint(IN_SHOP)];
  expect(targetsAt(1, endpoints)).toEqual({ ...everywhere(IN_MAIN), allTasks: [IN_MAIN, IN_SHOP] });
  expect(targetsAt(4, endpoints)).toMatchObject(everywhere(IN_SHOP));
});

test("the ingress switches health checks off for a task in another site, and on for one in its own", () => {
  const healthCommands = (address: string, isChecked: boolean) => {
    const servers = proxyConfig(viewAt(1, service(1, "web", [endpoint(address)]))).routes[0]?.servers ?? [];
    const slot = { name: "s1", address: "0.0.0.0", port: 1, weight: 1, isDisabled: true, secondsSinceChange: 0 };
    const [plan] = planServers(new Map([["b1", [{ ...slot, isChecked }]]]), () => servers);
    return plan?.enable.filter((command) => command.includes("health"));
  };
  expect([healthCommands(IN_SHOP, true), healthCommands(IN_SHOP, false)]).toEqual([["disable health b1/s1"], []]);
  expect([healthCommands(IN_MAIN, true), healthCommands(IN_MAIN, false)]).toEqual([[], ["enable health b1/s1"]]);
});

test("the main site uses an edge site's tasks while none of its own is ready", () => {
  expect(targetsAt(1, [endpoint(IN_MAIN, { standing: "waiting" }), endpoint(IN_SHOP)])).toMatchObject(
    everywhere(IN_SHOP),
  );
});

test("an edge site's tasks use other sites while none of its own is ready, but its ports and ingress do not", () => {
  expect(targetsAt(4, [endpoint(IN_MAIN), endpoint(IN_SHOP, { standing: "waiting" })])).toMatchObject({
    ...everywhere(IN_MAIN),
    publishedPort: [],
    ingress: [],
  });
});

test("a container's second resolver is in its own site", () => {
  const servers = (nodeId: string) => renderResolvConf(taskAt(""), meshWithSites(), nodeId).match(/10\.210\.\d\.1/g);
  expect(servers("n3")).toEqual(["10.210.3.1", "10.210.1.1"]);
  expect(servers("n6")).toEqual(["10.210.6.1"]);
});

test("a node trusts the hosts of the main site and of its own site, and no others", () => {
  const trusted = (number: number) =>
    [...(planFirewall(viewAt(number), FACTS).sets.get("nodes")?.elements.keys() ?? [])]
      .flatMap((address) => /^10\.210\.0\.(\d)$/.exec(address)?.[1] ?? [])
      .join(" ");
  expect([trusted(3), trusted(4), trusted(6)]).toEqual(["1 2 3", "1 2 3 4 5", "1 2 3 6"]);
});

test("an edge node's host may reach a sleeping service only at the ports that one of its tasks may call", () => {
  const policy = [{ from: asId<"service">("s2"), ports: [{ port: 80, protocol: "tcp" }] }] as const;
  const view = viewAt(
    2,
    service(1, "api", [endpoint(IN_MAIN)], { waking: [80, 81], policy }),
    service(2, "till", [endpoint(IN_SHOP)]),
    service(3, "pump", [endpoint("10.210.6.10")]),
    service(4, "admin", [endpoint("10.210.2.11")], { waking: [80], networks: inNetworks("office") }),
  );
  expect(renderRuleset(planFirewall(view, FACTS)).match(/ip saddr \{.* tcp dport \d+ goto passed/g)).toEqual([
    "ip saddr { 10.210.0.5 } ip daddr { 10.210.2.10 } tcp dport 80 goto passed",
  ]);
});
