// Simulates the agents of a WorldModel by advancing each task's status one step at a time.

import { hasTerminated, templateOf } from "#core/facts/services/tasks.ts";
import type { Task, TaskStatus } from "#core/model/records.ts";
import { applyChanges, versionKey } from "#core/model/world.ts";
import { deleteTaskRecords } from "#core/plan/tasks/step.ts";
import type { WorldModel } from "./world-model.ts";

/** Performs the next step for a task on a reachable node. */
export function advanceTask(model: WorldModel, task: Task): void {
  const { state, broken, missing, rigid, nowMs } = model;
  const status = state.taskStatus.get(task.id);
  const template = state.serviceVersion.get(versionKey(task.serviceId, task.specVersion))?.spec.template;
  const image = template?.container.image ?? "";
  if (task.desired === "remove") applyChanges(state, deleteTaskRecords(state, task.id));
  else if (task.desired === "shutdown") shutDown(model, task, status);
  else if (status?.state !== "running" && (missing.has(image) || mustWaitToStart(model, task)))
    prepare(model, task, status, image);
  else if (status === undefined || isRetried(status, broken.has(image))) {
    if (broken.has(image)) return model.status(task.id, { state: "failed", reason: "exit code 1", exitCode: 1 });
    const attempt = status?.state === "ready" ? status.attempt : (status?.attempt ?? 0) + 1;
    const limitsOf = task.specVersion;
    model.status(task.id, {
      state: "running",
      startedAtMs: nowMs,
      attempt,
      reason: "",
      limitsOf,
      ...imageVolumesOf(model, task),
    });
  } else if (status.state === "running" && (status.limitsOf ?? task.specVersion) !== task.specVersion) {
    const changes = rigid.has(image)
      ? { unresizedTo: task.specVersion, reason: "its limits could not be changed in place" }
      : { limitsOf: task.specVersion };
    state.taskStatus.set(task.id, { ...status, ...changes });
  } else if (status.state === "running" && status.healthy === undefined) {
    // The image `hanging` never becomes healthy.
    if (nowMs - status.stateAtMs >= (template?.settleMs ?? 0) && image !== "hanging")
      state.taskStatus.set(task.id, { ...status, healthy: true });
  }
}

/**
 * Whether the task is only to be prepared and may not start yet, because it has no `startsAfter` or those tasks have
 * not ended.
 */
function mustWaitToStart({ state }: WorldModel, { isPrepareOnly, startsAfter }: Task): boolean {
  const isBefore = (id: string): boolean =>
    state.task.get(id)?.desired === "running" || (state.task.has(id) && !hasTerminated(state.taskStatus.get(id)));
  return isPrepareOnly === true && (startsAfter?.some(isBefore) ?? true);
}

/** Simulates creating the task's container without starting it. */
function prepare(model: WorldModel, task: Task, status: TaskStatus | undefined, image: string): void {
  const attempt = status === undefined || status.state === "ready" ? (status?.attempt ?? 1) : status.attempt + 1;
  if (model.missing.has(image))
    model.status(task.id, {
      state: "rejected",
      attempt,
      reason: `image ${image} was not found`,
      failureCause: "image_unknown",
    });
  else if (status?.state !== "ready") model.status(task.id, { state: "ready", attempt, reason: "" });
}

function shutDown(model: WorldModel, task: Task, status: TaskStatus | undefined): void {
  if (status?.state === "failed" || status?.state === "rejected" || status?.state === "complete") {
    if (!status.exhausted) model.status(task.id, { exhausted: true });
  } else if (status?.state !== "shutdown") model.status(task.id, { state: "shutdown" });
}

function isRetried(status: TaskStatus, isBroken: boolean): boolean {
  if (status.state === "ready" || status.state === "rejected") return !status.exhausted;
  return status.state === "failed" && !status.exhausted && !isBroken;
}

/** The image `stateful` declares `VOLUME /data`. */
function imageVolumesOf({ state }: WorldModel, task: Task): Partial<TaskStatus> {
  const isStateful = templateOf(state, task)?.container.image.startsWith("stateful:") === true;
  return isStateful ? { containerId: task.id, imageVolumes: task.imageVolumes ?? { "/data": task.id } } : {};
}
