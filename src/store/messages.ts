// Defines the messages between the Store (open.ts) and the worker thread that owns the database. Every request gets
// exactly one reply with the same id.

import type { ErrorCode } from "../core/model/errors.ts";
import type { Refusal } from "../core/model/refusals.ts";
import type { Epoch, EpochChain } from "../core/model/lease.ts";
import type { RecordKind } from "../core/model/records.ts";
import type { PairRow } from "../core/pair/row.ts";
import type { RecordedWrite } from "../ports/pair.ts";
import type { Commit } from "../ports/store.ts";

/**
 * A call to the worker. In `replaceData`, `keepIn` is the folder where the old files are kept. An epoch identifies one
 * start of the coordinator.
 */
export type StoreCall =
  | { readonly call: "open"; readonly dataDir: string; readonly allowLostChanges: boolean; readonly isMember: boolean }
  | { readonly call: "downgrade"; readonly dataDir: string; readonly toVersion: number }
  | { readonly call: "replaceData"; readonly dataDir: string; readonly from: string; readonly keepIn: string }
  | { readonly call: "load"; readonly kinds?: readonly RecordKind[] }
  | { readonly call: "beginEpoch"; readonly next: Epoch; readonly atMs: number }
  | { readonly call: "adoptEpochs"; readonly epochs: EpochChain; readonly atMs: number }
  | { readonly call: "commit"; readonly commit: Commit }
  | { readonly call: "putSetting"; readonly epoch: number; readonly name: string; readonly value: string }
  | { readonly call: "events"; readonly sinceSeq: number; readonly limit: number }
  | { readonly call: "audit"; readonly sinceSeq: number; readonly limit: number }
  | { readonly call: "recordRefusals"; readonly epoch: number; readonly refusals: readonly Refusal[] }
  | { readonly call: "snapshot" }
  | { readonly call: "head" }
  | { readonly call: "putRow"; readonly row: PairRow | undefined }
  | { readonly call: "migrate" }
  | { readonly call: "replay"; readonly texts: readonly string[] }
  | { readonly call: "copy" }
  | { readonly call: "install"; readonly text: string; readonly keepsOld: boolean; readonly atMs: number }
  | { readonly call: "testDisk" }
  | { readonly call: "readFile"; readonly name: string }
  | { readonly call: "writeFile"; readonly name: string; readonly text: string }
  | { readonly call: "deleteFile"; readonly name: string }
  | { readonly call: "close" };
export type StoreRequest = StoreCall & { readonly id: number };

/** The whole database as one file, and the revision of its last change. */
export type DatabaseSnapshot = { readonly bytes: Uint8Array; readonly revision: number };

/** `write` is the transaction that the call has recorded. A call can fail after its transaction. */
export type StoreReply = { readonly id: number; readonly write?: RecordedWrite } & StoreResult;

export type StoreResult =
  | { readonly ok: true; readonly value: unknown }
  | {
      readonly ok: false;
      readonly code: ErrorCode;
      readonly message: string;
      readonly hint?: string;
      /** The disk is full, and nothing was written. */
      readonly isDiskFull: boolean;
    };
