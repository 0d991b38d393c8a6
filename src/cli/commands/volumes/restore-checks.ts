// Prints what the user should know about a backup before it is restored, and describes it for the question.

import { formatAge } from "#client/units.ts";
import type { BackupList, BackupSourceRequest, SnapshotView } from "#contract/volumes/backups.ts";
import type { VolumeView } from "#contract/volumes/volumes.ts";
import { checkSnapshotId, chooseSnapshot } from "#core/backups/choose-snapshot.ts";
import { consistencyWarning, newestOfOneMoment, preferCrashConsistent } from "#core/backups/consistency.ts";
import { optionalField } from "#core/base/optional-field.ts";
import { EARLIER_DATA_NOTE } from "#core/facts/volumes/restore-warnings.ts";
import { type CliContext, printInfo } from "../../base/context.ts";

export type BackupChoice = { readonly snapshot?: string; readonly node?: string; readonly from?: BackupSourceRequest };

/** Returns the description of the chosen backup. Throws if the user has named one that does not exist. */
export async function checkBackup(
  context: CliContext,
  ref: string,
  choice: BackupChoice,
  volume: VolumeView | undefined,
): Promise<string> {
  const { snapshot = "latest", from } = choice;
  const { backup, protection } = volume ?? {};
  checkSnapshotId(ref, snapshot);
  if (snapshot === "latest" && from === undefined && volume?.backup?.lastAt !== undefined && protection?.last)
    return await checkLastBackup(context, ref, choice, volume, protection.last);
  const { last } = (from === undefined && protection) || {};
  // The restore waits for a repository that is down, and reports its errors. But an unknown ID must be checked now.
  const list = await listBackups(context, ref, choice).catch((error: unknown) => {
    if (snapshot === "latest") return { snapshots: [] };
    if (snapshot === last?.snapshot) return { snapshots: [{ ...last, id: snapshot }] };
    throw error;
  });
  const snapshots: readonly SnapshotView[] = list.snapshots;
  const { chosen, newerLive } =
    snapshot === "latest"
      ? preferCrashConsistent(snapshots)
      : { chosen: chooseSnapshot<SnapshotView>(from?.volume ?? ref, list, snapshot), newerLive: undefined };
  warnOfConsistency(context, chosen && consistencyWarning(chosen, snapshots, backup), snapshots);
  if (snapshot === "latest") warnOfSkippedSnapshot(context, snapshots);
  if (newerLive !== undefined) nameNewerLive(context, newerLive);
  if (chosen !== undefined && (snapshot !== "latest" || newerLive !== undefined))
    return `the backup ${chosen.id}${describeTime(context, chosen.at)}`;
  const place = from?.repository === undefined ? "" : ` in ${from.repository}`;
  const newest = from === undefined ? "its newest backup" : `the newest backup of ${from.volume ?? ref}${place}`;
  return `${newest}${chosen === undefined ? "" : describeTime(context, chosen.at)}`;
}

function describeTime(context: CliContext, at: string): string {
  return `, which is ${formatAge(at, context.nowMs())} old (${at.slice(0, 16).replace("T", " ")} UTC)`;
}

async function listBackups(
  context: CliContext,
  ref: string,
  { node, from }: BackupChoice,
): Promise<Pick<BackupList, "snapshots"> & Partial<BackupList>> {
  const client = await context.client();
  const nodeField = optionalField("node", node);
  return from === undefined
    ? await client("GET /v1/volumes/{ref}/backups", { ref, ...nodeField })
    : { snapshots: await client("POST /v1/volumes/{ref}/snapshots/search", { ref, body: { from, ...nodeField } }) };
}

function nameNewerLive(context: CliContext, { id, at }: Pick<SnapshotView, "id" | "at">): void {
  printInfo(
    context,
    `warning: the restore skips the newer backup ${id} (${formatAge(at, context.nowMs())} old), which is not crash-consistent, so its database may be damaged. To restore that one, run this command with --snapshot ${id}`,
  );
}

type LastBackup = NonNullable<NonNullable<VolumeView["protection"]>["last"]>;

