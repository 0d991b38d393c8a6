// Tests that refused requests are aggregated in the audit trail, so that any number of them causes only a few writes.

import { describe, expect, test } from "vitest";
import { AuditLogController, FLUSH_INTERVAL_MS } from "#coordinator/monitoring/audit-log-controller.ts";
import { DiskFullError } from "#core/base/errors.ts";
import type { DeniedRequest } from "#core/facts/access/denied-requests.ts";
import { controllerContext } from "#test/fakes/controller-context.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";

function startLog(clock: FakeClock): {
  log: AuditLogController;
  writes: (readonly DeniedRequest[])[];
  disk: { isFull: boolean };
} {
  const writes: (readonly DeniedRequest[])[] = [];
  const disk = { isFull: false };
  const refused = async (_epoch: number, refusals: readonly DeniedRequest[]): Promise<void> => {
    if (disk.isFull) throw new DiskFullError("the disk is full");
    writes.push(refusals);
  };
  const log = new AuditLogController(controllerContext(clock), { store: { auditDeniedRequests: refused }, epoch: 1 });
  log.start();
  return { log, writes, disk };
}

function refuse(log: AuditLogController, subject: string): void {
  log.add({ actor: "ann", action: "scale", subject, outcome: "refused", message: "" });
}

describe("the log of refused requests", () => {
  test("ten thousand identical refused requests become one audit entry in one write", async () => {
    const clock = new FakeClock();
    const { log, writes } = startLog(clock);
    const startMs = clock.nowMs();
    for (let at = 0; at < 10_000; at++) refuse(log, "shop_web");
    expect(writes).toEqual([]);
    await clock.advance(FLUSH_INTERVAL_MS);
    expect(writes).toMatchObject([[{ subject: "shop_web", count: 10_000, firstAtMs: startMs, lastAtMs: startMs }]]);
    await clock.advance(10 * FLUSH_INTERVAL_MS);
    expect(writes.length).toBe(1);
  });

  test("when the disk is full, audit entries for refused requests are written once there is space again", async () => {
    const clock = new FakeClock();
    const { log, writes, disk } = startLog(clock);
    disk.isFull = true;
    refuse(log, "shop_web");
    await clock.advance(2 * FLUSH_INTERVAL_MS);
    refuse(log, "shop_web");
    disk.isFull = false;
    await log.flush();
    expect(writes).toMatchObject([[{ count: 2 }]]);
  });
});
