// Describes the steps of a plan to users, as log messages and events. Pure.

import type { NodeId, TaskId } from "../base/ids.ts";
import { assertNever } from "../base/invariant.ts";
import { taskName } from "../facts/services/tasks.ts";
import type { EventDraft } from "../model/records.ts";
import type { Rollout } from "../model/services/rollout.ts";
import type { State } from "../model/world.ts";
import type { Step } from "./tasks/step.ts";

/**
 * Describes a step and its reason in one sentence. A prepared task has a container that is created but not started yet.
 */
export function describeStep(step: Step, state: State): string {
  switch (step.kind) {
    case "create":
      return describeCreation(step, state);
    case "place":
      return `${step.replacesTaskId === undefined ? "place" : "prepare"} ${taskNameById(step.taskId, state)} on ${nodeName(state, step.nodeId)}`;
    case "start":
      return `start ${taskNameById(step.taskId, state)}, which is prepared${step.after === undefined ? "" : ", once its predecessor has stopped"}`;
    case "wait":
      return `${taskNameById(step.taskId, state)} ${step.reason === "" ? "does not wait any more" : `waits: ${step.reason}`}`;
    case "resize":
    case "excuse":
    case "routeCheck":
      return describeTaskEdit(step, taskNameById(step.taskId, state));
    case "keepHostnames":
      return `keep the host names of ${step.names.map(({ service, replica }) => `${service}.${replica}`).join(", ")}`;
    case "pinImageVolumes":
    case "pinFolders":
      return `note the data of ${step.pins.map((pin) => `${pin.service}.${pin.slot} on ${pin.nodeName}`).join(", ")}`;
    case "pin":
      return `volume ${state.volume.get(step.volumeId)?.name ?? step.volumeId} has its data on ${nodeName(state, step.nodeId)} from now on`;
    case "deregister":
      return `remove ${taskNameById(step.taskId, state)} from all routes: ${step.reason}`;
    case "cancelStop":
      return `keep ${taskNameById(step.taskId, state)} running: ${step.reason}`;
    case "stop":
      return `stop ${taskNameById(step.taskId, state)}: ${step.reason}`;
    case "setStopGeneration":
      return `wait until ${taskNameById(step.taskId, state)} has stopped or its lease has expired`;
    case "removeTask":
      return `delete ended task ${taskNameById(step.taskId, state)}`;
    case "rollout":
      return `rollout of ${state.service.get(step.rollout.id)?.name ?? step.rollout.id}: ${step.rollout.state}: ${step.reason}`;
    case "progress":
      return describeProgress(step.rollout, state);
    case "setWeight":
      return `weight of ${step.taskIds.map((id) => taskNameById(id, state)).join(", ")}: ${step.weight} from now on`;
    case "rollback":
      return `roll ${step.service.name} back to version ${step.toVersion}: ${step.reason}`;
    case "deployment":
      return step.events.map(({ message }) => message).join("; ") || `record the deployments of ${step.stack}`;
    case "markStable":
      return `version ${step.version} of ${step.service.name} is stable`;
    case "saveMoves":
      return `${step.service.name} has ${step.moves.length === 1 ? "1 task" : `${step.moves.length} tasks`} left to move: ${step.reason}`;
    case "removeServiceRecords":
      return `clear the records of removed service ${step.serviceId}`;
    case "job":
    case "run":
    case "removeRun":
      return describeJobStep(step, state);
    case "quarantineAddresses":
    case "freeAddresses":
    case "removeConfigs":
    case "removeSecrets":
      return describeCleanup(step);
    default:
      return assertNever(step);
  }
}

function describeCreation(step: Extract<Step, { kind: "create" }>, state: State): string {
  const { task } = step;
  const nodeSuffix = task.nodeId === undefined ? "" : ` on ${nodeName(state, task.nodeId)}`;
  const waitSuffix = task.nodeId === undefined ? `; it waits: ${task.waitReason ?? "no node yet"}` : "";
  return `${task.isPrepareOnly === true ? "prepare" : "create"} ${taskName(task, state)} (version ${task.specVersion})${nodeSuffix}: ${step.reason}${waitSuffix}`;
}

function describeTaskEdit(step: Extract<Step, { kind: "resize" | "excuse" | "routeCheck" }>, name: string): string {
  switch (step.kind) {
    case "resize":
      return `change the limits of ${name} in place, to those of version ${step.version}`;
    case "excuse":
      return `attempt ${step.attempts} of ${name} may fail, because a service that it calls is being updated`;
    case "routeCheck":
      if ("check" in step && step.check?.role === "failed")
        return `stop ${name} to compare its data: ${step.check.reason}`;
      return `${name} gets ${("question" in step ? step.question : step.check) === undefined ? "no more" : "test"} requests of its route`;
  }
}

