// Tests the agent's cache of Docker's containers when a start and its event overlap.

import { expect, test } from "vitest";
import { EngineView } from "#workers/agent/tasks/engine-view.ts";
import { AgentWorld, CLUSTER_ID, taskAssignmentOf } from "../agent-world.ts";

test.each([
  [true, "running"],
  [false, undefined],
])(
  "after a start request has failed, its container is inspected only if it had an event (%s)",
  async (hasEvent, state) => {
    const world = await new AgentWorld().start();
    await world.assign(taskAssignmentOf(1));
    const view = new EngineView(world.engine, CLUSTER_ID, () => true);
    world.engine.fail("startContainer", "timeout", "no answer");
    const failure = view.startAndInspect("c1").catch(String);
    if (hasEvent) expect(await view.applyEvent({ kind: "container", action: "start", containerId: "c1" })).toBe(false);
    expect(await failure).toContain("no answer");
    expect(view.container("c1")?.state).toBe(state);
  },
);
