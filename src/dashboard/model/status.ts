// Maps the state of a task, service, node or job run to a label and a tone (the label's colour). Pure.

import type { ClusterProblem } from "#contract/monitoring/status.ts";
import type { NodeView } from "#contract/nodes/nodes.ts";
import type { RunView } from "#contract/services/jobs.ts";
import type { RolloutView } from "#contract/services/rollouts.ts";
import type { ServiceView } from "#contract/services/services.ts";
import type { TaskView } from "#contract/services/tasks.ts";
import { conditionLabels } from "#core/model/nodes/node-conditions.ts";
import type { Cluster } from "./cluster.ts";

export type Tone = "good" | "busy" | "warn" | "bad" | "quiet";
export type Status = readonly [tone: Tone, label: string];

/**
 * `unseenSince` is set while the task's node is unreachable. The state "ready" means that the container is created but
 * not started.
 */
export function taskStatus(task: TaskView): Status {
  const { state, healthy } = task;
  if (state === "failed" || state === "rejected") return ["bad", state];
  if (state === "complete" || state === "shutdown") return ["quiet", state];
  if (task.unseenSince !== undefined || task.nodeSilent === true) return ["warn", "unreachable"];
  if (task.desired !== "running" || task.isDeregistering === true) return ["quiet", "stopping"];
  if (state === "ready") return ["busy", "prepared"];
  if (state !== "running") return [state === "pending" ? "warn" : "busy", state];
  if (task.stackAsleep === true) return ["quiet", "asleep"];
  if (healthy === undefined) return ["busy", "starting"];
  return healthy ? ["good", "healthy"] : ["bad", "unhealthy"];
}

export function isPaused({ state }: RolloutView): boolean {
  return state === "paused" || state === "rollback_paused";
}

/**
 * `isUnderWay` means that a rollout is in progress. `asleep` means that the service was scaled down because it is idle.
 */
export function serviceStatus(cluster: Cluster, service: ServiceView): Status {
  const { id, healthy, desired } = service;
  const rollout = cluster.rollouts.get(id);
  if (healthy < desired && service.problem !== undefined) return healthy === 0 ? ["bad", "down"] : ["warn", "degraded"];
  if (rollout?.isUnderWay === true) {
    if (isPaused(rollout)) return ["warn", "update paused"];
    return ["busy", rollout.strategy === "rollback" ? "rolling back" : "updating"];
  }
  if (service.problem !== undefined) return ["warn", "has a problem"];
  if (service.maintenance === true) return ["warn", "maintenance"];
  if (desired === 0 || service.asleep === true) return ["quiet", service.asleep === true ? "asleep" : "stopped"];
  if (healthy >= desired) return service.stackAsleep === true ? ["quiet", "asleep"] : ["good", "healthy"];
  const tasks = cluster.tasksByService.get(id);
  if (tasks === undefined || tasks.every(({ state }) => state === "pending")) return ["warn", "waiting"];
  return tasks.every(({ state }) => state === "complete") ? ["quiet", "finished"] : ["busy", "starting"];
}

/**
 * The presence "silent" means that the node does not respond but is not considered lost yet. `engineTrouble` is
 * Docker's error.
 */
export function nodeStatus({
  presence,
  availability,
  message,
  conditions,
  engineTrouble: engineError,
}: NodeView): Status {
  if (presence === "joining") return ["busy", presence];
  if (presence !== "ready") return [presence === "silent" ? "warn" : "bad", presence];
  if (conditions !== undefined) return ["bad", conditionLabels(conditions)];
  if (engineError !== undefined) return ["bad", "engine down"];
  if (message !== "") return ["warn", "has a problem"];
  if (availability === "active") return ["good", presence];
  return ["quiet", availability === "drain" ? "drained" : "paused"];
}

export function problemTone({ severity }: ClusterProblem): Tone {
  return severity === "error" ? "bad" : "warn";
}

const RUN_TONES = { running: "busy", succeeded: "good", failed: "bad", cancelled: "quiet", skipped: "quiet" } as const;

export function runStatus(run: RunView | undefined): Status {
  return run === undefined ? ["quiet", "not run yet"] : [RUN_TONES[run.state], run.state];
}
