// Tests the commit queue, through which all state changes pass. The in-memory state changes only after the change is on
// disk.

import { describe, expect, test } from "vitest";
import { CommitQueue } from "#coordinator/base/commit-queue.ts";
import { DavitError, DiskFullError } from "#core/base/errors.ts";
import { asId } from "#core/base/ids.ts";
import type { Change } from "#core/model/records.ts";
import { emptyState } from "#core/model/world.ts";
import type { Commit, CommitResult, Store } from "#ports/store.ts";
import { FakeClock, settle } from "#test/fakes/fake-clock.ts";
import { WorldModel } from "#test/fakes/world-model.ts";

/** A store whose commits stay pending until the test resolves or rejects them. */
class GatedStore implements Pick<Store, "commit"> {
  readonly commits: Commit[] = [];
  readonly gates: { resolve: () => void; reject: (error: Error) => void }[] = [];

  commit(commit: Commit): Promise<CommitResult> {
    this.commits.push(commit);
    const revision = this.commits.length;
    const events = commit.events.map((event, at) => ({
      ...event,
      revision,
      seq: revision * 100 + at,
      atMs: commit.atMs,
    }));
    return new Promise((resolve, reject) => this.gates.push({ resolve: () => resolve({ revision, events }), reject }));
  }
}

function put(name: string): Change {
  return { op: "put", kind: "volumePin", record: { id: asId<"volume">(name), copies: [] } };
}

function createQueue(store: GatedStore, clock = new FakeClock()): { queue: CommitQueue; fatal: DavitError[] } {
  const fatal: DavitError[] = [];
  const queue = new CommitQueue({
    store: store as unknown as Store,
    clock,
    epoch: 1,
    state: emptyState(),
    revision: 0,
    onFatalError: (error) => fatal.push(error),
  });
  return { queue, fatal };
}

