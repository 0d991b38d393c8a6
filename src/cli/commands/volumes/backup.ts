// Defines `davit volume backup` and `snapshots`, which back up a volume's data to a repository and list the backups.
// `davit volume restore` shares their flags, and waits in the same way.

import { buildCommand } from "@stricli/core";
import { formatAge } from "#client/units.ts";
import type { BackupSourceRequest, SnapshotView, VolumeBackupView } from "#contract/volumes/backups.ts";
import type { VolumeView } from "#contract/volumes/volumes.ts";
import { describeUnreadable } from "#core/backups/choose-snapshot.ts";
import { consistencyLabel } from "#core/backups/consistency.ts";
import {
  knownBackupTime,
  DAMAGE_ADVICE,
  describeMissingBackup,
  isUnresolvedFailure,
  indicatesRepositoryDamage,
  isRepositoryMissing,
  missingRepositoryHint,
} from "#core/backups/volume-backups.ts";
import { DavitError, ignoreNotFound } from "#core/base/errors.ts";
import { formatBytes } from "#core/base/format-bytes.ts";
import { optionalField } from "#core/base/optional-field.ts";
import { withShortDigest } from "#core/model/services/image.ts";
import { type CliContext, JSON_FLAG, printInfo, printResult, printJson } from "../../base/context.ts";
import { parseDuration } from "../../base/durations.ts";
import { booleanFlag, stringFlag } from "../../base/flags.ts";
import { waitForOperation } from "../../base/poll.ts";
import { completeNodeNames, VOLUME_REF } from "../../base/refs.ts";
import { ProgressLine } from "../../operations/volumes/progress-line.ts";
import { printTransferOutcome } from "../../operations/volumes/wait-for-transfer.ts";
import { WAIT_FLAGS } from "../../operations/wait/wait.ts";
import { renderTable, tableWidth, truncate } from "../../render/table.ts";

/** The maximum width of a failure message in a table. */
const MAX_MESSAGE_COLUMNS = 60;
/** A difference between clocks that is not worth a remark. */
const CLOCK_TOLERANCE_MS = 60_000;

export const BACKUP_WAIT_FLAGS = {
  detach: WAIT_FLAGS.detach,
  timeout: { kind: "parsed", parse: parseDuration, brief: "how long to wait", default: "1h", placeholder: "TIME" },
} as const;
export const NODE_FLAG = {
  kind: "parsed",
  parse: String,
  optional: true,
  placeholder: "NODE",
  proposeCompletions: completeNodeNames,
} as const;

