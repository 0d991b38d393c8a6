// Runs restic on nodes for the backups of volumes. For a repository on another node, restic is connected with an SFTP server there.

import { DavitError, reasonOf } from "../../core/model/errors.ts";
import type { BackupRepository } from "../../core/model/backup-repository.ts";
import type { Node, Volume } from "../../core/model/records.ts";
import { textOf } from "../../images/streams.ts";
import type { HostCommands } from "../../ports/host-shell.ts";
import { installPackages } from "../../ssh/bootstrap/engine.ts";
import {
  backupArgv,
  type BackupOptions,
  connectThroughScript,
  connectToServer,
  fileTimesArgv,
  forgetBackupsArgv,
  INCOMPLETE,
  markIncompleteArgv,
  restoreArgv,
  type ResticPlace,
  resultFile,
  sftpServerArgv,
  snapshotsArgv,
  verifyBackupArgv,
} from "../../ssh/restic-scripts.ts";
import { incomingName } from "../../ssh/volume-scripts.ts";
import { drain } from "../agent-client/host-stream.ts";
import { describeFileError, type FileError, fileErrorOf, hasVanished } from "./restic-errors.ts";
import { differencesOf } from "./trial-restore.ts";
import type { VolumeHostsInput } from "./volume-hosts.ts";

/** A volume on a node, and where its backups are. */
export type BackupPlace = {
  readonly node: Node;
  readonly volume: Volume;
  readonly repository: BackupRepository;
  /** The node of a repository that is on one. */
  readonly repositoryNode?: Node | undefined;
  /** Variables for restic, in base64. */
  readonly secrets: Readonly<Record<string, string>>;
};

export type Snapshot = {
  readonly id: string;
  readonly atMs: number;
  /** It is from a failed backup, and lacks files that could not be read. */
  readonly isIncomplete?: true;
};

type BackupRequest = Omit<BackupOptions, "volume"> & {
  /** How many backups are kept, as options of restic's "forget"; empty: all. */
  readonly keep: readonly string[];
};

export type BackupOutcome = {
  readonly snapshot: string;
  readonly bytes: number;
  /** How much of it was not in the repository before. */
  readonly addedBytes: number;
  /** Why old backups were not removed; empty: they were. */
  readonly note: string;
};

export type VerifyOutcome = { readonly files: number; readonly bytes: number };

export type ResticHosts = {
  /** Rejects if a file could not be read. Old backups are removed only after a success. */
  readonly backUp: (place: BackupPlace, options: BackupRequest) => Promise<BackupOutcome>;
  /** The format of a repository that all these nodes can read. */
  readonly newFormat: (nodes: readonly Node[]) => Promise<number>;
  readonly snapshots: (place: BackupPlace) => Promise<readonly Snapshot[]>;
  /** Unpacks a backup beside its volume. Resolves when all of it is on the disk. `bytes`: about how much it is. */
  readonly restore: (place: BackupPlace, snapshot: string, bytes: number) => Promise<void>;
  /** Unpacks the newest backup, compares it with its volume, and deletes it again. */
  readonly verify: (place: BackupPlace, bytes: number) => Promise<VerifyOutcome>;
};

/** Results of more calls than that are never there at once. */
const MAX_CALLS = 100;

/** The kernel stamps files with a clock that can be a tick behind. */
const CLOCK_TICK_MS = 20;
/** An error names so many files. */
const NAMED_FILES = 3;

/** Runs a script. Its result can be large, so it is a stream; read it to its end, which deletes it. */
type Run = (place: BackupPlace, argvOf: (where: ResticPlace) => readonly string[]) => AsyncGenerator<Uint8Array>;
type Runner = Pick<VolumeHostsInput, "clusterId" | "stream"> & { readonly run: Run };

function createRun({ shell, stream, pipe }: VolumeHostsInput): Run {
  let calls = 0;
  return async function* (place, argvOf) {
    const { node, volume } = place;
    await installRestic(shell(node));
    calls = (calls + 1) % MAX_CALLS;
    const result = resultFile(volume.id, calls);
    const argv = argvOf({ ...resticPlace(place), result });
    const head = new TextEncoder().encode(secretLines(place.secrets));
    const other = place.repositoryNode;
    if (place.repository.kind === "node" && other !== undefined && other.id !== node.id)
      await pipe({ node, argv, head }, { node: other, argv: sftpServerArgv() });
    else await drain(stream(node, argv, [head]));
    yield* stream(node, ["sh", "-c", 'cat "$1" && rm "$1"', "davit-result", result]);
  };
}

