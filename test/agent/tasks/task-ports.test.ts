// Tests which of the host's listening ports count as those of tasks.

import { expect, test } from "vitest";
import type { TaskRun } from "#workers/agent/plan/base/types.ts";
import { hostPortsOfTasks } from "#workers/agent/tasks/task-ports.ts";
import { taskId } from "../agent-world.ts";

test.each([
  ["created", "ready", []],
  ["created", "starting", ["80/tcp", "53/udp"]],
  ["created", "failed", []],
  ["running", "running", ["80/tcp", "53/udp"]],
  ["paused", "running", ["80/tcp", "53/udp"]],
  ["exited", "shutdown", []],
] as const)("a container that is %s, of a task that is %s, has the host ports %j", (state, taskState, ports) => {
  const container = { id: "c1", name: "web", imageId: "", state, labels: { "davit.ports": "80/tcp,53/udp" } };
  const run = { status: { state: taskState, containerId: "c1" } } as TaskRun;
  expect(hostPortsOfTasks([container], new Map([[taskId(1), run]]))).toEqual(ports);
});
