// Runs restic on nodes to back up, verify and restore volumes. If the repository is on another node, restic is piped to
// an SFTP server there.

import { failedSnapshotIds } from "../../core/facts/volume-backups.ts";
import { DavitError, reasonOf } from "../../core/model/errors.ts";
import type { BackupRepository } from "../../core/model/backup-repository.ts";
import type { Node, Volume } from "../../core/model/records.ts";
import type { FailedBackups } from "../../core/model/volume-backup.ts";
import { readAsText } from "../../images/streams.ts";
import type { HostCommands } from "../../ports/host-shell.ts";
import { installPackages } from "../../ssh/bootstrap/engine.ts";
import {
  backupArgv,
  type BackupOptions,
  connectThroughScript,
  connectToServer,
  fileTimesArgv,
  forgetBackupsArgv,
  INCOMPLETE_TAG,
  markIncompleteArgv,
  restoreArgv,
  type ResticTarget,
  resultFile,
  sftpServerArgv,
  snapshotsArgv,
  verifyBackupArgv,
} from "./legacy/restic-scripts.ts";
import { incomingVolumeName } from "./legacy/volume-scripts.ts";
import { discardOutput } from "../agent-client/host-stream.ts";
import { describeFileError, type FileError, parseFileError, hasVanished } from "./restic-errors.ts";
import { differencesOf } from "./trial-restore.ts";
import type { VolumeClientInput } from "./volume-client.ts";

/** A volume on a node, and the repository for its backups. */
export type BackupTarget = {
  readonly node: Node;
  readonly volume: Volume;
  readonly repository: BackupRepository;
  /** The node that holds the repository, if it is on a node. */
  readonly repositoryNode?: Node | undefined;
  /** Environment variables for restic, with Base64 values. */
  readonly secrets: Readonly<Record<string, string>>;
  readonly failedBackups?: FailedBackups;
};

export type Snapshot = {
  readonly id: string;
  readonly atMs: number;
  /** True if the snapshot is from a failed backup and lacks files that could not be read. */
  readonly isIncomplete?: true;
};

type BackupRequest = Omit<BackupOptions, "volume"> & {
  /** The retention policy, as options for `restic forget`. If empty, all snapshots are kept. */
  readonly keep: readonly string[];
};

export type BackupOutcome = {
  readonly snapshot: string;
  readonly bytes: number;
  /** The number of bytes that were not yet in the repository. */
  readonly addedBytes: number;
  /** The reason why old backups could not be removed. Empty if there was no error. */
  readonly note: string;
  /** The IDs of incomplete snapshots that could not yet be tagged as incomplete in the repository. */
  readonly unmarked?: readonly string[];
};

export type VerifyOutcome = { readonly files: number; readonly bytes: number };

export type ResticClient = {
  /** Rejects if a file could not be read. Old backups are removed only after a success. */
  readonly backUp: (target: BackupTarget, options: BackupRequest) => Promise<BackupOutcome>;
  /** Returns the newest repository format that all these nodes can read. */
  readonly newFormat: (nodes: readonly Node[]) => Promise<number>;
  readonly snapshots: (target: BackupTarget) => Promise<readonly Snapshot[]>;
  /** Restores a snapshot into a staging volume, and resolves with its ID once it is on disk. `bytes` is the estimated size. */
  readonly restore: (target: BackupTarget, snapshot: string, bytes: number) => Promise<string>;
  /** Restores the newest backup temporarily, compares it with the volume, and deletes the restored data. */
  readonly verify: (target: BackupTarget, bytes: number) => Promise<VerifyOutcome>;
};

/** Result files are numbered modulo this value. Far fewer files exist at any one time. */
const MAX_RESULT_FILES = 100;

/** Tolerance for file timestamps. The kernel's clock for them can lag by one tick. */
const CLOCK_TICK_MS = 20;
/** The maximum number of files that an error message lists. */
const MAX_LISTED_FILES = 3;

/**
 * Runs a restic script and streams its result file, which can be large. Read the stream to its end, so that the file is
 * deleted.
 */
type RunScript = (
  target: BackupTarget,
  argvOf: (location: ResticTarget) => readonly string[],
) => AsyncGenerator<Uint8Array>;
type Runner = Pick<VolumeClientInput, "clusterId" | "stream"> & { readonly run: RunScript };

