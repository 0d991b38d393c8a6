// Tests the anti-spoofing rules, which bind each bridge port to its container's MAC and IP address, and when ports are
// added to them.

import { readFileSync } from "node:fs";
import { join } from "node:path";
import { beforeEach, describe, expect, test } from "vitest";
import type { NetworkMember } from "#ports/container-engine.ts";
import type { Log } from "#ports/log.ts";
import { planAntiSpoofing, type BridgePort } from "#workers/agent/network/firewall/anti-spoofing-rules.ts";
import { AntiSpoofing, type BridgePortHost } from "#workers/agent/network/firewall/anti-spoofing.ts";
import { parsePeerIndex } from "#workers/agent/network/firewall/linux-bridge-ports.ts";
import { renderRuleset } from "#workers/agent/network/firewall/ruleset.ts";

const FIRST: BridgePort = {
  containerId: "c1",
  interfaceName: "veth1a",
  index: 12,
  address: "10.210.1.10",
  mac: "02:42:0a:d2:01:0a",
};
const SECOND: BridgePort = {
  containerId: "c2",
  interfaceName: "veth2b",
  index: 14,
  address: "10.210.1.11",
  mac: "02:42:0a:d2:01:0b",
};

/** Simulates containers attached to the bridge, and a Docker engine that lists them. */
class FakeHost implements BridgePortHost {
  readonly onBridge = new Map<string, number>();
  readonly links = new Map<string, number>();
  readonly asked: string[] = [];
  readonly loads: string[] = [];
  readonly identifiedContainers: string[] = [];
  known: NetworkMember[] = [];
  isEngineAway = false;
  isTableThere = false;
  refusal: string | undefined;

  attach({ containerId, interfaceName, index, address, mac }: BridgePort): void {
    this.onBridge.set(interfaceName, index);
    this.links.set(containerId, index);
    this.known.push({ containerId, address, mac });
  }
  detach({ containerId, interfaceName }: BridgePort): void {
    this.onBridge.delete(interfaceName);
    this.links.delete(containerId);
    this.known = this.known.filter((member) => member.containerId !== containerId);
  }
  ports = (): Promise<ReadonlyMap<string, number>> => Promise.resolve(new Map(this.onBridge));
  connectedContainers(): Promise<readonly NetworkMember[]> {
    this.asked.push("members");
    return this.isEngineAway ? Promise.reject(new Error("the engine does not answer")) : Promise.resolve(this.known);
  }
  hostInterfaceIndex(containerId: string): Promise<number | undefined> {
    this.asked.push(containerId);
    return Promise.resolve(this.links.get(containerId));
  }
  onPortIdentified(containerId: string): Promise<void> {
    this.identifiedContainers.push(containerId);
    return Promise.resolve();
  }
  loadRules(rules: string): Promise<string | undefined> {
    this.loads.push(rules);
    const isWhole = rules.includes("table bridge davit {");
    if (this.refusal !== undefined) return Promise.resolve(this.refusal);
    if (!isWhole && !this.isTableThere) return Promise.resolve("No such file or directory");
    this.isTableThere = true;
    return Promise.resolve(undefined);
  }
}

const warnings: string[] = [];
const log: Log = {
  debug: () => undefined,
  info: () => undefined,
  warn: (message) => void warnings.push(message),
  error: () => undefined,
  with: () => log,
};

let host: FakeHost;
let guard: AntiSpoofing;

beforeEach(() => {
  host = new FakeHost();
  warnings.length = 0;
  guard = new AntiSpoofing(host, log);
});

test("the anti-spoofing table matches its golden file", () => {
  const golden = readFileSync(join(import.meta.dirname, "../../../golden/port-rules.nft"), "utf8");
  expect(renderRuleset(planAntiSpoofing([SECOND, FIRST]))).toBe(golden);
});

