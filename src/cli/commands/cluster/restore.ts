// Defines `davit restore`, which restores the coordinator from a backup, on the same or another machine. It lists the
// running tasks that are not in the backup, and asks once for confirmation.

import { createReadStream } from "node:fs";
import { homedir } from "node:os";
import { basename, join, resolve } from "node:path";
import { buildCommand } from "@stricli/core";
import { parseBytes } from "#compose/values/values.ts";
import { DavitError, type ErrorCode, ignoreNotFound, reasonOf } from "#core/base/errors.ts";
import { parseStateBackupName } from "#core/model/cluster/state-backup.ts";
import type { UnpackedBackup } from "#ports/restorer.ts";
import { YES_FLAG } from "../../base/consent.ts";
import { type CliContext, printInfo, printResult, printVerbatim } from "../../base/context.ts";
import { booleanFlag, parsedFlag, stringFlag } from "../../base/flags.ts";
import { connectTo, withSshHint } from "../../connection/connect.ts";
import { restoreData } from "../../operations/install/restore-data.ts";
import {
  findSystemdService,
  type InstalledService,
  isServiceActive,
  startService,
  systemctl,
  thisMachine,
  waitUntilReady,
  writeFileIfChanged,
} from "../../operations/install/service.ts";
import { OPTIONS_FILE, renderOptions, restoredOptions, UNIT_NAME, flagsToArgs } from "../../operations/install/unit.ts";
import { unpackBackup } from "./backup-file.ts";
import { dismissRebuild } from "./dismiss-rebuild.ts";
import { throwIfOtherMemberRuns } from "./other-member.ts";

type Flags = {
  readonly from?: string;
  readonly dataDir?: string;
  readonly maxSize?: number;
  readonly force: boolean;
  readonly yes: boolean;
  readonly dismiss: boolean;
  /** True if the restore runs as part of `davit up --restore-from`. The help does not show this flag. */
  readonly isForUp: boolean;
  /** The step that `davit init --from` runs on its first host. The help does not show this flag either. */
  readonly rebuild?: string;
};

/** Error codes that only indicate that an earlier run has already restored the data. */
const ALREADY_RESTORED_CODES: readonly ErrorCode[] = ["already_exists"];
/**
 * Error codes that `davit up --restore-from` ignores. If the existing data is newer than the backup, the coordinator
 * starts with the existing data.
 */
const IGNORED_CODES_FOR_UP: readonly ErrorCode[] = ["already_exists", "out_of_sequence"];

export const restore = buildCommand<Flags, [string?], CliContext>({
  docs: {
    brief: "restore the coordinator's data from a backup, on this or another machine",
    fullDescription:
      "Restores the state from a file that davit backup wrote, and makes the nodes accept it. Containers keep running, including those started after the backup: davit shows what will happen to them and asks once. If davit runs as a systemd service here (run the command with sudo), the service is restarted with this state. Otherwise start it with davit up. With --from, the state comes from the newest encrypted backup on a node. With neither FILE nor --from, davit keeps the current data and makes the nodes accept it, for example after the coordinator's machine was reverted to a snapshot. Afterwards davit status lists what the state lacks, until you repeat those changes or run davit restore --dismiss.",
  },
  parameters: {
    positional: {
      kind: "tuple",
      parameters: [
        {
          brief: "file that davit backup wrote; - reads standard input",
          parse: String,
          placeholder: "FILE",
          optional: true,
        },
      ],
    },
    flags: {
      from: stringFlag(
        "USER@NODE",
        "restore the newest state backup on this node, instead of a file; needs the recovery key",
      ),
      dataDir: stringFlag("DIR", "data directory (default: the service's directory, or else the default of davit up)"),
      maxSize: parsedFlag("SIZE", parseSize, "refuse a backup that unpacks to more than this (default: 1GB)"),
      force: booleanFlag("replace newer data, and take over the nodes from a running coordinator"),
      yes: YES_FLAG,
      dismiss: booleanFlag(
        "restore nothing: end the warnings that davit status shows since the last restore, or end a rehearsal",
      ),
      isForUp: { kind: "boolean", brief: "run as part of davit up --restore-from", default: false, hidden: true },
      rebuild: { ...stringFlag("STEP", "run as part of davit init --from"), hidden: true },
    },
    aliases: { y: "yes" },
  },
  func: runRestore,
});

