// Prints what the user should know about a backup before it is restored, and describes it for the question.

import { formatAge } from "#client/units.ts";
import type { BackupSourceRequest, SnapshotView, VolumeBackupView } from "#contract/volumes/backups.ts";
import { consistencyWarning, newestOfOneMoment } from "#core/backups/consistency.ts";
import { isSameSnapshot } from "#core/backups/volume-backups.ts";
import { optionalField } from "#core/base/optional-field.ts";
import { EARLIER_DATA_NOTE } from "#core/facts/volumes/restore-warnings.ts";
import { type CliContext, printInfo } from "../../base/context.ts";

export type BackupChoice = { readonly snapshot?: string; readonly node?: string; readonly from?: BackupSourceRequest };

/** Returns the description of the chosen backup. `backup` is the state of the volume's own backups. */
export async function checkBackup(
  context: CliContext,
  ref: string,
  choice: BackupChoice,
  backup: VolumeBackupView | undefined,
): Promise<string> {
  const { snapshot = "latest", from } = choice;
  if (snapshot === "latest" && from === undefined) return await checkNewestBackup(context, ref, choice, backup ?? {});
  const snapshots = (await listSnapshots(context, ref, choice)) ?? [];
  const chosen =
    snapshot === "latest" ? newestComplete(snapshots) : snapshots.find(({ id }) => isSameSnapshot(id, snapshot));
  warnOfConsistency(context, chosen && consistencyWarning(chosen, snapshots, backup), snapshots);
  if (snapshot !== "latest") return `the backup ${snapshot}`;
  warnOfSkippedSnapshot(context, snapshots);
  const place = from?.repository === undefined ? "" : ` in ${from.repository}`;
  const age = chosen === undefined ? "" : `, which is ${formatAge(chosen.at, context.nowMs())} old`;
  return `the newest backup of ${from?.volume ?? ref}${place}${age}`;
}

/** Returns undefined after an error. The restore reads this repository too, and reports it. */
async function listSnapshots(
  context: CliContext,
  ref: string,
  { node, from }: BackupChoice,
): Promise<readonly SnapshotView[] | undefined> {
  const client = await context.client();
  const nodeField = optionalField("node", node);
  const request =
    from === undefined
      ? client("GET /v1/volumes/{ref}/snapshots", { ref, ...nodeField })
      : client("POST /v1/volumes/{ref}/snapshots/search", { ref, body: { from, ...nodeField } });
  return await request.catch(() => undefined);
}

function newestComplete(snapshots: readonly SnapshotView[]): SnapshotView | undefined {
  return snapshots.findLast(({ isIncomplete }) => isIncomplete !== true);
}

/** Repeats the warnings of the newest backup. If it was made after a loss of data, they name the backup to restore. */
async function checkNewestBackup(
  context: CliContext,
  ref: string,
  choice: BackupChoice,
  backup: VolumeBackupView,
): Promise<string> {
  const { lastAt, warnings = [], isOfEarlierData, hasShrunk } = backup;
  for (const warning of warnings) printInfo(context, `warning about the newest backup: ${warning}`);
  if (isOfEarlierData === true)
    printInfo(context, `the newest backup is ${EARLIER_DATA_NOTE}; \`davit volume snapshots ${ref}\` lists the others`);
  await compareWithOtherBackups(context, ref, choice, backup);
  if (lastAt === undefined) return "its newest backup";
  const origin = isOfEarlierData === true ? " and of old data" : "";
  const loss = hasShrunk === true ? ", and lacks much of the data of an older backup" : "";
  return `its newest backup, which is ${formatAge(lastAt, context.nowMs())} old${origin}${loss}`;
}

async function compareWithOtherBackups(
  context: CliContext,
  ref: string,
  choice: BackupChoice,
  backup: VolumeBackupView,
): Promise<void> {
  const { snapshot: id = "", lastAt: at, consistency, intendedConsistency, warnings, failures = [], run } = backup;
  const last = at === undefined ? undefined : { id, at, ...optionalField("consistency", consistency) };
  const hasFailed = failures.some(({ kind }) => kind === "backup");
  const isSound = last !== undefined && (warnings ?? consistencyWarning(last, [], backup)) === undefined;
  // A listing can take long, and after a backup without failures or warnings it would show nothing better.
  if (isSound && run?.kind !== "backup" && !hasFailed) return;
  const listed = await listSnapshots(context, ref, choice);
  const snapshots = listed ?? [];
  const newest = last ?? newestComplete(snapshots);
  const hasOwnWarning = consistency === "live" && intendedConsistency === undefined && warnings !== undefined;
  if (hasOwnWarning) nameBackupOfOneMoment(context, snapshots);
  else warnOfConsistency(context, newest && consistencyWarning(newest, snapshots, backup), snapshots);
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
