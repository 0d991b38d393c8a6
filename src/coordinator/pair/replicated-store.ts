// Wraps a member's database in the Store that the coordinator uses. While the members are paired, no call resolves
// before the standby has the data, so that memory, agents and clients never see what a takeover could undo.

import type { StoredImage } from "../../core/model/image.ts";
import type { Change } from "../../core/model/records.ts";
import type { State } from "../../core/model/world.ts";
import type { Store } from "../../ports/store.ts";
import type { OwnData } from "./own-data.ts";

export type ReplicatedStoreInput = {
  readonly own: OwnData;
  /** Throws if this member has stopped acting. */
  readonly checkActing: () => void;
  /** Resolves when all writes that are on this member's disk count. */
  readonly whenSaved: () => Promise<void>;
  readonly expectImages: (images: readonly StoredImage[]) => void;
  readonly takeoverChanges: (state: State) => readonly Change[];
};

export function createReplicatedStore(input: ReplicatedStoreInput): Store {
  const { own, checkActing, whenSaved, expectImages, takeoverChanges } = input;
  const { store } = own;
  // A read waits too, because the file may be ahead of the standby.
  const counted = async <Result>(pending: Promise<Result>): Promise<Result> => {
    const result = await pending;
    await whenSaved();
    return result;
  };
  const write = async <Result>(begin: () => Promise<Result>): Promise<Result> => {
    checkActing();
    return await counted(own.write(begin()));
  };
  return {
    load: async () => {
      const loaded = await counted(store.load());
      return { ...loaded, takeoverChanges: takeoverChanges(loaded.state) };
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
    recordRefusals: (epoch, refusals) => write(() => store.recordRefusals(epoch, refusals)),
    events: (sinceSeq, limit) => counted(store.events(sinceSeq, limit)),
    audit: (sinceSeq, limit) => counted(store.audit(sinceSeq, limit)),
    close: () => store.close(),
  };
}
