// Defines the long-running volume operations that the coordinator requests from agents. They share the endpoint
// `volumeOperation`, which streams bytes in both directions and ends the operation when the connection closes. The first
// input frame holds the request as JSON, and the exit frame holds the outcome.

import type { BackupOperations } from "./backup-calls.ts";
import type { ErrorCode, ErrorKind } from "../model/errors.ts";
import type { TransferOperations } from "./volume-transfer-calls.ts";

/** Maps the name of each operation to its `request` and `result`. */
type Operations = BackupOperations & TransferOperations;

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

/**
 * How an operation reaches its peer, an operation on another node. `direct` is an SSH connection with a one-time key.
 * With `relay`, the coordinator forwards each operation's output to the other's input.
 */
export type PeerRoute =
  | { readonly kind: "relay" }
  | {
      readonly kind: "direct";
      readonly host: string;
      readonly port: number;
      /** The SSH host key, in the form `<key type> <Base64 key>`. */
      readonly hostKey: string;
      readonly privateKey: string;
    };

/**
 * How an operation accepts the connection from its peer. With `direct`, the operation outputs one byte when it has
 * authorized the one-time SSH key, and another when the peer has connected.
 */
export type PeerListener = { readonly kind: "relay" } | { readonly kind: "direct"; readonly publicKey: string };
