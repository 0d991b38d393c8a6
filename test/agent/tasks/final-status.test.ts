// Tests that a task's final status is reported only after it is on the node's disk. An agent that lost that status
// would run the task again.

import { beforeAll, describe, expect, test } from "vitest";
import { AgentWorld, NODE, sectionsOf, taskAssignmentOf } from "../agent-world.ts";
import { agentWith, CoordinatorSide, createKeys, type Keys } from "../coordinator-side.ts";

let keys: Keys;
beforeAll(async () => {
  keys = await createKeys();
});

async function withJob(): Promise<AgentWorld> {
  const world = await new AgentWorld().start();
  await world.assign(taskAssignmentOf(1, { isJob: true }));
  return world;
}

describe("the final status of a task", () => {
  test("while the disk rejects writes, the agent holds back a task's final status and reports the reason", async () => {
    const world = await withJob();
    world.disk.refusal = "no space left on device";
    world.engine.exit("c1", 0);
    await world.clock.advance(5_000);
    const reason = "it ended; this node cannot save that status and retries every second: no space left on device";
    expect(world.core.taskStatuses()).toMatchObject([{ state: "running", healthy: false, exhausted: false, reason }]);
    world.disk.refusal = undefined;
    await world.clock.advance(1_100);
    expect(world.core.taskStatuses()).toMatchObject([{ state: "complete", attempt: 1, exhausted: true, reason: "" }]);
  });

  test("while a task's final status is being written, the agent still reports the status that is on disk", async () => {
    const world = await withJob();
    const release = world.disk.blockWrites();
    world.engine.exit("c1", 0);
    await world.clock.advance(500);
    expect(world.core.taskStatuses()).toMatchObject([{ state: "running", exhausted: false }]);
    release();
    await world.clock.advance(100);
    expect(world.core.taskStatuses()).toMatchObject([{ state: "complete", exhausted: true }]);
  });

  test("the agent reports a task's final status to the coordinator only after saving it to disk", async () => {
    const world = await agentWith(keys).start();
    const side = new CoordinatorSide(keys, [{ epoch: 1, nonce: "a" }], world.clock);
    const session = await side.connect(world).opening;
    side.sections = sectionsOf([NODE, taskAssignmentOf(1, { isJob: true })]);
    side.revision = 7;
    session.sendAssignments();
    await world.clock.advance(1_100);
    const release = world.disk.blockWrites();
    world.engine.exit("c1", 0);
    await world.clock.advance(1_000);
    expect(side.reported.at(-1)).toMatchObject({ state: "running", exhausted: false });
    release();
    await world.clock.advance(100);
    expect(side.reported.at(-1)).toMatchObject({ state: "complete", exhausted: true });
  });
});
