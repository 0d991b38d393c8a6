// Why a service does not run as it should, and what to do: an ordered table of rules over its tasks. A task that is merely starting, or waits for
// its turn, is no problem. The hints name no commands, because they are also read in a browser. Pure.

import type { ServiceView } from "../contract/services.ts";
import { isHalted } from "../core/facts/rollouts.ts";
import { hasFailed, isFinished, isHealthy, isOnLostNode, taskName } from "../core/facts/tasks.ts";
import type { Service, Task, TaskStatus } from "../core/model/records.ts";
import { isJobMode } from "../core/model/service-spec.ts";
import type { World } from "../core/model/world.ts";
import { taskView } from "./tasks.ts";

type Rule = {
  readonly applies: (task: Task, status: TaskStatus | undefined, world: World) => boolean;
  readonly hint: string;
};

const RULES: readonly Rule[] = [
  {
    applies: (task, _, world) => isOnLostNode(world, task),
    hint: "bring the node back. If it is gone for good, confirm that it is dead",
  },
  {
    applies: ({ nodeId, waiting, waitsFor }) => nodeId === undefined && waiting !== undefined && waitsFor === undefined,
    hint: "no node can take the task: change what the service asks for (replicas, constraints, resources, ports), or provide a node that has it",
  },
  {
    applies: (_, status) => hasFailed(status) && status?.reason.startsWith("image ") === true,
    hint: "change the service's image to one that the nodes can pull",
  },
  {
    applies: (_, status) => status?.state === "rejected",
    hint: "the node cannot start the container: remove the cause there, or correct the Compose file and deploy it again",
  },
  {
    applies: (_, status) => status?.healthy === false || status?.probeAnswer !== undefined,
    hint: "read the task's logs, then correct the program or its health check",
  },
  {
    applies: (_, status) => hasFailed(status) || status?.state === "complete",
    hint: "read the task's logs, then correct the service's image, command or settings",
  },
];

/** `live`: its tasks that should run. A job has no problem: its runs say how they ended. */
export function serviceProblem(world: World, service: Service, live: readonly Task[]): ServiceView["problem"] {
  if (isJobMode(service.mode)) return undefined;
  const { state } = world;
  const rollout = state.rollout.get(service.id);
  const hasHalted = rollout?.fromVersion !== undefined && isHalted(rollout);
  const unwell = live.filter((task) => !isHealthy(world, task) && !isFinished(state, task));
  for (const { applies, hint } of RULES) {
    const task = unwell.find((one) => applies(one, state.taskStatus.get(one.id), world));
    if (task === undefined) continue;
    // a container that runs again no longer has the reason of the one before
    const reason = `${taskName(task, state)}: ${taskView(world, task).reason || "it ended, and is starting again"}`;
    return { reason, hint: hasHalted ? `${hint}. Or roll back to the previous version` : hint, taskId: task.id };
  }
  return hasHalted ? { reason: rollout.message, hint: "resume the update, or roll back" } : undefined;
}
