// Defines `davit volume backup`, `snapshots` and `restore`, which back up a volume's data to a repository, list the
// backups, and restore one.

import { buildCommand } from "@stricli/core";
import type { BackupSourceRequest, SnapshotView, VolumeBackupView } from "../../contract/backups.ts";
import type { VolumeView } from "../../contract/volumes.ts";
import { EARLIER_DATA_NOTE, restoreDataWarnings } from "../../core/facts/restore-warnings.ts";
import {
  DAMAGE_ADVICE,
  describeMissingBackup,
  isUnresolvedFailure,
  indicatesRepositoryDamage,
  isRepositoryMissing,
  missingRepositoryHint,
} from "../../core/backups/volume-backups.ts";
import { DavitError, ignoreNotFound } from "../../core/model/errors.ts";
import { optionalField } from "../../core/model/optional-field.ts";
import { type CliContext, askConfirmation, JSON_FLAG, printInfo, printResult, printJson } from "../context.ts";
import { parseDuration } from "../durations.ts";
import { booleanFlag, stringFlag } from "../flags.ts";
import { waitForOperation } from "../poll.ts";
import { completeNodeNames, VOLUME_REF } from "../refs.ts";
import { truncate, renderTable } from "../render/table.ts";
import { formatBytes } from "../../core/model/format-bytes.ts";
import { formatAge } from "../../client/units.ts";
import { DELETE_PREVIOUS_FLAG, printTransferOutcome, waitForTransfer } from "./data.ts";
import { WAIT_FLAGS } from "../wait.ts";
import { warnIfLeavingHostData, warnOfUnmetConstraints } from "./node-change-warnings.ts";

/** The maximum width of a failure message in a table. */
const MAX_MESSAGE_COLUMNS = 60;
/** A difference between clocks that is not worth a remark. */
const CLOCK_TOLERANCE_MS = 60_000;

const BACKUP_WAIT_FLAGS = {
  detach: WAIT_FLAGS.detach,
  timeout: { kind: "parsed", parse: parseDuration, brief: "how long to wait", default: "1h", placeholder: "TIME" },
} as const;
const NODE_FLAG = {
  kind: "parsed",
  parse: String,
  optional: true,
  placeholder: "NODE",
  proposeCompletions: completeNodeNames,
} as const;

const SOURCE_FLAGS = {
  from: stringFlag("PLACE", "read this repository; the volume need not exist"),
  fromVolume: stringFlag("NAME", "read the backups that were made under this volume name"),
  passwordSecret: stringFlag("SECRET", "secret with the repository's password"),
  sshKey: stringFlag("SECRET", "secret with the private key for an SFTP server"),
  secretEnv: {
    kind: "parsed",
    parse: parseSecretVariable,
    optional: true,
    variadic: true,
    brief: "environment variable for restic (the backup tool), and the secret that holds its value",
    placeholder: "VARIABLE=SECRET",
  },
} as const;

type SourceFlags = {
  readonly from?: string;
  readonly fromVolume?: string;
  readonly passwordSecret?: string;
  readonly sshKey?: string;
  readonly secretEnv?: readonly (readonly [string, string])[];
};

function parseSecretVariable(text: string): readonly [string, string] {
  const [, variable, secret] = /^([^=]+)=(.+)$/.exec(text) ?? [];
  if (variable === undefined || secret === undefined) throw new Error("write VARIABLE=SECRET");
  return [variable, secret];
}

/** Returns the backup source that --from and its related flags describe, or undefined if none of them is set. */
function sourceOf({
  from,
  fromVolume,
  passwordSecret,
  sshKey,
  secretEnv = [],
}: SourceFlags): BackupSourceRequest | undefined {
  const source = {
    ...optionalField("repository", from),
    ...optionalField("volume", fromVolume),
    ...optionalField("password", passwordSecret),
    ...optionalField("sshKey", sshKey),
    ...(secretEnv.length === 0 ? {} : { secretEnv: Object.fromEntries(secretEnv) }),
  };
  return Object.keys(source).length === 0 ? undefined : source;
}

/**
 * Returns an error handler that adds a hint to `not_found` errors: with --from, the command also works for a volume
 * that has been removed.
 */
function rethrowWithFromFlagHint(command: string): (error: unknown) => never {
  return (error) => {
    if (!(error instanceof DavitError) || error.code !== "not_found") throw error;
    const hints = [
      error.hint,
      `for the backups of a removed volume: davit volume ${command} --from PLACE, or deploy its stack again first, as a confined token must`,
    ];
    throw new DavitError(error.code, error.message, { hint: hints.filter(Boolean).join("; "), cause: error });
  };
}

