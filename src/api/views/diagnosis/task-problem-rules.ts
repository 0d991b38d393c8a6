// Lists the ways in which a task can be failing, each with its cause and a hint for the user. A task that is merely
// starting, or waiting for another task, matches no rule. Pure.

import type { FailureCause } from "#contract/services/services.ts";
import { lacksDockerChains } from "#core/facts/services/docker-errors.ts";
import { closedPortReason } from "#core/facts/services/served-ports.ts";
import {
  failureCauseOf,
  hasExhaustedRetries,
  hasFailed,
  hasTerminated,
  isCompleted,
  isHealthy,
  isImageFailure,
  isOnLostNode,
  isOverdue,
  isStartFailure,
  isDownDuringEngineOutage,
  templateOf,
} from "#core/facts/services/tasks.ts";
import { isOnHoldFor } from "#core/facts/volumes/blocked-volumes.ts";
import type { Service, Task, TaskStatus } from "#core/model/records.ts";
import { isClusterImage } from "#core/model/services/image.ts";
import type { World } from "#core/model/world.ts";
import { waitsForData } from "./data-hint.ts";
import { placementHint } from "./placement-problem.ts";
import { hasFailedUpdate } from "./update-problem.ts";

export const HEALTH_CORRECTION =
  "the program or its health check (healthcheck.test in the Compose file). To run without a check, set healthcheck.disable: true";
export const EXIT_CORRECTION = "the service's image, command or settings";

export type TaskContext = {
  readonly world: World;
  readonly service: Service;
  readonly task: Task;
  readonly status: TaskStatus | undefined;
};

export type TaskRule = {
  readonly applies: (context: TaskContext) => boolean;
  readonly cause: FailureCause;
  readonly hint: (context: TaskContext) => string;
};

/** What an agent warns of when it reports a task as healthy, and still gives a reason. */
type HealthyTaskWarning = "none" | "not_listening" | "new_limits_refused";

/**
 * The first matching rule wins. A task that is being retried keeps the failure cause of its previous attempt until its
 * container runs. So the rules check that cause as well as the state, and the hint always fits the reason.
 */
export const TASK_RULES: readonly TaskRule[] = [
  {
    applies: ({ world, task }) => isDownDuringEngineOutage(world, task),
    cause: "engine_down",
    hint: () => "start or restart Docker on the task's node",
  },
  {
    applies: ({ world, task }) => isOnLostNode(world, task),
    cause: "node_lost",
    hint: ({ world, task }) =>
      `bring the node back. If it is gone for good, run \`davit node confirm-dead ${world.state.node.get(task.nodeId ?? "")?.name}\``,
  },
  {
    applies: ({ task }) => waitsForNode(task),
    cause: "placement",
    hint: ({ world, service, task }) => placementHint(world, service, task),
  },
  {
    applies: ({ world, task }) => waitsForData(world, task),
    cause: "container_start",
    hint: () => "bring its data back",
  },
  {
    applies: waitsForVolumeOnHold,
    cause: "placement",
    hint: ({ world, service, task }) => placementHint(world, service, task),
  },
  {
    applies: ({ task, status }) => healthyTaskWarning(status) === "not_listening" || lacksRequiredPort(task, status),
    cause: "not_listening",
    hint: () => "the task runs, but cannot be reached: correct the Compose file and deploy it again",
  },
  {
    applies: ({ world, task, status }) =>
      hasFailed(status) &&
      isImageFailure(failureCauseOf(status)) &&
      isClusterImage(templateOf(world.state, task)?.container.image ?? ""),
    cause: "image",
    hint: () =>
      "the image is one that the cluster stores. If `davit image ls` shows that it is missing, push it again, or repeat the deployment that built it",
  },
  {
    applies: ({ status }) => hasFailed(status) && isImageFailure(failureCauseOf(status)),
    cause: "image",
    hint: () => "change the service's image to one that the nodes can pull",
  },
  {
    applies: ({ status }) => hasFailed(status) && lacksDockerChains(status?.reason ?? ""),
    cause: "container_start",
    hint: () =>
      "a flush of the node's firewall has deleted Docker's rules: run `systemctl restart docker` on that node",
  },
  {
    applies: ({ status }) => hasFailed(status) && isStartFailure(failureCauseOf(status)),
    cause: "container_start",
    hint: () =>
      "the node cannot start the container: remove the cause there, or correct the Compose file and deploy it again",
  },
  {
    applies: ({ status }) => status?.state === "failed" && failureCauseOf(status) === "disk_full",
    cause: "disk_full",
    hint: ({ service }) =>
      `run \`davit service restart ${service.name}\`, which deletes these files, but none in a volume. It also starts again, with its files, once the disk has room`,
  },
  {
    applies: ({ status }) => isOverdue(status),
    cause: "slow_start",
    hint: (context) =>
      readLogsHint(context, `wait if it is still preparing its data. Otherwise correct ${HEALTH_CORRECTION}`),
  },
  {
    applies: ({ status }) => status?.healthy === false || failureCauseOf(status) === "health_check",
    cause: "health_check",
    hint: (context) => readLogsHint(context, `correct ${HEALTH_CORRECTION}`),
  },
  {
    applies: ({ status }) => hasFailed(status) || status?.state === "complete",
    cause: "exit",
    hint: (context) => readLogsHint(context, `correct ${EXIT_CORRECTION}`),
  },
];