async function runRestore(this: CliContext, flags: Flags, file?: string): Promise<void> {
  if (flags.dismiss) return await dismissWarnings(this, flags, file);
  if (flags.rebuild !== undefined) return await runRebuildStep(this, flags.rebuild, file ?? "");
  if (file !== undefined && flags.from !== undefined)
    throw new DavitError("invalid_input", "name either a file or --from, not both");
  const archive = await readArchive(this, file, flags.from);
  const backup = archive === undefined ? undefined : await unpackBackup(archive, flags.maxSize);
  const systemdService = flags.dataDir === undefined ? findSystemdService() : undefined;
  const dataDir = systemdService?.dataDir ?? resolve(this.cwd, flags.dataDir ?? defaultDataDir(this));
  const request = { dataDir, force: flags.force, ...(backup === undefined ? {} : { backup }) };
  if (systemdService === undefined) {
    // Without a terminal, such as in a container, `davit up` restores without asking. This is safe because it does not
    // replace newer data.
    const skipConfirmation = flags.yes || (flags.isForUp && !this.canPrompt);
    await restoreData(this, request, skipConfirmation).catch(
      treatErrorsAsSuccess(this, flags.isForUp ? IGNORED_CODES_FOR_UP : []),
    );
    if (!flags.isForUp) printStartCommand(this, dataDir, backup);
    return;
  }
  const wasActive = isServiceActive();
  if (wasActive) await checkRunningCoordinator(this, systemdService, flags.force);
  if (wasActive) systemctl("stop", UNIT_NAME);
  let isRestored = false;
  try {
    await restoreData(this, request, flags.yes).catch(treatErrorsAsSuccess(this, ALREADY_RESTORED_CODES));
    isRestored = true;
    if (backup !== undefined) restoreServiceOptions(this, systemdService, backup);
  } finally {
    if (wasActive || isRestored) startService();
  }
  await waitUntilReady(this, dataDir);
  printResult(this, "the coordinator is running with this state; `davit status` shows what it lacks");
}

/** Standard input has the recovery key. */
async function runRebuildStep(context: CliContext, step: string, file: string): Promise<void> {
  const restorer = await context.restorer();
  const index = Buffer.concat(await Array.fromAsync(readFile(context, file)));
  const backup = await unpackBackup([restorer.decryptStateBackup(index, await context.readStdin())]);
  if (step === "preview") return printVerbatim(context, JSON.stringify(await restorer.rebuild(backup)));
  const service = findSystemdService();
  if (service === undefined) throw new DavitError("not_found", "the coordinator is not installed on this machine");
  // The end of the SSH connection must not leave the coordinator stopped.
  process.on("SIGHUP", () => undefined);
  systemctl("stop", UNIT_NAME);
  try {
    await restorer.rebuild(backup, service.dataDir);
    restoreServiceOptions(context, service, backup);
  } finally {
    startService();
  }
  await waitUntilReady(context, service.dataDir);
}

async function dismissWarnings(
  context: CliContext,
  { from, dataDir, force, yes }: Flags,
  file?: string,
): Promise<void> {
  if ((file ?? from ?? dataDir) !== undefined || force)
    throw new DavitError(
      "invalid_input",
      "--dismiss restores nothing, so it takes no file, --from, --data-dir or --force",
      {
        hint: "restore first, read `davit status`, then run `davit restore --dismiss`",
      },
    );
  const client = await context.client();
  const rebuild = await client("GET /v1/rebuild").catch(ignoreNotFound);
  if (rebuild !== undefined) return await dismissRebuild(context, rebuild, yes);
  const { unresolved } = await client("DELETE /v1/restore-warnings");
  for (const title of unresolved) printInfo(context, `warning: the coordinator still lacks ${title}`);
  printResult(context, "dismissed the warnings of the last restore");
}

/**
 * Returns an error handler that treats the given codes as success. An earlier restore may have been interrupted after
 * it wrote the data, but before it started the service.
 */
function treatErrorsAsSuccess(context: CliContext, codes: readonly ErrorCode[]): (error: unknown) => void {
  return (error) => {
    if (!(error instanceof DavitError) || !codes.includes(error.code)) throw error;
    printInfo(context, error.message);
  };
}

/** A file with the name of a state backup was copied from a node, so it is encrypted. */
async function readArchive(
  context: CliContext,
  file: string | undefined,
  node: string | undefined,
): Promise<AsyncIterable<Uint8Array> | readonly Uint8Array[] | undefined> {
  if (node !== undefined) return [await readBackupFromNode(context, node)];
  if (file === undefined || parseStateBackupName(basename(file)) === undefined) return readBackupFile(context, file);
  return [await decrypt(context, Buffer.concat(await Array.fromAsync(readFile(context, file))))];
}

