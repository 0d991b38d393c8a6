// Tests what the dashboard shows of the backups of the whole cluster.

import { expect, test } from "vitest";
import type { ClusterBackupView } from "#contract/cluster/backups.ts";
import { stackBackupOf } from "#dashboard/model/cluster-backups.ts";

const AT = "2027-01-01T03:00:00.000Z";
const DATA = { kind: "volume", name: "db", node: "n1", bytes: 20 } as const;

function summaryOf(changes: object, view: Partial<ClusterBackupView> = {}): ReturnType<typeof stackBackupOf> {
  const stack = { stack: "shop", at: AT, data: [DATA, DATA], warnings: [], notes: [], ...changes };
  return stackBackupOf({ repository: "/mnt/nas", stacks: [stack], ...view }, "shop");
}

test("a stack shows no backup if the cluster has none, or if the coordinator does not tell", () => {
  expect([stackBackupOf({ stacks: [] }, "shop"), stackBackupOf(undefined, "shop")]).toEqual([undefined, undefined]);
});

test("a stack shows the time and the size of its last backup, also after a run that has failed", () => {
  expect(summaryOf({})).toEqual({ status: ["good", "backed up"], at: AT, bytes: 40, details: [] });
  expect(summaryOf({ notes: ["shrunk"], warnings: ["live"], failure: "no space" })).toEqual({
    status: ["bad", "backup failed"],
    at: AT,
    bytes: 40,
    details: ["no space", "live", "shrunk"],
  });
});

test.each([
  ["backup failed", {}, { lastRun: { since: AT, at: AT, failure: "no index", warnings: [] } }],
  ["backed up with a warning", { warnings: ["live"], notes: ["shrunk"] }, {}],
  ["backed up with a note", { notes: ["shrunk"] }, {}],
  ["no backup yet", { stack: "other" }, {}],
  ["backing up", { stack: "other" }, { run: { id: "a", since: AT } }],
])("a stack's backup can have the state '%s'", (label, changes, view) => {
  expect(summaryOf(changes, view)?.status[1]).toBe(label);
});
