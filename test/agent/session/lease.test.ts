// Tests the agent's side of its lease. The lease always counts from the time when the acknowledged heartbeat was sent.

import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import {
  type AgentLease,
  beginSession,
  isLeaseValid,
  MAX_TRACKED_HEARTBEATS,
  recordHeartbeatSent,
  initialLease,
  applyRenewal,
} from "#workers/agent/session/lease-store.ts";

const LEASE_MS = 6_000;

function heartbeats(count: number, everyMs: number, lease: AgentLease = initialLease()): AgentLease {
  let after = lease;
  for (let heartbeat = 0; heartbeat < count; heartbeat++) after = recordHeartbeatSent(after, heartbeat * everyMs).lease;
  return after;
}

describe("the agent's lease", () => {
  test("a node's lease starts at the time its heartbeat was sent, however late the coordinator's renewal arrives", () => {
    const lease = applyRenewal(heartbeats(3, 2_000), 2, LEASE_MS);
    expect(lease.endsBootMs).toBe(2_000 + LEASE_MS);
    expect(isLeaseValid(lease, 7_999)).toBe(true);
    expect(isLeaseValid(lease, 8_000)).toBe(false);
  });

  test("a node has no lease until the coordinator's first renewal arrives", () => {
    expect(isLeaseValid(heartbeats(3, 2_000), 0)).toBe(false);
  });

  test("a duplicate or out-of-order renewal does not extend a node's lease", () => {
    const newest = applyRenewal(heartbeats(3, 2_000), 3, LEASE_MS);
    expect(applyRenewal(newest, 3, 60_000)).toBe(newest);
    expect(applyRenewal(newest, 1, 60_000)).toBe(newest);
  });

  test("a lease is not extended by a renewal that refers to an unknown or very old heartbeat", () => {
    const lease = heartbeats(MAX_TRACKED_HEARTBEATS + 1, 1);
    expect(applyRenewal(lease, 0, LEASE_MS)).toBe(lease);
    expect(applyRenewal(lease, 1, LEASE_MS)).toBe(lease);
    expect(applyRenewal(lease, MAX_TRACKED_HEARTBEATS + 2, LEASE_MS)).toBe(lease);
    expect(applyRenewal(lease, 2, LEASE_MS).lastAcknowledgedSeq).toBe(2);
  });

  test("when the coordinator reconnects, a node's lease keeps its remaining time, and renewals for heartbeats of the old connection are ignored", () => {
    const held = applyRenewal(heartbeats(3, 2_000), 2, LEASE_MS);
    const next = beginSession(held);
    expect(next.endsBootMs).toBe(held.endsBootMs);
    expect(applyRenewal(next, 3, LEASE_MS)).toBe(next);
  });

  test("a lease never gets shorter and never ends later than one lease duration after the last heartbeat sent", async () => {
    const step = fc.oneof(
      fc.record({ kind: fc.constant("heartbeat" as const), afterMs: fc.nat(5_000) }),
      fc.record({ kind: fc.constant("leaseRenewal" as const), seq: fc.nat(30) }),
      fc.record({ kind: fc.constant("session" as const) }),
    );
    await fc.assert(
      fc.property(fc.array(step), (steps) => {
        let lease = initialLease();
        let nowMs = 0;
        let lastSentMs = 0;
        for (const each of steps) {
          const { endsBootMs } = lease;
          if (each.kind === "heartbeat") {
            nowMs += each.afterMs;
            lastSentMs = nowMs;
            lease = recordHeartbeatSent(lease, nowMs).lease;
          } else lease = each.kind === "leaseRenewal" ? applyRenewal(lease, each.seq, LEASE_MS) : beginSession(lease);
          expect(lease.endsBootMs).toBeGreaterThanOrEqual(endsBootMs);
          expect(lease.endsBootMs).toBeLessThanOrEqual(lastSentMs + LEASE_MS);
        }
      }),
    );
  });
});
