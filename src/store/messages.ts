// Defines the messages between the Store (open.ts) and the worker thread that owns the database. Every request gets
// exactly one reply with the same id.

import type { ErrorCode } from "#core/base/errors.ts";
import type { DeniedRequest } from "#core/facts/access/denied-requests.ts";
import type { Epoch, EpochHistory } from "#core/model/nodes/lease.ts";
import type { RecordKind } from "#core/model/records.ts";
import type { PairRecord } from "#core/pair/pair-record.ts";
import type { RecordedWrite } from "#ports/pair.ts";
import type { Commit } from "#ports/store.ts";

/**
 * A call to the worker. An epoch identifies one start of the coordinator.
 */
export type StoreCall =
  | {
      readonly call: "open";
      readonly dataDir: string;
      readonly allowLostChanges: boolean;
      readonly defersPairMigration: boolean;
    }
  | { readonly call: "downgrade"; readonly dataDir: string; readonly toVersion: number }
  | { readonly call: "replaceData"; readonly dataDir: string; readonly sourceDir: string; readonly oldFilesDir: string }
  | { readonly call: "load"; readonly kinds?: readonly RecordKind[] }
  | { readonly call: "beginEpoch"; readonly next: Epoch; readonly atMs: number }
  | { readonly call: "adoptEpochs"; readonly epochs: EpochHistory; readonly atMs: number }
  | { readonly call: "commit"; readonly commit: Commit }
  | { readonly call: "putSetting"; readonly epoch: number; readonly name: string; readonly value: string }
  | { readonly call: "events"; readonly sinceSeq: number; readonly limit: number }
  | { readonly call: "audit"; readonly sinceSeq: number; readonly limit: number }
  | { readonly call: "auditDeniedRequests"; readonly epoch: number; readonly deniedRequests: readonly DeniedRequest[] }
  | { readonly call: "snapshot" }
  | { readonly call: "head" }
  | { readonly call: "putPairRecord"; readonly row: PairRecord | undefined }
  | { readonly call: "migrate" }
  | { readonly call: "replay"; readonly transactions: readonly string[] }
  | { readonly call: "dump" }
  | {
      readonly call: "replaceWithDump";
      readonly dump: string;
      readonly keepsOldDatabase: boolean;
      readonly atMs: number;
    }
  | { readonly call: "testDisk" }
  | { readonly call: "readFile"; readonly name: string }
  | { readonly call: "writeFile"; readonly name: string; readonly dump: string }
  | { readonly call: "deleteFile"; readonly name: string }
  | { readonly call: "close" };
export type StoreRequest = StoreCall & { readonly id: number };

/** The whole database as one file, and the revision of its last change. */
export type DatabaseSnapshot = { readonly bytes: Uint8Array; readonly revision: number };

/** `write` is the call's transaction, recorded for the standby. It is set even if the call failed after the commit. */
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
