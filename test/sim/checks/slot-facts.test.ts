// Tests when the check S12 counts a stopped task and its replacement on the same node as one.

import { expect, test } from "vitest";
import type { Task, TaskStatus } from "../../../src/core/model/records.ts";
import { emptyState } from "../../../src/core/model/world.ts";
import { hasHandedOver } from "./slot-facts.ts";

test.each([
  ["rejected", "running", true],
  ["preparing", "running", true],
  ["running", "running", false],
  ["starting", "running", false],
  ["rejected", "ready", false],
])(
  "the simulator tracks whether a stopped task has released its resources (task: %s, replacement: %s, released: %s)",
  (old, next, expected) => {
    const state = emptyState();
    const stopped = { id: "old", nodeId: "n1", desired: "shutdown" } as Task;
    state.task.set("old", stopped);
    state.task.set("next", { id: "next", nodeId: "n1", desired: "running", replaces: "old" } as Task);
    state.taskStatus.set("old", { state: old } as TaskStatus);
    state.taskStatus.set("next", { state: next } as TaskStatus);
    expect(hasHandedOver(state, stopped)).toBe(expected);
  },
);
