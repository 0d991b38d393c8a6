// The entry point of the store's worker thread. Handles the requests from src/store/open.ts one at a time, in order.

import { DavitError, DiskFullError } from "#core/base/errors.ts";
import type { RecordedWrite } from "#ports/pair.ts";
import type { StoreReply, StoreRequest, StoreResult } from "#store/messages.ts";
import { deleteSmallFile, readSmallFile, testDisk, writeSmallFile } from "./member-files.ts";
import { downgradeDatabase } from "./open-database.ts";
import { replaceData } from "./replace-data.ts";
import { storageError } from "./storage-error.ts";
import { StoreDatabase } from "./store-database.ts";

declare const self: Worker;

let database: StoreDatabase | undefined;
let databasePath = "the database";
let dataDir = "";

self.onmessage = (event: MessageEvent<StoreRequest>) => {
  const request = event.data;
  let recorded: { readonly write?: RecordedWrite } = {};
  if (database !== undefined) database.connection.onWrite = (write) => void (recorded = { write });
  const result = handleRequest(request);
  self.postMessage({ id: request.id, ...result, ...recorded } satisfies StoreReply);
};

function handleRequest(request: StoreRequest): StoreResult {
  try {
    return { ok: true, value: run(request) };
  } catch (thrown) {
    const error = storageError(thrown, databasePath);
    const { code, message, hint } = error;
    const isDiskFull = error instanceof DiskFullError;
    return { ok: false, code, message, isDiskFull, ...(hint === undefined ? {} : { hint }) };
  }
}

/** Runs one request.  */
function run(request: StoreRequest): unknown {
  if (request.call === "open") {
    databasePath = `${request.dataDir}/davit.db`;
    ({ dataDir } = request);
    database = new StoreDatabase(dataDir, request.allowLostChanges, request.defersPairMigration);
    return database.pragmas();
  }
  if (request.call === "downgrade") return downgradeDatabase(request.dataDir, request.toVersion);
  if (request.call === "replaceData") return replaceData(request.dataDir, request.sourceDir, request.oldFilesDir);
  if (database === undefined) throw new DavitError("internal", "cannot use the store: it is not open");
  switch (request.call) {
    case "load":
      return database.load(request.kinds);
    case "beginEpoch":
      return database.beginEpoch(request.next, request.atMs);
    case "adoptEpochs":
      return database.adoptEpochs(request.epochs, request.atMs);
    case "commit":
      return database.commit(request.commit);
    case "putSetting":
      return database.putSetting(request.epoch, request.name, request.value);
    case "events":
      return database.events(request.sinceSeq, request.limit);
    case "audit":
      return database.audit(request.sinceSeq, request.limit);
    case "auditDeniedRequests":
      return database.auditDeniedRequests(request.epoch, request.deniedRequests);
    case "snapshot":
      return database.snapshot();
    case "head":
      return database.replica.head();
    case "putPairRecord":
      return database.replica.putPairRecord(request.row);
    case "migrate":
      return database.migrate();
    case "replay":
      return database.replica.replay(request.transactions);
    case "dump":
      return database.replica.dump();
    case "replaceWithDump":
      return database.replica.replaceWithDump(request.dump, request.keepsOldDatabase, request.atMs);
    case "testDisk":
      return testDisk(dataDir);
    case "readFile":
      return readSmallFile(dataDir, request.name);
    case "writeFile":
      return writeSmallFile(dataDir, request.name, request.dump);
    case "deleteFile":
      return deleteSmallFile(dataDir, request.name);
    case "close":
      database.close();
      database = undefined;
      return undefined;
  }
}
