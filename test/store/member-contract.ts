// Defines the tests that every PairMemberStore must pass: recording, replaying and copying the writes of a pair.

import { describe, expect, test } from "vitest";
import { asId } from "#core/base/ids.ts";
import type { EventDraft } from "#core/model/records.ts";
import type { PairRecord } from "#core/pair/pair-record.ts";
import type { PairMemberStore, RecordedWrite } from "#ports/pair.ts";
import { commitOf, put } from "./contract.ts";

export const ROW: PairRecord = { id: "pair", term: 1, primary: asId("a"), standby: asId("b"), votes: [] };

const event: EventDraft = { type: "a.b", subject: { kind: "service", id: "s", name: "s" }, message: 'ü 𝄞 "m"' };
const entry = { actor: "ann", action: "scale", subject: "web", message: "" } as const;

type Place = { readonly open: () => Promise<PairMemberStore> };
type Settle = <Result>(asked: Promise<Result>) => Promise<Result>;

export function textsOf(writes: readonly RecordedWrite[]): readonly string[] {
  return writes.flatMap(({ serialized }) => serialized ?? []);
}

/** Registers the suite. `settle` drives the environment until a store call completes. */
export function describeMemberStore(name: string, newPlace: () => Place, settle: Settle): void {
  const openPrimary = async (): Promise<{ readonly primary: PairMemberStore; readonly writes: RecordedWrite[] }> => {
    const primary = await settle(newPlace().open());
    const writes: RecordedWrite[] = [];
    primary.onWrite((write) => void writes.push(write));
    await settle(primary.beginEpoch({ epoch: 1, nonce: "n1" }));
    await settle(primary.commit(commitOf(1, [put("a")], { events: [event] })));
    return { primary, writes };
  };
  const contentOf = async (store: PairMemberStore): Promise<unknown> => [
    await settle(store.head()),
    await settle(store.load()),
    await settle(store.events(0, 100)),
    await settle(store.audit(0, 100)),
  ];

  describe(`the writes that the ${name} store records`, () => {
    test("a store records writes for the standby only while it has the record of a coordinator pair, and numbers the writes consecutively", async () => {
      const { primary, writes } = await openPrimary();
      await settle(primary.putPairRecord(ROW));
      await settle(primary.putSetting(1, "a", "b"));
      await settle(primary.beginEpoch({ epoch: 2, nonce: "n2" }));
      await settle(primary.putPairRecord(undefined));
      await settle(primary.putSetting(2, "a", "c"));
      expect(writes.map(({ head }) => [head.row, head.position, head.epochNonce])).toEqual([
        [ROW, 1, "n1"],
        [ROW, 2, "n1"],
        [ROW, 3, "n2"],
        [undefined, 0, "n2"],
      ]);
    });

    test("a rejected commit is not recorded for the standby and does not advance the database's write position", async () => {
      const { primary, writes } = await openPrimary();
      await settle(primary.putPairRecord(ROW));
      const preconditions = [{ kind: "registryLogin", id: "a", index: 7 } as const];
      await expect(settle(primary.commit(commitOf(1, [put("b")], { preconditions })))).rejects.toThrow("index");
      expect(writes).toHaveLength(1);
      expect((await settle(primary.head())).position).toBe(1);
    });

    test("when a store adds another coordinator's epochs, it records the write without its content, so the standby needs a full database copy", async () => {
      const { primary, writes } = await openPrimary();
      await settle(primary.putPairRecord(ROW));
      const epochs = [1, 4].map((epoch) => ({ epoch, nonce: `other${epoch}` }));
      expect(await settle(primary.addMissingEpochs(epochs))).toBe(4);
      expect(writes.at(-1)).toEqual({ head: { ...writes[0]?.head, position: 2, epochNonce: "other4" } });
      const { epochHistory } = await settle(primary.loadForMember());
      expect(epochHistory.map(({ nonce }) => nonce)).toEqual(["other1", "n1", "other4"]);
    });
  });

  describe(`a standby with the ${name} store`, () => {
    test("a reopened standby has all of the primary's data after it received a database dump and the later writes", async () => {
      const { primary, writes } = await openPrimary();
      await settle(primary.putPairRecord(ROW));
      const place = newPlace();
      const standby = await settle(place.open());
      await settle(standby.beginEpoch({ epoch: 1, nonce: "its own" }));
      await settle(standby.commit(commitOf(1, [put("its own")])));
      const copy = await settle(primary.dump());
      expect(await settle(standby.replaceWithDump(copy.serialized, false))).toEqual(copy.head);
      writes.length = 0;
      await settle(primary.beginEpoch({ epoch: 2, nonce: "n2" }));
      const changes = [put("b"), { op: "delete", kind: "registryLogin", id: "a" } as const];
      await settle(primary.commit(commitOf(2, changes, { events: [event], audit: [{ ...entry, outcome: "ok" }] })));
      await settle(primary.putSetting(2, "a", "b"));
      for (const count of [1, 2])
        await settle(primary.auditDeniedRequests(2, [{ ...entry, count, firstAtMs: 1, lastAtMs: 2 }]));
      await settle(primary.putPairRecord({ ...ROW, votes: [{ id: "v", witness: asId("c") }] }));
      expect(await settle(standby.replay(textsOf(writes)))).toEqual(writes.at(-1)?.head);
      await settle(standby.close());
      expect(await contentOf(await settle(place.open()))).toEqual(await contentOf(primary));
    });

    test("a standby's own small files survive a database copy from the primary and a restart, and the primary's small files are not copied", async () => {
      const { primary } = await openPrimary();
      await settle(primary.writeFile("votes.json", "[1]"));
      const place = newPlace();
      const standby = await settle(place.open());
      await settle(standby.writeFile("member.json", '{"a":1}'));
      await settle(standby.testDisk());
      await settle(standby.replaceWithDump((await settle(primary.dump())).serialized, false));
      await settle(standby.close());
      const reopened = await settle(place.open());
      expect(JSON.parse((await settle(reopened.readFile("member.json"))) ?? "")).toEqual({ a: 1 });
      expect(await settle(reopened.readFile("votes.json"))).toBeUndefined();
    });
  });
}