const LOGIN_FLAGS = {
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

export const SOURCE_FLAGS = {
  from: stringFlag("PLACE", "read this repository; the volume need not exist"),
  fromVolume: stringFlag("NAME", "read the backups that were made under this volume name"),
  passwordSecret: stringFlag("SECRET", "secret with the repository's password"),
  ...LOGIN_FLAGS,
} as const;

type LoginFlags = { readonly sshKey?: string; readonly secretEnv?: readonly (readonly [string, string])[] };

export type SourceFlags = LoginFlags & {
  readonly from?: string;
  readonly fromVolume?: string;
  readonly passwordSecret?: string;
};

function parseSecretVariable(text: string): readonly [string, string] {
  const [, variable, secret] = /^([^=]+)=(.+)$/.exec(text) ?? [];
  if (variable === undefined || secret === undefined) throw new Error("write VARIABLE=SECRET");
  return [variable, secret];
}

/** Returns the backup source that --from and its related flags describe, or undefined if none of them is set. */
export function sourceOf({ from, fromVolume, passwordSecret, ...flags }: SourceFlags): BackupSourceRequest | undefined {
  const source = {
    ...optionalField("repository", from),
    ...optionalField("volume", fromVolume),
    ...optionalField("password", passwordSecret),
    ...loginOfFlags(flags),
  };
  return Object.keys(source).length === 0 ? undefined : source;
}

function loginOfFlags({ sshKey, secretEnv = [] }: LoginFlags): Pick<BackupSourceRequest, "sshKey" | "secretEnv"> {
  return {
    ...optionalField("sshKey", sshKey),
    ...(secretEnv.length === 0 ? {} : { secretEnv: Object.fromEntries(secretEnv) }),
  };
}

/**
 * Returns an error handler that adds a hint to `not_found` errors: with --from, the command also works for a volume
 * that has been removed.
 */
export function rethrowWithFromFlagHint(command: string): (error: unknown) => never {
  return (error) => {
    if (!(error instanceof DavitError) || error.code !== "not_found") throw error;
    // Only the names of host folders and of the volumes of images have a slash.
    if (command.includes("/"))
      throw new DavitError(error.code, error.message, {
        hint: "a host's folder or an image's volume is not a named volume. `davit cp --snapshot latest SERVICE:PATH .` fetches its files, and `davit rollback --data` returns it to before an update",
        cause: error,
      });
    const hints = [
      error.hint,
      `for the backups of a removed volume: \`davit volume ${command} --from PLACE\`, or deploy its stack again first, as a confined token must`,
    ];
    throw new DavitError(error.code, error.message, { hint: hints.filter(Boolean).join("; "), cause: error });
  };
}

/** Returns the backups that the cluster's own backup has of a volume that does not exist. */
export async function findRemovedVolume(context: CliContext, ref: string): Promise<readonly SnapshotView[]> {
  const client = await context.client();
  if ((await client("GET /v1/volumes/{ref}", { ref }).catch(ignoreNotFound)) !== undefined) return [];
  try {
    return await client("POST /v1/volumes/{ref}/snapshots/search", { ref, body: { from: {} } });
  } catch (error) {
    // The cluster has no backup, this is no volume's name, or the token may not search.
    if (error instanceof DavitError && ["invalid_input", "forbidden"].includes(error.code)) return [];
    throw error;
  }
}

export type BackupWaitFlags = { readonly detach: boolean; readonly timeout: number };
type BackupFlags = BackupWaitFlags &
  LoginFlags & { readonly to?: string; readonly verify: boolean; readonly force: boolean };

/** davit volume backup VOLUME */
export const volumeBackup = buildCommand<BackupFlags, [string], CliContext>({
  docs: {
    brief: "back up a volume now, and wait until it is done",
    fullDescription:
      "If files change meanwhile, the volume's services pause briefly, so that the backup is crash-consistent. The first backup copies everything, later ones only what has changed. Example: davit volume backup shop_data --to n2:/srv/backups. A Compose file can set the repository, a schedule, and commands to run before and after: see davit help volume-backups.",
  },
  parameters: {
    positional: VOLUME_REF,
    flags: {
      to: stringFlag(
        "PLACE",
        "backup repository: NODE:/PATH, /PATH, sftp:USER@HOST:/PATH or s3:https://HOST/BUCKET; later backups also use it, and its login",
      ),
      ...LOGIN_FLAGS,
      verify: booleanFlag(
        "verify the last good backup instead, also one of the whole cluster: restore it beside the volume, compare them, start the service's image on the restored data, and delete that data",
      ),
      force: booleanFlag(
        "back up even an empty volume, a new volume whose repository has older backups, or to a repository that is gone; the 'keep' setting may then delete the older backups",
      ),
      ...BACKUP_WAIT_FLAGS,
    },
  },
  async func({ to, verify, force, ...flags }, ref) {
    if (verify && force) throw new DavitError("invalid_input", "--force has no meaning with --verify");
    if (verify && to !== undefined)
      printInfo(this, "warning: --to has no effect with --verify, which tests the last backup and makes no new one");
    const login = loginOfFlags(flags);
    if (verify && Object.keys(login).length > 0)
      throw new DavitError("invalid_input", "--verify uses the login of the last backup, and takes no other");
    const body = { ...optionalField("repository", to), ...login, ...(force ? { force } : {}) };
    const client = await this.client();
    const requested = verify
      ? await client("POST /v1/volumes/{ref}/backup/verify", { ref })
      : await client("POST /v1/volumes/{ref}/backup", { ref, body });
    if (!(await waitForRun(this, ref, requested, flags))) return;
    const { id, protection } = await client("GET /v1/volumes/{ref}", { ref });
    await printTransferOutcome(this, id, [verify ? "volume.backup_verified" : "volume.backed_up"]);
    const newest = protection?.newerLive ?? protection?.last;
    if (!verify && newest?.liveDatabase !== undefined)
      throw new DavitError("unavailable", `the database in ${ref} may be damaged in this backup, which is kept`, {
        hint: `remove the cause, and run \`davit volume backup ${ref}\` again`,
      });
  },
});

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
            hint: "name the volume: `davit volume snapshots VOLUME --from PLACE`",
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
    const ofRemoved =
      ref === undefined ? [] : (await findRemovedVolume(this, ref)).map((one) => ({ volume: ref, ...one }));
    if (ofRemoved.length > 0) return printSnapshots(this, ofRemoved, json);
    const volumes =
      ref === undefined
        ? (await client("GET /v1/volumes")).filter(
            ({ backup }) => (knownBackupTime(backup) ?? backup?.missing) !== undefined,
          )
        : [await client("GET /v1/volumes/{ref}", { ref }).catch(rethrowWithFromFlagHint(`snapshots ${ref}`))];
    const snapshots: NamedSnapshot[] = [];
    const errors: DavitError[] = [];
    for (const { id, name } of volumes) {
      try {
        const list = await client("GET /v1/volumes/{ref}/backups", { ref: id, ...nodeField });
        snapshots.push(...list.snapshots.map((snapshot) => ({ volume: name, ...snapshot })));
        for (const one of list.unreadable) printInfo(this, `warning: ${name}: ${describeUnreadable(one)}`);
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
      "there are no backups yet: back up everything with `davit backup --to REPOSITORY`, or look in a repository with --from PLACE",
    );
  const nowMs = context.nowMs();
  const tableRows = snapshots.map(({ volume, id, at, bytes, isIncomplete, isBeforeSkipped, isKept, ...rest }) => [
    volume,
    id,
    at.replace(/\.\d+Z$/, "Z"),
    bytes === undefined ? "-" : formatBytes(bytes),
    [
      describeAge(at, nowMs),
      rest.isOfCluster && "(of the whole cluster)",
      isIncomplete && "(incomplete)",
      isBeforeSkipped && "('before' did not run)",
      isKept && "(may be of old data: keep does not remove it)",
    ]
      .filter((part) => typeof part === "string")
      .join(" "),
    consistencyLabel(rest),
    String(rest.deployment ?? "-"),
    rest.images?.map(withShortDigest).join(", ") ?? "-",
  ]);
  const heading = ["VOLUME", "ID", "MADE AT", "SIZE", "AGE", "SHOWS", "DEPLOYMENT", "IMAGE"];
  printResult(context, renderTable(heading, tableRows, tableWidth(context)));
}

function describeAge(at: string, nowMs: number): string {
  return Date.parse(at) > nowMs + CLOCK_TOLERANCE_MS
    ? "in the future (the clock of its node was wrong, or yours is)"
    : `${formatAge(at, nowMs)} ago`;
}

export function endedEarlyError(operation: string | undefined, volume: string): DavitError {
  const message = `${operation} of ${volume}: another operation has ended it before it was complete`;
  return new DavitError("conflict", message, { hint: "see `davit volume ls`, then run the command again" });
}

/**
 * Waits until the requested backup, verification or restore has ended, and throws if it failed. Returns false if the
 * operation continues in the background (`--detach` or Ctrl-C).
 */
export async function waitForRun(
  context: CliContext,
  ref: string,
  requested: VolumeBackupView,
  flags: BackupWaitFlags,
): Promise<boolean> {
  if (flags.detach) {
    printResult(context, `this continues in the background; \`davit volume inspect ${ref}\` shows the progress`);
    return false;
  }
  const client = await context.client();
  const hasRunEnded = (current: VolumeBackupView): boolean =>
    current.run === undefined || (current.run.id !== requested.run?.id && !isReplacedByBackup(requested, current));
  const progress = new ProgressLine(context);
  const backup = await waitForOperation<VolumeBackupView>(context, {
    read: async () => {
      const { backup: current = {} } = await client("GET /v1/volumes/{ref}", { ref });
      progress.show(hasRunEnded(current) ? undefined : describeProgress(ref, current.run));
      return current;
    },
    print: (line) => progress.print(line),
    isDone: hasRunEnded,
    describe: ({ run }) => (run?.message === undefined ? undefined : `${ref}: waiting: ${run.message}`),
    timeoutMs: flags.timeout,
    operation: "the operation",
    progressCommand: `\`davit volume inspect ${ref}\``,
  });
  if (backup === undefined) return false;
  if (!hasRunEnded(backup))
    throw new DavitError("timeout", `${backup.run?.kind} of ${ref}: it has not finished yet`, {
      hint: `it continues in the background: \`davit volume inspect ${ref}\``,
    });
  const failure = backup.failures?.find(({ kind, at }) => kind === requested.run?.kind && at >= requested.run.since);
  if (failure === undefined && !hasSucceeded(requested, backup)) throw endedEarlyError(requested.run?.kind, ref);
  if (failure === undefined) return true;
  const advice = failureAdvice(failure, ref, backup.repository);
  throw new DavitError("storage_failed", `${failure.kind} of ${ref}: ${failure.message}`, advice);
}

function describeProgress(volume: string, run: VolumeBackupView["run"]): string | undefined {
  if (run?.kind !== "backup" || (run.message !== undefined && run.progress === undefined)) return undefined;
  if (run.progress === undefined) return `${volume}: backing up`;
  const { doneBytes, totalBytes } = run.progress;
  return `${volume}: backing up, ${formatBytes(doneBytes)} of ${formatBytes(totalBytes)} read`;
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
    hint: `${missingRepositoryHint(repository)}. To start again without them: \`davit volume backup ${volume} --force\``,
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
export function renderBackup(volume: VolumeView, nowMs: number): string {
  const { backup = {}, protection } = volume;
  const { last, state, failures: [firstFailure] = [] } = protection ?? {};
  if ((volume.backup ?? last) === undefined && state !== "failed") return "";
  const lastAt = last?.at ?? knownBackupTime(backup);
  const { failures = [], obstacles: [obstacle] = [], warnings: [warning] = [], run } = backup;
  const failure = failures.find((candidate) => isUnresolvedFailure(candidate, backup));
  const age = lastAt === undefined ? "never" : `${formatAge(lastAt, nowMs)} ago`;
  if (backup.missing !== undefined)
    return `${lastAt === undefined ? "none" : age}, ${describeMissingBackup(backup.missing)}`;
  if (run?.isOverdue === true) return `${age}, overdue: ${run.message ?? "the next backup is waiting"}`;
  if (obstacle !== undefined) return `${age}, cannot work: ${truncate(obstacle, MAX_MESSAGE_COLUMNS)}`;
  if (failure !== undefined) return `${age}, ${failure.kind} failed: ${truncate(failure.message, MAX_MESSAGE_COLUMNS)}`;
  if (state === "failed") return `${age}, backup failed: ${truncate(firstFailure?.message ?? "", MAX_MESSAGE_COLUMNS)}`;
  if (state === "none" && last !== undefined) return `never; an earlier volume of this name ${age}`;
  if (state === "live_database") return `${age}, warning: the newest backup may have a damaged database`;
  return warning === undefined ? age : `${age}, warning: ${truncate(warning, MAX_MESSAGE_COLUMNS)}`;
}
