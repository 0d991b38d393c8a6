// Tests how the agent restores a deleted bridge, against a fake kernel that applies its `ip` commands.

import { beforeEach, expect, test } from "vitest";
import type { EngineNetwork } from "#ports/container-engine.ts";
import type { Log } from "#ports/log.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import { BridgeRepair, type BridgeRepairHost } from "#workers/agent/network/firewall/bridge-repair.ts";

const NETWORK: EngineNetwork = {
  id: "davit0",
  subnet: "10.210.1.0/24",
  options: { "com.docker.network.driver.mtu": "1420" },
  members: [{ containerId: "web", address: "10.210.1.10", mac: "" }],
};

/** A host with davit's container `web` on `veth1`, and another program's container on `veth2`. */
class FakeHost implements BridgeRepairHost {
  index: string | undefined = "5";
  address: string | undefined = "10.210.1.1";
  attached = new Map([["veth1", 11]]);
  record: EngineNetwork | Error | undefined = NETWORK;
  failure: string | undefined;
  readonly commands: string[] = [];
  readonly flushed: string[] = [];
  questionsToDocker = 0;

  deleteBridge(): void {
    this.index = this.address = undefined;
    this.attached = new Map();
  }
  bridgeIndex = (): Promise<string | undefined> => Promise.resolve(this.index);
  isAddressMissing = (): boolean => this.index !== undefined && this.address === undefined;
  ports = (): Promise<ReadonlyMap<string, number>> => Promise.resolve(this.attached);
  hostInterfaceIndex = (id: string): Promise<number | undefined> => Promise.resolve(id === "web" ? 11 : undefined);
  interfaceNames = (): Promise<ReadonlyMap<number, string>> =>
    Promise.resolve(new Map([11, 12].map((index) => [index, `veth${index - 10}`])));
  flushNeighbours = (id: string): Promise<void> => Promise.resolve(void this.flushed.push(id));
  network(): Promise<EngineNetwork | undefined> {
    this.questionsToDocker++;
    return this.record instanceof Error ? Promise.reject(this.record) : Promise.resolve(this.record);
  }
  changeLinks(commands: readonly string[]): Promise<void> {
    if (this.failure !== undefined) return Promise.reject(new Error(this.failure));
    this.commands.push(...commands);
    if (commands.some((command) => command.startsWith("link add"))) this.index = "5";
    if (commands.some((command) => command.startsWith("address replace"))) this.address = "10.210.1.1";
    if (commands.includes("link set dev veth1 master davit0")) this.attached.set("veth1", 11);
    return Promise.resolve();
  }
}

const ignore = (): void => undefined;
const log: Log = { debug: ignore, info: ignore, warn: ignore, error: ignore, with: () => log };
let host: FakeHost;
let clock: FakeClock;
let repair: BridgeRepair;

beforeEach(() => {
  host = new FakeHost();
  clock = new FakeClock();
  repair = new BridgeRepair(host, clock, log);
});

test("a deleted bridge is created again with its index, MTU and address, and gets only the links of its own containers", async () => {
  await repair.reconcile();
  host.deleteBridge();
  expect(await repair.reconcile()).toBe(true);
  expect(host.commands).toEqual([
    "link add name davit0 index 5 mtu 1420 address 02:42:0a:d2:01:01 type bridge",
    "address replace 10.210.1.1/24 broadcast + dev davit0",
    "link set dev veth1 master davit0",
    "link set dev davit0 up",
  ]);
  expect(host.flushed).toEqual(["web"]);
  expect([await repair.reconcile(), repair.fault]).toEqual([false, undefined]);
});

test("a bridge that has lost its address gets it back", async () => {
  await repair.reconcile();
  host.address = undefined;
  expect(await repair.reconcile()).toBe(true);
  expect(host.commands).toEqual(["address replace 10.210.1.1/24 broadcast + dev davit0", "link set dev davit0 up"]);
  expect(await repair.reconcile()).toBe(false);
});

test("while the bridge stays the same, the agent changes nothing and asks Docker only once", async () => {
  for (let count = 0; count < 3; count++) await repair.reconcile();
  expect([host.questionsToDocker, host.commands]).toEqual([1, []]);
});

test("an agent that starts with a bridge without its containers' links attaches them", async () => {
  host.attached.clear();
  await repair.reconcile();
  expect([...host.attached.keys()]).toEqual(["veth1"]);
});

test("the bridge of a network without containers is restored after three seconds, unless Docker has removed the network", async () => {
  host.deleteBridge();
  for (const laterRecord of [undefined, { ...NETWORK, members: [] }]) {
    host.record = { ...NETWORK, members: [] };
    await repair.reconcile();
    expect(host.index).toBeUndefined();
    host.record = laterRecord;
    await clock.advance(3_000);
    await repair.reconcile();
    expect(host.index !== undefined).toBe(laterRecord !== undefined);
  }
});

test("a bridge that cannot be restored is a fault that names the cause and a command, until a later attempt succeeds", async () => {
  host.deleteBridge();
  host.failure = "Operation not permitted";
  await repair.reconcile();
  expect(repair.fault).toMatch(/davit0 or its address was deleted.*Operation not permitted.*systemctl restart docker/);
  host.failure = undefined;
  expect([await repair.reconcile(), repair.fault, host.index]).toEqual([true, undefined, "5"]);
});

test("a bridge that is deleted while Docker does not answer is restored when Docker answers again", async () => {
  host.deleteBridge();
  host.record = new Error("timeout");
  expect([await repair.reconcile(), repair.fault]).toEqual([false, undefined]);
  host.record = NETWORK;
  await repair.reconcile();
  expect(host.index).toBe("5");
});
