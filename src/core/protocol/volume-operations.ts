// Defines the long-running volume operations that the coordinator requests from agents. They share the endpoint
// `volumeOperation`, which streams bytes in both directions and ends the operation when the connection closes. The first
// input frame holds the request as JSON, and the exit frame holds the outcome. A frame of standard error holds the
// progress of a backup as JSON. Earlier releases neither send nor read these.

import type { ErrorCode, ErrorKind } from "../base/errors.ts";
import { hasOutdatedAgent } from "../model/features.ts";
import type { VolumeTransfer } from "../model/volumes/volume-transfer.ts";
import type { State } from "../model/world.ts";
import type { BackupOperations } from "./backup-calls.ts";
import type { MomentOperations } from "./moment-calls.ts";
import type { TransferOperations } from "./volume-transfer-calls.ts";

/** Maps the name of each operation to its `request` and `result`. */
type Operations = BackupOperations & MomentOperations & TransferOperations;

export type VolumeOperationName = keyof Operations;
export type VolumeRequest<Name extends VolumeOperationName> = Operations[Name]["request"];
export type VolumeResult<Name extends VolumeOperationName> = Operations[Name]["result"];

export type VolumeOperationOutcome =
  | { readonly result: unknown }
  | {
      readonly error: {
        readonly code: ErrorCode;
        readonly kind?: ErrorKind | undefined;
        readonly message: string;
        readonly hint?: string | undefined;
        /** True if the cause is the direct connection to another node. */
        readonly isPeerConnectionError: boolean;
      };
    };

/** Returns why a transfer waits for an upgrade, or undefined if the agents of its nodes are new enough. */
export function upgradeWaitReason(state: State, { from, to }: VolumeTransfer): string | undefined {
  const nodeId = [to, from].find((id) => id !== undefined && hasOutdatedAgent(state, id));
  const name = state.node.get(nodeId ?? "")?.name;
  return name === undefined ? undefined : `the agent of ${name} is too old to copy data: run \`davit upgrade\``;
}
