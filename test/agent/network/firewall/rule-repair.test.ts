// Tests that the firewall controller restores the rules and bridge settings that other programs remove.

import { beforeEach, describe, expect, test } from "vitest";
import { type FakeClock, settle } from "#test/fakes/fake-clock.ts";
import type { BridgePortHost } from "#workers/agent/network/firewall/anti-spoofing.ts";
import type { FirewallController } from "#workers/agent/network/firewall/firewall-controller.ts";
import { createFirewall, type FakeHost, viewWith } from "./fake-firewall.ts";
import { viewOf } from "./views.ts";

/** State of the fake bridge, which starts without ports, and the anti-spoofing rules loaded so far. */
let portLoads: string[] = [];
let ports: ReadonlyMap<string, number> = new Map();
let members: BridgePortHost["connectedContainers"];
const portHost: BridgePortHost = {
  ports: () => Promise.resolve(ports),
  connectedContainers: () => members(),
  hostInterfaceIndex: () => Promise.resolve(undefined),
  loadRules: (rules) => {
    portLoads.push(rules);
    return Promise.resolve(undefined);
  },
};

let host: FakeHost;
let clock: FakeClock;
let part: FirewallController;
let warnings: readonly string[];
let bridgeRepair: ReturnType<typeof createFirewall>["bridgeRepair"];

beforeEach(() => {
  portLoads = [];
  ports = new Map();
  members = () => Promise.resolve([]);
  ({ host, clock, part, warnings, bridgeRepair } = createFirewall({ portHost }));
});

describe("repair of rules and settings that other programs remove", () => {
  test("the firewall restores its table when another program deletes it", async () => {
    await part.apply(viewWith("10.210.1.10"));
    await clock.advance(2_000);
    host.isThere = false;
    host.onChange();
    await clock.advance(0);
    expect(host.isThere).toBe(true);
    expect(host.loads[1]).toBe(host.loads[0]);
  });

  test("the firewall loads both of its tables again, once, when another program edits one", async () => {
    await part.apply(viewWith("10.210.1.10"));
    await clock.advance(2_000);
    host.ruleWatcher.foreignEditCount += 1;
    for (let event = 0; event < 2; event++) {
      host.onChange();
      await settle();
      await clock.advance(3_000);
    }
    expect([host.loads, portLoads.length]).toEqual([[host.loads[0], host.loads[0]], 2]);
  });

  test("when davit's nftables table is deleted right after loading, the firewall restores it after a delay and ignores events caused by its own changes", async () => {
    await part.apply(viewWith("10.210.1.10"));
    host.isThere = false;
    host.onChange();
    await clock.advance(0);
    expect(host.isThere).toBe(false);
    await clock.advance(2_000);
    expect(host.isThere).toBe(true);
  });

  test("the next firewall update restores a deleted nftables table and Docker rule, even without a configuration change or a kernel event", async () => {
    await part.apply(viewWith("10.210.1.10"));
    host.isThere = false;
    host.chain = "-N DOCKER-USER\n";
    await clock.advance(10_000);
    await part.apply(viewWith("10.210.1.10"));
    expect(host.isThere).toBe(true);
    expect(host.chain).toContain("0x20000");
  });

  test("a deleted rule in Docker's chain is restored without reloading davit's table", async () => {
    await part.apply(viewWith("10.210.1.10"));
    await clock.advance(2_000);
    host.chain = "-N DOCKER-USER\n";
    host.onChange();
    await clock.advance(0);
    expect(host.chain).toContain("0x20000");
    expect(host.loads).toHaveLength(1);
  });

  test("when davit's bridge is recreated, the firewall configures it again as soon as the kernel reports the new bridge", async () => {
    host.bridgeNumber = undefined;
    await part.apply(viewWith("10.210.1.10"));
    expect(host.done).toEqual(["prepare links"]);
    host.done.length = 0;
    host.bridgeNumber = "6";
    host.onBridge();
    await clock.advance(0);
    expect(host.done).toEqual(["prepare bridge 6"]);
    host.bridgeNumber = "7";
    host.onBridge();
    await clock.advance(0);
    expect(host.done).toEqual(["prepare bridge 6", "prepare bridge 7"]);
  });

  test("a deleted anti-spoofing table is restored without reloading the main table", async () => {
    await part.apply(viewWith("10.210.1.10"));
    await clock.advance(500);
    expect(portLoads).toHaveLength(1);
    host.arePortsThere = false;
    await clock.advance(5_000);
    host.onChange();
    await settle();
    await clock.advance(500);
    expect([portLoads.length, host.loads.length]).toEqual([2, 1]);
  });

  test("when another program sets davit's bridge down, the agent sets it up again and logs a warning", async () => {
    await part.apply(viewWith("10.210.1.10"));
    host.isBridgeUp = false;
    host.onBridge();
    await clock.advance(0);
    expect(host.isBridgeUp).toBe(true);
    expect(warnings.at(-1)).toContain("set the bridge davit0 down");
  });

  test("after a repair of the bridge, the firewall configures it again and reports a remaining fault at once", async () => {
    let rechecks = 0;
    part.watch(() => rechecks++);
    await part.apply(viewWith("10.210.1.10"));
    Object.assign(bridgeRepair, { fault: "the bridge was deleted", reconcile: () => Promise.resolve(true) });
    host.onBridge();
    await settle();
    expect(host.done).toEqual(["prepare bridge 5", "prepare bridge 5"]);
    expect([rechecks, part.fatalError]).toEqual([1, "the bridge was deleted"]);
  });

  test("forwarding is switched on again for davit's own interfaces, reported for those with the node's traffic, and left alone for others", async () => {
    host.linksWithoutForwarding = new Set(["davit0", "davit-wg", "wlan0", "eth2"]);
    await part.apply(viewOf([]));
    expect([[...host.linksWithoutForwarding], part.fatalError]).toEqual([["wlan0", "eth2"], undefined]);
    host.linksWithoutForwarding = new Set(["eth0", "eth1.7"]);
    await part.apply(viewOf([]));
    expect(host.linksWithoutForwarding.size).toBe(2);
    expect(part.fatalError).toContain("`sysctl -w net.ipv4.conf.eth0.forwarding=1 net.ipv4.conf.eth1/7.forwarding=1`");
    host.linksWithoutForwarding.clear();
    await part.apply(viewOf([]));
    expect(part.fatalError).toBeUndefined();
  });

  test("a new bridge port gets hairpin mode immediately, or within 30 seconds if the kernel event is missed", async () => {
    await part.apply(viewWith("10.210.1.10"));
    await clock.advance(120_000);
    host.portsWithoutHairpin = 1;
    host.onBridge();
    await clock.advance(0);
    expect(host.portsWithoutHairpin).toBe(0);
    await clock.advance(120_000);
    host.portsWithoutHairpin = 1;
    await clock.advance(30_000);
    expect(host.portsWithoutHairpin).toBe(0);
  });

  test("when a bridge port's container is unknown, the firewall asks Docker for it twice a second, and stops when the port disappears", async () => {
    let questions = 0;
    members = async () => {
      questions++;
      return [];
    };
    ports = new Map([["veth1a", 12]]);
    await part.apply(viewWith("10.210.1.10"));
    await clock.advance(10_000);
    expect(questions).toBe(20);
    ports = new Map();
    await clock.advance(600_000);
    expect(questions).toBe(20);
  });
});
