// Changes the pair's row of a member whose coordinator is stopped.

import { DavitError } from "../../core/model/errors.ts";
import { forcedRow, MEMBER_FILE, type MemberIdentity, type PairRow } from "../../core/pair/row.ts";
import type { MemberStore } from "../../ports/pair.ts";

/** Makes this member the primary without a vote, for `davit takeover`. Resolves with the row as it was before. */
export async function forceTakeover(store: MemberStore): Promise<PairRow> {
  const { row } = await store.head();
  const identity = await readIdentity(store, row);
  if (row === undefined || identity === undefined)
    throw new DavitError("not_found", "cannot take over: this machine has no data of a primary or a standby", {
      hint: "run this command on the other member. Or restore from a backup: davit restore FILE",
    });
  await store.putRow(forcedRow(row, identity.node));
  return row;
}

/** Reads which member this machine is. Throws if the database belongs to a pair, and this machine is not its member. */
export async function readIdentity(store: MemberStore, row: PairRow | undefined): Promise<MemberIdentity | undefined> {
  const identity = parseIdentity(await store.readFile(MEMBER_FILE));
  if (row === undefined || (identity?.pair === row.id && [row.primary, row.standby].includes(identity.node)))
    return identity;
  throw new DavitError(
    "storage_failed",
    `cannot use the data directory: its database belongs to a coordinator with a standby, but ${MEMBER_FILE} is missing or does not match`,
    { hint: "if the other member works, run davit standby add there. Otherwise restore a backup: davit restore FILE" },
  );
}

function parseIdentity(text: string | undefined): MemberIdentity | undefined {
  try {
    return text === undefined ? undefined : ((JSON.parse(text) as MemberIdentity | null) ?? undefined);
  } catch {
    return undefined;
  }
}
