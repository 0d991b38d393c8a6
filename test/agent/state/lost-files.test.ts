// Tests an agent that lost its state files while the coordinator still has each task's last status. Attempt numbers
// continue, and finished tasks stay finished.

import { beforeAll, expect, test } from "vitest";
import { mergeStatus } from "#core/assignments/merge-status.ts";
import type { TaskStatus } from "#core/model/records.ts";
import type { AgentWorld } from "../agent-world.ts";
import { CLUSTER_ID, NODE, sectionsOf, taskId, taskAssignmentOf } from "../agent-world.ts";
import { agentWith, CoordinatorSide, createKeys, type Keys } from "../coordinator-side.ts";

let keys: Keys;
beforeAll(async () => {
  keys = await createKeys();
});

const CHAIN = [{ epoch: 1, nonce: "a" }];

function statusOf(changes: Partial<TaskStatus>): TaskStatus {
  return { id: taskId(1), state: "preparing", stateAtMs: 0, attempt: 4, reason: "", exhausted: false, ...changes };
}

async function startWithLostFiles(
  known: TaskStatus,
  prepare: (engine: AgentWorld["engine"]) => void = () => undefined,
): Promise<{ world: AgentWorld; side: CoordinatorSide }> {
  const lost = agentWith(keys);
  prepare(lost.engine);
  const world = await lost.start();
  const side = new CoordinatorSide(keys, CHAIN, world.clock);
  side.known.set(known.id, known);
  const session = await side.connect(world).opening;
  side.sections = sectionsOf([NODE, taskAssignmentOf(1)]);
  session.sendAssignments();
  await world.clock.advance(5_000);
  return { world, side };
}

test("an agent that lost its state files keeps a running task's attempt number, and the coordinator accepts the task's status", async () => {
  const known = statusOf({ state: "preparing", attempt: 4 });
  const { world, side } = await startWithLostFiles(known);
  expect(world.status(1)).toMatchObject({ state: "running", attempt: 4, healthy: true });
  const told = side.reported.at(-1);
  expect(told).toBeDefined();
  if (told !== undefined) expect(mergeStatus(known, told)).toMatchObject({ state: "running", attempt: 4 });
});

test("when an agent has lost both its state files and a task's container, it starts the task's next attempt", async () => {
  const { world } = await startWithLostFiles(statusOf({ state: "running", containerId: "gone", healthy: true }));
  expect(world.status(1)).toMatchObject({ state: "running", attempt: 5, containerId: "c1" });
});

test("an agent that lost its state files starts the next attempt of a task that had failed", async () => {
  const { world } = await startWithLostFiles(statusOf({ state: "failed", reason: "exit code 1" }));
  expect(world.status(1)).toMatchObject({ state: "running", attempt: 5 });
});

test("an agent that lost its state files does not run a completed task again", async () => {
  const { world } = await startWithLostFiles(statusOf({ state: "complete", exitCode: 0, exhausted: true }));
  expect(world.createCalls).toBe(0);
  expect(world.status(1)).toMatchObject({ state: "complete", attempt: 4, exhausted: true });
});

test("an agent that lost its state files takes a task's final status from the coordinator, even if the exited container suggests a failure", async () => {
  const labels = { "davit.cluster": CLUSTER_ID, "davit.task": taskId(1), "davit.attempt": "4" };
  const ended = {
    id: "old",
    name: "web.1",
    labels,
    imageId: "",
    state: "exited",
    exitCode: 0,
    oomKilled: true,
  } as const;
  const known = statusOf({ state: "complete", exitCode: 0, exhausted: true });
  const { world } = await startWithLostFiles(known, (engine) => engine.addContainer(ended));
  expect([world.createCalls, world.status(1)?.state, world.status(1)?.attempt]).toEqual([0, "complete", 4]);
});

test("a task status that the agent received from the coordinator is kept if the agent restarts before it starts the task", async () => {
  const world = await agentWith(keys).start();
  const known = statusOf({ attempt: 3 });
  await world.core.assignments.receive({
    epoch: 1,
    generation: 1,
    known: { [known.id]: known },
    put: sectionsOf([NODE, taskAssignmentOf(1)]),
    drop: [],
  });
  await world.stop();
  await world.start();
  await world.clock.advance(5_000);
  expect(world.status(1)).toMatchObject({ state: "running", attempt: 3 });
});

test.each([
  ["known as running", { state: "running", startedAtMs: 5 }, 4],
  ["known as ended", { state: "failed", startedAtMs: 2 }, 5],
] as const)(
  "an agent that lost its state files keeps a container that has started again (%s)",
  async (_, status, attempt) => {
    const labels = { "davit.cluster": CLUSTER_ID, "davit.task": taskId(1), "davit.attempt": "1" };
    const container = { id: "old", name: "web.1", labels, imageId: "", state: "running", startedAtMs: 5 } as const;
    const known = statusOf({ ...status, containerId: "old" });
    const { world } = await startWithLostFiles(known, (engine) => engine.addContainer(container));
    expect(world.status(1)).toMatchObject({ state: "running", attempt, containerId: "old" });
    expect([world.createCalls, world.startCalls]).toEqual([0, 0]);
  },
);

test("a running attempt gets a new number if the coordinator knows its number as that of one that has ended", async () => {
  const world = await agentWith(keys).start();
  await world.assign(taskAssignmentOf(1));
  const side = new CoordinatorSide(keys, CHAIN, world.clock);
  const known = statusOf({ state: "rejected", attempt: 1, reason: "the node's disk is full" });
  side.known.set(known.id, known);
  const session = await side.connect(world).opening;
  side.sections = sectionsOf([NODE, taskAssignmentOf(1)]);
  session.sendAssignments();
  await world.clock.advance(5_000);
  expect(world.status(1)).toMatchObject({ state: "running", attempt: 2, containerId: "c1" });
  expect(world.startCalls).toBe(1);
});
