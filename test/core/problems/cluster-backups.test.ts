// Tests when the backups of the whole cluster, and a rebuild from them, count as a problem.

import { expect, test } from "vitest";
import { type ClusterBackup, DEFAULT_SCHEDULE } from "#core/model/cluster/cluster-backup.ts";
import type { Rebuild, RebuildItem } from "#core/model/cluster/rebuild.ts";
import { clusterBackupProblems } from "#core/problems/cluster-backups.ts";

const HOUR_MS = 3_600_000;
const BACKUP: ClusterBackup = {
  repository: "/mnt/nas",
  login: {},
  schedule: DEFAULT_SCHEDULE,
  included: [],
  excluded: [],
  verification: { atMs: 0 },
  stacks: [],
  images: [],
};
const REBUILD: Rebuild = { backupAtMs: 0, hasNodes: true, oldNodes: [], items: [], notes: [] };
const BROKEN: ClusterBackup = {
  ...BACKUP,
  lastRun: { id: "a", requestedAtMs: 0, atMs: 0, failure: "no answer", warnings: ["not pruned"] },
  verification: { atMs: 0, failure: "a pack is missing" },
  stacks: [
    { stack: "shop", failure: "no space" },
    { stack: "wiki", entry: { atMs: 0, versions: [], data: [], warnings: ["not one moment"] } },
  ],
};

function found(cluster: Parameters<typeof clusterBackupProblems>[0], nowMs = 0): readonly string[] {
  const problems = clusterBackupProblems(cluster, "manager", nowMs);
  expect(new Set(problems.map(({ id }) => id)).size).toBe(problems.length);
  return problems.map(({ severity, kind }) => `${severity} ${kind}`);
}

test("each failure and each warning of a backup is a problem of its own, until the backups end", () => {
  const [failed, degraded] = ["error backup_failed", "warning backup_degraded"];
  expect(found({ backup: BROKEN })).toEqual([failed, failed, degraded, failed, degraded]);
  for (const cluster of [{}, { backup: BACKUP }, { backup: { ...BROKEN, isOff: true as const } }])
    expect(found(cluster)).toEqual([]);
});

test("a backup is overdue an hour after its time, or after it has run for 12 hours", () => {
  const due = { ...BACKUP, nextRun: { schedule: "", atMs: 0 } };
  const active = { ...due, run: { id: "a", requestedAtMs: 0, finishedStacks: [] } };
  for (const [backup, limitMs] of [
    [due, HOUR_MS],
    [active, 12 * HOUR_MS],
  ] as const)
    expect([found({ backup }, limitMs), found({ backup }, limitMs + 1)]).toEqual([[], ["warning backup_overdue"]]);
});

test("a rehearsal is a warning, and hides the problems of the original's backups", () => {
  expect(found({ backup: BROKEN, rebuild: { ...REBUILD, isRehearsal: true } })).toEqual(["warning rebuild_incomplete"]);
});

test("a rebuild without hosts is an error, and so is all data that is neither back nor on its way", () => {
  const { hasNodes: _hasNodes, ...waiting } = REBUILD;
  expect(found({ rebuild: waiting })).toEqual(["error rebuild_incomplete"]);
  const folder = { kind: "host_folder", name: "/a", source: "/a", stacks: [], services: [], bytes: 0 } as const;
  const items: RebuildItem[] = [
    { ...folder, node: "n1", state: "restored" },
    { ...folder, node: "n2", state: "pending" },
    { ...folder, node: "n3", state: "pending", reason: "no answer" },
    { ...folder, node: "n4", state: "occupied" },
    { ...folder, node: "n5", state: "left_out" },
  ];
  const severities = found({ rebuild: { ...REBUILD, items } }).map((problem) => problem.split(" ")[0]);
  expect(severities).toEqual(["warning", "error", "error", "error"]);
});