function createRunScript({ shell, stream, pipe }: VolumeClientInput): RunScript {
  let callCount = 0;
  return async function* (target, argvOf) {
    const { node, volume } = target;
    await installRestic(shell(node));
    callCount = (callCount + 1) % MAX_RESULT_FILES;
    const result = resultFile(volume.id, callCount);
    const argv = argvOf({ ...resticLocation(target), result });
    const head = new TextEncoder().encode(secretLines(target.secrets));
    const repositoryNode = target.repositoryNode;
    if (target.repository.kind === "node" && repositoryNode !== undefined && repositoryNode.id !== node.id)
      await pipe({ node, argv, head }, { node: repositoryNode, argv: sftpServerArgv() });
    else await discardOutput(stream(node, argv, [head]));
    yield* stream(node, ["sh", "-c", 'cat "$1" && rm "$1"', "davit-result", result]);
  };
}

export function createResticClient(input: VolumeClientInput): ResticClient {
  const { clusterId, shell, stream } = input;
  const run = createRunScript(input);
  const runner = { clusterId, stream, run };
  return {
    backUp: (target, options) => backUp(runner, target, options),
    newFormat: async (nodes) => {
      const versions = nodes.map(async (node) => {
        // Treat the version of an unreachable node as unknown.
        const { stdout } = await shell(node)
          .exec(["sh", "-c", RESTIC_VERSION_SCRIPT], { root: true })
          .catch(() => ({ stdout: "" }));
        return stdout.trim();
      });
      return repositoryFormat(await Promise.all(versions));
    },
    snapshots: (target) => listSnapshots(runner, target),
    restore: async (target, requestedSnapshot, bytes) => {
      const into = incomingVolumeName(target.volume.id);
      const snapshot =
        requestedSnapshot === "latest" ? (await newestCompleteSnapshot(runner, target)).id : requestedSnapshot;
      await discardOutput(run(target, (location) => restoreArgv(location, { into, clusterId, snapshot, bytes })));
      return snapshot;
    },
    verify: (target, bytes) => verify(runner, target, bytes),
  };
}

async function backUp(runner: Runner, target: BackupTarget, options: BackupRequest): Promise<BackupOutcome> {
  const { run } = runner;
  const lines = splitRecords(
    run(target, (location) => backupArgv(location, { ...options, volume: target.volume.name })),
    "\n",
  );
  const [code, startS = 0] = (await nextRecord(lines)).split(" ").map(Number);
  const summary = JSON.parse(await nextRecord(lines)) as Summary;
  const snapshot = summary.snapshot_id.slice(0, 8);
  const failure = await backupFailure(runner, target, lines, { hasErrors: code !== 0, startS });
  if (failure !== undefined) {
    const markingError = await discardOutput(run(target, (location) => markIncompleteArgv(location, snapshot))).then(
      () => "",
      (error: unknown) => `; the incomplete snapshot ${snapshot} could not be marked as such: ${reasonOf(error)}`,
    );
    throw new DavitError("unavailable", `${failure}${markingError}`);
  }
  const sizes = { bytes: summary.total_bytes_processed, addedBytes: summary.data_added };
  return { snapshot, ...sizes, ...(await removeOldBackups(runner, target, snapshot, options.keep)) };
}

/**
 * Applies the retention policy. First tags the snapshots of earlier failed backups as incomplete, so that they are not
 * retained in place of complete ones.
 */
async function removeOldBackups(
  runner: Runner,
  target: BackupTarget,
  newSnapshot: string,
  keep: readonly string[],
): Promise<Pick<BackupOutcome, "note" | "unmarked">> {
  const { failedBackups = { unmarked: [] } } = target;
  const unmarked = new Set(failedBackups.unmarked);
  try {
    if (failedBackups.span !== undefined || unmarked.size > 0) {
      const stored = await readSnapshots(runner, target);
      const failedIds = failedSnapshotIds(stored, failedBackups);
      unmarked.clear();
      for (const { id, isIncomplete } of stored)
        if (failedIds.includes(id) && id !== newSnapshot && isIncomplete !== true) unmarked.add(id);
    }
    for (const id of unmarked) {
      await discardOutput(runner.run(target, (location) => markIncompleteArgv(location, id)));
      unmarked.delete(id);
    }
    if (keep.length > 0) await discardOutput(runner.run(target, (location) => forgetBackupsArgv(location, keep)));
    return { note: "" };
  } catch (error) {
    return {
      note: keep.length === 0 ? "" : `old backups were not removed: ${reasonOf(error)}`,
      unmarked: [...unmarked],
    };
  }
}

