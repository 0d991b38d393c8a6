// Runs the restic operations of a backup as shell scripts, for agents of davit 0.2.0. Restores and verifications are
// refused until the agent is upgraded.

import { describeFileError, hasVanished, parseFileError } from "#core/backups/restic-errors.ts";
import { DavitError } from "#core/base/errors.ts";
import type { SnapshotResult } from "#core/model/volumes/volume-backup.ts";
import type { ResticInput, ResticOperation, ResticResult, SnapshotRequest } from "#core/protocol/backup-calls.ts";
import { formatTruncatedList, parseBackupSummary, parseSnapshots } from "#core/protocol/restic-output.ts";
import { readAsText } from "#images/streams.ts";
import { discardOutput, type HostStream } from "../../agent-client/host-stream.ts";
import type { NodePipe } from "../clients/legacy-pipe.ts";
import { repositoryAccessOf, type BackupTarget, type RunRestic } from "../clients/repository-client.ts";
import {
  backupArgv,
  stdioSftpCommand,
  sshSftpCommand,
  fileTimesArgv,
  forgetBackupsArgv,
  initArgv,
  markIncompleteArgv,
  type ResticTarget,
  resultFile,
  sftpServerArgv,
  snapshotsArgv,
} from "./restic-scripts.ts";

/** Result files are numbered modulo this value. Far fewer files exist at any one time. */
const MAX_RESULT_FILES = 100;

/** Runs a restic script and returns the contents of its result file. `argvOf` builds the script's command. */
type RunScript = (target: BackupTarget, argvOf: (location: ResticTarget) => readonly string[]) => Promise<string>;

export function createLegacyRestic({
  stream,
  pipe,
}: {
  readonly stream: HostStream;
  readonly pipe: NodePipe;
}): RunRestic {
  let callCount = 0;
  const run: RunScript = async (target, argvOf) => {
    const { node, repositoryNode = node } = target;
    callCount = (callCount + 1) % MAX_RESULT_FILES;
    const resultPath = resultFile(target.volumeId, callCount);
    const argv = argvOf({ ...scriptTarget(target), resultPath });
    const lines = Object.entries(target.secrets).map(([variable, value]) => `${variable}=${value}\n`);
    // The secrets are sent first on the standard input of the script, followed by an empty line.
    const stdinPrefix = new TextEncoder().encode(`${lines.join("")}\n`);
    if (repositoryNode.id === node.id) await discardOutput(stream(node, argv, [stdinPrefix]));
    else await pipe({ node, argv, stdinPrefix }, { node: repositoryNode, argv: sftpServerArgv() });
    return await readAsText(stream(node, ["sh", "-c", 'cat "$1" && rm "$1"', "davit-result", resultPath]));
  };
  const noResult = (): null => null;
  const operations: {
    readonly [Name in ResticOperation]?: (
      target: BackupTarget,
      input: ResticInput<Name>,
    ) => Promise<ResticResult<Name>>;
  } = {
    initRepository: (target, { format }) => run(target, (location) => initArgv(location, format)).then(noResult),
    listSnapshots: async (target) => parseSnapshots(await run(target, snapshotsArgv), Date.parse),
    createSnapshot: (target, request) => createSnapshot(stream, run, target, request),
    markSnapshotIncomplete: (target, { snapshot }) =>
      run(target, (location) => markIncompleteArgv(location, snapshot)).then(noResult),
    forgetSnapshots: (target, { keep }) => {
      const flags = Object.entries(keep).map(([name, count]) => `--keep-${name}=${count}`);
      return run(target, (location) => forgetBackupsArgv(location, flags)).then(noResult);
    },
  };
  return async (target, name, input) => {
    const operation = operations[name];
    if (operation !== undefined) return await operation(target, input);
    throw new DavitError("not_supported", "an agent is too old for this operation: run davit upgrade");
  };
}

async function createSnapshot(
  stream: HostStream,
  run: RunScript,
  target: BackupTarget,
  { volume, hooks: { services, before, after } }: SnapshotRequest,
): Promise<SnapshotResult> {
  const hasHooks = (before ?? after) !== undefined;
  const service = hasHooks ? await findRunningService(stream, target, services) : undefined;
  const commands = service === undefined ? {} : { service, before, after };
  const output = await run(target, (location) => backupArgv(location, { volume, ...commands }));
  const [status = "", summary = "", ...errorLines] = output.trimEnd().split("\n");
  const [code, backupStartS = 0] = status.split(" ").map(Number);
  const warnings =
    hasHooks && service === undefined
      ? ["the 'before' and 'after' commands did not run, because no container runs with the volume"]
      : [];
  const result = { ...parseBackupSummary(summary), warnings, notes: [] };
  if (code === 0) return result;
  const errors = errorLines.flatMap((line) => parseFileError(line) ?? []);
  if (errors.length === 0)
    return { ...result, readFailure: `restic did not name the unreadable files: ${errorLines.at(-1) ?? ""}` };
  const possiblyVanished = errors.filter(({ kind }) => kind === "possiblyVanished");
  const paths = Buffer.from(possiblyVanished.map(({ path }) => `${path}\0`).join(""));
  const times =
    possiblyVanished.length === 0
      ? []
      : (await readAsText(stream(target.node, fileTimesArgv(volume), [paths]))).split("\n");
  const skippedFiles = [
    ...errors.filter(({ kind }) => kind === "unreadable"),
    ...possiblyVanished.filter((_, index) => !hasVanished(times[index] ?? "", backupStartS)),
  ];
  return skippedFiles.length === 0
    ? result
    : { ...result, readFailure: formatTruncatedList(skippedFiles.map(describeFileError)) };
}

async function findRunningService(
  stream: HostStream,
  { node, sourceVolumeName }: BackupTarget,
  services: readonly string[],
): Promise<string | undefined> {
  const argv = ["docker", "ps", "--filter", `volume=${sourceVolumeName}`, "--format", '{{.Label "davit.service"}}'];
  const running = (await readAsText(stream(node, argv))).split("\n");
  return services.find((service) => running.includes(service));
}

function scriptTarget(target: BackupTarget): Omit<ResticTarget, "resultPath"> {
  const { volumeId, label: snapshotHostname, location } = repositoryAccessOf(target);
  const common = { volumeId, snapshotHostname, lockHostname: `davit-${target.node.id}` };
  if (location.kind === "direct") return { ...common, sftpCommand: "", repository: location.url };
  const sftpCommand = location.kind === "sftp" ? sshSftpCommand(volumeId, location) : stdioSftpCommand(volumeId);
  return { ...common, sftpCommand, repository: `sftp:davit:${location.path}` };
}
