// Implements the Store interface on SQLite. Each call is sent to a worker thread, which owns the database file and
// replies in order.

import { mkdirSync } from "node:fs";
import { DavitError, DiskFullError, reasonOf } from "#core/base/errors.ts";
import type { EpochHistory } from "#core/model/nodes/lease.ts";
import type { RecordKind } from "#core/model/records.ts";
import type { AuditEntry } from "#core/model/records.ts";
import { emptyState } from "#core/model/world.ts";
import type { Clock } from "#ports/clock.ts";
import { MEMBER_RECORD_KINDS, type PairMemberStore, type RecordedWrite } from "#ports/pair.ts";
import type { CommitResult, LoadedState } from "#ports/store.ts";
import type { DatabaseSnapshot, StoreCall, StoreReply } from "./messages.ts";
import { MIGRATIONS } from "./migrations.ts";

type LoadedRows = {
  readonly records: readonly (readonly [RecordKind, readonly { readonly id: string }[]])[];
  readonly revision: number;
  readonly epochHistory: LoadedState["epochHistory"];
  readonly settings: readonly (readonly [string, string])[];
};

/**
 * An open database. `pragmas` holds the settings that the connection reported on opening; `synchronous` 2 means FULL.
 */
export type OpenedStore = {
  readonly store: PairMemberStore;
  /**
   * Returns a snapshot of the database. The snapshot is complete without a write-ahead log. Taking it blocks writes for
   * a few milliseconds.
   */
  readonly snapshot: () => Promise<DatabaseSnapshot>;
  /**
   * Adds the epochs that nodes have accepted but that this database lacks. An epoch identifies one run of the
   * coordinator. Returns the number of the newest epoch.
   */
  readonly adoptEpochs: (epochs: EpochHistory) => Promise<number>;
  readonly pragmas: { readonly synchronous: number; readonly journalMode: string };
};

/**
 * Opens the database in a directory, creating and migrating it if needed. Rejects with `storage_failed` or `conflict`
 * and a message for the user.
 */
export async function openStore(input: {
  readonly dataDir: string;
  readonly clock: Pick<Clock, "nowMs">;
  /** Allows opening a database whose write-ahead log is missing. The changes that were in the log are lost. */
  readonly allowLostChanges?: boolean;
  /** If the coordinator is part of a pair (a primary and a standby), delays the migration until `store.migrate`. */
  readonly defersPairMigration?: boolean;
}): Promise<OpenedStore> {
  try {
    mkdirSync(input.dataDir, { recursive: true, mode: 0o700 });
  } catch (cause) {
    throw new DavitError("storage_failed", `cannot create the data directory ${input.dataDir}: ${reasonOf(cause)}`, {
      hint: "choose another with --data-dir",
      cause,
    });
  }
  const worker = new StoreWorker();
  const { dataDir, allowLostChanges = false, defersPairMigration = false } = input;
  try {
    const pragmas = await worker.call<OpenedStore["pragmas"]>({
      call: "open",
      dataDir,
      allowLostChanges,
      defersPairMigration,
    });
    const store = createStore(worker, input.clock);
    return {
      store,
      snapshot: () => worker.call({ call: "snapshot" }),
      adoptEpochs: (epochs) => store.addMissingEpochs(epochs),
      pragmas,
    };
  } catch (error) {
    worker.terminate();
    throw error;
  }
}

/**
 * Downgrades the database of a stopped coordinator to an earlier schema version, for an older davit. Rejects like
 * `openStore`.
 */
export async function downgradeStore(dataDir: string, toVersion: number): Promise<void> {
  await callInTemporaryWorker({ call: "downgrade", dataDir, toVersion });
}

/**
 * Replaces the database and key of a stopped coordinator with those in `sourceDir`. The old files are kept in
 * `oldFilesDir`. Returns whether any old files were kept. After an interruption, call it again.
 */
export async function replaceStoreData(dataDir: string, sourceDir: string, oldFilesDir: string): Promise<boolean> {
  return await callInTemporaryWorker<boolean>({ call: "replaceData", dataDir, sourceDir, oldFilesDir });
}

/** Runs one call in a temporary worker. Used for operations on a database that no coordinator has open. */
async function callInTemporaryWorker<Value>(call: StoreCall): Promise<Value> {
  const worker = new StoreWorker();
  try {
    return await worker.call<Value>(call);
  } finally {
    worker.terminate();
  }
}