/**
 * Whether the rules should look at a task. A task on a lost node counts only until its slot has a replacement; after
 * that, the replacement counts.
 */
export function mayHaveProblem(world: World, task: Task, activeTasks: readonly Task[]): boolean {
  if (isOnLostNode(world, task))
    return !activeTasks.some(
      (other) => other.slot === task.slot && !waitsForOtherTask(other.waitsFor) && !isOnLostNode(world, other),
    );
  if (isHealthy(world, task)) return healthyTaskWarning(world.state.taskStatus.get(task.id)) === "not_listening";
  return !isCompleted(world.state, task);
}

function healthyTaskWarning(status: TaskStatus | undefined): HealthyTaskWarning {
  if (status?.healthy !== true || status.reason === "") return "none";
  return status.unresizedTo === undefined ? "not_listening" : "new_limits_refused";
}

function waitsForNode({ nodeId, waitReason, waitsFor }: Task): boolean {
  return nodeId === undefined && waitReason !== undefined && !waitsForOtherTask(waitsFor);
}

function waitsForOtherTask(waitsFor: Task["waitsFor"]): boolean {
  return waitsFor === "task" || waitsFor === "service";
}

function waitsForVolumeOnHold({ world: { state }, task, status }: TaskContext): boolean {
  if (status?.state !== "ready" || task.isPrepareOnly === true) return false;
  return [...state.volume.values()].some(
    (volume) => task.volumes.includes(volume.name) && isOnHoldFor(state, volume, task),
  );
}

/** Whether the task is unhealthy for a port that its update requires, and not for its health check. */
function lacksRequiredPort({ requiredPorts }: Task, status: TaskStatus | undefined): boolean {
  return (
    status?.healthy === false &&
    status.probeAnswer === undefined &&
    closedPortReason(status, requiredPorts) !== undefined
  );
}

function readLogsHint({ world, service, task, status }: TaskContext, nextStep: string): string {
  const isLeftStoppedByPolicy = hasTerminated(status) && !hasExhaustedRetries(world.state, task);
  if (!isLeftStoppedByPolicy || hasFailedUpdate(world, service))
    return `read the logs (\`davit service logs ${service.name}\`), then ${nextStep}`;
  return `its restart policy does not start it again. Read its logs (\`davit service logs ${service.name}\`), remove the cause, and run \`davit service restart ${service.name}\``;
}
