// Decides what a restore does with the row of a pair. A backup's row describes a pair that may have moved on, so the
// restored coordinator has no standby. A member's present data can be used only as a takeover, which outranks the other.

import { DavitError } from "../../../core/model/errors.ts";
import type { MemberStore } from "../../../ports/pair.ts";
import type { RestoreRequest } from "../../../ports/restorer.ts";
import { forceTakeover } from "../offline.ts";

/** Throws if the request does not fit the data. Returns the function that changes the row. */
export async function prepareRowChange(
  store: MemberStore,
  { dataDir, backup, isTakeover }: RestoreRequest,
): Promise<() => Promise<unknown>> {
  const { row } = await store.head();
  if (row === undefined && isTakeover === true)
    throw new DavitError("conflict", `cannot take over: the data in ${dataDir} is not that of a primary or a standby`, {
      hint: "to make the nodes accept this coordinator, run davit restore",
    });
  if (row === undefined) return () => Promise.resolve();
  if (backup !== undefined) return () => store.putRow(undefined);
  if (isTakeover === true) return () => forceTakeover(store);
  throw new DavitError("conflict", `cannot restore: the data in ${dataDir} is that of a primary or a standby`, {
    hint: "to let this machine continue alone, run sudo davit takeover",
  });
}
