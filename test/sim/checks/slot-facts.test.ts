// Tests when the check S12 counts a stopped task and its replacement on the same node as one.

import { expect, test } from "vitest";
import type { Task, TaskStatus } from "#core/model/records.ts";
import { emptyState } from "#core/model/world.ts";
import { hasHandedOver } from "./slot-facts.ts";

test.each([
  [false, "running", true],
  [true, "running", false],
  [false, "ready", false],
])(
  "the simulator tracks whether a stopped task has released its resources (container runs: %s, replacement: %s, released: %s)",
  (isRunning, next, expected) => {
    const state = emptyState();
    const stopped = { id: "old", nodeId: "n1", desired: "shutdown" } as Task;
    state.task.set("old", stopped);
    state.task.set("next", { id: "next", nodeId: "n1", desired: "running", replaces: "old" } as Task);
    state.taskStatus.set("old", { state: "starting" } as TaskStatus);
    state.taskStatus.set("next", { state: next } as TaskStatus);
    const running = isRunning ? [{ labels: { "davit.task": "old" } }] : [];
    expect(hasHandedOver(state, stopped, [{ id: "n1", engine: { running } }])).toBe(expected);
  },
);
