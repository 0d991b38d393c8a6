// Runs restic on nodes for the backups of volumes. For a repository on another node, restic is connected with an SFTP server there.

import { DavitError } from "../../core/model/errors.ts";
import type { BackupRepository } from "../../core/model/backup-repository.ts";
import type { Node, Volume } from "../../core/model/records.ts";
import type { HostCommands } from "../../ports/host-shell.ts";
import { installPackages } from "../../ssh/bootstrap/engine.ts";
import {
  backupArgv,
  type BackupOptions,
  connectThroughScript,
  connectToServer,
  restoreArgv,
  type ResticPlace,
  resultFile,
  sftpServerArgv,
  snapshotsArgv,
  verifyBackupArgv,
} from "../../ssh/restic-scripts.ts";
import { incomingName } from "../../ssh/volume-scripts.ts";
import { drain } from "../agent-client/host-stream.ts";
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

export type Snapshot = { readonly id: string; readonly atMs: number };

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
  readonly backUp: (place: BackupPlace, options: Omit<BackupOptions, "volume">) => Promise<BackupOutcome>;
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

export function createResticHosts({ clusterId, shell, stream, pipe }: VolumeHostsInput): ResticHosts {
  let calls = 0;
  const run = async (place: BackupPlace, argvOf: (where: ResticPlace) => readonly string[]): Promise<string> => {
    const { node, volume } = place;
    const host = shell(node);
    await installRestic(host);
    calls = (calls + 1) % MAX_CALLS;
    const result = resultFile(volume.id, calls);
    const argv = argvOf({ ...resticPlace(place), result });
    const head = new TextEncoder().encode(secretLines(place.secrets));
    const other = place.repositoryNode;
    if (place.repository.kind === "node" && other !== undefined && other.id !== node.id)
      await pipe({ node, argv, head }, { node: other, argv: sftpServerArgv() });
    else await drain(stream(node, argv, [head]));
    const { exitCode, stdout, stderr } = await host.exec(["sh", "-c", 'cat "$1" && rm "$1"', "davit-result", result], {
      root: true,
    });
    if (exitCode === 0) return stdout;
    throw new DavitError("unavailable", `read the result of restic on ${node.name}: ${stderr.trim()}`);
  };
  return {
    backUp: async (place, options) => {
      const result = await run(place, (where) => backupArgv(where, { ...options, volume: place.volume.name }));
      return backupOutcome(result);
    },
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
    snapshots: async (place) => snapshotsOf(await run(place, snapshotsArgv)),
    restore: async (place, snapshot, bytes) => {
      const into = incomingName(place.volume.id);
      await run(place, (where) => restoreArgv(where, { into, clusterId, snapshot, bytes }));
    },
    verify: async (place, bytes) => {
      const options = { into: `davit-trial-${place.volume.id}`, clusterId, snapshot: "latest", bytes };
      return JSON.parse(
        await run(place, (where) => verifyBackupArgv(where, place.volume.name, options)),
      ) as VerifyOutcome;
    },
  };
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

function backupOutcome(text: string): BackupOutcome {
  const [summary = "{}", ...notes] = text.trim().split("\n");
  const {
    snapshot_id: snapshot,
    total_bytes_processed: bytes,
    data_added: addedBytes,
  } = JSON.parse(summary) as Summary;
  return { snapshot: snapshot.slice(0, 8), bytes, addedBytes, note: notes.join("; ") };
}

/** Oldest first. */
function snapshotsOf(text: string): readonly Snapshot[] {
  const found = JSON.parse(text) as readonly { readonly short_id: string; readonly time: string }[];
  return found.map(({ short_id: id, time }) => ({ id, atMs: Date.parse(time) }));
}
