// Binds each volume operation to its implementation.

import type { VolumeOperationName } from "../../../src/core/protocol/volume-operations.ts";
import { createBackupOperations } from "./backup/operations.ts";
import type { VolumeOperation } from "./operation.ts";
import { discardStaging } from "./staging.ts";

export const VOLUME_OPERATIONS: { readonly [Name in VolumeOperationName]: VolumeOperation<Name> } = {
  ...createBackupOperations(),
  discardStaging: (context, { staging }) => discardStaging(context, staging).then(() => null),
};
