// Tests node leases on the coordinator: when a node is ready, silent or lost, and when failover is suspended.

import { describe, expect, test } from "vitest";
import { asId, type NodeId } from "#core/base/ids.ts";
import {
  heartbeatReceived,
  recordDisconnect,
  type LeaseTable,
  indirectProbeFailed,
  unresponsiveMsOf,
  startLeases,
  tickLeases,
} from "#core/lease/leases.ts";
import { HEARTBEAT_INTERVAL_MS, LEASE_MS } from "#core/model/nodes/lease.ts";
import type { Presence } from "#core/model/world.ts";

const [n1, n2, n3] = ["n1", "n2", "n3"].map((name) => asId<"node">(name)) as [NodeId, NodeId, NodeId];
const all = [n1, n2, n3];
const holders = all.map((id) => ({ id }));
const noNodes: ReadonlySet<NodeId> = new Set();

/**
 * Advances time in steps of 250 ms. The nodes in `alive` send a heartbeat every interval. Indirect probes fail
 * immediately.
 */
function run(
  table: LeaseTable,
  fromMs: number,
  forMs: number,
  alive: readonly NodeId[],
  dead = noNodes,
): { table: LeaseTable; presence: ReadonlyMap<NodeId, Presence> } {
  let now = table;
  let presence: ReadonlyMap<NodeId, Presence> = new Map();
  for (let atMs = fromMs; atMs <= fromMs + forMs; atMs += 250) {
    if ((atMs - fromMs) % HEARTBEAT_INTERVAL_MS === 0)
      for (const id of alive) now = heartbeatReceived(now, { id }, atMs);
    const tick = tickLeases(now, holders, dead, atMs);
    now = tick.table;
    presence = tick.presence;
    for (const id of tick.nodesToProbe) now = indirectProbeFailed(now, id);
  }
  return { table: now, presence };
}