type BackupWaitFlags = { readonly detach: boolean; readonly timeout: number };
type BackupFlags = BackupWaitFlags & { readonly to?: string; readonly verify: boolean; readonly force: boolean };

/** davit volume backup VOLUME */
export const volumeBackup = buildCommand<BackupFlags, [string], CliContext>({
  docs: {
    brief: "back up a volume now, and wait until it is done",
    fullDescription:
      "Services keep running. The first backup copies everything, later ones only what has changed. Example: davit volume backup shop_data --to n2:/srv/backups. A Compose file can set the repository, a schedule, and commands to run before and after: see davit help volume-backups.",
  },
  parameters: {
    positional: VOLUME_REF,
    flags: {
      to: stringFlag(
        "PLACE",
        "backup repository: NODE:/PATH, /PATH, sftp:USER@HOST:/PATH or s3:https://HOST/BUCKET; later backups also use it",
      ),
      verify: booleanFlag(
        "verify the newest backup instead: restore it beside the volume, compare them, and delete the restored data",
      ),
      force: booleanFlag(
        "back up even an empty volume, a new volume whose repository has older backups, or to a repository that is gone; the 'keep' setting may then delete the older backups",
      ),
      ...BACKUP_WAIT_FLAGS,
    },
  },
  async func({ to, verify, force, ...flags }, ref) {
    if (verify && force) throw new DavitError("invalid_input", "--force has no meaning with --verify");
    const body = { ...optionalField("repository", to), ...(force ? { force } : {}) };
    const client = await this.client();
    const requested = verify
      ? await client("POST /v1/volumes/{ref}/backup/verify", { ref })
      : await client("POST /v1/volumes/{ref}/backup", { ref, body });
    if (await waitForRun(this, ref, requested, flags))
      await printTransferOutcome(this, (await client("GET /v1/volumes/{ref}", { ref })).id, [
        verify ? "volume.backup_verified" : "volume.backed_up",
      ]);
  },
});

type RestoreFlags = BackupWaitFlags &
  SourceFlags & {
    readonly snapshot?: string;
    readonly node?: string;
    readonly yes: boolean;
    readonly deletePrevious: boolean;
    readonly cancel: boolean;
  };

/** davit volume restore VOLUME */
export const volumeRestore = buildCommand<RestoreFlags, [string], CliContext>({
  docs: {
    brief: "replace the data of a volume with a backup",
    fullDescription:
      "davit first copies the backup next to the volume, while the volume's services keep running. Then the services restart with the restored data. If the volume's node is lost, --node restores the backup on another node and starts the services there. With --from, the command also works before the stack is deployed: davit volume restore shop_data --from n2:/srv/backups --node n1.",
  },
  parameters: {
    positional: VOLUME_REF,
    flags: {
      snapshot: stringFlag("ID", "ID of the backup (default: the newest)"),
      node: { ...NODE_FLAG, brief: "node to restore it to (default: the volume's current node)" },
      ...SOURCE_FLAGS,
      deletePrevious: DELETE_PREVIOUS_FLAG,
      cancel: booleanFlag("cancel the restore that is under way; Ctrl-C does not"),
      yes: booleanFlag("do not ask"),
      ...BACKUP_WAIT_FLAGS,
    },
    aliases: { y: "yes" },
  },
  async func({ snapshot, node, yes, deletePrevious, cancel, ...flags }, ref) {
    if (cancel) return await cancelRestore(this, ref);
    if (node !== undefined) await warnOfTarget(this, ref, node);
    const from = sourceOf(flags);
    const backup =
      (snapshot ?? "latest") !== "latest"
        ? `the backup ${snapshot}`
        : await (from === undefined ? checkNewestBackup(this, ref, node) : checkNewestInSource(this, ref, node, from));
    const question = `Replace the current data of ${ref} with ${backup}?`;
    if (!yes && !(await askConfirmation(this, question, "run the command again with --yes")))
      return printInfo(this, "nothing was changed");
    const client = await this.client();
    const body = {
      ...optionalField("snapshot", snapshot),
      ...optionalField("node", node),
      ...(from && { from }),
      ...(deletePrevious ? { deletePrevious } : {}),
    };
    const request = client("POST /v1/volumes/{ref}/restore", { ref, body });
    const requested = await (from === undefined ? request.catch(rethrowWithFromFlagHint(`restore ${ref}`)) : request);
    if (!(await waitForRun(this, ref, requested, flags)))
      return printInfo(this, `  to cancel it: davit volume restore ${ref} --cancel`);
    const volume = await client("GET /v1/volumes/{ref}", { ref });
    await printRestoredSnapshot(this, volume, requested.run?.since ?? "");
    await waitForTransfer(this, volume, flags);
  },
});