export function createResticHosts(input: VolumeHostsInput): ResticHosts {
  const { clusterId, shell, stream } = input;
  const run = createRun(input);
  const runner = { clusterId, stream, run };
  return {
    backUp: (place, options) => backUp(runner, place, options),
    newFormat: async (nodes) => {
      const versions = nodes.map(async (node) => {
        // a node that does not answer may have any version
        const { stdout } = await shell(node)
          .exec(["sh", "-c", RESTIC_VERSION], { root: true })
          .catch(() => ({ stdout: "" }));
        return stdout.trim();
      });
      return repositoryFormat(await Promise.all(versions));
    },
    snapshots: (place) => listSnapshots(runner, place),
    restore: async (place, wanted, bytes) => {
      const into = incomingName(place.volume.id);
      const snapshot = wanted === "latest" ? (await newestComplete(runner, place)).id : wanted;
      await drain(run(place, (where) => restoreArgv(where, { into, clusterId, snapshot, bytes })));
    },
    verify: (place, bytes) => verify(runner, place, bytes),
  };
}

async function backUp(runner: Runner, place: BackupPlace, options: BackupRequest): Promise<BackupOutcome> {
  const { run } = runner;
  const lines = split(
    run(place, (where) => backupArgv(where, { ...options, volume: place.volume.name })),
    "\n",
  );
  const [code, startS = 0] = (await nextOf(lines)).split(" ").map(Number);
  const summary = JSON.parse(await nextOf(lines)) as Summary;
  const snapshot = summary.snapshot_id.slice(0, 8);
  const failure = await backupFailure(runner, place, lines, { hasErrors: code !== 0, startS });
  if (failure !== undefined) {
    const marked = await drain(run(place, (where) => markIncompleteArgv(where, snapshot))).then(
      () => "",
      (error: unknown) => `; the incomplete snapshot ${snapshot} could not be marked as such: ${reasonOf(error)}`,
    );
    throw new DavitError("unavailable", `${failure}${marked}`);
  }
  const note =
    options.keep.length === 0
      ? ""
      : await drain(run(place, (where) => forgetBackupsArgv(where, options.keep))).then(
          () => "",
          (error: unknown) => `old backups were not removed: ${reasonOf(error)}`,
        );
  return { snapshot, bytes: summary.total_bytes_processed, addedBytes: summary.data_added, note };
}

/** Why a backup is incomplete, from the lines of restic's standard error. Undefined if it lacks only files that vanished. */
async function backupFailure(
  { stream }: Runner,
  { node, volume }: BackupPlace,
  lines: AsyncIterable<string>,
  { hasErrors, startS }: { readonly hasErrors: boolean; readonly startS: number },
): Promise<string | undefined> {
  const [unreadable, unclear]: [FileError[], FileError[]] = [[], []];
  let [isExplained, lastLine] = [false, ""];
  for await (const line of lines) {
    const error = hasErrors ? fileErrorOf(line) : undefined;
    if (error?.kind === "unreadable") unreadable.push(error);
    if (error?.kind === "unclear") unclear.push(error);
    [isExplained, lastLine] = [isExplained || error !== undefined, line];
  }
  if (!hasErrors) return undefined;
  if (!isExplained) return `restic could not read all files on ${node.name}: ${lastLine}`;
  const paths = Buffer.from(unclear.map(({ path }) => `${path}\0`).join(""));
  const times =
    unclear.length === 0 ? [] : (await textOf(stream(node, fileTimesArgv(volume.name), [paths]))).split("\n");
  const missed = [...unreadable, ...unclear.filter((_, at) => !hasVanished(times[at] ?? "", startS))];
  if (missed.length === 0) return undefined;
  return `cannot read these files on ${node.name}: ${someOf(missed, describeFileError)}. Repair or delete them; no old backup was removed`;
}

