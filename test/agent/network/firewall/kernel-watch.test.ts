// Tests which output lines of the kernel monitors (links and nftables rules) trigger a check of the firewall.

import { expect, onTestFinished, test } from "vitest";
import { createSystemClock } from "#system/clock.ts";
import { ForeignEdits } from "#workers/agent/network/firewall/foreign-edits.ts";
import { BRIDGE_MONITOR, KernelWatch, ruleMonitor } from "#workers/agent/network/firewall/kernel-watch.ts";
import { MonitorPrograms } from "#workers/agent/network/firewall/monitor-programs.ts";
import { ROUTING_DELETIONS, TABLE_DELETIONS } from "#workers/agent/network/mesh/deletion-watch.ts";

test("a new network interface triggers a firewall check only if it is davit's bridge or one of that bridge's ports", () => {
  const lines = [
    "17: veth7320719@NONE: <BROADCAST,MULTICAST> mtu 1500 qdisc noop state DOWN group default ",
    "    link/ether f6:bd:40:d3:98:4d brd ff:ff:ff:ff:ff:ff",
    "18: veth68159c8@if17: <BROADCAST,MULTICAST,UP,LOWER_UP> mtu 1420 master davit0 state UP ",
    "19: veth68159c9@if17: <BROADCAST,MULTICAST,UP,LOWER_UP> mtu 1420 master docker0 state UP ",
    "Deleted 18: veth68159c8@NONE: <BROADCAST,MULTICAST> mtu 1420 master davit0 state DOWN ",
    "4: davit0: <BROADCAST,MULTICAST,UP,LOWER_UP> mtu 1420 qdisc noqueue state UP group default ",
  ];
  expect(lines.map(BRIDGE_MONITOR.isRelevant)).toEqual([false, false, true, false, false, true]);
});

test("deleting davit's bridge triggers a check, and so does switching forwarding off on an interface", () => {
  expect(BRIDGE_MONITOR.isRelevant("Deleted 4: davit0: <BROADCAST,MULTICAST> mtu 1420 state DOWN ")).toBe(true);
  const lines = ["inet eth0 forwarding off ", "inet veth1 forwarding on rp_filter off mc_forwarding off "];
  expect(lines.map(ROUTING_DELETIONS.isRelevant)).toEqual([true, false]);
});

test("deleting an nftables table or a rule in Docker's chain triggers a firewall check, but adding a set element does not", () => {
  const lines = [
    "delete table ip davit",
    "delete rule ip filter DOCKER handle 7",
    "add element ip davit x { 10.0.0.1 }",
  ];
  expect(lines.map(ruleMonitor(new ForeignEdits()).isRelevant)).toEqual([true, true, false]);
});

test("the mesh is checked when its nftables table is deleted or events are lost, but not after other changes", () => {
  const lines = [
    "delete table ip davit_mesh",
    "# ERROR: We lost some netlink events!",
    "delete table ip davit",
    "delete rule ip davit_mesh tunnel_guard handle 4",
  ];
  expect(lines.map(TABLE_DELETIONS.isRelevant)).toEqual([true, true, false, false]);
  expect(TABLE_DELETIONS.argv).toEqual(ruleMonitor(new ForeignEdits()).argv);
});

const DELETION = "delete rule ip davit forward handle 7";
test.each([
  ["another program deletes a rule of davit", [DELETION], true],
  ["another program adds an element to davit's bridge table", ["add element bridge davit x { 10.0.0.1 }"], true],
  ["the agent deletes a rule", [DELETION, "add table ip davit_marker", "delete table ip davit_marker"], false],
  ["events of the transaction were lost", ["# ERROR: We lost some netlink events!", DELETION], false],
  ["another program edits its own table", ["delete rule ip davits forward handle 7"], false],
])("if %s, the transaction %j triggers a reload: %s", (_, lines, isForeign) => {
  const edits = new ForeignEdits();
  const { isRelevant } = ruleMonitor(edits);
  const end = "# new generation 85 by process 3839 (nft)";
  expect([...lines, end].filter(isRelevant)).toEqual(isForeign ? [end] : []);
  expect([DELETION, end].filter(isRelevant)).toEqual([end]);
  expect(edits.count).toBe(isForeign ? 2 : 1);
});

test("every change to another program's rules is counted, but a change inside davit's own tables is not", () => {
  const foreign = ["add rule inet filter forward drop", "add table ip davit", "add chain ip davits forward"];
  const own = [
    "add element ip davit x { 10.0.0.1 }",
    "delete rule ip davit_mesh tunnel_guard handle 4",
    "delete table ip davit_marker",
    "# new generation 85 by process 3839 (nft)",
  ];
  expect([...foreign, ...own].filter((line) => ruleMonitor(new ForeignEdits()).isCounted?.(line))).toEqual(foreign);
});

test("the firewall is checked when the kernel's network rules change, and again when the process that watches them exits and is restarted", async () => {
  let looks = 0;
  const { promise, resolve } = Promise.withResolvers<void>();
  const monitor = { argv: ["echo", "change"], isRelevant: (line: string) => line === "change" } as const;
  const watch = new KernelWatch(monitor, createSystemClock(), () => {
    if (++looks === 2) resolve();
  });
  watch.start();
  await promise;
  watch.close();
  expect(looks).toBe(2);
});

test("a monitor that keeps failing without output is restarted after longer and longer delays", async () => {
  const delays: number[] = [];
  const { promise, resolve } = Promise.withResolvers<void>();
  const clock = createSystemClock();
  const after: typeof clock.after = (delayMs, run) => (delays.push(delayMs), clock.after(0, run));
  const monitor = { argv: ["false"], isRelevant: () => false } as const;
  const watch = new KernelWatch(monitor, { ...clock, after }, () => {
    if (delays.length === 3) resolve();
  });
  watch.start();
  await promise;
  watch.close();
  expect(delays).toEqual([1_000, 2_000, 4_000]);
});

test("watchers of the same command read one process, which runs on when one of them is closed", async () => {
  const programs = new MonitorPrograms();
  const watchProcessId = () => {
    const { promise, resolve } = Promise.withResolvers<string>();
    const monitor = { argv: ["sh", "-c", "echo $$"], isRelevant: (line: string) => (resolve(line), false) } as const;
    const watch = new KernelWatch(monitor, createSystemClock(), () => undefined, programs);
    watch.start();
    onTestFinished(() => watch.close());
    return { watch, processId: promise };
  };
  const [closed, first, second] = [watchProcessId(), watchProcessId(), watchProcessId()];
  closed.watch.close();
  expect(await first.processId).toBe(await second.processId);
});