describe("bridge ports", () => {
  test("a bridge port gets anti-spoofing rules once Docker identifies its container, and the agent does not ask Docker about that port again", async () => {
    host.attach(FIRST);
    await guard.reconcile();
    await guard.reconcile();
    expect(host.loads).toEqual([renderRuleset(planAntiSpoofing([FIRST]))]);
    expect(host.asked).toEqual(["members", "c1"]);
    expect(host.identifiedContainers).toEqual(["c1"]);
  });

  test("a new bridge port is added incrementally, without looking up the containers of known ports again", async () => {
    host.attach(FIRST);
    await guard.reconcile();
    host.attach(SECOND);
    await guard.reconcile();
    expect(host.loads[1]).toBe(
      [
        'add element bridge davit seats { "veth2b" }',
        'add element bridge davit links { "veth2b" . 02:42:0a:d2:01:0b }',
        'add element bridge davit addresses { "veth2b" . 10.210.1.11 }',
        "",
      ].join("\n"),
    );
    expect(host.asked).toEqual(["members", "c1", "members", "c2"]);
  });

  test("a bridge port with an unknown container gets no rules and is looked up on each check until it is identified", async () => {
    host.attach(FIRST);
    host.links.clear();
    await guard.reconcile();
    expect(host.loads).toEqual([renderRuleset(planAntiSpoofing([]))]);
    host.links.set("c1", 12);
    await guard.reconcile();
    expect(host.loads[1]).toContain('add element bridge davit seats { "veth1a" }');
  });

  test("a removed bridge port loses its rules, and a new port with the same name does not inherit them", async () => {
    host.attach(FIRST);
    await guard.reconcile();
    host.detach(FIRST);
    host.attach({ ...SECOND, interfaceName: FIRST.interfaceName });
    await guard.reconcile();
    expect(host.loads[1]).toContain('delete element bridge davit addresses { "veth1a" . 10.210.1.10 }');
    expect(host.loads[1]).toContain('add element bridge davit addresses { "veth1a" . 10.210.1.11 }');
    host.detach({ ...SECOND, interfaceName: FIRST.interfaceName });
    await guard.reconcile();
    expect(host.loads[2]).toContain('delete element bridge davit seats { "veth1a" }');
  });
});

describe("anti-spoofing failures", () => {
  test("during a Docker outage, the agent keeps the existing anti-spoofing rules and logs one error, which clears when Docker is back", async () => {
    host.attach(FIRST);
    await guard.reconcile();
    host.isEngineAway = true;
    host.attach(SECOND);
    await guard.reconcile();
    await guard.reconcile();
    const trouble = "cannot stop containers from using each other's addresses: the engine does not answer";
    expect([guard.error, warnings, host.loads.length]).toEqual([trouble, [trouble], 1]);
    host.isEngineAway = false;
    await guard.reconcile();
    expect([guard.error, host.loads.length]).toEqual([undefined, 2]);
  });

  test("anti-spoofing reports an error when the kernel does not support bridge tables, and retries", async () => {
    host.refusal = "Operation not supported";
    await guard.reconcile();
    expect(guard.error).toContain("Operation not supported");
    host.refusal = undefined;
    await guard.reconcile();
    expect([guard.error, host.isTableThere]).toEqual([undefined, true]);
  });

  test("a deleted anti-spoofing table is recreated with all known ports, even if no port has changed", async () => {
    host.attach(FIRST);
    await guard.reconcile();
    host.isTableThere = false;
    guard.invalidate();
    await guard.reconcile();
    expect(host.loads.at(-1)).toBe(renderRuleset(planAntiSpoofing([FIRST])));
    expect(host.asked).toEqual(["members", "c1"]);
  });
});

test("the peer index of a container's veth interface is parsed from the output of ip", () => {
  expect(parsePeerIndex("12: eth0@if13: <BROADCAST,MULTICAST,UP,LOWER_UP> mtu 1420 qdisc noqueue state UP")).toBe(13);
  expect(parsePeerIndex("2: eth0: <BROADCAST,MULTICAST,UP,LOWER_UP> mtu 1500 qdisc noqueue state UP")).toBeUndefined();
  expect(parsePeerIndex("")).toBeUndefined();
});
