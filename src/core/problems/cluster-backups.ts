// Finds the problems of the backups of the whole cluster, and those of a rebuild from them. Pure.

import type { ClusterProblem } from "#contract/monitoring/status.ts";
import { awaitedItemOf, describeItem } from "../facts/cluster/rebuild.ts";
import type { ClusterBackup, StackBackup } from "../model/cluster/cluster-backup.ts";
import type { Rebuild, RebuildItem } from "../model/cluster/rebuild.ts";
import type { Cluster } from "../model/records.ts";
import { createProblem, type Subject, subjectOf } from "./problem.ts";

const HOUR_MS = 3_600_000;
/** A first backup can take hours on a slow line, but a night should be enough. */
const MAX_RUN_MS = 12 * HOUR_MS;
const TRY_AGAIN = "Remove the cause, and run `davit backup`.";

export function clusterBackupProblems(
  { backup, rebuild }: Pick<Cluster, "backup" | "rebuild">,
  hostName: string,
  nowMs: number,
): readonly ClusterProblem[] {
  const subject = subjectOf("coordinator", { id: "coordinator", name: hostName });
  const isActive = backup !== undefined && backup.isOff !== true && rebuild?.isRehearsal !== true;
  return [
    ...(isActive
      ? [...runProblems(subject, backup, nowMs), ...backup.stacks.flatMap((one) => stackProblems(subject, one))]
      : []),
    ...(rebuild === undefined ? [] : rebuildProblems(subject, rebuild)),
  ];
}

/** The usual remedies for a service or a volume without a node would do harm while its data returns. */
export function waitsForRebuild(rebuild: Rebuild | undefined, subject: Subject): boolean {
  if (rebuild === undefined) return false;
  if (subject.kind === "volume")
    return rebuild.items.some(({ source, state }) => source === subject.name && state !== "restored");
  const runsTasks = subject.kind === "service" || subject.kind === "job";
  return runsTasks && (rebuild.hasNodes !== true || awaitedItemOf(rebuild, subject) !== undefined);
}

function runProblems(subject: Subject, backup: ClusterBackup, nowMs: number): readonly ClusterProblem[] {
  const { repository, run, lastRun, nextRun, verification } = backup;
  const isOverdue =
    run === undefined ? nowMs - (nextRun?.atMs ?? Infinity) > HOUR_MS : nowMs - run.requestedAtMs > MAX_RUN_MS;
  const failed = { kind: "backup_failed", severity: "error" } as const;
  return [
    lastRun?.failure !== undefined &&
      createProblem(subject, {
        ...failed,
        summary: "could not back up the cluster",
        reason: lastRun.failure,
        remedy: TRY_AGAIN,
      }),
    verification.failure !== undefined &&
      createProblem(
        subject,
        {
          ...failed,
          summary: `could not read all backups in ${repository}`,
          reason: verification.failure,
          remedy:
            "If they are damaged, begin again in another folder: `davit backup --to REPOSITORY`. Otherwise run `davit backup`, after which they are read again.",
        },
        "verification",
      ),
    isOverdue &&
      createProblem(subject, {
        kind: "backup_overdue",
        severity: "warning",
        summary: "is late with the backup of the cluster",
        reason: run === undefined ? "it was due more than an hour ago" : "it has been running for more than 12 hours",
        remedy: "Run `davit backup`, which begins again and shows its progress.",
      }),
    lastRun?.warnings !== undefined &&
      createProblem(subject, {
        kind: "backup_degraded",
        severity: "warning",
        summary: "has backed up the cluster with a warning",
        reason: lastRun.warnings.join("; "),
        remedy: TRY_AGAIN,
      }),
  ].filter((problem) => problem !== false);
}

function stackProblems(coordinator: Subject, { stack, entry, failure }: StackBackup): readonly ClusterProblem[] {
  const subject = { ...coordinator, stack };
  if (failure !== undefined) {
    const summary = `could not back up ${stack}${entry === undefined ? "" : ", which keeps its previous backup"}`;
    return [
      createProblem(
        subject,
        { kind: "backup_failed", severity: "error", summary, reason: failure, remedy: TRY_AGAIN },
        `stack-${stack}`,
      ),
    ];
  }
  if (entry?.warnings === undefined) return [];
  const live = entry.data.flatMap(({ name, liveDatabase }) => (liveDatabase === undefined ? [] : name));
  const texts =
    live.length === 0
      ? ({ severity: "warning", summary: `has backed up ${stack} with a warning` } as const)
      : ({ severity: "error", summary: `could not back up the database in ${live.join(" and ")} safely` } as const);
  const details = { kind: "backup_degraded", ...texts, reason: entry.warnings.join("; "), remedy: TRY_AGAIN } as const;
  return [createProblem(subject, details, `stack-${stack}`)];
}

function rebuildProblems(subject: Subject, { isRehearsal, hasNodes, items }: Rebuild): readonly ClusterProblem[] {
  const kind = "rebuild_incomplete";
  if (hasNodes !== true) {
    const texts = {
      summary: "waits for the hosts of its rebuild",
      reason: "",
      remedy: "Run the command `davit init --from` again.",
    };
    return [createProblem(subject, { kind, severity: "error", ...texts })];
  }
  const rehearsal = createProblem(subject, {
    kind,
    severity: "warning",
    summary: "runs a rehearsal",
    reason: "its stacks were stopped, and it makes no backups, orders no certificates and sends no notifications",
    remedy:
      "Start a stack with `davit start -p STACK`. If this cluster is to replace the old one, switch that off, and run `davit restore --dismiss`.",
  });
  const waiting = items.filter(({ state }) => state !== "restored");
  return [
    ...(isRehearsal === true ? [rehearsal] : []),
    ...waiting.map((item) => {
      const severity = item.state === "pending" && item.reason === undefined ? "warning" : "error";
      const details = { kind, severity, summary: `waits for ${describeItem(item)}`, ...explainItem(item) } as const;
      return createProblem({ ...subject, stack: item.stacks[0] ?? "" }, details, `${item.node}:${item.source}`);
    }),
  ];
}

/** Says why an item is not back, and what to do. `davit init --from` prints the same. */
export function explainItem(
  item: Pick<RebuildItem, "kind" | "name" | "node" | "state" | "reason">,
): Pick<ClusterProblem, "reason" | "remedy"> {
  const { kind, name, node, state, reason } = item;
  const giveUp = kind === "volume" ? `\`davit volume forget ${name}\`` : "`davit restore --dismiss`";
  if (state === "pending")
    return reason === undefined
      ? { reason: "it is being restored", remedy: "Wait: its stack starts by itself." }
      : { reason, remedy: `Remove the cause: davit keeps trying. To go on without this data, run ${giveUp}.` };
  if (state === "occupied")
    return {
      reason: `${reason}, and davit overwrites none`,
      remedy:
        kind === "volume"
          ? `Remove the Docker volume there, and davit restores it. To use its files instead, run \`davit volume use ${name} --node NODE\`.`
          : "Move those files away, and davit restores the backup. To use them instead, run `davit restore --dismiss`.",
    };
  return {
    reason: `it is not in the backup: ${reason}`,
    remedy:
      kind === "volume"
        ? `To start with an empty volume, as before you load a dump, run ${giveUp}. If it has backups of its own, run \`davit volume restore ${name} --node NODE\`.`
        : `Put its files on the host that has replaced ${node}, or do without them. Then run ${giveUp}.`,
  };
}
