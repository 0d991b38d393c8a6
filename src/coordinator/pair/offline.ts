// Reads and changes the stored state of one member of a pair (a primary coordinator and its standby), while that
// member's coordinator is not running.

import { DavitError } from "#core/base/errors.ts";
import { recordForForcedTakeover, MEMBER_FILE, type MemberIdentity, type PairRecord } from "#core/pair/pair-record.ts";
import type { PairMemberStore } from "#ports/pair.ts";

/**
 * Makes this member the primary (`davit takeover`) without the vote of the witness, the node that breaks ties. Returns
 * the previous pair record, which names the previous primary.
 */
export async function forceTakeover(store: PairMemberStore): Promise<PairRecord> {
  const { row: pairRecord } = await store.head();
  const identity = await readMemberIdentity(store, pairRecord);
  if (pairRecord === undefined || identity === undefined)
    throw new DavitError("not_found", "cannot take over: this machine has no data of a primary or a standby", {
      hint: "run this command on the other member. Or restore from a backup: `davit restore FILE`",
    });
  await store.putPairRecord(recordForForcedTakeover(pairRecord, identity.node));
  return pairRecord;
}

/** Reads which member this machine is. Throws if the database belongs to a pair that this machine is not part of. */
export async function readMemberIdentity(
  store: PairMemberStore,
  pairRecord: PairRecord | undefined,
): Promise<MemberIdentity | undefined> {
  const identity = parseIdentity(await store.readFile(MEMBER_FILE));
  if (
    pairRecord === undefined ||
    (identity?.pair === pairRecord.id && [pairRecord.primary, pairRecord.standby].includes(identity.node))
  )
    return identity;
  throw new DavitError(
    "storage_failed",
    `cannot use the data directory: its database belongs to a coordinator with a standby, but ${MEMBER_FILE} is missing or does not match`,
    {
      hint: "if the other member works, run `davit standby add NODE` there. Otherwise restore a backup: `davit restore FILE`",
    },
  );
}

function parseIdentity(text: string | undefined): MemberIdentity | undefined {
  try {
    return text === undefined ? undefined : ((JSON.parse(text) as MemberIdentity | null) ?? undefined);
  } catch {
    return undefined;
  }
}
