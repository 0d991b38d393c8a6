// Binds the operations that copy volume data to their implementations.

import type { TransferOperations } from "../../../../src/core/protocol/volume-transfer-calls.ts";
import type { OperationContext, VolumeOperation } from "../operation.ts";
import { withOperationLock } from "../operation-lock.ts";
import { discardStaging } from "../staging.ts";
import { exportArchive, importArchive } from "./archives.ts";
import { checkMoveSource, checkMoveTarget } from "./check-move.ts";
import { pauseUsers, resumeUsers } from "./pause.ts";
import { describeCopy, prepareCopy } from "./prepare-copy.ts";
import { receiveFiles, sendFiles } from "./rsync.ts";
import { discardListings, saveListing, scanChanges } from "./scan-changes.ts";

/** Wraps an operation so that it holds the lock of `staging`, the temporary volume that receives the copied data. */
function locked<Request extends { readonly staging: string }, Result>(
  operation: (context: OperationContext, request: Request) => Promise<Result>,
): typeof operation {
  return (context, request) => withOperationLock(context, request.staging, (inner) => operation(inner, request));
}

export const TRANSFER_OPERATIONS: { readonly [Name in keyof TransferOperations]: VolumeOperation<Name> } = {
  discardStaging: locked((context, { staging }) => discardStaging(context, staging).then(() => null)),
  describeCopy: locked(describeCopy),
  scanChanges: locked(scanChanges),
  prepareCopy: locked(prepareCopy),
  sendFiles: locked(sendFiles),
  receiveFiles: locked(receiveFiles),
  saveListing: locked(saveListing),
  discardListings: locked(discardListings),
  importArchive: locked(importArchive),
  exportArchive,
  checkMoveSource,
  checkMoveTarget,
  pauseUsers,
  resumeUsers,
};
