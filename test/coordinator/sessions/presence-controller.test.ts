// Tests how the coordinator tracks node presence: simultaneous changes are evaluated and committed once, and stalls or
// a full disk do not distort the result.

import { describe, expect, test } from "vitest";
import { CommitQueue } from "#coordinator/base/commit-queue.ts";
import { PresenceController } from "#coordinator/sessions/presence-controller.ts";
import { DiskFullError } from "#core/base/errors.ts";
import { asId } from "#core/base/ids.ts";
import type { Commit, Store } from "#ports/store.ts";
import { controllerContext } from "#test/fakes/controller-context.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import { WorldModel } from "#test/fakes/world-model.ts";

describe("node presence", () => {
  test("when many nodes connect, disconnect or are lost together, the coordinator updates their states once and records all losses in one commit", async () => {
    const world = new WorldModel();
    const ids = Array.from({ length: 50 }, (_, at) => world.node(`n${at + 1}`));
    const clock = new FakeClock();
    const commits: Commit[] = [];
    const store: Pick<Store, "commit"> = {
      commit: async (commit) => ({ revision: commits.push(commit), events: [] }),
    };
    const queue = new CommitQueue({
      store: store as Store,
      clock,
      epoch: 1,
      state: world.state,
      revision: 0,
      onFatalError: (error) => expect.fail(error.message),
    });
    let changes = 0;
    const onChange = (): void => {
      changes++;
    };
    const context = { ...controllerContext(clock), queue };
    const loop = new PresenceController(context, {
      probeViaPeers: async () => false,
      isShuttingDown: () => false,
      onChange,
    });
    loop.start();
    changes = 0;
    for (const id of ids) loop.heartbeat(id);
    await clock.advance(1);
    expect(changes).toBe(1);
    const [gone, others] = [ids.slice(0, 20), ids.slice(20)];
    const before = loop.presence;
    for (const id of gone) loop.contactLost(id);
    await clock.advance(1);
    expect(changes).toBe(2);
    expect(loop.presence).not.toBe(before);
    const same = loop.presence;
    for (let turn = 0; turn < 5; turn++) {
      for (const id of others) loop.heartbeat(id);
      await clock.advance(250);
    }
    expect(loop.presence).toBe(same);
    for (let turn = 0; turn < 8; turn++) {
      for (const id of others) loop.heartbeat(id);
      await clock.advance(1_000);
    }
    const losses = commits.map(({ changes: written }) => written.filter(({ kind }) => kind === "nodeStatus").length);
    expect(losses.filter((count) => count > 0)).toEqual([20]);
    loop.stop();
  });

  test("an edge node is granted its shorter lease at once, and its former lease is deleted when it has run out", async () => {
    const world = new WorldModel();
    const id = world.edgeNode("pi1", "shop", { leaseMs: 30_000, formerLeaseMs: 120_000 });
    const clock = new FakeClock();
    const store: Pick<Store, "commit"> = { commit: async () => ({ revision: 1, events: [] }) };
    const onFatalError = (error: Error): void => expect.fail(error.message);
    const queue = new CommitQueue({
      store: store as Store,
      clock,
      epoch: 1,
      state: world.state,
      revision: 0,
      onFatalError,
    });
    const loop = new PresenceController(
      { ...controllerContext(clock), queue },
      { probeViaPeers: async () => false, isShuttingDown: () => false, onChange: () => {} },
    );
    loop.start();
    const formerLeases: (number | undefined)[] = [];
    for (let turn = 0; turn < 10; turn++) {
      expect(loop.heartbeat(id)).toBe(30_000);
      await clock.advance(10_000);
      formerLeases.push(queue.state.node.get(id)?.edge?.formerLeaseMs);
    }
    expect(formerLeases).toEqual([...Array.from({ length: 9 }, () => 120_000), undefined]);
    loop.stop();
  });

  test("a lost node is recorded with the time at which it was declared lost, even if the commit is slow", async () => {
    const world = new WorldModel();
    const [lost, ...others] = ["n1", "n2", "n3"].map((name) => world.node(name));
    const clock = new FakeClock();
    const commits: Commit[] = [];
    const slow = Promise.withResolvers<void>();
    const store: Pick<Store, "commit"> = {
      commit: async (commit) => {
        if (commits.length === 0) await slow.promise;
        return { revision: commits.push(commit), events: [] };
      },
    };
    const onFatalError = (error: Error): void => expect.fail(error.message);
    const queue = new CommitQueue({
      store: store as Store,
      clock,
      epoch: 1,
      state: world.state,
      revision: 0,
      onFatalError,
    });
    const context = { ...controllerContext(clock), queue };
    const loop = new PresenceController(context, {
      probeViaPeers: async () => false,
      isShuttingDown: () => false,
      onChange: () => {},
    });
    loop.start();
    const event = { type: "t", subject: { kind: "cluster", id: "c", name: "c" }, message: "m" } as const;
    const first = queue.commit(() => ({ changes: [], events: [event], result: undefined }));
    while (loop.presence.get(lost ?? asId("none")) !== "lost") {
      for (const id of others) loop.heartbeat(id);
      await clock.advance(250);
    }
    const judgedMs = clock.nowMs();
    loop.stop();
    await clock.advance(5_000);
    // Wall time has whole milliseconds, but boot time does not.
    clock.stepWall(0.3);
    slow.resolve();
    await first;
    await clock.advance(1);
    expect(queue.state.nodeStatus.get(lost ?? "")?.lastSeenAtMs).toBe(judgedMs);
  });

  test("after the coordinator stalls, the time since a lost node's last heartbeat restarts from zero, because no heartbeat could be received during the stall", async () => {
    const world = new WorldModel();
    const [lost, ...others] = ["n1", "n2", "n3"].map((name) => world.node(name));
    const clock = new FakeClock();
    const store: Pick<Store, "commit"> = { commit: async () => ({ revision: 1, events: [] }) };
    const onFatalError = (error: Error): void => expect.fail(error.message);
    const queue = new CommitQueue({
      store: store as Store,
      clock,
      epoch: 1,
      state: world.state,
      revision: 0,
      onFatalError,
    });
    const context = { ...controllerContext(clock), queue };
    const loop = new PresenceController(context, {
      probeViaPeers: async () => false,
      isShuttingDown: () => false,
      onChange: () => {},
    });
    const id = lost ?? asId("none");
    loop.start();
    while (loop.presence.get(id) !== "lost") {
      for (const other of others) loop.heartbeat(other);
      await clock.advance(250);
    }
    loop.refreshIfStale();
    expect(loop.unresponsiveMs(id)).toBeGreaterThan(5_000);
    // Simulates a suspended process, in which no timer fires.
    loop.stop();
    await clock.advance(5_000);
    loop.refreshIfStale();
    expect(loop.presence.get(id)).toBe("silent");
    expect(loop.unresponsiveMs(id)).toBe(0);
  });

  test("when most nodes stop responding during a short pause of the coordinator, the coordinator suspends failover once it runs again", async () => {
    const world = new WorldModel();
    const ids = ["n1", "n2", "n3"].map((name) => world.node(name));
    const clock = new FakeClock();
    const store: Pick<Store, "commit"> = { commit: async () => ({ revision: 1, events: [] }) };
    const onFatalError = (error: Error): void => expect.fail(error.message);
    const queue = new CommitQueue({
      store: store as Store,
      clock,
      epoch: 1,
      state: world.state,
      revision: 0,
      onFatalError,
    });
    const context = { ...controllerContext(clock), queue };
    const loop = new PresenceController(context, {
      probeViaPeers: async () => false,
      isShuttingDown: () => false,
      onChange: () => {},
    });
    loop.start();
    for (const id of ids) loop.heartbeat(id);
    await clock.advance(2_500);
    loop.stop();
    await clock.advance(1_500);
    expect(loop.failoverSuspended).toBe(false);
    loop.refreshIfStale();
    expect(loop.failoverSuspended).toBe(true);
  });

  test("when a node is lost while the coordinator's disk is full, the loss is recorded once there is space", async () => {
    const world = new WorldModel();
    const [lost, ...others] = ["n1", "n2", "n3"].map((name) => world.node(name));
    const clock = new FakeClock();
    let isFull = true;
    const store: Pick<Store, "commit"> = {
      commit: async () => {
        if (isFull) throw new DiskFullError("the disk is full");
        return { revision: 1, events: [] };
      },
    };
    const queue = new CommitQueue({
      store: store as Store,
      clock,
      epoch: 1,
      state: world.state,
      revision: 0,
      onFatalError: (error) => expect.fail(error.message),
    });
    const context = { ...controllerContext(clock), queue };
    const loop = new PresenceController(context, {
      probeViaPeers: async () => false,
      isShuttingDown: () => false,
      onChange: () => undefined,
    });
    loop.start();
    for (const id of [lost, ...others]) if (id !== undefined) loop.heartbeat(id);
    const goOn = async (seconds: number): Promise<void> => {
      for (let turn = 0; turn < seconds; turn++) {
        for (const id of others) loop.heartbeat(id);
        await clock.advance(1_000);
      }
    };
    await goOn(20);
    const unseen = (): unknown => lost && queue.state.nodeStatus.get(lost)?.lastSeenAtMs;
    expect([lost && loop.presence.get(lost), unseen()]).toEqual(["lost", undefined]);
    isFull = false;
    await goOn(2);
    expect(unseen()).toBeTypeOf("number");
    loop.stop();
  });
});
