// Tests the updates that a node receives while its host is shutting down: the number of its tasks that are still moving, sent
// whenever it changes.

import { expect, test } from "vitest";
import type { CommitQueue, CommitRequest } from "#coordinator/base/commit-queue.ts";
import { ShuttingDownNodes } from "#coordinator/sessions/shutting-down-nodes.ts";
import type { State } from "#core/model/world.ts";
import { nodeId, nodes, placesOf, replicated } from "#test/core/place/placing.ts";
import { silentLog } from "#test/fakes/silent-log.ts";
import { template } from "#test/fakes/world-model.ts";

test("while a node shuts down, the coordinator reports to it how many of its tasks are still moving, and emits a single event for these moves", () => {
  const world = nodes(2);
  world.deploy("web", replicated(4), template({ settleMs: 2_000 }));
  world.deploy("agent", { kind: "global" }, template({ image: "agent:v1" }));
  world.run(20_000);
  const told: number[] = [];
  const events: string[] = [];
  const queue = {
    state: world.state,
    commit: async (build: (state: State) => CommitRequest) =>
      void events.push(...(build(world.state).events ?? []).map(({ message }) => message)),
  } as unknown as CommitQueue;
  const leaving = new ShuttingDownNodes({
    queue,
    log: silentLog,
    sendMovingTaskCount: (_, tasks) => void told.push(tasks),
  });
  const pass = (): void => {
    for (const id of leaving.ids) world.leaving.add(id);
    world.planUntilIdle();
    leaving.sendCounts();
  };
  pass();
  expect(told).toEqual([]);
  leaving.setShuttingDown(nodeId("n1"), true);
  pass();
  pass();
  expect(told).toEqual([2]);
  expect(events).toEqual(["n1 shuts down: moving 2 tasks away; 1 stays with it"]);
  // The same agent starts a new session. It has not seen the messages of the previous one.
  leaving.setShuttingDown(nodeId("n1"), true);
  pass();
  expect(told).toEqual([2, 2]);
  world.run(10_000, pass);
  expect(told.at(-1)).toBe(0);
  expect(placesOf(world, "web")).toEqual(["n2", "n2", "n2", "n2"]);
  expect(events).toHaveLength(1);
  leaving.onSessionClosed(nodeId("n1"));
  const before = told.length;
  world.deploy("web", replicated(1), template());
  pass();
  expect(told).toHaveLength(before);
  expect([...leaving.ids]).toEqual(["n1"]);
  leaving.setShuttingDown(nodeId("n1"), false);
  expect([...leaving.ids]).toEqual([]);
});
