// Copies a volume into a staging volume on another node, to move the volume or to update its replica (a standby copy).
// Each pass sends the files that have changed since the previous pass, and `rsync` sends only the changed parts of
// those files. After each pass, the source node saves its file list (a "listing") under the ID of the target node's
// folder. The target node reports the IDs of its folders (`folderIds`), so that the source node can find the listing to
// compare with.

import { DavitError } from "#core/base/errors.ts";
import type { Node } from "#core/model/records.ts";
import type { BackupProgress } from "#core/model/volumes/volume-backup.ts";
import type { CopyState, ScanResult, CopyNames, SendStep, DiskSpace } from "#core/protocol/volume-transfer-calls.ts";
import type { HostCommands } from "#ports/host-shell.ts";
import { installPackages } from "#ssh/install/engine.ts";
import type { VolumeOperations } from "../../agent-client/volume-operations.ts";
import type { PeerPipe } from "./peer-pipes.ts";

export type CopyTransports = {
  readonly shell: (node: Node) => HostCommands;
  readonly operations: VolumeOperations;
  readonly peerPipe: PeerPipe;
};

export type CopyJob = {
  readonly from: Node;
  readonly to: Node;
  readonly names: CopyNames;
  readonly isReplica: boolean;
  readonly signal?: AbortSignal | undefined;
  /** Gets the bytes that a pass has sent, of those that have changed. */
  readonly onProgress?: ((progress: BackupProgress) => void) | undefined;
};

/** `digest` is a hash of the source's file list at the start of the pass. */
export type PassResult = { readonly hasChanged: boolean; readonly digest: string };

/**
 * Runs one pass. During a final pass (`isFinal`), the services that use the volume are stopped or paused. To keep their
 * downtime short, a final pass fails if it would have to copy all files again.
 */
export async function runPass(transports: CopyTransports, copy: CopyJob, isFinal: boolean): Promise<PassResult> {
  const { call } = transports.operations;
  const { from, to, names, isReplica, signal } = copy;
  const scan = (folderIds: readonly string[]): Promise<ScanResult> =>
    call(from, "scanChanges", { ...names, isFinal, folderIds }, { signal });
  const describe = (options?: { readonly skipsDigest: true }): Promise<CopyState> =>
    call(to, "describeCopy", { ...names, isReplica, isFinal, ...options }, { signal });
  const found = await describe({ skipsDigest: true });
  // Both nodes list their files at the same time. An older agent has done that already.
  const listings = [found.digest === undefined ? describe() : Promise.resolve(found), scan(found.folderIds)] as const;
  await Promise.allSettled(listings);
  const target = await listings[0];
  let changes = await listings[1];
  // The scan is valid only for the folder that it has compared with.
  if (target.folderIds.join() !== found.folderIds.join()) throw await invalidateCopy(transports, copy);
  if (!changes.hasChanges && changes.digest === target.digest) return { hasChanged: false, digest: changes.digest };
  if (isFinal && !(changes.hasChanges && changes.isIncremental)) throw await invalidateCopy(transports, copy);
  // The source is unchanged but the copy differs, so something has modified the copy. Send all files again.
  if (!changes.hasChanges) changes = await scan([]);
  if (!isFinal) for (const node of [from, to]) await installRsync(transports.shell(node));
  const isTargetEmpty = target.digest === undefined;
  const needed = neededSpace(changes, !isReplica && !isTargetEmpty);
  const { folderId } = await call(to, "prepareCopy", { ...names, isReplica, isFinal, needed }, { signal });
  if (!isTargetEmpty) await send(transports, copy, isFinal, { kind: "delete" });
  const { space, holeBytes, sizeBytes = 0 } = changes;
  // Files may grow after the scan.
  const onProgress = ({ doneBytes }: BackupProgress): void =>
    copy.onProgress?.({ doneBytes, totalBytes: Math.max(doneBytes, sizeBytes) });
  await send(transports, { ...copy, onProgress }, isFinal, { kind: "update", space, holeBytes });
  await call(from, "saveListing", { ...names, folderId, keep: target.folderIds }, { signal });
  return { hasChanged: true, digest: changes.digest };
}

/** Rejects unless the target's files match the digest of a final pass. */
export async function verifyCopy(transports: CopyTransports, copy: CopyJob, digest: string | undefined): Promise<void> {
  const { to, names, isReplica, signal } = copy;
  const target = await transports.operations.call(
    to,
    "describeCopy",
    { ...names, isReplica, isFinal: true },
    { signal },
  );
  if (digest === undefined || target.digest !== digest) throw await invalidateCopy(transports, copy);
}

/** Makes the next pass send all files, and returns the error to report. */
async function invalidateCopy({ operations }: CopyTransports, { from, to, names }: CopyJob): Promise<DavitError> {
  await operations.call(from, "discardListings", names);
  return new DavitError(
    "unavailable",
    `the copy of ${names.volume} on ${to.name} differs from the data on ${from.name}`,
  );
}

/**
 * Returns the free space that the target needs for a pass. A replica needs room for all changed files, because it keeps
 * their old versions until the sync is complete. After its first pass, a move
 * replaces files one at a time, so it needs room only for the largest file.
 */
function neededSpace({ space, largestFileBytes }: ScanResult, isIncrementalMove: boolean): DiskSpace {
  return isIncrementalMove ? { bytes: largestFileBytes, inodes: 1 } : space;
}

async function send(
  { operations, peerPipe }: CopyTransports,
  { from, to, names, signal, onProgress }: CopyJob,
  isFinal: boolean,
  step: SendStep,
): Promise<void> {
  await peerPipe(
    {
      node: from,
      start: (peer, options) =>
        operations.stream(from, "sendFiles", { ...names, isFinal, step, peer }, { ...options, onProgress }),
    },
    { node: to, start: (peer, options) => operations.stream(to, "receiveFiles", { ...names, isFinal, peer }, options) },
    signal,
  );
}

/** Installs `rsync` if it is missing. An upgrade goes on without it, if the host has no package mirror. */
async function installRsync(host: HostCommands): Promise<void> {
  const isInstalled = async (program: string): Promise<boolean> =>
    (await host.exec([program, "--version"], { root: true })).exitCode === 0;
  if (await isInstalled("rsync")) return;
  await installPackages(host, {
    packageManager: (await isInstalled("apt-get")) ? "apt" : "dnf",
    packages: ["rsync"],
    refreshPackageIndex: false,
  });
}
