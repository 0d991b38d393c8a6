// The entry point of the store's worker thread. Handles the requests from src/store/open.ts one at a time, in order.

import { DavitError, DiskFullError } from "../../src/core/model/errors.ts";
import type { StoreReply, StoreRequest } from "../../src/store/messages.ts";
import { replaceData } from "./replace-data.ts";
import { storageError } from "./storage-error.ts";
import { StoreDatabase, downgradeDatabase } from "./store-database.ts";

declare const self: Worker;

let database: StoreDatabase | undefined;
let path = "the database";

self.onmessage = (event: MessageEvent<StoreRequest>) => {
  const request = event.data;
  self.postMessage(handleRequest(request));
};

function handleRequest(request: StoreRequest): StoreReply {
  try {
    return { id: request.id, ok: true, value: run(request) };
  } catch (thrown) {
    const error = storageError(thrown, path);
    const { code, message, hint } = error;
    const isDiskFull = error instanceof DiskFullError;
    return { id: request.id, ok: false, code, message, isDiskFull, ...(hint === undefined ? {} : { hint }) };
  }
}

/** Runs one request. "recordRefusals" writes denied API requests to the audit log. */
function run(request: StoreRequest): unknown {
  if (request.call === "open") {
    path = `${request.dataDir}/davit.db`;
    database = new StoreDatabase(request.dataDir, request.allowLostChanges);
    return database.pragmas();
  }
  if (request.call === "downgrade") return downgradeDatabase(request.dataDir, request.toVersion);
  if (request.call === "replaceData") return replaceData(request.dataDir, request.from, request.keepIn);
  if (database === undefined) throw new DavitError("internal", "cannot use the store: it is not open");
  switch (request.call) {
    case "load":
      return database.load();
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
    case "recordRefusals":
      return database.recordRefusals(request.epoch, request.refusals);
    case "snapshot":
      return database.snapshot();
    case "close":
      database.close();
      database = undefined;
      return undefined;
  }
}
