// Tests how the firewall controller applies a network view to a host, and removes its rules again.

import { beforeEach, describe, expect, test } from "vitest";
import type { FakeClock } from "#test/fakes/fake-clock.ts";
import type { FirewallController } from "#workers/agent/network/firewall/firewall-controller.ts";
import { planFirewall } from "#workers/agent/network/firewall/plan-firewall.ts";
import { renderRuleset } from "#workers/agent/network/firewall/ruleset.ts";
import { createFirewall, type FakeHost, viewWith } from "./fake-firewall.ts";
import { FACTS } from "./views.ts";

let host: FakeHost;
let clock: FakeClock;
let part: FirewallController;
let warnings: readonly string[];

beforeEach(() => {
  ({ host, clock, part, warnings } = createFirewall());
});

describe("applying a network view", () => {
  test("the firewall loads its whole nftables table first, then only differences, and nothing if the configuration is unchanged", async () => {
    const view = viewWith("10.210.1.10");
    await part.apply(view);
    expect(host.loads).toEqual([renderRuleset(planFirewall(view, FACTS))]);
    await part.apply(structuredClone(view));
    expect(host.loads).toHaveLength(1);
    await part.apply(viewWith("10.210.1.10", "10.210.2.10"));
    expect(host.loads[1]).toContain("add element ip davit network.front { 10.210.2.10 }");
    expect(host.loads[1]).not.toContain("delete table");
  });

  test("the firewall reloads the whole table when nft rejects an incremental update", async () => {
    await part.apply(viewWith("10.210.1.10"));
    host.isThere = false;
    const view = viewWith("10.210.1.10", "10.210.2.10");
    await part.apply(view);
    expect(host.loads.slice(2)).toEqual([renderRuleset(planFirewall(view, FACTS))]);
  });

  test("the firewall adds its accept rule to Docker's chain only once", async () => {
    await part.apply(viewWith("10.210.1.10"));
    await part.apply(viewWith("10.210.2.10"));
    expect(host.chain.match(/0x20000/g)).toHaveLength(2);
  });

  test("a firewall update fails on a bridge created by an older Docker, and succeeds after the bridge is recreated", async () => {
    host.bridgeChain = 'counter drop comment "UNPUBLISHED PORT DROP"';
    await expect(part.apply(viewWith("10.210.1.10"))).rejects.toThrow("an older Docker created the network davit0");
    host.bridgeChain = 'counter accept comment "UNPROTECTED"';
    await part.apply(viewWith("10.210.1.10"));
  });

  test("the firewall fails without loading rules when bridged packets bypass netfilter", async () => {
    host.isBridged = false;
    await expect(part.apply(viewWith("10.210.1.10"))).rejects.toThrow("bridge-nf-call-iptables");
    expect(host.loads).toEqual([]);
  });

  test("after a firewall update fails, the next update is still applied", async () => {
    const { node } = viewWith();
    await expect(
      part.apply({ ...viewWith(), node: { ...node, nodeId: "other" as typeof node.nodeId } }),
    ).rejects.toThrow("routes do not include node n1 yet");
    await part.apply(viewWith("10.210.1.10"));
    expect(host.isThere).toBe(true);
  });
});

test("when a node leaves the cluster, the firewall removes its nftables table, Docker rule and bridge settings, and stops restoring them", async () => {
  await part.apply(viewWith("10.210.1.10"));
  await part.remove();
  expect([host.isThere, host.chain, host.done.at(-1)]).toEqual([false, "-N DOCKER-USER\n", "forget bridge"]);
  host.onChange();
  await clock.advance(10_000);
  expect(host.isThere).toBe(false);
  await part.remove();
  expect(warnings).toEqual([]);
});

test("when the conntrack timeouts for closed connections cannot be shortened, the firewall warns once and still applies its rules", async () => {
  host.timeoutFault = "EROFS: read-only file system";
  await part.apply(viewWith("10.210.1.10"));
  await part.apply(viewWith("10.210.1.11"));
  expect(host.isThere).toBe(true);
  expect(warnings).toEqual([expect.stringMatching(/^closed connections are kept for too long.* EROFS/)]);
});