async function verify(runner: Runner, place: BackupPlace, roomBytes: number): Promise<VerifyOutcome> {
  const { id: snapshot, atMs } = await newestComplete(runner, place);
  const { id, name: volume } = place.volume;
  const trial = { into: `davit-trial-${id}`, clusterId: runner.clusterId, snapshot, bytes: roomBytes, volume };
  const result = runner.run(place, (where) =>
    verifyBackupArgv(where, { ...trial, unchangedSinceMs: atMs - CLOCK_TICK_MS }),
  );
  const records = split(result, "\0");
  const [files = 0, bytes = 0] = (await nextOf(records)).split(" ").map(Number);
  const differences = await differencesOf(records);
  await Array.fromAsync(records);
  if (differences.length === 0) return { files, bytes };
  const named = someOf(differences, ({ path, kind }) => `${path} ${kind === "missing" ? "is missing" : "differs"}`);
  throw new DavitError(
    "conflict",
    `backup ${snapshot} differs from the volume in files that have not changed since: ${named}. Make a new backup and verify it`,
  );
}

async function newestComplete(runner: Runner, place: BackupPlace): Promise<Snapshot> {
  const all = await listSnapshots(runner, place);
  const newest = all.findLast(({ isIncomplete }) => isIncomplete !== true);
  if (newest !== undefined) return newest;
  const { name } = place.volume;
  const why =
    all.length === 0
      ? `the repository has no backup of ${name}`
      : `each backup lacks files that could not be read. To restore one anyway: davit volume restore ${name} --snapshot ${all.at(-1)?.id}`;
  throw new DavitError("not_found", why);
}

function someOf<Item>(items: readonly Item[], describe: (item: Item) => string): string {
  const named = items.slice(0, NAMED_FILES).map(describe).join(", ");
  return items.length > NAMED_FILES ? `${named} and ${items.length - NAMED_FILES} more` : named;
}

/** The records of a stream, each of which ends with `separator`. */
async function* split(bytes: AsyncIterable<Uint8Array>, separator: string): AsyncGenerator<string, void> {
  const decoder = new TextDecoder();
  let rest = "";
  for await (const piece of bytes) {
    const records = (rest + decoder.decode(piece, { stream: true })).split(separator);
    rest = records.pop() ?? "";
    yield* records;
  }
  if (rest !== "") yield rest;
}

async function nextOf(records: AsyncGenerator<string, void>): Promise<string> {
  return (await records.next()).value ?? "";
}

/** The version that a host has, or would get. dnf's distributions have had a newer one than davit asks for from the start. */
const RESTIC_VERSION = `version=$(restic version 2>/dev/null | cut -d' ' -f2)
[ -n "$version" ] || version=$(apt-cache policy restic 2>/dev/null | sed -n 's/^ *Candidate: //p')
[ -n "$version" ] || ! command -v dnf >/dev/null || version=0.16
echo "$version"`;

/** The second format compresses, and needs restic 0.14 on every node. */
export function repositoryFormat(versions: readonly string[]): 1 | 2 {
  const isNewer = (version: string): boolean => {
    const [, major = "0", minor = "0"] = /^(\d+)\.(\d+)/.exec(version) ?? [];
    return Number(major) > 0 || Number(minor) >= 14;
  };
  return versions.every(isNewer) ? 2 : 1;
}

/** What restic needs is installed when it is needed first. */
async function installRestic(host: HostCommands): Promise<void> {
  const found = await host.exec(["sh", "-c", "for name in restic apt-get dnf; do command -v $name; done"], {
    root: true,
  });
  if (found.stdout.includes("/restic")) return;
  const packager = found.stdout.includes("/apt-get") ? "apt" : "dnf";
  await installPackages(host, { with: packager, packages: ["restic"], refresh: false });
}

function resticPlace({ node, volume, repository, repositoryNode }: BackupPlace): Omit<ResticPlace, "result"> {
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

/** One a line; an empty line ends them. */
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

/** Oldest first. */
async function listSnapshots({ run }: Runner, place: BackupPlace): Promise<readonly Snapshot[]> {
  const found = JSON.parse(await textOf(run(place, snapshotsArgv))) as readonly ListedSnapshot[] | null;
  return (found ?? [])
    .map(({ short_id: id, time, tags = [] }): Snapshot => ({
      id,
      atMs: Date.parse(time),
      ...(tags.includes(INCOMPLETE) ? { isIncomplete: true } : {}),
    }))
    .sort((a, b) => a.atMs - b.atMs);
}