function describeJobStep(step: Extract<Step, { kind: "job" | "run" | "removeRun" }>, state: State): string {
  switch (step.kind) {
    case "job":
      return `save the state of job ${state.service.get(step.job.id)?.name ?? step.job.id}`;
    case "run":
      return `run ${step.run.number} of ${state.service.get(step.run.serviceId)?.name ?? step.run.serviceId}: ${step.run.state}${step.reason === "" ? "" : `: ${step.reason}`}`;
    case "removeRun":
      return `delete run ${step.run.number} of ${state.service.get(step.run.serviceId)?.name ?? step.run.serviceId}`;
  }
}

function describeCleanup(
  step: Extract<Step, { kind: "quarantineAddresses" | "freeAddresses" | "removeConfigs" | "removeSecrets" }>,
): string {
  switch (step.kind) {
    case "quarantineAddresses":
      return `version ${step.generation} of the routes no longer contains ${pluralize(step.taskIds.length + step.deletedTaskAddresses.length, "address")}`;
    case "freeAddresses":
      return `${pluralize(step.addresses.length, "address")} can be reused: no node routes to it any more`;
    case "removeConfigs":
      return `drop ${step.ids.length === 1 ? "a config" : `${step.ids.length} configs`} that no stored version mounts`;
    case "removeSecrets":
      return `drop ${step.ids.length === 1 ? "an old value of a secret" : `${step.ids.length} old values of secrets`}`;
  }
}

function describeProgress({ id, progress }: Rollout, state: State): string {
  const { done = 0, total = 0 } = progress ?? {};
  return `rollout of ${state.service.get(id)?.name ?? id}: ${done} of ${total} slots are done`;
}

/** Formats a count with its noun. Works only for nouns whose plural ends in "es", such as "address". */
function pluralize(number: number, noun: string): string {
  return number === 1 ? `1 ${noun}` : `${number} ${noun}es`;
}

function taskNameById(taskId: TaskId, state: State): string {
  const task = state.task.get(taskId);
  return task === undefined ? taskId : taskName(task, state);
}

function nodeName(state: State, id: NodeId): string {
  return state.node.get(id)?.name ?? id;
}

const TASK_EVENTS = {
  create: "task.created",
  place: "task.assigned",
  stop: "task.stopping",
  resize: "task.resized",
  wait: "task.waiting",
  cancelStop: "task.waiting",
} as const;

/** Minor steps have no event, and are only logged. */
export function stepToEvents(step: Step, state: State): readonly EventDraft[] {
  return step.kind === "deployment" ? step.events : [stepToEvent(step, state) ?? []].flat();
}

function stepToEvent(step: Exclude<Step, { kind: "deployment" }>, state: State): EventDraft | undefined {
  switch (step.kind) {
    case "create":
    case "place":
    case "stop":
    case "resize":
    case "cancelStop":
    case "wait": {
      const task = step.kind === "create" ? step.task : state.task.get(step.taskId);
      if (task === undefined) return undefined;
      return {
        type: TASK_EVENTS[step.kind],
        subject: { kind: "task", id: task.id, name: taskName(task, state) },
        message: describeStep(step, state),
      };
    }
    case "rollout":
    case "rollback": {
      const service = state.service.get(step.kind === "rollout" ? step.rollout.id : step.service.id);
      if (service === undefined) return undefined;
      const type = step.kind === "rollout" ? `rollout.${step.rollout.state}` : "service.rolled_back";
      const subject = { kind: "service", id: service.id, name: service.name } as const;
      return { type, subject, message: describeStep(step, state) };
    }
    case "run": {
      const name = state.service.get(step.run.serviceId)?.name ?? step.run.serviceId;
      return {
        type: step.run.state === "running" ? "run.started" : `run.${step.run.state}`,
        subject: { kind: "service", id: step.run.serviceId, name },
        message: describeStep(step, state),
        data: { run: step.run.number },
      };
    }
    case "excuse":
    case "routeCheck":
    case "job":
    case "removeRun":
    case "progress":
    case "setWeight":
    case "keepHostnames":
    case "pinImageVolumes":
    case "pinFolders":
    case "pin":
    case "start":
    case "setStopGeneration":
    case "deregister":
    case "removeTask":
    case "markStable":
    case "saveMoves":
    case "removeServiceRecords":
    case "quarantineAddresses":
    case "freeAddresses":
    case "removeConfigs":
    case "removeSecrets":
      return undefined;
    default:
      return assertNever(step);
  }
}
