// Defines the updates with which `ClusterBackupController` starts the scheduled runs and records their results. Pure.

import { clusterBackupOf, heldNote, snapshotsOf } from "../../backups/cluster/entries.ts";
import { byName } from "../../base/compare.ts";
import type { ClusterBackup, SavedImage, StackBackup, StackEntry } from "../../model/cluster/cluster-backup.ts";
import type { State } from "../../model/world.ts";
import { CHECK_PARTS } from "../../protocol/cluster-backup-calls.ts";
import { type CommandContext, type CommandOutcome, unchanged, type Update } from "../base/command.ts";
import { dataByStack } from "./cluster-run-plan.ts";
import { backupEvent, saveBackup } from "./cluster-settings.ts";
import { nextDue } from "./due-backups.ts";

/** Names the run that has a result. The user may have requested another one since, or chosen another repository. */
export type RunRef = { readonly id: string; readonly repository: string };

function update(
  { repository }: Pick<RunRef, "repository">,
  change: (backup: ClusterBackup, state: State) => CommandOutcome<void> | undefined,
): Update {
  return (state) => {
    const backup = clusterBackupOf(state);
    return (backup?.repository === repository ? change(backup, state) : undefined) ?? unchanged(undefined);
  };
}

/** A run that becomes due during another one starts after it. */
export function startDueRun({ nowMs, nextRunTime, newId }: CommandContext): Update {
  return (state) => {
    const backup = clusterBackupOf(state);
    const nextRun = backup && nextDue(backup.schedule, backup.nextRun, nowMs, nextRunTime);
    if (backup === undefined || nextRun === undefined || nextRun === backup.nextRun) return unchanged(undefined);
    const isDue = backup.nextRun?.schedule === nextRun.schedule && (backup.nextRun.atMs ?? Infinity) <= nowMs;
    if (isDue && backup.run !== undefined) return unchanged(undefined);
    const run = isDue && { run: { id: newId(), requestedAtMs: nowMs, finishedStacks: [] } };
    return saveBackup(state, { ...backup, nextRun, ...run }, undefined);
  };
}

/** A stack that has failed keeps its previous entry. */
export function recordStack(
  ref: RunRef,
  stack: string,
  result: { readonly entry: StackEntry } | { readonly failure: string },
): Update {
  return update(ref, (backup, state) => {
    const { entry } = backup.stacks.find((one) => one.stack === stack) ?? {};
    const others = backup.stacks.filter((one) => one.stack !== stack);
    const stacks = sorted([...others, { stack, ...(entry && { entry }), ...result }]);
    const { run } = backup;
    const finished = run?.id === ref.id && { run: { ...run, finishedStacks: [...run.finishedStacks, stack] } };
    return saveBackup(state, { ...backup, stacks, ...finished }, undefined);
  });
}

function sorted(stacks: readonly StackBackup[]): readonly StackBackup[] {
  return stacks.toSorted((a, b) => byName({ name: a.stack }, { name: b.stack }));
}

/** Makes the record what the index is to say: it names only snapshots that exist, and no stack that is gone. */
export function prepareIndex(ref: RunRef, images: readonly SavedImage[], existing: ReadonlySet<string>): Update {
  return update(ref, (backup, state) => {
    const present = dataByStack(state, backup);
    const stacks = backup.stacks.filter(({ stack }) => present.has(stack)).map((one) => withExisting(one, existing));
    return saveBackup(state, { ...backup, stacks, images }, undefined);
  });
}

function withExisting(record: StackBackup, existing: ReadonlySet<string>): StackBackup {
  const { stack, entry, failure } = record;
  if (entry === undefined) return record;
  const data = entry.data.map(({ held, lastConsistent, ...rest }) => ({
    ...rest,
    ...(held && existing.has(held.snapshot) && { held }),
    ...(lastConsistent && existing.has(lastConsistent.snapshot) && { lastConsistent }),
  }));
  if (snapshotsOf({ ...entry, data }).every((id) => existing.has(id))) return { ...record, entry: { ...entry, data } };
  return { stack, failure: failure ?? "its snapshots are gone from the repository" };
}

export type RunResult = { readonly failure?: string; readonly warnings?: readonly string[] };

export function finishRun(ref: RunRef, { failure, warnings = [] }: RunResult, nowMs: number): Update {
  return update(ref, ({ run, ...backup }, state) => {
    if (run?.id !== ref.id) return undefined;
    const { id, requestedAtMs } = run;
    const lastRun = {
      id,
      requestedAtMs,
      atMs: nowMs,
      ...(failure && { failure }),
      ...(warnings.length > 0 && { warnings }),
    };
    const failures =
      failure ?? backup.stacks.flatMap((one) => (one.failure ? `${one.stack}: ${one.failure}` : [])).join("; ");
    const notes = backup.stacks.flatMap(({ entry }) => entry?.data.flatMap(heldNote) ?? []);
    const event =
      failures === ""
        ? backupEvent(state, "backed_up", [`the cluster is backed up to ${backup.repository}`, ...notes].join("; "))
        : backupEvent(state, "backup_failed", `the backup of the cluster has failed: ${failures}`);
    return saveBackup(state, { ...backup, lastRun }, undefined, [event]);
  });
}

const HOUR_MS = 3_600_000;
/** Less than a day, because nightly runs differ in length. */
const VERIFY_INTERVAL_MS = 20 * HOUR_MS;
/** Rare runs must not hold the parts up for long. */
const MAX_VERIFY_INTERVAL_MS = 48 * HOUR_MS;
const MAX_UNFINISHED_VERIFICATIONS = 3;

/** One part is read a day, whatever the last result was. It follows a run, because the next run interrupts it. */
export function isVerificationDue({ verification, lastRun }: ClusterBackup, nowMs: number): boolean {
  if (lastRun === undefined || lastRun.failure !== undefined) return false;
  const triedAtMs = verification.next?.triedAtMs ?? verification.atMs;
  return lastRun.atMs >= triedAtMs + VERIFY_INTERVAL_MS || nowMs >= triedAtMs + MAX_VERIFY_INTERVAL_MS;
}

/** Records the attempt first, so that one without a result is not repeated at once. */
export function beginRepositoryVerification(repository: string, nowMs: number): Update {
  return update({ repository }, (backup, state) => {
    const { part = 1, unfinished = 0 } = backup.verification.next ?? {};
    const interrupted = unfinished >= MAX_UNFINISHED_VERIFICATIONS && {
      failure: `the last ${unfinished} attempts were interrupted. If the next backup always comes too soon, choose a schedule with longer pauses`,
    };
    const next = { part, triedAtMs: nowMs, unfinished: unfinished + 1 };
    return saveBackup(state, { ...backup, verification: { ...backup.verification, ...interrupted, next } }, undefined);
  });
}

/** A part that has failed is read again, so its failure stays in sight. */
export function recordRepositoryVerified(repository: string, failure: string | undefined, nowMs: number): Update {
  return update({ repository }, (backup, state) => {
    const { atMs, isDone, next: { part = 1, triedAtMs = nowMs } = {} } = backup.verification;
    const next = { part: failure === undefined ? (part % CHECK_PARTS) + 1 : part, triedAtMs, unfinished: 0 };
    const verification =
      failure === undefined && part === CHECK_PARTS
        ? { atMs: nowMs, isDone: true as const, next }
        : { atMs, ...(isDone && { isDone }), ...(failure !== undefined && { failure }), next };
    return saveBackup(state, { ...backup, verification }, undefined);
  });
}
