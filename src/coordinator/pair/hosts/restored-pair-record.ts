// Decides what a restore does with the database record that names the primary coordinator and its standby. The record
// in a backup may be out of date, so it is deleted, and the restored coordinator has no standby. A restore without a
// backup uses the existing data directory. If that directory belongs to a primary or a standby, only a takeover is
// allowed, which forces this machine to become the primary.

import { DavitError } from "#core/base/errors.ts";
import type { PairMemberStore } from "#ports/pair.ts";
import type { RestoreRequest } from "#ports/restorer.ts";
import { forceTakeover } from "../offline.ts";

/** Returns a function that changes the pair record. Throws `conflict` if the request is not allowed for this data. */
export async function preparePairRecordUpdate(
  store: PairMemberStore,
  { dataDir, backup, isTakeover }: RestoreRequest,
): Promise<() => Promise<unknown>> {
  const { row: pairRecord } = await store.head();
  if (pairRecord === undefined && isTakeover === true)
    throw new DavitError("conflict", `cannot take over: the data in ${dataDir} is not that of a primary or a standby`, {
      hint: "to make the nodes accept this coordinator, run `davit restore`",
    });
  if (pairRecord === undefined) return () => Promise.resolve();
  if (backup !== undefined) return () => store.putPairRecord(undefined);
  if (isTakeover === true) return () => forceTakeover(store);
  throw new DavitError("conflict", `cannot restore: the data in ${dataDir} is that of a primary or a standby`, {
    hint: "to let this machine continue alone, run `sudo davit takeover`",
  });
}