/** Repeats the warnings of the newest backup. If it was made after a loss of data, they name the backup to restore. */
async function checkLastBackup(
  context: CliContext,
  ref: string,
  choice: BackupChoice,
  { backup = {}, protection }: VolumeView,
  last: LastBackup,
): Promise<string> {
  const { warnings = [], isOfEarlierData, hasShrunk } = backup;
  const { newerLive } = protection ?? {};
  for (const warning of warnings) printInfo(context, `warning about the newest backup: ${warning}`);
  if (isOfEarlierData === true)
    printInfo(context, `the newest backup is ${EARLIER_DATA_NOTE}; \`davit volume snapshots ${ref}\` lists the others`);
  if (newerLive === undefined) await compareWithOtherBackups(context, ref, choice, backup, last);
  else nameNewerLive(context, { id: newerLive.snapshot, at: newerLive.at });
  const origin = isOfEarlierData === true ? " and of old data" : "";
  const loss = hasShrunk === true ? ", and lacks much of the data of an older backup" : "";
  const name = newerLive === undefined ? "its newest backup" : "its last crash-consistent backup";
  return `${name}${describeTime(context, last.at)}${origin}${loss}`;
}

async function compareWithOtherBackups(
  context: CliContext,
  ref: string,
  choice: BackupChoice,
  backup: NonNullable<VolumeView["backup"]>,
  { snapshot: id, ...rest }: LastBackup,
): Promise<void> {
  const { intendedConsistency, warnings, failures = [], run } = backup;
  const last = { id, ...rest };
  const hasFailed = failures.some(({ kind }) => kind === "backup");
  const isSound = (warnings ?? consistencyWarning(last, [], backup)) === undefined;
  // A listing can take long, and after a backup without failures or warnings it would show nothing better.
  if (isSound && run?.kind !== "backup" && !hasFailed) return;
  const listed = await listBackups(context, ref, choice).catch(() => undefined);
  const { snapshots = [] } = listed ?? {};
  const hasOwnWarning = last.consistency === "live" && intendedConsistency === undefined && warnings !== undefined;
  const listedLast = last.consistency === undefined ? snapshots.find((one) => one.id === id) : undefined;
  if (hasOwnWarning) nameBackupOfOneMoment(context, snapshots);
  else warnOfConsistency(context, consistencyWarning(listedLast ?? last, snapshots, backup), snapshots);
  warnOfSkippedSnapshot(context, snapshots);
  if (listed === undefined && hasFailed)
    printInfo(
      context,
      `warning: a failed backup may have left newer data, which is restored only with --snapshot: see \`davit volume snapshots ${ref}\``,
    );
}

function warnOfConsistency(context: CliContext, warning: string | undefined, snapshots: readonly SnapshotView[]): void {
  if (warning === undefined) return;
  printInfo(context, `warning: ${warning}`);
  nameBackupOfOneMoment(context, snapshots);
}

function nameBackupOfOneMoment(context: CliContext, snapshots: readonly SnapshotView[]): void {
  const better = newestOfOneMoment(snapshots);
  if (better === undefined) return;
  printInfo(
    context,
    `  the newest crash-consistent backup is ${formatAge(better.at, context.nowMs())} old: restore it with --snapshot ${better.id}`,
  );
}

/** If all snapshots are incomplete, the restore fails with its own advice. */
function warnOfSkippedSnapshot(context: CliContext, snapshots: readonly SnapshotView[]): void {
  const complete = snapshots.filter(({ isIncomplete }) => isIncomplete !== true);
  const withBefore = complete.findLast(({ isBeforeSkipped }) => isBeforeSkipped !== true);
  if (withBefore !== undefined && withBefore !== complete.at(-1))
    printInfo(
      context,
      `warning: the last backup whose 'before' command ran is ${withBefore.id} (${formatAge(withBefore.at, context.nowMs())} old). It lacks the later writes. Only if you need a dump that your own 'before' writes, run this command with --snapshot ${withBefore.id}`,
    );
  const newest = snapshots.at(-1);
  if (newest?.isIncomplete !== true || snapshots.every(({ isIncomplete }) => isIncomplete === true)) return;
  printInfo(
    context,
    `warning: the restore skips the newer backup ${newest.id} (${formatAge(newest.at, context.nowMs())} old), which is marked as incomplete. If only its 'after' command failed, it has all files. To restore that one, run this command with --snapshot ${newest.id}`,
  );
}
