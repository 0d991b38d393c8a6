// Binds the operations that copy volume data to their implementations.

import type { TransferOperations } from "#core/protocol/volume-transfer-calls.ts";
import { readSnapshotIds } from "../backup/known-snapshots.ts";
import { withOperationLock } from "../base/operation-lock.ts";
import type { OperationContext, VolumeOperation } from "../base/operation.ts";
import { discardListings, saveListing, scanChanges } from "../base/scan-changes.ts";
import { discardStaging } from "../base/staging.ts";
import { dataPathOf } from "../base/volume-access.ts";
import { pauseContainers, resumeContainers } from "../moment/pause.ts";
import { fingerprintData } from "../store/previous-data.ts";
import { exportArchive, importArchive } from "./archives.ts";
import { checkMoveSource, checkMoveTarget } from "./check-move.ts";
import { checkOldData } from "./check-old-data.ts";
import { listFiles, listPaths } from "./list-files.ts";
import { describeCopy, prepareCopy } from "./prepare-copy.ts";
import { receiveFiles, sendFiles } from "./rsync.ts";

/** Wraps an operation so that it holds the lock of `staging`, the temporary volume that receives the copied data. */
function withStagingLock<Request extends { readonly staging: string }, Result>(
  operation: (context: OperationContext, request: Request) => Promise<Result>,
): typeof operation {
  return (context, request) =>
    withOperationLock(context, request.staging, (lockedContext) => operation(lockedContext, request));
}

export const TRANSFER_OPERATIONS: { readonly [Name in keyof TransferOperations]: VolumeOperation<Name> } = {
  discardStaging: withStagingLock((context, { staging }) => discardStaging(context, staging).then(() => null)),
  describeCopy: withStagingLock(describeCopy),
  scanChanges: withStagingLock(scanChanges),
  prepareCopy: withStagingLock(prepareCopy),
  sendFiles: withStagingLock(sendFiles),
  receiveFiles: withStagingLock(receiveFiles),
  saveListing: withStagingLock(saveListing),
  discardListings: withStagingLock(discardListings),
  importArchive: withStagingLock(importArchive),
  exportArchive,
  checkMoveSource,
  checkMoveTarget,
  listRecordedSnapshots: async (context, { volume }) => await readSnapshotIds(await dataPathOf(context, volume)),
  fingerprintData: (context, { volume }) => fingerprintData(context, volume),
  checkOldData,
  listFiles,
  listPaths,
  pauseUsers: pauseContainers,
  resumeUsers: resumeContainers,
};
