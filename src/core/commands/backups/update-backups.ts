// Records the backup before an update in the commit of that update, with the deployment that has written the data. So a
// record always means that new code has followed it. Pure.

import { clusterBackupOf, snapshotsOf, updateEntriesOf } from "../../backups/cluster/entries.ts";
import { deepEqual } from "../../base/canonical.ts";
import { dataRollbackOf, dataRollbacksOf, isUnfinished } from "../../facts/cluster/data-rollbacks.ts";
import { deploymentsByStack, deploymentsOf, type History, servicesOfStack } from "../../facts/cluster/deployments.ts";
import { backupToReturnTo, KEPT_MS, keptUpdateBackups, updateBackupsOf } from "../../facts/cluster/update-backups.ts";
import { clusterOf, putCluster } from "../../facts/nodes/nodes.ts";
import { isInProgress } from "../../facts/services/rollouts.ts";
import { currentHistoryOf, historyChanges } from "../../facts/stacks/deployment-history.ts";
import { mayHaveNewerDataAgain } from "../../facts/stacks/returned-data.ts";
import type { RemovedStackRecord, StackEntry } from "../../model/cluster/cluster-backup.ts";
import type { DeployedService, UpdateBackup } from "../../model/deployment.ts";
import { stateAfter } from "../../model/draft-state.ts";
import type { Change } from "../../model/records.ts";
import { findCluster, type State } from "../../model/world.ts";
import { type CommandContext, type CommandOutcome, eventOf, outcomeOf, type Update } from "../base/command.ts";
import { isSameCode, type NewCode } from "./new-code.ts";

/** A backup that the coordinator is making, or has made, for an update that is not committed yet. It is not stored. */
export type BackupAttempt = {
  readonly versions: StackEntry["versions"];
  readonly doneBytes: number;
  readonly totalBytes: number;
  /** Why the backup has failed. */
  readonly trouble?: string | undefined;
  readonly waitsFor?: string | undefined;
  /** Set once it has ended. */
  readonly ageMs?: number | undefined;
  readonly entry?: StackEntry | undefined;
};

/** An older result lacks too many writes, for example after its client has slept. */
const FRESH_MS = 30_000;

/** For so long after an automatic rollback, other code counts as a correction of the version that has failed. */
const RETRY_WITHIN_MS = 86_400_000;

/** Whether the stack still has the versions that the backup names. */
export function hasSameVersions(state: State, stack: string, { versions }: Pick<StackEntry, "versions">): boolean {
  const keysOf = (list: StackEntry["versions"]): unknown => list.map(({ id, version }) => `${id}/${version}`).sort();
  return deepEqual(keysOf(servicesOfStack(state, stack)), keysOf(versions));
}

/** Whether the backup has succeeded or failed so recently that an update can go by that. */
export function isAnswered(attempt: BackupAttempt | undefined): boolean {
  return (attempt?.ageMs ?? Infinity) <= FRESH_MS;
}

/** Without a new backup, the last one of the whole cluster serves if the same versions have written it. */
export function withUpdateBackup<Result>(
  before: State,
  outcome: CommandOutcome<Result>,
  { stack, code, made }: NewCode & { readonly made: StackEntry | undefined },
  { nowMs, newId }: CommandContext,
): CommandOutcome<Result> {
  const { repository = "", stacks = [] } = clusterBackupOf(before) ?? {};
  const nightly = stacks.find((one) => one.stack === stack)?.entry;
  const after = stateAfter(before, outcome.changes);
  const newest = currentHistoryOf(before, stack).at(-1);
  const history = currentHistoryOf(after, stack);
  const candidates = [made, nightly && nightly.atMs >= (newest?.createdAtMs ?? 0) ? nightly : undefined].filter(
    (one): one is StackEntry => one !== undefined && hasSameVersions(before, stack, one),
  );
  const entry = candidates.find((one) => !hasLiveVolume(one)) ?? candidates[0];
  const last = updateBackupsOf(history).at(-1);
  const earlierCode = (last?.code ?? []).filter((known) => !code.some((one) => isSameCode(one, known)));
  const isRepeated = earlierCode.length < (last?.code.length ?? 0);
  const sinceLast = history.filter(
    ({ number }) => number <= (newest?.number ?? 0) && number >= (last?.deployment.number ?? 0),
  );
  const goesOn =
    last?.isUndone === true
      ? isRepeated && mayHaveNewerDataAgain(before, stack)
      : backupToReturnTo(history) !== undefined && (isRepeated || isUnproven(before, sinceLast, nowMs));
  const id = newId();
  const backup: UpdateBackup = {
    id,
    atMs: nowMs,
    firstId: goesOn && last !== undefined ? last.firstId : id,
    code: [...new Set([...(goesOn ? earlierCode : []), ...code])].slice(-MAX_CODE_IDS),
    repository,
    ...(entry && { entry: withoutHolds(entry) }),
  };
  const next = history.map((one) =>
    one.number === newest?.number ? { ...one, backups: [...(one.backups ?? []), backup] } : one,
  );
  const subject = { id: stack, name: stack };
  const event =
    made === undefined
      ? eventOf("stack.not_backed_up", subject, `${stack} is not backed up before its update`)
      : eventOf("stack.backed_up", subject, `${stack} is backed up before its update`);
  const changes =
    newest === undefined
      ? keepOfRemovedStacks(after, made === undefined ? [] : [{ stack, removedAtMs: nowMs, entry: withoutHolds(made) }])
      : historyChanges(deploymentsOf(after, stack), withoutExpired(next, nowMs));
  return { ...outcome, changes: [...outcome.changes, ...changes], events: [...outcome.events, event] };
}

