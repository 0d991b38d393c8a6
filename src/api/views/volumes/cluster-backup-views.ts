// Builds the API's view of the backups of the whole cluster.

import type { ClusterBackupView } from "#contract/cluster/backups.ts";
import { clusterBackupOf, heldNote, selectionOf } from "#core/backups/cluster/entries.ts";
import { LEFT_OUT } from "#core/backups/cluster/left-out.ts";
import { formatBytes } from "#core/base/format-bytes.ts";
import { optionalField } from "#core/base/optional-field.ts";
import type { StackBackup } from "#core/model/cluster/cluster-backup.ts";
import { matchesStack } from "#core/model/services/stack-name.ts";
import type { State } from "#core/model/world.ts";
import type { ClusterBackupBackend } from "../../backend/cluster-backups.ts";
import { toIsoTime } from "../base/view-helpers.ts";

/** A token that is limited to a stack sees only that one. */
export function clusterBackupView(
  state: State,
  activity: ReturnType<ClusterBackupBackend["activity"]>,
  stackLimit: string | undefined,
): ClusterBackupView {
  const backup = clusterBackupOf(state);
  if (backup === undefined) {
    const { excluded } = selectionOf(state);
    return { ...(stackLimit === undefined && excluded.length > 0 && { excluded }), stacks: [] };
  }
  const { repository, schedule, nextRun, included, excluded, run, lastRun, verification } = backup;
  const stacks = backup.stacks.filter(({ stack }) => stackLimit === undefined || matchesStack(stackLimit, stack));
  return {
    repository,
    cron: schedule.cron,
    ...(nextRun?.atMs !== undefined && { nextAt: toIsoTime(nextRun.atMs) }),
    ...(stackLimit === undefined && { included, excluded }),
    ...(run && { run: { id: run.id, since: toIsoTime(run.requestedAtMs), ...(stackLimit === undefined && activity) } }),
    ...(lastRun && {
      lastRun: {
        since: toIsoTime(lastRun.requestedAtMs),
        at: toIsoTime(lastRun.atMs),
        ...optionalField("failure", lastRun.failure),
        warnings: lastRun.warnings ?? [],
      },
    }),
    ...(verification.isDone && { verifiedAt: toIsoTime(verification.atMs) }),
    stacks: stacks.map(stackView),
  };
}

function stackView({ stack, entry, failure }: StackBackup): ClusterBackupView["stacks"][number] {
  const { data = [], largeFolders = [], warnings = [] } = entry ?? {};
  const leftOut = largeFolders.map(
    ({ name, node, diskBytes }) =>
      `${name} on ${node}, ${formatBytes(diskBytes)}, is left out: ${LEFT_OUT.large.reason}. Add it with \`davit backup --include ${name}\``,
  );
  return {
    stack,
    ...(entry && { at: toIsoTime(entry.atMs) }),
    ...optionalField("failure", failure),
    ...optionalField("pauseMs", entry?.pauseMs && Math.round(entry.pauseMs)),
    data: data.map(({ kind, name, node, bytes, snapshot, liveDatabase }) => ({
      kind,
      name,
      node,
      bytes,
      ...optionalField("snapshot", snapshot),
      ...optionalField("liveDatabase", liveDatabase),
    })),
    warnings,
    notes: [...data.flatMap(heldNote), ...leftOut],
  };
}
