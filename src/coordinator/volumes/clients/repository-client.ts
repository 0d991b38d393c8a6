// Runs individual restic operations on a node through its agent. If the repository is on another node (a `peer`
// location), restic is connected to an SFTP server there. A `direct` location is one that restic opens by itself: S3,
// or a folder on its own node.

import { posix } from "node:path";
import { PassThrough } from "node:stream";
import type { Node } from "#core/model/records.ts";
import type { BackupRepository } from "#core/model/volumes/backup-repository.ts";
import type { BackupProgress, BackupStorage, FailedBackups, VolumeBackup } from "#core/model/volumes/volume-backup.ts";
import {
  type BackupFolderResponse,
  locationIn,
  type RepositoryAccess,
  type RepositoryLocation,
  type ResticInput,
  type ResticOperation,
  type ResticResult,
  type SnapshotFiles,
  type SnapshotFilesRequest,
} from "#core/protocol/backup-calls.ts";
import type { MomentOutcome } from "#core/protocol/moment-calls.ts";
import type { PeerRoute } from "#core/protocol/peer-route.ts";
import type { VolumeRequest } from "#core/protocol/volume-operations.ts";
import { AGENT_DIR, CONFIG_DIR, INSTALLED_DATA_DIR, STATE_DIR, USER_HOME } from "#ssh/base/paths.ts";
import { installRestic, newestCommonFormat, requireRestic } from "#ssh/install/restic.ts";
import { runToCompletion, type VolumeOperations } from "../../agent-client/volume-operations.ts";
import type { CopyTransports } from "./copy-passes.ts";
import type { MomentRepository } from "./moment-snapshot.ts";
import type { HoldMoment } from "./shared-moments.ts";

/** Folders that cannot hold backups, each with what deletes its files. */
const DELETED_FOLDERS: readonly (readonly [folder: string, deleter: string])[] = [
  ...[STATE_DIR, CONFIG_DIR, USER_HOME, AGENT_DIR].map((folder) => [folder, "davit node rm"] as const),
  [INSTALLED_DATA_DIR, "the removal of the coordinator"],
  ["/var/lib/docker/tmp", "the next start of Docker"],
  ["/tmp", "the host's cleanup of temporary files"],
  ["/var/tmp", "the host's cleanup of temporary files"],
];

type LastBackup = NonNullable<VolumeBackup["lastBackup"]>;

/** The backups of a volume in a repository, and the node that runs restic. */
export type BackupTarget = {
  readonly node: Node;
  /** The ID of the volume that is backed up or restored. */
  readonly volumeId: string;
  /** The name of the volume that was backed up. The backups' folder in the repository has the same name. */
  readonly sourceVolumeName: string;
  /** Set for the repository of the whole cluster, in which all data shares this folder. */
  readonly folder?: string;
  readonly repository: BackupRepository;
  /** The node that holds the repository, if it is on a node. */
  readonly repositoryNode?: Node | undefined;
  /** For an SFTP server that is a node of the cluster: that node. Its agent need not be connected. */
  readonly sftpNode?: Node | undefined;
  /** Environment variables for restic, with Base64 values. */
  readonly secrets: Readonly<Record<string, string>>;
  /** True if a volume of this cluster has the password in its settings, or has made backups with it. */
  readonly isPasswordInUse?: boolean;
  /** The last backup that davit has made. `otherRepository` is set if it went to another repository than this one. */
  readonly lastBackup?:
    | (Pick<LastBackup, "snapshot" | "atMs" | "seenSnapshots" | "mayBeOutdated"> & {
        readonly otherRepository?: string | undefined;
      })
    | undefined;
  /** True if this backup has just created the repository, which thus has no snapshots and only one password. */
  readonly isNew?: boolean | undefined;
  readonly failedBackups?: FailedBackups;
  /** True if the owner of a confined token may be able to write the repository directly. */
  readonly isUntrusted?: boolean;
  /** Aborting this signal ends the running operation, and keeps further ones from starting. */
  readonly signal?: AbortSignal;
  readonly onProgress?: (progress: BackupProgress) => void;
};

