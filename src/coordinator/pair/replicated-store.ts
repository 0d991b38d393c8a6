// Wraps the database of a member (the primary coordinator or its standby) in the Store that the coordinator uses. While
// the standby may take over, no call resolves before the standby has the data. The in-memory state, agents and clients
// therefore never see a write that a takeover could undo.

import type { Change } from "#core/model/records.ts";
import type { StoredImage } from "#core/model/services/image.ts";
import type { State } from "#core/model/world.ts";
import type { Store } from "#ports/store.ts";
import type { LocalData } from "./local-data.ts";

export type ReplicatedStoreInput = {
  readonly localData: LocalData;
  /** Throws if this member has stopped acting as the primary. */
  readonly checkIsPrimary: () => void;
  /** Resolves when no takeover can undo the writes that are on this member's disk. */
  readonly whenCommitted: () => Promise<void>;
  readonly expectImages: (images: readonly StoredImage[]) => void;
  readonly takeoverChanges: (state: State) => Promise<readonly Change[]>;
};

export function createReplicatedStore(input: ReplicatedStoreInput): Store {
  const { localData, checkIsPrimary, whenCommitted, expectImages, takeoverChanges } = input;
  const { store } = localData;
  // A read waits too, because the local database may be ahead of the standby.
  const afterReplication = async <Result>(pending: Promise<Result>): Promise<Result> => {
    const result = await pending;
    await whenCommitted();
    return result;
  };
  const write = async <Result>(startWrite: () => Promise<Result>): Promise<Result> => {
    checkIsPrimary();
    return await afterReplication(localData.trackWrite(startWrite()));
  };
  return {
    load: async () => {
      const loaded = await afterReplication(store.load());
      return { ...loaded, takeoverChanges: await takeoverChanges(loaded.state) };
    },
    beginEpoch: (next) => write(() => store.beginEpoch(next)),
    commit: (commit) =>
      write(() => {
        expectImages(
          commit.changes.flatMap((change) => (change.op === "put" && change.kind === "image" ? change.record : [])),
        );
        return store.commit(commit);
      }),
    putSetting: (epoch, name, value) => write(() => store.putSetting(epoch, name, value)),
    auditDeniedRequests: (epoch, refusals) => write(() => store.auditDeniedRequests(epoch, refusals)),
    events: (sinceSeq, limit) => afterReplication(store.events(sinceSeq, limit)),
    audit: (sinceSeq, limit) => afterReplication(store.audit(sinceSeq, limit)),
    close: () => store.close(),
  };
}
