// Tests that the agent refuses to start, instead of guessing, when one of its state files is damaged.

import { expect, test } from "vitest";
import { AgentWorld, taskAssignmentOf } from "../agent-world.ts";

test.each(["work.json", "attempts.json", "epoch.json", "issuers.json"])(
  "when the agent's file %s is damaged, the agent refuses to start, names the file and gives a hint",
  async (name) => {
    const world = await new AgentWorld().start();
    await world.assign(taskAssignmentOf(1));
    await world.stop();
    world.disk.durable.set(name, '{"position":');
    await expect(world.start()).rejects.toMatchObject({
      code: "storage_failed",
      message: `cannot read ${name}: the file is damaged`,
      hint: expect.stringContaining("move that file and 'work.json'") as string,
    });
    expect(world.engine.running).toHaveLength(1);
    world.disk.durable.delete(name);
    await world.start();
    expect(world.engine.running.map((container) => container.id)).toEqual(["c1"]);
  },
);
