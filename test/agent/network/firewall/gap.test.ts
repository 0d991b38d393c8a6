// Tests which connections wait while a service's last task is replaced, and for how long.

import { expect, test } from "vitest";
import type { Endpoint } from "#core/model/network/routes.ts";
import { planServiceChains } from "#workers/agent/network/firewall/service-chains.ts";
import { createFirewall } from "./fake-firewall.ts";
import { endpoint, service, viewOf } from "./views.ts";

const DROP = "tcp flags syn / syn,ack drop";
const OLD = endpoint("10.210.1.10");
const NEW = endpoint("10.210.1.11", { standing: "waiting" });
const CALLERS = [endpoint("10.210.2.10"), endpoint("10.210.2.11", { standing: "waiting" })];

function viewWith(...endpoints: readonly Endpoint[]) {
  const ports = (["tcp", "udp"] as const).map((protocol) => ({ published: 53, target: 53, protocol }));
  return viewOf([
    service(1, "dns", endpoints, { ports, gap: { stoppingTaskIds: [OLD.taskId] } }),
    service(2, "web", CALLERS),
  ]);
}

function rulesOf(chain: string, ...endpoints: readonly Endpoint[]): readonly string[] | undefined {
  return planServiceChains(viewWith(...endpoints)).chains.get(chain)?.rules;
}

test("while the old task stops, only its own service's TCP connections and all UDP reach it", () => {
  expect(rulesOf("service.shop_dns.s1", OLD, NEW)?.slice(1)).toEqual([
    `ip saddr != { 10.210.1.10, 10.210.1.11 } ${DROP}`,
    "dnat to 10.210.1.10",
  ]);
  expect(rulesOf("tcp.53", OLD, NEW)).toEqual([DROP]);
  expect(rulesOf("udp.53", OLD, NEW)?.at(-1)).toContain("10.210.1.10:53");
});

test("the ready tasks of the stack wait for a starting task, and the unready ones reach it", () => {
  expect(rulesOf("service.shop_dns.s1", NEW)?.slice(1)).toEqual([
    `ip saddr != { 10.210.1.11, 10.210.2.11 } ${DROP}`,
    "ip saddr != @stack.shop return",
    "dnat to 10.210.1.11",
  ]);
});

test("without any task, connections from the service's networks wait, and others are refused", () => {
  expect(rulesOf("service.shop_dns.s1")).toEqual(['iifname "davit0" ip saddr != @network.front return', DROP]);
  expect([rulesOf("tcp.53"), rulesOf("udp.53")]).toEqual([[DROP], undefined]);
});

test("nothing waits once the node knows that the new task is ready", () => {
  const { chains } = planServiceChains(viewWith({ ...NEW, standing: "in" }));
  expect(JSON.stringify([...chains])).not.toContain("drop");
});

test("the wait ends after 30 s without any news, and the next gap has its own 30 s", async () => {
  const { host, clock, part } = createFirewall();
  await part.apply(viewWith(OLD));
  await clock.advance(20_000);
  await part.apply(viewWith(OLD, NEW));
  await clock.advance(9_900);
  expect(host.loads.at(-1)).toContain(DROP);
  await clock.advance(200);
  expect(host.loads.at(-1)).toContain("tcp.53 meta l4proto tcp dnat ip to 10.210.1.10:53");
  await part.apply(viewWith({ ...NEW, standing: "in" }));
  await part.apply(viewWith(OLD));
  expect(host.loads.at(-1)).toContain(DROP);
});