function createStore(worker: StoreWorker, clock: Pick<Clock, "nowMs">): PairMemberStore {
  return {
    load: async () => toLoadedState(await worker.call<LoadedRows>({ call: "load" })),
    beginEpoch: (next) => worker.call({ call: "beginEpoch", next, atMs: clock.nowMs() }),
    commit: (commit) => worker.call<CommitResult>({ call: "commit", commit }),
    putSetting: (epoch, name, value) => worker.call({ call: "putSetting", epoch, name, value }),
    events: (sinceSeq, limit) => worker.call({ call: "events", sinceSeq, limit }),
    audit: (sinceSeq, limit) => worker.call<readonly AuditEntry[]>({ call: "audit", sinceSeq, limit }),
    auditDeniedRequests: (epoch, deniedRequests) => worker.call({ call: "auditDeniedRequests", epoch, deniedRequests }),
    maxSchemaVersion: MIGRATIONS.at(-1)?.version ?? 0,
    head: () => worker.call({ call: "head" }),
    loadForMember: async () =>
      toLoadedState(await worker.call<LoadedRows>({ call: "load", kinds: MEMBER_RECORD_KINDS })),
    onWrite: (listener) => void (worker.onWrite = listener),
    putPairRecord: (row) => worker.call({ call: "putPairRecord", row }),
    addMissingEpochs: (epochs) => worker.call({ call: "adoptEpochs", epochs, atMs: clock.nowMs() }),
    migrate: () => worker.call({ call: "migrate" }),
    replay: (transactions) => worker.call({ call: "replay", transactions }),
    dump: () => worker.call({ call: "dump" }),
    replaceWithDump: (dump, keepsOldDatabase) =>
      worker.call({ call: "replaceWithDump", dump, keepsOldDatabase, atMs: clock.nowMs() }),
    testDisk: () => worker.call({ call: "testDisk" }),
    readFile: (name) => worker.call({ call: "readFile", name }),
    writeFile: (name, dump) => worker.call({ call: "writeFile", name, dump }),
    deleteFile: (name) => worker.call({ call: "deleteFile", name }),
    close: async () => {
      try {
        await worker.call({ call: "close" });
      } finally {
        worker.terminate();
      }
    },
  };
}

function toLoadedState(rows: LoadedRows): LoadedState {
  const state = emptyState();
  for (const [kind, records] of rows.records)
    for (const record of records) (state[kind] as Map<string, unknown>).set(record.id, record);
  return { state, revision: rows.revision, epochHistory: rows.epochHistory, settings: new Map(rows.settings) };
}

/**
 * Returns the URL of the worker's script. In the compiled binary, all modules are bundled at the root and the worker is
 * a separate entry point.
 */
function workerUrl(): URL {
  const isCompiled = import.meta.url.startsWith("file:///$bunfs/");
  return new URL(isCompiled ? "./workers/store/main.js" : "../../workers/store/main.ts", import.meta.url);
}

type PendingCall = { readonly resolve: (value: never) => void; readonly reject: (error: unknown) => void };

class StoreWorker {
  /** `smol` keeps the heap small. The worker holds no data between calls. */
  readonly #worker = new Worker(workerUrl(), { smol: true });
  readonly #pending = new Map<number, PendingCall>();
  #nextId = 1;
  onWrite: (write: RecordedWrite) => void = () => {};

  constructor() {
    this.#worker.onmessage = (event: MessageEvent<StoreReply>) => this.#handleReply(event.data);
    this.#worker.onerror = (event) => this.#failAll(event.message);
    this.#worker.addEventListener("close", () => this.#failAll("its worker ended"));
  }

  call<Value>(call: StoreCall): Promise<Value> {
    return new Promise<Value>((resolve, reject) => {
      const id = this.#nextId++;
      this.#pending.set(id, { resolve, reject });
      this.#worker.postMessage({ ...call, id });
    });
  }

  terminate(): void {
    this.#worker.terminate();
  }

  #handleReply(reply: StoreReply): void {
    const pending = this.#pending.get(reply.id);
    this.#pending.delete(reply.id);
    if (reply.write !== undefined) this.onWrite(reply.write);
    if (pending === undefined) return;
    if (reply.ok) pending.resolve(reply.value as never);
    else {
      const options = reply.hint === undefined ? {} : { hint: reply.hint };
      const { code, message, isDiskFull } = reply;
      pending.reject(isDiskFull ? new DiskFullError(message, options) : new DavitError(code, message, options));
    }
  }

  /** Rejects all pending calls. Their changes may or may not have reached the disk. */
  #failAll(reason: string): void {
    for (const pending of this.#pending.values()) {
      pending.reject(
        new DavitError(
          "storage_failed",
          `the database is not available: ${reason}. It is unknown whether the last change was saved`,
          {
            hint: "start the coordinator again: it reads the state from the disk",
          },
        ),
      );
    }
    this.#pending.clear();
  }
}
