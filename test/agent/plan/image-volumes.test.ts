// Tests that two tasks never use the volume of an image at the same time.

import { expect, test } from "vitest";
import { firstRun, nextAttempt } from "#workers/agent/plan/base/transitions.ts";
import { otherWriterReason, withImageVolumes } from "#workers/agent/plan/image-volumes.ts";
import { taskAssignmentOf, taskId } from "../agent-world.ts";

test.each([
  ["running", "shutdown", true],
  ["exited", "running", true],
  ["exited", "shutdown", false],
] as const)(
  "with the previous container %s and its task desired as %s, the next task waits: %s",
  (state, desired, waits) => {
    const imageVolumes = { "/data": "first" };
    const container = { id: "1", name: "db.1", imageId: "", labels: {}, state, imageVolumes };
    const run = nextAttempt(withImageVolumes(firstRun(taskId(1), "boot", 0), container), "boot", 0);
    const tasks = new Map([[taskId(1), { ...taskAssignmentOf(1), desired }]]);
    const input = { containers: [container], runs: new Map([[taskId(1), run]]), tasks };
    expect(otherWriterReason(input, { ...taskAssignmentOf(2), imageVolumes }) !== undefined).toBe(waits);
    expect(otherWriterReason(input, { ...taskAssignmentOf(2), imageVolumes: { "/data": "second" } })).toBeUndefined();
  },
);