/**
 * Parses restic's stderr lines and returns the reason why the backup is incomplete. Returns undefined if the only
 * missing files are those that vanished during the backup.
 */
async function backupFailure(
  { stream }: Runner,
  { node, volume }: BackupTarget,
  lines: AsyncIterable<string>,
  { hasErrors, startS }: { readonly hasErrors: boolean; readonly startS: number },
): Promise<string | undefined> {
  const [unreadableFiles, unclearFiles]: [FileError[], FileError[]] = [[], []];
  let [hasFileError, lastLine] = [false, ""];
  for await (const line of lines) {
    const error = hasErrors ? parseFileError(line) : undefined;
    if (error?.kind === "unreadable") unreadableFiles.push(error);
    if (error?.kind === "unclear") unclearFiles.push(error);
    [hasFileError, lastLine] = [hasFileError || error !== undefined, line];
  }
  if (!hasErrors) return undefined;
  if (!hasFileError) return `restic could not read all files on ${node.name}: ${lastLine}`;
  const paths = Buffer.from(unclearFiles.map(({ path }) => `${path}\0`).join(""));
  const times =
    unclearFiles.length === 0 ? [] : (await readAsText(stream(node, fileTimesArgv(volume.name), [paths]))).split("\n");
  const missedFiles = [
    ...unreadableFiles,
    ...unclearFiles.filter((_, index) => !hasVanished(times[index] ?? "", startS)),
  ];
  if (missedFiles.length === 0) return undefined;
  return `cannot read these files on ${node.name}: ${listFirstItems(missedFiles, describeFileError)}. Repair or delete them; no old backup was removed`;
}

async function verify(runner: Runner, target: BackupTarget, estimatedBytes: number): Promise<VerifyOutcome> {
  const { id: snapshot, atMs } = await newestCompleteSnapshot(runner, target);
  const { id, name: volume } = target.volume;
  const testRestore = {
    into: `davit-trial-${id}`,
    clusterId: runner.clusterId,
    snapshot,
    bytes: estimatedBytes,
    volume,
  };
  const result = runner.run(target, (location) =>
    verifyBackupArgv(location, { ...testRestore, unchangedSinceMs: atMs - CLOCK_TICK_MS }),
  );
  const records = splitRecords(result, "\0");
  const [files = 0, bytes = 0] = (await nextRecord(records)).split(" ").map(Number);
  const differences = await differencesOf(records);
  await Array.fromAsync(records);
  if (differences.length === 0) return { files, bytes };
  const listed = listFirstItems(
    differences,
    ({ path, kind }) => `${path} ${kind === "missing" ? "is missing" : "differs"}`,
  );
  throw new DavitError(
    "conflict",
    `backup ${snapshot} differs from the volume in files that have not changed since: ${listed}. Make a new backup and verify it`,
  );
}

async function newestCompleteSnapshot(runner: Runner, target: BackupTarget): Promise<Snapshot> {
  const snapshots = await listSnapshots(runner, target);
  const newest = snapshots.findLast(({ isIncomplete }) => isIncomplete !== true);
  if (newest !== undefined) return newest;
  const { name } = target.volume;
  const reason =
    snapshots.length === 0
      ? `the repository has no backup of ${name}`
      : `each backup lacks files that could not be read. To restore one anyway: davit volume restore ${name} --snapshot ${snapshots.at(-1)?.id}`;
  throw new DavitError("not_found", reason);
}

function listFirstItems<Item>(items: readonly Item[], describe: (item: Item) => string): string {
  const listed = items.slice(0, MAX_LISTED_FILES).map(describe).join(", ");
  return items.length > MAX_LISTED_FILES ? `${listed} and ${items.length - MAX_LISTED_FILES} more` : listed;
}

