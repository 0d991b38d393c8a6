// Tests that pauses are reported through a session, in both directions.

import { expect, test } from "vitest";
import { NODE, sectionsOf, taskAssignmentOf, taskId } from "../agent-world.ts";
import { connected } from "./connected-session.ts";

async function withCheckedTask() {
  const { world, side, session } = await connected();
  const health = {
    ...taskAssignmentOf(1).health,
    probe: { kind: "tcp", port: 80 },
    intervalMs: 1_000,
    retries: 1,
  } as const;
  side.sections = sectionsOf([NODE, taskAssignmentOf(1, { health })]);
  side.revision++;
  session.sendAssignments();
  await world.clock.advance(5_000);
  return { world, side, session };
}

test("an agent reports the start and the end of a pause", async () => {
  const { world, side } = await withCheckedTask();
  for (const isPaused of [true, false]) world.engine.setPaused("c1", isPaused);
  await world.clock.advance(10);
  expect(side.pauses).toEqual([15_000, 0]);
});

test("a check that fails during another node's pause counts only once that pause has run out", async () => {
  const { world, session } = await withCheckedTask();
  session.sendPause(15_000);
  world.probes.set(taskId(1), { ok: false, output: "no database" });
  await world.clock.advance(17_000);
  expect(world.status(1)).toMatchObject({ healthy: true, attempt: 1 });
  await world.clock.advance(3_000);
  expect(world.engine.calls).toContain("stopContainer c1");
});