type RunRestic = <Name extends ResticOperation>(
  target: BackupTarget,
  name: Name,
  input: ResticInput<Name>,
) => Promise<ResticResult<Name>>;

export type RepositoryClient = {
  /** Installs restic on the node, unless it is there. */
  readonly installRestic: (node: Node) => Promise<void>;
  /** Rejects with `unavailable` if the node lacks restic. All other operations install it. */
  readonly requireInstalled: (node: Node) => Promise<void>;
  /** Creates the repository with this format version, unless it exists. Returns true if it is known to be new. */
  readonly init: (target: BackupTarget, format: number) => Promise<boolean>;
  readonly run: RunRestic;
  /** The target's node must reach the repository by itself. */
  readonly readFiles: (target: BackupTarget, request: SnapshotFilesRequest) => SnapshotFiles;
  readonly afterHookOf: (target: BackupTarget) => MomentRepository["runAfterHook"];
  readonly momentsOn: (node: Node) => HoldMoment;
  /**
   * Returns the reason why the repository's folder is unsafe for backups, for example that its files are stored only in
   * memory. Only folders on nodes are checked.
   */
  readonly unsafeFolderReason: (target: BackupTarget) => Promise<string | undefined>;
  /** Returns undefined if the repository is on no node, or if its node cannot tell. */
  readonly storageOf: (target: BackupTarget) => Promise<BackupStorage | undefined>;
  /** Returns the newest repository format that all these nodes can read. */
  readonly newestCommonFormat: (nodes: readonly Node[]) => Promise<number>;
};

export function createRepositoryClient(transports: CopyTransports): RepositoryClient {
  const { shell, operations } = transports;
  /**
   * The restic installations in progress, by node ID. Callers share them, because a repository check and the first
   * backup often need restic at the same time.
   */
  const installations = new Map<string, Promise<void>>();
  return {
    installRestic: (node) => {
      const installation =
        installations.get(node.id) ??
        installRestic(shell(node), node.name).finally(() => installations.delete(node.id));
      installations.set(node.id, installation);
      return installation;
    },
    requireInstalled: (node) => requireRestic(shell(node), node.name),
    run: (target, name, input) => runOnAgent(transports, target, name, input),
    readFiles: (target, input) => {
      const { node, signal } = target;
      return operations.stream(node, "readSnapshotFiles", { access: repositoryAccessOf(target), input }, { signal });
    },
    init: async (target, format) => {
      const { node, repositoryNode = node } = target;
      const [access, input] = [repositoryAccessOf(target), { format }];
      if (access.location.kind !== "peer") await operations.call(node, "initRepository", { access, input });
      else {
        const files = await operations.call(node, "draftRepository", { access, input });
        const request = { path: access.location.path, files };
        return (await operations.call(repositoryNode, "storeRepository", request)) === true;
      }
      return false;
    },
    afterHookOf: (target) => afterHookOf(operations, target),
    momentsOn: (node) => momentsOn(operations, node),
    unsafeFolderReason: (target) => unsafeFolderReason(operations, target),
    storageOf: (target) => storageOf(operations, target).catch(() => undefined),
    newestCommonFormat: (nodes) => newestCommonFormat(nodes.map(shell)),
  };
}

async function runOnAgent<Name extends ResticOperation>(
  { operations, peerPipe }: CopyTransports,
  target: BackupTarget,
  name: Name,
  input: ResticInput<Name>,
): Promise<ResticResult<Name>> {
  const { node, repositoryNode, signal, onProgress } = target;
  const access = repositoryAccessOf(target);
  const request = (peer?: PeerRoute): VolumeRequest<Name> => ({ access, input, peer }) as VolumeRequest<Name>;
  const backupFolder = name === "createSnapshot" && access.location.kind === "peer" ? access.location.path : undefined;
  const result =
    access.location.kind !== "peer" || repositoryNode === undefined
      ? operations.call(node, name, request(), { signal, onProgress })
      : peerPipe(
          {
            node,
            start: (peer, options) => operations.stream(node, name, request(peer), { ...options, onProgress }),
          },
          {
            node: repositoryNode,
            start: (listener, options) =>
              operations.stream(repositoryNode, "serveSftp", { listener, backupFolder }, options),
          },
          signal,
        );
  return await result;
}