async function cancelRestore(context: CliContext, ref: string): Promise<void> {
  const client = await context.client();
  await client("DELETE /v1/volumes/{ref}/restore", { ref });
  const { id } = await client("GET /v1/volumes/{ref}", { ref });
  await printTransferOutcome(context, id, ["volume.restore_cancelled"]);
}

/** Prints the warnings about the newest backup in a repository, and returns its description with its age. */
async function checkNewestInSource(
  context: CliContext,
  ref: string,
  node: string | undefined,
  from: BackupSourceRequest,
): Promise<string> {
  const client = await context.client();
  const body = { from, ...optionalField("node", node) };
  // The request for the restore reads this repository too, and reports any error.
  const snapshots = await client("POST /v1/volumes/{ref}/snapshots/search", { ref, body }).catch(() => []);
  warnOfSkippedSnapshot(context, snapshots);
  const newest = snapshots.findLast(({ isIncomplete }) => isIncomplete !== true);
  const place = from.repository === undefined ? "" : ` in ${from.repository}`;
  const age = newest === undefined ? "" : `, which is ${formatAge(newest.at, context.nowMs())} old`;
  return `the newest backup of ${from.volume ?? ref}${place}${age}`;
}

/** Prints the warnings about a volume's newest backup, and returns its description with its age. */
async function checkNewestBackup(context: CliContext, ref: string, node: string | undefined): Promise<string> {
  const client = await context.client();
  const { backup } = await client("GET /v1/volumes/{ref}", { ref }).catch(rethrowWithFromFlagHint(`restore ${ref}`));
  await warnOfNewestBackup(context, ref, node, backup);
  if (backup?.lastAt === undefined) return "its newest backup";
  const origin = backup.isOfEarlierData === true ? " and of old data" : "";
  const loss = backup.hasShrunk === true ? ", and lacks much of the data of an older backup" : "";
  return `its newest backup, which is ${formatAge(backup.lastAt, context.nowMs())} old${origin}${loss}`;
}

/**
 * Repeats the warnings of the newest backup. If it was made after a loss of data, they name the backup to restore. Also
 * warns of newer snapshots that are incomplete.
 */
