// Tests when the ingress proxy listens on IPv6, against an in-memory proxy.

import { expect, test } from "vitest";
import type { IngressSpec } from "#core/model/network/ingress.ts";
import { viewOf } from "../firewall/views.ts";
import { endpoint, IngressHost, route, view } from "./controller-fixture.ts";

function viewWith(isIpv6On: boolean, more: Partial<IngressSpec> = {}) {
  const web = { routes: [route("a.test", more)], endpoints: [endpoint("10.210.1.2")] };
  return view({ web }, { mesh: { ...viewOf([]).mesh, ...(isIpv6On ? { ipv6: true } : {}) } });
}

function ipv6Binds({ files }: IngressHost): readonly string[] {
  return files.texts.get("haproxy.cfg")?.match(/:::\d+ v6only/g) ?? [];
}

test.each([{}, { protocol: "tcp" }] as const)(
  "the proxy with the route options %o opens and closes its IPv6 ports without waiting for the next reload",
  async (options) => {
    const host = new IngressHost();
    const controller = host.newController();
    await controller.apply(viewWith(false, options));
    expect(ipv6Binds(host)).toEqual([]);
    await controller.apply(viewWith(true, options));
    expect([ipv6Binds(host), host.proxy.reloads]).toEqual([[":::80 v6only", ":::443 v6only"], 1]);
    await controller.apply(viewWith(false, options));
    expect([ipv6Binds(host), host.proxy.reloads, controller.reportedProblem]).toEqual([[], 2, undefined]);
  },
);

test("on a host without IPv6, the proxy's configuration is the same with IPv6 on and off", async () => {
  const host = new IngressHost();
  host.isIpv6Available = false;
  const controller = host.newController();
  await controller.apply(viewWith(false));
  const before = host.files.texts.get("haproxy.cfg");
  await controller.apply(viewWith(true));
  expect(host.files.texts.get("haproxy.cfg")).toBe(before);
  expect([host.proxy.reloads, controller.reportedProblem]).toEqual([0, undefined]);
});

test("while another program has port 80 on IPv6, the proxy stays on IPv4 and the node names that program", async () => {
  const host = new IngressHost();
  const controller = host.newController();
  await controller.apply(viewWith(false));
  host.ipv6Owners = { "80/tcp": "nginx (pid 7)" };
  await controller.apply(viewWith(true));
  expect(controller.reportedProblem).toContain("not served over IPv6 on this node: port 80 is taken by nginx (pid 7)");
  expect([ipv6Binds(host), controller.fatalError]).toEqual([[], undefined]);
  host.ipv6Owners = {};
  await controller.apply(viewWith(true));
  expect(ipv6Binds(host)).toHaveLength(2);
});

test("a restarted agent does not take its own proxy's IPv6 ports for those of another program", async () => {
  const host = new IngressHost();
  await host.newController().apply(viewWith(true));
  host.ipv6Owners = { "80/tcp": "haproxy (pid 7)" };
  const controller = host.newController();
  await controller.apply(viewWith(true));
  expect([ipv6Binds(host).length, host.proxy.reloads, controller.reportedProblem]).toEqual([2, 0, undefined]);
});