function momentsOn(operations: VolumeOperations, node: Node): HoldMoment {
  return async (request, use) => {
    const input = new PassThrough();
    const holding = operations.stream(node, "holdMoment", request, { input });
    try {
      const { value } = await holding.next();
      return await use(JSON.parse(Buffer.from(value ?? []).toString()) as MomentOutcome);
    } finally {
      input.end();
      // The next attempt needs the space of these copies. Each reader has checked that the moment outlasted it.
      await runToCompletion(holding).catch(() => undefined);
    }
  };
}

/** The call has no signal, because the command must also run after a cancelled backup. */
function afterHookOf(operations: VolumeOperations, target: BackupTarget): MomentRepository["runAfterHook"] {
  const { node, volumeId, sourceVolumeName: volume } = target;
  return (hooks) => operations.call(node, "runAfterHook", { volumeId, volume, hooks });
}

async function unsafeFolderReason(operations: VolumeOperations, target: BackupTarget): Promise<string | undefined> {
  const { node, sourceVolumeName, repository, repositoryNode = node, sftpNode } = target;
  if (repository.kind === "s3" || (repository.kind === "sftp" && sftpNode === undefined)) return undefined;
  if (isInHomeFolder(repository)) return undefined;
  const request = { path: `${repository.path}/${target.folder ?? sourceVolumeName}`, volume: sourceVolumeName };
  const check = operations.call(sftpNode ?? repositoryNode, "checkBackupFolder", request);
  const response = sftpNode === undefined ? check : check.catch((): BackupFolderResponse => ({}));
  const { risk, realPath = request.path } = await response;
  return risk ?? deletedFolderReason(request.path) ?? deletedFolderReason(realPath);
}

async function storageOf(operations: VolumeOperations, target: BackupTarget): Promise<BackupStorage | undefined> {
  const { node, sourceVolumeName: volume, repository, repositoryNode = node, sftpNode } = target;
  const holder = repository.kind === "sftp" ? sftpNode : repositoryNode;
  if (repository.kind === "s3" || isInHomeFolder(repository) || holder === undefined) return undefined;
  const { isOnDisk } = await operations.call(holder, "checkBackupFolder", {
    path: `${repository.path}/${volume}`,
    volume,
  });
  if (isOnDisk === undefined) return undefined;
  return isOnDisk ? { kind: "disk", nodeId: holder.id } : { kind: "share" };
}

/** Only the SFTP server knows where a relative path leads. */
function isInHomeFolder({ path }: { readonly path: string }): boolean {
  return !`${path}/`.startsWith("/");
}

function deletedFolderReason(path: string): string | undefined {
  const [, volume] = /\/volumes\/([^/]+)\/_data\//.exec(posix.normalize(path)) ?? [];
  if (volume !== undefined)
    return `it is inside the volume ${volume}, so whatever removes or replaces that takes the backups along`;
  const [folder, deleter] = DELETED_FOLDERS.find(([one]) => `${posix.normalize(path)}/`.startsWith(`${one}/`)) ?? [];
  return folder && `it is inside ${folder}, so ${deleter} deletes the backups`;
}

export function repositoryAccessOf(target: BackupTarget): RepositoryAccess {
  const { volumeId, sourceVolumeName: label, secrets, isUntrusted = false } = target;
  return { volumeId, label, secrets, location: locationOf(target), ...(isUntrusted && { isUntrusted }) };
}

function locationOf({
  node,
  sourceVolumeName,
  folder = sourceVolumeName,
  repository,
  repositoryNode = node,
}: BackupTarget): RepositoryLocation {
  return locationIn(repository, folder, repositoryNode.id === node.id);
}