describe("the commit queue", () => {
  test("the in-memory state shows a change only after the store has made it durable", async () => {
    const store = new GatedStore();
    const { queue } = createQueue(store);
    const done = queue.commit(() => ({ changes: [put("a")], result: "ok" }));
    await settle();
    expect(queue.state.volumePin.size).toBe(0);
    store.gates[0]?.resolve();
    expect((await done).result).toBe("ok");
    expect(queue.state.volumePin.size).toBe(1);
    expect(queue.revision).toBe(1);
  });

  test.each([
    [1, 2],
    [20, 1],
  ])("if a commit's listeners take %i ms, %i commits have begun before other work gets a turn", async (ms, count) => {
    let busyMs = 0;
    const clock = new (class extends FakeClock {
      override bootMs(): number {
        return super.bootMs() + busyMs;
      }
    })();
    const store = new GatedStore();
    const { queue } = createQueue(store, clock);
    queue.onCommit(() => (busyMs += ms));
    void queue.commit(() => ({ changes: [put("a")], result: 0 }));
    await settle();
    void queue.commit(() => ({ changes: [put("b")], result: 0 }));
    store.gates[0]?.resolve();
    await settle();
    expect(store.commits).toHaveLength(count);
    await clock.advance(0);
    expect(store.commits).toHaveLength(2);
  });

  test("changes that queue up during a commit are written as one batch, and each change sees the results of the earlier ones", async () => {
    const store = new GatedStore();
    const { queue } = createQueue(store);
    const first = queue.commit(() => ({ changes: [put("a")], result: 0 }));
    await settle();
    const seen: number[] = [];
    const later = ["b", "c"].map((name) =>
      queue.commit((state) => {
        seen.push(state.volumePin.size);
        return { changes: [put(name)], result: 0 };
      }),
    );
    store.gates[0]?.resolve();
    await first;
    await settle();
    store.gates[1]?.resolve();
    await Promise.all(later);
    expect(store.commits.length).toBe(2);
    expect(seen).toEqual([1, 2]);
  });

  test("a batched commit omits the preconditions on records that an earlier change in the same batch has modified", async () => {
    const store = new GatedStore();
    const { queue } = createQueue(store);
    const [a, b] = [asId<"service">("a"), asId<"service">("b")];
    const service = (id: typeof a, index: number): Change =>
      ({ op: "put", kind: "service", record: { id, index } }) as unknown as Change;
    const first = queue.commit(() => ({ changes: [put("x")], result: 0 }));
    await settle();
    // The planner changes a service without a precondition. A later user request has seen the planner's result.
    const later = [
      queue.commit(() => ({ changes: [service(a, 3)], result: 0 })),
      queue.commit(() => ({
        changes: [service(a, 4)],
        preconditions: [{ kind: "service", id: a, index: 3 }],
        result: 0,
      })),
      queue.commit(() => ({
        changes: [service(b, 8)],
        preconditions: [{ kind: "service", id: b, index: 7 }],
        result: 0,
      })),
      queue.commit(() => ({
        changes: [service(b, 9)],
        preconditions: [{ kind: "service", id: b, index: 8 }],
        result: 0,
      })),
    ];
    store.gates[0]?.resolve();
    await first;
    await settle();
    expect(store.commits[1]?.preconditions).toEqual([{ kind: "service", id: b, index: 7 }]);
    store.gates[1]?.resolve();
    await Promise.all(later);
  });

  test("when one change in a batched commit throws, the other changes in the batch still succeed", async () => {
    const store = new GatedStore();
    const { queue } = createQueue(store);
    const refused = queue.commit(() => {
      throw new DavitError("conflict", "no");
    });
    const taken = queue.commit(() => ({ changes: [put("a")], result: 1 }));
    await expect(refused).rejects.toMatchObject({ code: "conflict" });
    await settle();
    store.gates[0]?.resolve();
    expect((await taken).result).toBe(1);
  });

  test("a full disk fails one commit, and the queue accepts the next one", async () => {
    const store = new GatedStore();
    const { queue, fatal } = createQueue(store);
    const refused = queue.commit(() => ({ changes: [put("a")], result: 0 }));
    await settle();
    store.gates[0]?.reject(new DiskFullError("the disk is full"));
    await expect(refused).rejects.toMatchObject({ code: "storage_failed", message: "the disk is full" });
    const next = queue.commit((state) => ({ changes: [put("b")], result: state.volumePin.size }));
    await settle();
    store.gates[1]?.resolve();
    expect([(await next).result, queue.state.volumePin.size, fatal.length]).toEqual([0, 1, 0]);
  });

  test("a commit without changes returns its result without writing to the store", async () => {
    const store = new GatedStore();
    const { queue } = createQueue(store);
    expect((await queue.commit(() => ({ changes: [], result: 7 }))).result).toBe(7);
    expect(store.commits).toEqual([]);
  });

  test("a commit with an unknown outcome is fatal: the state is unchanged, and queued and later commits are rejected", async () => {
    const store = new GatedStore();
    const { queue, fatal } = createQueue(store);
    const lost = queue.commit(() => ({ changes: [put("a")], result: 0 }));
    await settle();
    const waiting = queue.commit(() => ({ changes: [put("b")], result: 0 }));
    store.gates[0]?.reject(new DavitError("storage_failed", "disk I/O error"));
    await expect(lost).rejects.toMatchObject({ code: "storage_failed" });
    await expect(waiting).rejects.toMatchObject({ code: "storage_failed" });
    await expect(queue.commit(() => ({ changes: [], result: 0 }))).rejects.toMatchObject({ code: "storage_failed" });
    expect(fatal.map((error) => error.code)).toEqual(["storage_failed"]);
    expect(queue.state.volumePin.size).toBe(0);
  });

  test("a commit based on an outdated record index fails, but does not stop the commit queue", async () => {
    const store = new GatedStore();
    const { queue, fatal } = createQueue(store);
    const stale = queue.commit(() => ({ changes: [put("a")], result: 0 }));
    await settle();
    store.gates[0]?.reject(new DavitError("out_of_sequence", "changed in between"));
    await expect(stale).rejects.toMatchObject({ code: "out_of_sequence" });
    expect(fatal).toEqual([]);
  });

  test("after a wall-clock jump, the commit queue shifts stored timestamps once, before it records any new ones", async () => {
    const world = new WorldModel();
    const clock = new FakeClock(1_000_000, world.nowMs);
    const id = world.node("n1");
    const commits: Commit[] = [];
    const store: Pick<Store, "commit"> = {
      commit: async (commit) => ({ revision: commits.push(commit), events: [] }),
    };
    const onFatalError = (error: DavitError): never => expect.fail(error.message);
    const queue = new CommitQueue({
      store: store as Store,
      clock,
      epoch: 1,
      state: world.state,
      revision: 0,
      onFatalError,
    });
    const lose = (): Promise<unknown> =>
      queue.commit((state) => {
        const status = state.nodeStatus.get(id);
        if (status === undefined) expect.fail("no node");
        const record = { ...status, lostAtMs: [...status.lostAtMs, clock.nowMs()] };
        return { changes: [{ op: "put", kind: "nodeStatus", record }], result: undefined };
      });
    await lose();
    const firstMs = clock.nowMs();
    clock.stepWall(3_600_000);
    await lose();
    await lose();
    const nowMs = clock.nowMs();
    expect(queue.state.nodeStatus.get(id)?.lostAtMs).toEqual([firstMs + 3_600_000, nowMs, nowMs]);
    expect(commits).toHaveLength(3);
  });
});