/** A removed stack has no deployment that could hold these records. */
export function keepOfRemovedStacks(state: State, added: readonly RemovedStackRecord[]): readonly Change[] {
  const backup = findCluster(state)?.backup;
  if (backup === undefined || added.length === 0) return [];
  const isReplaced = (old: RemovedStackRecord): boolean =>
    old.code !== undefined && added.some(({ stack, code }) => stack === old.stack && code !== undefined);
  const ofRemovedStacks = [...(backup.ofRemovedStacks ?? []).filter((old) => !isReplaced(old)), ...added];
  return [putCluster({ ...clusterOf(state), backup: { ...backup, ofRemovedStacks } })];
}

/**
 * Whether the stack has not worked since its last backup, which the first of these deployments has written. If it has,
 * the writes since then count, and other code gets a backup of its own.
 */
function isUnproven(state: State, deployments: History, nowMs: number): boolean {
  const { outcome, services = [] } = deployments.at(-1) ?? {};
  const isBack = ({ id, isChanged, returnedTo }: DeployedService): boolean => {
    const rollout = state.rollout.get(id);
    const hasServed = rollout !== undefined && !isInProgress(rollout) && nowMs - rollout.startedAtMs >= RETRY_WITHIN_MS;
    return isChanged !== true || (returnedTo !== undefined && hasServed);
  };
  // A container of `davit run` makes no deployment, so the newest one may only be unfinished.
  if (outcome !== "failed" && outcome !== "replaced") return false;
  return !services.every(isBack) && !deployments.slice(1).some((one) => one.outcome === "succeeded");
}

/** Enough for many attempts at one update of a large stack. */
const MAX_CODE_IDS = 200;

function hasLiveVolume({ data }: StackEntry): boolean {
  return data.some(({ consistency, isFile }) => consistency === "live" && isFile !== true);
}

/** Holding the last full backup of an emptied volume is the job of the nightly backups. */
function withoutHolds(entry: StackEntry): StackEntry {
  return { ...entry, data: entry.data.map(({ held: _held, ...rest }) => rest) };
}

function withoutExpired(history: History, nowMs: number): History {
  const kept = keptUpdateBackups(history, nowMs);
  return history.map(({ backups = [], ...rest }) => {
    const staying = backups.filter(({ id }) => kept.has(id));
    return staying.length === 0 ? rest : { ...rest, backups: staying };
  });
}

export function expireUpdateBackups(nowMs: number): Update {
  return (state) =>
    outcomeOf(undefined, [
      ...[...deploymentsByStack(state)].flatMap(([stack, history]) =>
        dataRollbackOf(state, stack)?.stage === "preparing"
          ? []
          : historyChanges(history, withoutExpired(history, nowMs)),
      ),
      ...expireOfRemovedStacks(state, nowMs),
    ]);
}

function expireOfRemovedStacks(state: State, nowMs: number): readonly Change[] {
  const backup = clusterBackupOf(state);
  const ofRemovedStacks = backup?.ofRemovedStacks?.filter(({ removedAtMs }) => nowMs - removedAtMs < KEPT_MS) ?? [];
  if (backup === undefined || ofRemovedStacks.length === (backup.ofRemovedStacks?.length ?? 0)) return [];
  return [putCluster({ ...clusterOf(state), backup: { ...backup, ofRemovedStacks } })];
}

/** Returns the snapshots that the removal of old backups must spare, although no index names them. */
export function updateSnapshotsOf(state: State): readonly string[] {
  const items = dataRollbacksOf(state).flatMap((one) => (isUnfinished(one) ? one.items : []));
  return [...updateEntriesOf(state).flatMap(snapshotsOf), ...items.map(({ snapshot }) => snapshot)];
}