/** Splits a stream into records that each end with `separator`. */
async function* splitRecords(bytes: AsyncIterable<Uint8Array>, separator: string): AsyncGenerator<string, void> {
  const decoder = new TextDecoder();
  let buffered = "";
  for await (const chunk of bytes) {
    const records = (buffered + decoder.decode(chunk, { stream: true })).split(separator);
    buffered = records.pop() ?? "";
    yield* records;
  }
  if (buffered !== "") yield buffered;
}

async function nextRecord(records: AsyncGenerator<string, void>): Promise<string> {
  return (await records.next()).value ?? "";
}

/**
 * Prints the restic version that a host has or would install. Distributions with dnf have always shipped a version that
 * is new enough.
 */
const RESTIC_VERSION_SCRIPT = `version=$(restic version 2>/dev/null | cut -d' ' -f2)
[ -n "$version" ] || version=$(apt-cache policy restic 2>/dev/null | sed -n 's/^ *Candidate: //p')
[ -n "$version" ] || ! command -v dnf >/dev/null || version=0.16
echo "$version"`;

/**
 * Returns the newest repository format that all these restic versions support. Format 2 adds compression and needs
 * restic 0.14.
 */
export function repositoryFormat(versions: readonly string[]): 1 | 2 {
  const supportsFormat2 = (version: string): boolean => {
    const [, major = "0", minor = "0"] = /^(\d+)\.(\d+)/.exec(version) ?? [];
    return Number(major) > 0 || Number(minor) >= 14;
  };
  return versions.every(supportsFormat2) ? 2 : 1;
}

/** Installs restic on first use. */
async function installRestic(host: HostCommands): Promise<void> {
  const lookup = await host.exec(["sh", "-c", "for name in restic apt-get dnf; do command -v $name; done"], {
    root: true,
  });
  if (lookup.stdout.includes("/restic")) return;
  const packageManager = lookup.stdout.includes("/apt-get") ? "apt" : "dnf";
  await installPackages(host, { with: packageManager, packages: ["restic"], refresh: false });
}

function resticLocation({ node, volume, repository, repositoryNode }: BackupTarget): Omit<ResticTarget, "result"> {
  const common = { volumeId: volume.id, lockName: `davit-${node.id}`, label: volume.name };
  switch (repository.kind) {
    case "s3":
      return { ...common, connect: "", repository: `${repository.url}/${volume.name}` };
    case "directory":
      return { ...common, connect: "", repository: `${repository.path}/${volume.name}` };
    case "sftp":
      return {
        ...common,
        connect: connectToServer(volume.id, repository),
        repository: `sftp:davit:${repository.path}/${volume.name}`,
      };
    case "node": {
      const path = `${repository.path}/${volume.name}`;
      if (repositoryNode?.id === node.id) return { ...common, connect: "", repository: path };
      return { ...common, connect: connectThroughScript(volume.id), repository: `sftp:davit:${path}` };
    }
  }
}

/** Formats one variable per line. An empty line ends the list. */
function secretLines(secrets: Readonly<Record<string, string>>): string {
  return `${Object.entries(secrets)
    .map(([variable, value]) => `${variable}=${value}\n`)
    .join("")}\n`;
}

type Summary = {
  readonly snapshot_id: string;
  readonly total_bytes_processed: number;
  readonly data_added: number;
};

type ListedSnapshot = { readonly short_id: string; readonly time: string; readonly tags?: readonly string[] };

/** Lists the snapshots, oldest first. Those of failed backups count as incomplete even if they are not tagged yet. */
async function listSnapshots(runner: Runner, target: BackupTarget): Promise<readonly Snapshot[]> {
  const stored = await readSnapshots(runner, target);
  const failedIds = failedSnapshotIds(stored, target.failedBackups ?? { unmarked: [] });
  return stored.map((snapshot) => (failedIds.includes(snapshot.id) ? { ...snapshot, isIncomplete: true } : snapshot));
}

async function readSnapshots({ run }: Runner, target: BackupTarget): Promise<readonly Snapshot[]> {
  const snapshots = JSON.parse(await readAsText(run(target, snapshotsArgv))) as readonly ListedSnapshot[] | null;
  return (snapshots ?? [])
    .map(({ short_id: id, time, tags = [] }): Snapshot => ({
      id,
      atMs: Date.parse(time),
      ...(tags.includes(INCOMPLETE_TAG) ? { isIncomplete: true } : {}),
    }))
    .sort((a, b) => a.atMs - b.atMs);
}