async function decrypt(context: CliContext, encryptedBackup: Uint8Array): Promise<Uint8Array> {
  const key = context.env["DAVIT_RECOVERY_KEY"] ?? (await context.prompt("Recovery key: "));
  if (key === undefined)
    throw new DavitError("invalid_input", "cannot ask for the recovery key: there is no terminal", {
      hint: "set DAVIT_RECOVERY_KEY",
    });
  return (await context.restorer()).decryptStateBackup(encryptedBackup, key);
}

/** Reads the newest state backup from a node, and decrypts it with the recovery key. */
async function readBackupFromNode(context: CliContext, node: string): Promise<Uint8Array> {
  const [{ openUserRootShell }, { readStateBackup }] = await Promise.all([
    import("#ssh/shell/user-shell.ts"),
    import("#ssh/host-data/state-backup-scripts.ts"),
  ]);
  const shell = await openUserRootShell(node, context.env, undefined).catch((error: unknown) =>
    Promise.reject(withSshHint(error, node)),
  );
  try {
    return await decrypt(context, await readStateBackup(shell));
  } finally {
    await shell.close();
  }
}

function readBackupFile(context: CliContext, file: string | undefined): AsyncIterable<Uint8Array> | undefined {
  if (file === undefined) return undefined;
  if (file === "-") {
    if (context.readStdinBytes === undefined)
      throw new DavitError("invalid_input", "cannot read the backup: standard input is a terminal", {
        hint: "name a file, or redirect the input",
      });
    return context.readStdinBytes();
  }
  return readFile(context, file);
}

async function* readFile(context: CliContext, file: string): AsyncGenerator<Uint8Array> {
  try {
    yield* createReadStream(resolve(context.cwd, file));
  } catch (cause) {
    throw new DavitError("invalid_input", `cannot read ${file}: ${reasonOf(cause)}`, { cause });
  }
}

function parseSize(text: string): number {
  const bytes = parseBytes(text);
  if (bytes === undefined) throw new DavitError("invalid_input", `'${text}' is not a size: write 500MB or 2GB`);
  return bytes;
}

/** Returns the same default data directory as `davit up`. */
function defaultDataDir({ env }: CliContext): string {
  return env["DAVIT_DATA_DIR"] ?? join(env["XDG_DATA_HOME"] ?? join(env["HOME"] ?? homedir(), ".local/share"), "davit");
}

/**
 * Throws if the other coordinator of a pair (a primary and its standby) is running. Without `force`, also throws if
 * this machine's coordinator has connected nodes. Does not throw if this coordinator has no connected nodes (as after
 * an installation) or does not answer. The caller then stops this coordinator without asking.
 */
async function checkRunningCoordinator(
  { env }: CliContext,
  { dataDir }: InstalledService,
  force: boolean,
): Promise<void> {
  const client = await connectTo({ kind: "socket", path: join(dataDir, "davit.sock") }, env);
  throwIfOtherMemberRuns(await client("GET /v1/standby").catch(() => undefined));
  if (force) return;
  const nodes = await client("GET /v1/nodes").catch(() => []);
  // If the nodes reject this coordinator, none of them is ready.
  if (!nodes.some(({ presence }) => presence === "ready")) return;
  throw new DavitError("conflict", "cannot restore: the coordinator on this machine is running, with connected nodes", {
    hint: "to replace its state, use --force: davit keeps the old files beside the new ones",
  });
}

function restoreServiceOptions(
  context: CliContext,
  { flags: currentFlags }: InstalledService,
  { manifest }: UnpackedBackup,
): void {
  const { flags, skipped: skippedFlags } = restoredOptions(currentFlags, manifest.options ?? {}, thisMachine());
  writeFileIfChanged(context, OPTIONS_FILE, renderOptions(flags));
  if (Object.keys(skippedFlags).length > 0)
    printInfo(
      context,
      `skipped these options of the old machine, because they are not valid on this one: ${flagsToArgs(skippedFlags).join(" ")}. Set others with \`davit install\``,
    );
}

function printStartCommand(context: CliContext, dataDir: string, backup: UnpackedBackup | undefined): void {
  const dataDirFlag = dataDir === defaultDataDir(context) ? "" : ` --data-dir ${dataDir}`;
  const options = flagsToArgs(restoredOptions({}, backup?.manifest.options ?? {}, PERMISSIVE_MACHINE).flags).join(" ");
  printResult(context, `start the coordinator: \`davit up${dataDirFlag}${options === "" ? "" : ` ${options}`}\``);
}

/** Pretends that every address and file exists, so that no option of the backup is skipped. */
const PERMISSIVE_MACHINE = { hasAddress: () => true, hasFile: () => true };
