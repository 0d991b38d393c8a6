// Binds each backup operation to its implementation, and connects restic to a repository on another node.

import { existsSync } from "node:fs";
import { DavitError } from "#core/base/errors.ts";
import type { VolumeId } from "#core/base/ids.ts";
import { stagingName } from "#core/model/volumes/staging-volume.ts";
import type { BackupOperations, ResticRequest } from "#core/protocol/backup-calls.ts";
import { withOperationLock } from "../base/operation-lock.ts";
import type { OperationContext, VolumeOperation } from "../base/operation.ts";
import { servePeer, withPeerCommand } from "../base/peer-pipe.ts";
import { isAtReserve as isDiskAtReserve } from "../base/space.ts";
import { stopAtReserve } from "../base/stop-at-reserve.ts";
import { backUp } from "./back-up.ts";
import { type BackupOperationDeps, runCaptured } from "./backup-host.ts";
import { checkBackupFolder } from "./check-folder.ts";
import { checkRepository, listRepository, loadStream, storeStream } from "./cluster-repository.ts";
import { confirmSnapshot, recordConfirmedSnapshot } from "./confirm.ts";
import { withHooks } from "./hooks.ts";
import { inspectData, restoreInPlace } from "./in-place.ts";
import { createRepositoryFiles, storeRepository } from "./remote-init.ts";
import { type Restic, withRestic } from "./restic.ts";
import { restoreFolderSnapshot } from "./restore-folder.ts";
import { restoreSnapshot, verifySnapshot } from "./restore.ts";
import { readSnapshotFiles } from "./snapshot-files.ts";
import {
  addPassword,
  forget,
  initRepository,
  listExpiredSnapshots,
  listSnapshots,
  markIncomplete,
  measureSnapshot,
} from "./snapshots.ts";
import { clearIncomingFolder, swapFolder } from "./swap-folder.ts";

const SFTP_SERVER_FOLDERS = ["/usr/lib/openssh", "/usr/libexec/openssh", "/usr/lib/ssh", "/usr/libexec"];

type Operation<Input, Result> = (context: OperationContext, request: ResticRequest<Input>) => Promise<Result>;
type Operations = { readonly [Name in keyof BackupOperations]: VolumeOperation<Name> };

const noResult = (): null => null;

/** Creates the backup operations. Tests can replace `run`, which executes programs, and the look at the disk. */
export function createBackupOperations(run = runCaptured, isAtReserve = isDiskAtReserve): Operations {
  const resticOperation =
    <Input, Result>(
      action: (restic: Restic<OperationContext & BackupOperationDeps>, input: Input) => Promise<Result>,
    ): Operation<Input, Result> =>
    (context, { access, peer, input }) => {
      const start = (peerCommand?: string): Promise<Result> =>
        withRestic({ ...context, run }, { access, signal: context.signal, peerCommand }, (restic) =>
          action(restic, input),
        );
      return peer === undefined ? start() : withPeerCommand(context, peer, start);
    };
  return {
    initRepository: resticOperation((restic, { format }) => initRepository(restic, format).then(noResult)),
    draftRepository: (context, { access, input }) =>
      createRepositoryFiles({ ...context, run }, { access, signal: context.signal }, input.format),
    storeRepository: (_context, { path, files }) => storeRepository(path, files),
    unlockRepository: resticOperation((restic) => restic.runOrThrow(["unlock"]).then(noResult)),
    addPassword: resticOperation((restic, { password }) => addPassword(restic, password).then(noResult)),
    listSnapshots: resticOperation(listSnapshots),
    measureSnapshot: resticOperation((restic, { snapshot }) => measureSnapshot(restic, snapshot)),
    createSnapshot: withBackupLock((context, request) => {
      const { location } = request.access;
      const folder = location.kind === "direct" && location.url.startsWith("/") ? location.url : undefined;
      return stopAtReserve(context, { folder, isAtReserve }, (inner) => resticOperation(backUp)(inner, request));
    }),
    runAfterHook: (context, request) =>
      withOperationLock(context, `backups of ${request.volumeId}`, (inner) =>
        withHooks({ ...inner, run }, { ...request, signal: inner.signal }, async () => null),
      ),
    confirmSnapshot: resticOperation(confirmSnapshot),
    recordConfirmedSnapshot: resticOperation(recordConfirmedSnapshot),
    markSnapshotIncomplete: resticOperation((restic, { snapshot }) => markIncomplete(restic, snapshot).then(noResult)),
    listExpiredSnapshots: resticOperation((restic, { keep }) => listExpiredSnapshots(restic, keep)),
    removeSnapshots: resticOperation((restic, { snapshots }) => forget(restic, snapshots).then(noResult)),
    readSnapshotFiles: resticOperation((restic, input) => readSnapshotFiles(restic, input, restic.host.output)),
    restoreSnapshot: withBackupLock(
      withStagingLock(
        resticOperation((restic, input) =>
          (input.isOfFolder ? restoreFolderSnapshot : restoreSnapshot)(restic, input).then(noResult),
        ),
      ),
    ),
    verifySnapshot: withBackupLock(resticOperation(verifySnapshot)),
    inspectData,
    clearIncomingFolder,
    swapFolder,
    listRepository: resticOperation(listRepository),
    storeStream: resticOperation((restic, { tags }) => storeStream(restic, tags, restic.host.input)),
    loadStream: resticOperation((restic, { snapshot }) => loadStream(restic, snapshot, restic.host.output)),
    restoreInPlace: withBackupLock(resticOperation(restoreInPlace)),
    checkRepository: resticOperation(checkRepository),
    checkBackupFolder: ({ volumes }, request) => checkBackupFolder(volumes, request),
    // Ignore the SFTP server's exit code: restic reports any failure.
    serveSftp: (context, { listener, backupFolder: folder }) =>
      stopAtReserve(context, { folder, isAtReserve }, (inner) =>
        servePeer(inner, listener, [findSftpServer(), "-u", "077"]),
      ).then(noResult),
  };
}

/** Allows one backup, restore or verification at a time per volume. A new one waits for the old one's `after` hook. */
function withBackupLock<Input, Result>(operation: Operation<Input, Result>): Operation<Input, Result> {
  return (context, request) =>
    withOperationLock(context, `backups of ${request.access.volumeId}`, (inner) => operation(inner, request));
}

/**
 * Aborts an import that still writes to the staging volume (the temporary volume that receives new data), so that
 * imported and restored files do not mix.
 */
function withStagingLock<Input, Result>(operation: Operation<Input, Result>): Operation<Input, Result> {
  return (context, request) =>
    withOperationLock(context, stagingName("incoming", request.access.volumeId as VolumeId), (inner) =>
      operation(inner, request),
    );
}

function findSftpServer(): string {
  const path = SFTP_SERVER_FOLDERS.map((folder) => `${folder}/sftp-server`).find((candidate) => existsSync(candidate));
  if (path !== undefined) return path;
  throw new DavitError("conflict", "the program sftp-server is missing: install openssh-sftp-server");
}
