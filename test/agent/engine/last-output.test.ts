// Tests which of a container's output the agent reports with its task.

import { expect, test } from "vitest";
import type { ContainerEngine } from "#ports/container-engine.ts";
import { readLastLogLines } from "#workers/agent/engine/run-command.ts";
import { AgentWorld, taskAssignmentOf } from "../agent-world.ts";

test.each([
  [23, 40],
  [23, 300],
  [300, 80],
])(
  "a crashed task's output has the start and the end of an error with %d frames of %d characters",
  async (count, width) => {
    const frames = `    at ${"f".repeat(width)}\n`.repeat(count);
    const lines = `${"a request\n".repeat(500)}Error: no database\n${frames}bye`.split("\n");
    const logs: ContainerEngine["logs"] = async function* (_id, { tail }) {
      for (const line of lines.slice(-Number(tail))) yield { stream: "stderr", bytes: Buffer.from(`${line}\n`) };
    };
    const output = await readLastLogLines({ logs } as ContainerEngine, "c1", false);
    expect(output).toMatch(/Error: no database\n {4}at .*bye$/s);
    expect(Buffer.byteLength(output)).toBeLessThanOrEqual(4_096);
  },
);

test.each([
  ["before it is ready reports its", [80], "connecting"],
  ["while it is healthy reports no", [], undefined],
])("a task that is stopped %s output", async (_, ports, lastOutput) => {
  const world = await new AgentWorld().start();
  const task = taskAssignmentOf(1, { watchedPorts: ports, requiredPorts: ports });
  world.listeners = [];
  await world.assign(task);
  await world.clock.advance(5_000);
  for (const container of world.engine.running)
    world.engine.containersById.set(container.id, { ...container, output: "connecting\n" });
  await world.assign({ ...task, desired: "shutdown" });
  await world.clock.advance(30_000);
  expect([world.status(1)?.state, world.status(1)?.lastOutput]).toEqual(["shutdown", lastOutput]);
});
