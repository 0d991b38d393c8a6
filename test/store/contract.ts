// Defines the test suite that every Store implementation must pass: the SQLite store and the simulator's store.

import { describe, expect, test } from "vitest";
import type { Change, EventDraft } from "#core/model/records.ts";
import type { Commit, Store } from "#ports/store.ts";

/**
 * The location of a store's data. It can be opened again after a clean close, or while an earlier store is still open.
 */
export type StoreLocation = { readonly open: () => Promise<Store> };

export function put(id: string, index = 1): Change {
  return { op: "put", kind: "registryLogin", record: { id, index, username: "u", sealedPassword: "s" } };
}

export function commitOf(epoch: number, changes: readonly Change[], more: Partial<Commit> = {}): Commit {
  return { epoch, atMs: 1, changes, preconditions: [], events: [], audit: [], ...more };
}

const event: EventDraft = { type: "a.b", subject: { kind: "service", id: "s", name: "s" }, message: "m" };

/**
 * Registers the suite. `settle` drives the environment (such as the simulator's scheduler) until a store call
 * completes.
 */
export function describeStore(
  name: string,
  newPlace: () => StoreLocation,
  settle: <Result>(asked: Promise<Result>) => Promise<Result>,
): void {
  const openWithEpoch = async (place: StoreLocation, epoch = 1): Promise<Store> => {
    const store = await settle(place.open());
    await settle(store.beginEpoch({ epoch, nonce: `n${epoch}` }));
    return store;
  };

  describe(`the ${name} store`, () => {
    test("a new store is empty, at revision 0 and without an epoch", async () => {
      const loaded = await settle((await settle(newPlace().open())).load());
      expect(loaded.revision).toBe(0);
      expect(loaded.epochHistory).toEqual([]);
      expect(loaded.state.registryLogin.size).toBe(0);
    });

    test("a reopened store has all commits applied in order, with one revision per commit", async () => {
      const place = newPlace();
      const first = await openWithEpoch(place);
      expect((await settle(first.commit(commitOf(1, [put("a"), put("b")])))).revision).toBe(1);
      const second = commitOf(1, [{ op: "delete", kind: "registryLogin", id: "a" }, put("b", 2)]);
      expect((await settle(first.commit(second))).revision).toBe(2);
      await settle(first.putSetting(1, "hold", "1"));
      await settle(first.close());
      const loaded = await settle((await settle(place.open())).load());
      expect([...loaded.state.registryLogin.values()]).toEqual([
        { id: "b", index: 2, username: "u", sealedPassword: "s" },
      ]);
      expect(loaded.revision).toBe(2);
      expect(loaded.epochHistory).toEqual([{ epoch: 1, nonce: "n1" }]);
      expect(loaded.settings.get("hold")).toBe("1");
    });

    test("a store accepts only the next epoch number", async () => {
      const store = await openWithEpoch(newPlace());
      for (const epoch of [1, 3])
        await expect(settle(store.beginEpoch({ epoch, nonce: "x" }))).rejects.toMatchObject({ code: "forked_history" });
      await settle(store.beginEpoch({ epoch: 2, nonce: "n2" }));
      expect((await settle(store.load())).epochHistory.map(({ nonce }) => nonce)).toEqual(["n1", "n2"]);
    });

    test("a store rejects commits and settings from an old epoch and stays unchanged", async () => {
      const store = await openWithEpoch(newPlace());
      await settle(store.beginEpoch({ epoch: 2, nonce: "n2" }));
      await expect(settle(store.commit(commitOf(1, [put("a")])))).rejects.toMatchObject({ code: "forked_history" });
      await expect(settle(store.putSetting(1, "hold", "1"))).rejects.toMatchObject({ code: "forked_history" });
      const loaded = await settle(store.load());
      expect(loaded.state.registryLogin.size).toBe(0);
      expect(loaded.revision).toBe(0);
      expect(loaded.settings.size).toBe(0);
    });

    test("a store rejects the whole commit if one precondition fails, where index 0 means that the record must not exist", async () => {
      const store = await openWithEpoch(newPlace());
      const guard = (id: string, index: number) => ({ kind: "registryLogin", id, index }) as const;
      await settle(store.commit(commitOf(1, [put("a")], { preconditions: [guard("a", 0)] })));
      for (const wrong of [guard("a", 0), guard("a", 2), guard("b", 1)]) {
        const commit = commitOf(1, [put("a", 2), put("b")], { preconditions: [wrong], events: [event] });
        await expect(settle(store.commit(commit))).rejects.toMatchObject({ code: "out_of_sequence" });
      }
      const loaded = await settle(store.load());
      expect([...loaded.state.registryLogin.values()].map(({ index }) => index)).toEqual([1]);
      expect(loaded.revision).toBe(1);
      expect((await settle(store.events(0, 10))).events).toEqual([]);
      await settle(store.commit(commitOf(1, [put("a", 2)], { preconditions: [guard("a", 1), guard("b", 0)] })));
      expect((await settle(store.load())).revision).toBe(2);
    });

    test("a store rejects the whole commit if an integer field has a fraction", async () => {
      const store = await openWithEpoch(newPlace());
      await expect(settle(store.commit(commitOf(1, [put("a"), put("b", 1.5)])))).rejects.toThrow(/1\.5|whole|INTEGER/);
      expect((await settle(store.load())).state.registryLogin.size).toBe(0);
    });

    test("a store merges repeated refused requests into one audit entry with a new sequence number, and keeps older unmerged entries", async () => {
      const store = await openWithEpoch(newPlace());
      const entry = { actor: "ann", action: "scale", subject: "web", message: "" } as const;
      const change = { ...entry, outcome: "ok" } as const;
      await settle(store.commit(commitOf(1, [], { audit: [change, { ...entry, outcome: "refused" }] })));
      const refused = (count: number, atMs: number): Promise<void> =>
        settle(store.auditDeniedRequests(1, [{ ...entry, count, firstAtMs: atMs, lastAtMs: atMs + 1 }]));
      await refused(3, 10);
      await refused(4, 20);
      await settle(store.auditDeniedRequests(1, [{ ...entry, subject: "db", count: 1, firstAtMs: 30, lastAtMs: 30 }]));
      expect(await settle(store.audit(0, 10))).toEqual([
        { ...change, seq: 1, revision: 1, atMs: 1 },
        { ...entry, outcome: "refused", seq: 2, revision: 1, atMs: 1 },
        { ...entry, outcome: "refused", count: 7, firstAtMs: 10, seq: 4, revision: 1, atMs: 21 },
        { ...entry, subject: "db", outcome: "refused", count: 1, firstAtMs: 30, seq: 5, revision: 1, atMs: 30 },
      ]);
      expect((await settle(store.load())).revision).toBe(1);
      await expect(settle(store.auditDeniedRequests(2, []))).rejects.toMatchObject({ code: "forked_history" });
    });

    test("a store numbers events and audit entries in commit order and records the commit's revision and time", async () => {
      const store = await openWithEpoch(newPlace());
      const entry = { actor: "socket", action: "a", subject: "s", outcome: "ok", message: "" } as const;
      const told = await settle(store.commit(commitOf(1, [put("a")], { events: [event, event], atMs: 7 })));
      expect(told.events.map(({ seq, revision, atMs }) => [seq, revision, atMs])).toEqual([
        [1, 1, 7],
        [2, 1, 7],
      ]);
      await settle(store.commit(commitOf(1, [], { events: [event], audit: [entry] })));
      const page = await settle(store.events(1, 10));
      expect(page.events.map(({ seq, revision }) => [seq, revision])).toEqual([
        [2, 1],
        [3, 2],
      ]);
      expect(page.newestSeq).toBe(3);
      expect((await settle(store.events(0, 1))).events.map(({ seq }) => seq)).toEqual([1]);
      expect((await settle(store.audit(0, 10))).map(({ seq, revision }) => [seq, revision])).toEqual([[1, 2]]);
    });
  });
}
