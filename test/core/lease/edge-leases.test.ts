// Tests the leases of edge nodes on the coordinator: which outages they survive, when they are probed, and how a change
// of the lease takes effect.

import { describe, expect, test } from "vitest";
import { asId } from "#core/base/ids.ts";
import { withLease } from "#core/facts/nodes/sites.ts";
import { heartbeatReceived, type LeaseHolder, startLeases, steadyContactMsOf, tickLeases } from "#core/lease/leases.ts";
import { scaledTimeoutMs } from "#core/model/nodes/lease.ts";
import type { EdgeSettings } from "#core/model/records.ts";
import type { Presence } from "#core/model/world.ts";

const SHOP: EdgeSettings = { site: "shop", meshKey: "key" };
const MAIN_NODE: LeaseHolder = { id: asId("n1") };

/** One node of the main site, which always sends heartbeats, and two edge nodes. */
class Scene {
  pi: LeaseHolder;
  nowMs = 0;
  table;
  isAnswerOverdue = false;
  readonly probeTimesMs: number[] = [];

  constructor(edge: EdgeSettings = SHOP) {
    this.pi = { id: asId("pi1"), edge };
    this.table = startLeases(this.#holders, 0);
  }

  get #holders(): readonly LeaseHolder[] {
    return [MAIN_NODE, this.pi, { id: asId("pi2"), edge: SHOP }];
  }

  heartbeat(): this {
    heartbeatReceived(this.table, this.pi, this.nowMs);
    return this;
  }

  setLease(leaseMs: number): this {
    this.pi = { ...this.pi, edge: withLease(this.pi.edge ?? SHOP, leaseMs) };
    return this;
  }

  /** Advances to this second, and returns the presence of the first edge node. */
  presenceAt(seconds: number, stepMs = 1_000): Presence | undefined {
    let presence: Presence | undefined;
    while (this.nowMs < seconds * 1_000) {
      this.nowMs += stepMs;
      heartbeatReceived(this.table, MAIN_NODE, this.nowMs);
      const tick = tickLeases(this.table, this.#holders, new Set(), this.nowMs, {
        isAnswerOverdue: () => this.isAnswerOverdue,
      });
      this.table = tick.table;
      if (tick.nodesToProbe.includes(this.pi.id)) this.probeTimesMs.push(this.nowMs);
      presence = tick.presence.get(this.pi.id);
    }
    return presence;
  }
}

describe("leases of edge nodes", () => {
  test("a silent edge node is lost only after its lease, one heartbeat interval and the time to reconnect", () => {
    const scene = new Scene().heartbeat();
    expect([39, 40, 99, 100].map((seconds) => scene.presenceAt(seconds))).toEqual([
      "ready",
      "silent",
      "silent",
      "lost",
    ]);
  });

  test("an edge node is silent within its lease while a heartbeat or an answer is overdue", () => {
    const scene = new Scene({ ...SHOP, leaseMs: 300_000 }).heartbeat();
    expect([scene.presenceAt(119), scene.presenceAt(120)]).toEqual(["ready", "silent"]);
    expect(scene.heartbeat().presenceAt(121)).toBe("ready");
    scene.isAnswerOverdue = true;
    expect(scene.presenceAt(122)).toBe("silent");
    scene.isAnswerOverdue = false;
    expect(scene.presenceAt(123)).toBe("ready");
  });

  test("a silent edge node is probed every ten seconds from half of its lease until it is lost", () => {
    const scene = new Scene().heartbeat();
    scene.presenceAt(200);
    expect(scene.probeTimesMs).toEqual([30, 40, 50, 60, 70, 80, 90].map((seconds) => seconds * 1_000));
  });

  test("an edge node with a long lease is probed as soon as its answer is overdue", () => {
    const scene = new Scene({ ...SHOP, leaseMs: 3_600_000 }).heartbeat();
    scene.presenceAt(29);
    scene.isAnswerOverdue = true;
    scene.presenceAt(45);
    expect(scene.probeTimesMs).toEqual([30_000, 40_000]);
  });

  test("silent edge nodes do not suspend failover, even if they are most of the nodes", () => {
    const scene = new Scene();
    expect(scene.presenceAt(100)).toBe("lost");
    expect(scene.table.failoverSuspended).toBe(false);
  });

  test("a ready edge node stays ready when the coordinator stalls, and gets a full lease", () => {
    const scene = new Scene().heartbeat();
    expect(scene.presenceAt(30, 30_000)).toBe("ready");
    expect([scene.presenceAt(129), scene.presenceAt(130)]).toEqual(["silent", "lost"]);
  });

  test("a longer lease counts at once, even if the node is silent", () => {
    const scene = new Scene().heartbeat();
    scene.presenceAt(50);
    scene.setLease(300_000);
    expect([scene.presenceAt(419), scene.presenceAt(420)]).toEqual(["silent", "lost"]);
  });

  test("a shorter lease counts only after the longer one has run out, even if a heartbeat comes in between", () => {
    const scene = new Scene({ ...SHOP, leaseMs: 300_000 }).heartbeat().setLease(30_000);
    scene.presenceAt(10);
    expect(scene.heartbeat().presenceAt(299)).toBe("silent");
    expect([scene.heartbeat().presenceAt(358), scene.presenceAt(359)]).toEqual(["silent", "lost"]);
  });

  test("a coordinator that starts after a lease was shortened twice lets the longest one run out", () => {
    const scene = new Scene(withLease(withLease({ ...SHOP, leaseMs: 300_000 }, 120_000), undefined));
    expect([scene.presenceAt(419), scene.presenceAt(420)]).toEqual(["silent", "lost"]);
  });

  test("a gap in the heartbeats ends a node's steady contact", () => {
    const scene = new Scene().heartbeat();
    const steadyMsAt = (seconds: number): number => {
      scene.presenceAt(seconds);
      return steadyContactMsOf(scene.heartbeat().table, scene.pi.id);
    };
    expect([20, 40, 75, 95].map(steadyMsAt)).toEqual([20_000, 40_000, 0, 20_000]);
  });

  test("timeouts grow with the lease, but at most tenfold", () => {
    expect([6_000, 30_000, 60_000, 3_600_000].map((leaseMs) => scaledTimeoutMs(5_000, leaseMs))).toEqual([
      5_000, 25_000, 50_000, 50_000,
    ]);
  });
});