async function warnOfNewestBackup(
  context: CliContext,
  ref: string,
  node: string | undefined,
  backup: VolumeBackupView | undefined,
): Promise<void> {
  const client = await context.client();
  const nodeField = optionalField("node", node);
  for (const warning of backup?.warnings ?? []) printInfo(context, `warning about the newest backup: ${warning}`);
  if (backup?.isOfEarlierData === true)
    printInfo(context, `the newest backup is ${EARLIER_DATA_NOTE}; davit volume snapshots ${ref} lists the others`);
  const hasFailed = backup?.failures?.some(({ kind }) => kind === "backup") === true;
  // A listing can take long, and after a backup without failures or warnings it would show nothing better.
  if (backup?.lastAt !== undefined && backup.run?.kind !== "backup" && !hasFailed && !backup.warnings) return;
  const snapshots = await client("GET /v1/volumes/{ref}/snapshots", { ref, ...nodeField }).catch(() => undefined);
  if (snapshots !== undefined) warnOfSkippedSnapshot(context, snapshots);
  else if (hasFailed)
    printInfo(
      context,
      `warning: a failed backup may have left newer data, which is restored only with --snapshot: see davit volume snapshots ${ref}`,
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

/**
 * Warns if the target node does not suit the volume's services. An unknown volume is ignored here, because the restore
 * either creates it or reports the error.
 */
async function warnOfTarget(context: CliContext, ref: string, node: string): Promise<void> {
  const client = await context.client();
  const volume = await client("GET /v1/volumes/{ref}", { ref }).catch(ignoreNotFound);
  const nodeName = (await client("GET /v1/nodes/{ref}", { ref: node })).name;
  if (volume === undefined) return;
  await warnOfUnmetConstraints(context, volume, node);
  for (const warning of restoreDataWarnings(volume, await client("GET /v1/volumes"), nodeName))
    printInfo(context, `warning: ${warning}`);
  await warnIfLeavingHostData(context, volume, nodeName);
}

/** davit volume snapshots [VOLUME] */
export const volumeSnapshots = buildCommand<
  SourceFlags & { readonly json: boolean; readonly node?: string },
  [string?],
  CliContext
>({
  docs: { brief: "list the backups of a volume, or of all volumes" },
  parameters: {
    positional: {
      kind: "tuple",
      parameters: [{ ...VOLUME_REF.parameters[0], optional: true }],
    },
    flags: {
      ...SOURCE_FLAGS,
      node: { ...NODE_FLAG, brief: "node that reads the repository (default: the volume's node)" },
      json: JSON_FLAG,
    },
  },
  async func({ json, node, ...flags }, ref) {
    const client = await this.client();
    const from = sourceOf(flags);
    const nodeField = optionalField("node", node);
    if (from !== undefined) {
      const volume = from.volume ?? ref;
      if (volume === undefined)
        throw new DavitError(
          "invalid_input",
          "cannot list the backups without a volume name: each volume has its own folder in a repository",
          {
            hint: "name the volume: davit volume snapshots VOLUME --from PLACE",
          },
        );
      const body = { from, ...nodeField };
      const found = await client("POST /v1/volumes/{ref}/snapshots/search", { ref: ref ?? volume, body });
      return printSnapshots(
        this,
        found.map((snapshot) => ({ volume, ...snapshot })),
        json,
      );
    }
    const volumes =
      ref === undefined
        ? (await client("GET /v1/volumes")).filter(({ backup }) => (backup?.lastAt ?? backup?.missing) !== undefined)
        : [await client("GET /v1/volumes/{ref}", { ref }).catch(rethrowWithFromFlagHint(`snapshots ${ref}`))];
    const snapshots: NamedSnapshot[] = [];
    const errors: DavitError[] = [];
    for (const { id, name } of volumes) {
      try {
        for (const snapshot of await client("GET /v1/volumes/{ref}/snapshots", { ref: id, ...nodeField }))
          snapshots.push({ volume: name, ...snapshot });
      } catch (error) {
        if (!(error instanceof DavitError)) throw error;
        const hint = optionalField("hint", error.hint);
        errors.push(new DavitError(error.code, `cannot list the backups of ${name}: ${error.message}`, hint));
      }
    }
    const lastError = errors.pop();
    if (lastError === undefined || (snapshots.length > 0 && !json)) printSnapshots(this, snapshots, json);
    for (const { message } of errors) printInfo(this, message);
    if (lastError !== undefined) throw lastError;
  },
});

type NamedSnapshot = SnapshotView & { readonly volume: string };

function printSnapshots(context: CliContext, snapshots: readonly NamedSnapshot[], json: boolean): void {
  if (json) return printJson(context, snapshots);
  if (snapshots.length === 0)
    return printResult(
      context,
      "there are no backups yet: make one with davit volume backup VOLUME, or look in a repository with --from PLACE",
    );
  const nowMs = context.nowMs();
  const tableRows = snapshots.map(({ volume, id, at, bytes, isIncomplete, isBeforeSkipped, isKept }) => [
    volume,
    id,
    at.replace(/\.\d+Z$/, "Z"),
    bytes === undefined ? "-" : formatBytes(bytes),
    `${describeAge(at, nowMs)}${isIncomplete === true ? " (incomplete)" : ""}${isBeforeSkipped === true ? " ('before' did not run)" : ""}${isKept === true ? " (may be of old data: keep does not remove it)" : ""}`,
  ]);
  printResult(context, renderTable(["VOLUME", "ID", "MADE AT", "SIZE", "AGE"], tableRows));
}

function describeAge(at: string, nowMs: number): string {
  return Date.parse(at) > nowMs + CLOCK_TOLERANCE_MS
    ? "in the future (the clock of its node was wrong, or yours is)"
    : `${formatAge(at, nowMs)} ago`;
}

/**
 * Prints which snapshot (backup) was restored. It reads this from the volume's last restore event. Throws if there is
 * none since the request, because another restore has taken its place.
 */
async function printRestoredSnapshot(context: CliContext, { id, name }: VolumeView, since: string): Promise<void> {
  const client = await context.client();
  let message: string | undefined;
  for await (const event of client.events({ past: true, type: "volume.restoring" }))
    if (event.subject.id === id && event.at >= since) message = event.message;
  if (message === undefined) throw endedEarlyError("restore", name);
  printInfo(context, message);
}

function endedEarlyError(operation: string | undefined, volume: string): DavitError {
  const message = `${operation} of ${volume}: another operation has ended it before it was complete`;
  return new DavitError("conflict", message, { hint: "see davit volume ls, then run the command again" });
}

/**
 * Waits until the requested backup, verification or restore has ended, and throws if it failed. Returns false if the
 * operation continues in the background (`--detach` or Ctrl-C).
 */
async function waitForRun(
  context: CliContext,
  ref: string,
  requested: VolumeBackupView,
  flags: BackupWaitFlags,
): Promise<boolean> {
  if (flags.detach) {
    printResult(context, `this continues in the background; davit volume inspect ${ref} shows the progress`);
    return false;
  }
  const client = await context.client();
  const hasRunEnded = (current: VolumeBackupView): boolean =>
    current.run === undefined || (current.run.id !== requested.run?.id && !isReplacedByBackup(requested, current));
  const backup = await waitForOperation<VolumeBackupView>(context, {
    read: async () => (await client("GET /v1/volumes/{ref}", { ref })).backup ?? {},
    isDone: hasRunEnded,
    describe: ({ run }) => (run?.message === undefined ? undefined : `${ref}: waiting: ${run.message}`),
    timeoutMs: flags.timeout,
    operation: "the operation",
    progressCommand: `davit volume inspect ${ref}`,
  });
  if (backup === undefined) return false;
  if (!hasRunEnded(backup))
    throw new DavitError("timeout", `${backup.run?.kind} of ${ref}: it has not finished yet`, {
      hint: `it continues in the background: davit volume inspect ${ref}`,
    });
  const failure = backup.failures?.find(({ kind, at }) => kind === requested.run?.kind && at >= requested.run.since);
  if (failure === undefined && !hasSucceeded(requested, backup)) throw endedEarlyError(requested.run?.kind, ref);
  if (failure === undefined) return true;
  const advice = failureAdvice(failure, ref, backup.repository);
  throw new DavitError("storage_failed", `${failure.kind} of ${ref}: ${failure.message}`, advice);
}

function failureAdvice(
  { kind, message }: NonNullable<VolumeBackupView["failures"]>[number],
  volume: string,
  repository: string | undefined,
): { readonly hint?: string } {
  if (indicatesRepositoryDamage(message)) return { hint: `the repository is damaged, and ${DAMAGE_ADVICE}` };
  if (!isRepositoryMissing(message)) return {};
  // A restore may have read another repository than the volume's.
  if (kind === "restore") return { hint: missingRepositoryHint() };
  return {
    hint: `${missingRepositoryHint(repository)}. To start again without them: davit volume backup ${volume} --force`,
  };
}

/** Whether a later request for a backup has taken the place of the requested backup, so that its result counts for both. */
function isReplacedByBackup(
  { run: requested }: VolumeBackupView,
  { run, lastAt = "", failures = [] }: VolumeBackupView,
): boolean {
  if (requested?.kind !== "backup" || run?.kind !== "backup") return false;
  const endTimes = [lastAt, ...failures.flatMap(({ kind, at }) => (kind === "backup" ? at : []))];
  return !endTimes.some((at) => at >= requested.since && at <= run.since);
}

/** False if the run was dropped without a result. `printRestoredSnapshot` checks that for a restore. */
function hasSucceeded({ run }: VolumeBackupView, { lastAt = "", verifiedAt = "" }: VolumeBackupView): boolean {
  return run === undefined || run.kind === "restore" || (run.kind === "backup" ? lastAt : verifiedAt) >= run.since;
}

/**
 * Formats a table cell with the age of the last backup and any problem. `obstacles` are the reasons why backups cannot
 * work.
 */
export function renderBackup(backup: VolumeBackupView, nowMs: number): string {
  const { lastAt, failures = [], obstacles: [obstacle] = [], warnings: [warning] = [], run } = backup;
  const failure = failures.find((candidate) => isUnresolvedFailure(candidate, backup));
  const age = lastAt === undefined ? "never" : `${formatAge(lastAt, nowMs)} ago`;
  if (backup.missing !== undefined)
    return `${lastAt === undefined ? "none" : age}, ${describeMissingBackup(backup.missing)}`;
  if (run?.isOverdue === true) return `${age}, overdue: ${run.message ?? "the next backup is waiting"}`;
  if (obstacle !== undefined) return `${age}, cannot work: ${truncate(obstacle, MAX_MESSAGE_COLUMNS)}`;
  if (failure !== undefined) return `${age}, ${failure.kind} failed: ${truncate(failure.message, MAX_MESSAGE_COLUMNS)}`;
  return warning === undefined ? age : `${age}, warning: ${truncate(warning, MAX_MESSAGE_COLUMNS)}`;
}
