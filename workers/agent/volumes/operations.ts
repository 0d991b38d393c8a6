// Binds each volume operation to its implementation.

import type { VolumeOperationName } from "../../../src/core/protocol/volume-operations.ts";
import { createBackupOperations } from "./backup/operations.ts";
import type { VolumeOperation } from "./operation.ts";
import { TRANSFER_OPERATIONS } from "./transfer/operations.ts";
import { holdMoment } from "./moment/held-moments.ts";

export const VOLUME_OPERATIONS: { readonly [Name in VolumeOperationName]: VolumeOperation<Name> } = {
  ...createBackupOperations(),
  ...TRANSFER_OPERATIONS,
  holdMoment,
};