describe("node leases on the coordinator", () => {
  test("a node that sends heartbeats is ready, and a node that never sent one is marked as not responding", () => {
    const { presence } = run(startLeases(holders, 0), 0, 4_000, [n1, n2]);
    expect([...presence]).toEqual([
      [n1, "ready"],
      [n2, "ready"],
      [n3, "silent"],
    ]);
  });

  test("before its first heartbeat, a node counts as connecting for only one lease period, even if more than half of the nodes are not responding", () => {
    const table = startLeases(holders, 0);
    heartbeatReceived(table, { id: n1 }, 100);
    const at = (bootMs: number) => tickLeases({ ...table, lastTickMs: bootMs }, holders, new Set([n3]), bootMs);
    expect([...at(200).connecting]).toEqual([n2]);
    expect([...at(LEASE_MS - 1).connecting]).toEqual([n2]);
    expect([...at(LEASE_MS).connecting]).toEqual([]);
    recordDisconnect(table, n1);
    expect(at(300).presence.get(n1)).toBe("silent");
    expect([...at(300).connecting]).toEqual([n2]);
  });

  test("a node is marked as lost only after its lease has expired and a probe through other nodes has failed", () => {
    const started = run(startLeases(holders, 0), 0, 4_000, all);
    const before = run(started.table, 4_250, LEASE_MS - 500, [n1, n2]);
    expect(before.presence.get(n3)).not.toBe("lost");
    const after = run(before.table, 4_250 + LEASE_MS - 250, 500, [n1, n2]);
    expect(after.presence.get(n3)).toBe("lost");
    expect(after.presence.get(n1)).toBe("ready");
  });

  test("while a probe through other nodes is pending, marking a node as lost is delayed, but only for a limited time", () => {
    let table = startLeases(holders, 0);
    const at = (ms: number): Presence | undefined => {
      for (const id of [n1, n2]) table = heartbeatReceived(table, { id }, ms);
      const tick = tickLeases(table, holders, noNodes, ms);
      table = tick.table;
      return tick.presence.get(n3);
    };
    for (let ms = 0; ms < LEASE_MS; ms += 500) at(ms);
    expect(at(LEASE_MS + 500)).toBe("silent");
    expect(at(LEASE_MS + 1_000)).toBe("lost");
  });

  test("an unresponsive node is probed once through other nodes before its lease expires", () => {
    const started = run(startLeases(holders, 0), 0, 4_000, all);
    let looks = 0;
    let { table } = started;
    for (let ms = 4_250; ms < 4_000 + LEASE_MS; ms += 250) {
      for (const id of [n1, n2]) table = heartbeatReceived(table, { id }, ms);
      const tick = tickLeases(table, holders, noNodes, ms);
      ({ table } = tick);
      if (tick.nodesToProbe.includes(n3)) looks += 1;
    }
    expect(looks).toBe(1);
  });

  test("when more than half of the nodes stop responding together, none is marked as lost, however long the outage lasts", () => {
    const started = run(startLeases(holders, 0), 0, 4_000, all);
    const { table, presence } = run(started.table, 4_250, 60_000, [n1]);
    expect(table.failoverSuspended).toBe(true);
    expect([presence.get(n2), presence.get(n3)]).toEqual(["silent", "silent"]);
  });

  test("when nodes stop responding less than one heartbeat interval apart, they count as failing together, so none is marked as lost", () => {
    let table = startLeases(holders, 0);
    table = heartbeatReceived(table, { id: n1 }, 100);
    table = heartbeatReceived(table, { id: n2 }, 1_000);
    table = heartbeatReceived(table, { id: n3 }, 2_000);
    for (let ms = 2_000; ms <= 30_000; ms += 250) {
      const tick = tickLeases(table, holders, noNodes, ms);
      ({ table } = tick);
      for (const id of tick.nodesToProbe) table = indirectProbeFailed(table, id);
      expect([...tick.presence.values()]).not.toContain("lost");
    }
  });

  test("when suspended failover resumes, every node that is still not responding gets a full lease period before it is marked as lost", () => {
    const started = run(startLeases(holders, 0), 0, 4_000, all);
    const shut = run(started.table, 4_250, 20_000, [n1]);
    const opened = run(shut.table, 24_500, LEASE_MS - 500, [n1, n2]);
    expect(opened.table.failoverSuspended).toBe(false);
    expect(opened.presence.get(n3)).toBe("silent");
    const later = run(opened.table, 24_500 + LEASE_MS - 250, 3_000, [n1, n2]);
    expect(later.presence.get(n3)).toBe("lost");
  });

  test("a node that is confirmed dead does not count as unresponsive, so it cannot cause failover to be suspended", () => {
    const started = run(startLeases(holders, 0), 0, 4_000, all);
    const { table, presence } = run(started.table, 4_250, 10_000, [n1], new Set([n3]));
    expect(table.failoverSuspended).toBe(false);
    expect(presence.get(n2)).toBe("lost");
  });

  test("when the coordinator stalls for longer than a heartbeat interval, every node's lease starts again, because heartbeats may have been missed", () => {
    const started = run(startLeases(holders, 0), 0, 4_000, all);
    const tick = tickLeases(started.table, holders, noNodes, 4_000 + 3_600_000);
    expect([...tick.presence.values()]).toEqual(["silent", "silent", "silent"]);
    expect(run(tick.table, 3_604_250, 2_000, all).presence.get(n2)).toBe("ready");
  });

  test("the time for which a node has not responded is exact between periodic checks, and excludes time in which the coordinator stalled", () => {
    const table = run(startLeases(holders, 0), 0, 10_000, [n1]).table;
    expect(unresponsiveMsOf(table, n2, 10_100, 250)).toBe(10_100);
    expect(unresponsiveMsOf(table, n2, 60_000, 250)).toBe(10_250);
    expect(unresponsiveMsOf(heartbeatReceived(table, { id: n2 }, 10_100), n2, 10_120, 250)).toBe(20);
  });

  test("when a node's connection to the coordinator closes, the node is immediately marked as not responding, but its lease does not expire early", () => {
    const started = run(startLeases(holders, 0), 0, 4_000, all);
    const tick = tickLeases(recordDisconnect(started.table, n2), holders, noNodes, 4_250);
    expect(tick.presence.get(n2)).toBe("silent");
  });
});
