// Defines the steps of a plan as plain data, and converts them to record changes. A step carries its reason, and
// converting it requires no further decisions. Pure.

import type { NodeId, TaskId, VolumeId } from "../../base/ids.ts";
import { assertNever } from "../../base/invariant.ts";
import { withSkipIfCompleted } from "../../facts/services/completed-versions.ts";
import { versionOutcomeChanges } from "../../facts/services/rollouts.ts";
import { pinOf } from "../../facts/volumes/copies.ts";
import type { KeptHostname } from "../../model/lists.ts";
import type {
  Change,
  EventDraft,
  GenericResourceIds,
  HostPort,
  RecordKind,
  Service,
  StopCause,
  Task,
  Volume,
} from "../../model/records.ts";
import type { JobRun, JobState } from "../../model/services/job.ts";
import type { ImageVolumes } from "../../model/services/mounts.ts";
import type { Move } from "../../model/services/move.ts";
import type { Rollout } from "../../model/services/rollout.ts";
import type { FolderPin, ImageVolumePin } from "../../model/volumes/volume-pin.ts";
import { type State, versionKey } from "../../model/world.ts";
import { putPin } from "../../volumes/copy-list.ts";
import { makeCurrent, type Placer } from "../../volumes/make-current.ts";
import { withoutWaitFields, type Wait, waitFields } from "../view/wait.ts";
import { saveFolderPins } from "./folder-pins.ts";
import { saveImageVolumePins } from "./image-volume-pins.ts";
import { saveKeptHostnames } from "./kept-hostnames.ts";

export type Step =
  /** Creates a task, placed or waiting. `volumes` are the per-replica volumes that are created with it. */
  | { readonly kind: "create"; readonly task: Task; readonly reason: string; readonly volumes?: readonly Volume[] }
  /** Assigns a waiting task to a node. Generic resources are user-defined ones, such as GPUs. */
  | {
      readonly kind: "place";
      readonly taskId: TaskId;
      readonly nodeId: NodeId;
      readonly address: string;
      readonly hostPorts: readonly HostPort[];
      readonly generic?: GenericResourceIds;
      /**
       * If set, the task is only prepared (its container is created but not started) until the task with this ID has
       * stopped.
       */
      readonly replacesTaskId?: TaskId;
      readonly fencingToken?: string;
      readonly imageVolumes?: ImageVolumes;
      readonly atMs: number;
    }
  /**
   * Allows a prepared task to start. With `after`, the agent first waits until those tasks have exited on its node.
   */
  | { readonly kind: "start"; readonly taskId: TaskId; readonly after?: readonly TaskId[] }
  /** Switches a running task to a version that differs only in limits and reservations, keeping its container. */
  | {
      readonly kind: "resize";
      readonly taskId: TaskId;
      readonly version: number;
      readonly resize: NonNullable<Task["resize"]>;
    }
  /** Sets a task's wait reason. An empty reason means that it no longer waits. */
  | ({ readonly kind: "wait"; readonly taskId: TaskId } & Wait)
  /** Gives a volume a current copy on this node, or ties its services to the one that is there. */
  | { readonly kind: "pin"; readonly volumeId: VolumeId; readonly nodeId: NodeId; readonly by: Placer }
  /** Notes where replicas write to folders of their hosts. */
  | { readonly kind: "pinFolders"; readonly pins: readonly FolderPin[] }
  | { readonly kind: "keepHostnames"; readonly names: readonly KeptHostname[] }
  | { readonly kind: "pinImageVolumes"; readonly pins: readonly ImageVolumePin[] }
  /** First phase of a stop: removes the task from the routes. */
  | {
      readonly kind: "deregister";
      readonly taskId: TaskId;
      readonly routesGeneration: number;
      readonly atMs: number;
      readonly reason: string;
      readonly cause?: StopCause;
      readonly gap?: GapFields;
    }
  /** Undoes the first phase of a stop. The successors then wait for the coordinator's order to start. */
  | {
      readonly kind: "cancelStop";
      readonly taskId: TaskId;
      readonly successorIds: readonly TaskId[];
      readonly reason: string;
    }
  /**
   * Second phase of a stop: orders the agent to shut the task down. `isLastServing` keeps the task in the routes until
   * it has stopped, because no other task can serve requests.
   */
  | {
      readonly kind: "stop";
      readonly taskId: TaskId;
      readonly atMs: number;
      readonly reason: string;
      readonly cause?: StopCause;
      readonly isLastServing?: true;
      /**
       * The first generation (version) of the node's assignments that orders the task to stop. Set only for a task that
       * must never run in two places at the same time.
       */
      readonly stopGeneration?: number;
    }
  /** Sets `stopGeneration` for a task that a command has stopped. Commands do not know the generation. */
  | { readonly kind: "setStopGeneration"; readonly taskId: TaskId; readonly stopGeneration: number }
  /**
   * Removes an ended task: its agent removes the container, then the record is deleted. With `isImmediate`, there is no
   * agent to wait for and the record is deleted immediately.
   */
  | { readonly kind: "removeTask"; readonly taskId: TaskId; readonly isImmediate: boolean }
  | { readonly kind: "rollout"; readonly rollout: Rollout; readonly atMs: number; readonly reason: string }
  /** Saves the number of slots (replicas) that a rollout has updated. */
  | { readonly kind: "progress"; readonly rollout: Rollout }
  /** Sets the load-balancing weight of tasks, from 0 to 100. */
  | { readonly kind: "setWeight"; readonly taskIds: readonly TaskId[]; readonly weight: number }
  /** Rolls a failed update back to an earlier version. */
  | {
      readonly kind: "rollback";
      readonly service: Service;
      readonly toVersion: number;
      readonly atMs: number;
      readonly reason: string;
    }
  /** Notes how many of a task's first attempts do not count if they fail. */
  | { readonly kind: "excuse"; readonly taskId: TaskId; readonly attempts: number }
  /** Begins, changes or ends the requests with which an update compares a new task with an old one. */
  | { readonly kind: "routeCheck"; readonly taskId: TaskId; readonly check: Task["routeCheck"] | undefined }
  /** The same for the requests that tell whether a task's routes work after the update of another service. */
  | { readonly kind: "routeCheck"; readonly taskId: TaskId; readonly question: Task["frontQuestion"] | undefined }
  /** Saves a stack's deployments, and removes or brings back the services that follow from their outcome. */
  | {
      readonly kind: "deployment";
      readonly stack: string;
      readonly changes: readonly Change[];
      readonly events: readonly EventDraft[];
    }
  | { readonly kind: "markStable"; readonly service: Service; readonly version: number }
  /** Saves the moves of a rebalance that are still pending. */
  | { readonly kind: "saveMoves"; readonly service: Service; readonly moves: readonly Move[]; readonly reason: string }
  /** Deletes the remaining records of a removed service. */
  | {
      readonly kind: "removeServiceRecords";
      readonly serviceId: string;
      readonly versions: readonly string[];
      readonly runs: readonly string[];
    }
  /** Saves the state of a job. */
  | { readonly kind: "job"; readonly job: JobState }
  /** Saves a job run that starts or ends. */
  | { readonly kind: "run"; readonly run: JobRun; readonly reason: string }
  | { readonly kind: "removeRun"; readonly run: JobRun }
  /**
   * Quarantines addresses, so that they are not reused yet. `taskIds` lists ended tasks whose addresses are
   * quarantined. `generation` is the first version of the routes without these addresses.
   */
  | {
      readonly kind: "quarantineAddresses";
      readonly taskIds: readonly TaskId[];
      readonly deletedTaskAddresses: readonly string[];
      readonly generation: number;
    }
  /** Frees addresses that no node routes to any more, so that they can be reused. */
  | { readonly kind: "freeAddresses"; readonly addresses: readonly string[] }
  /** Deletes config contents that no stored version mounts. */
  | { readonly kind: "removeConfigs"; readonly ids: readonly string[] }
  /** Deletes old secret values that no stored version uses. */
  | { readonly kind: "removeSecrets"; readonly ids: readonly string[] };

function markVersionStable(key: string, state: State): readonly Change[] {
  const version = state.serviceVersion.get(key);
  return version === undefined ? [] : [{ op: "put", kind: "serviceVersion", record: { ...version, stable: true } }];
}

/** Converts a step to record changes. */
export function stepToChanges(step: Step, state: State): readonly Change[] {
  switch (step.kind) {
    case "create":
      return createTaskChanges(step);
    case "place":
    case "start":
    case "wait":
    case "deregister":
    case "setStopGeneration":
    case "stop":
    case "resize":
    case "excuse":
    case "routeCheck":
      return editTask(state, step.taskId, taskEditOf(step));
    case "cancelStop":
      return cancelStop(step, state);
    case "pin":
      return pinVolume(step, state);
    case "keepHostnames":
      return saveKeptHostnames(state, step.names);
    case "pinImageVolumes":
      return saveImageVolumePins(state, step.pins);
    case "pinFolders":
      return saveFolderPins(state, step.pins);
    case "removeTask":
      return removeTask(step.taskId, step.isImmediate, state);
    case "rollout":
      return saveRollout(step, state);
    case "progress":
      return [{ op: "put", kind: "rollout", record: step.rollout }];
    case "setWeight":
      return step.taskIds.flatMap((id) => editTask(state, id, (task) => ({ ...task, weight: step.weight })));
    case "rollback":
      return [{ op: "put", kind: "service", record: rolledBackService(step, state) }];
    case "deployment":
      return step.changes;
    case "markStable":
      return markVersionStable(versionKey(step.service.id, step.version), state);
    case "saveMoves":
      return saveMoves(step);
    case "removeServiceRecords":
      return removeServiceRecords(step);
    case "job":
      return [{ op: "put", kind: "job", record: step.job }];
    case "run":
      return [{ op: "put", kind: "run", record: step.run }];
    case "removeRun":
      return [{ op: "delete", kind: "run", id: step.run.id }];
    case "quarantineAddresses":
      return quarantineAddresses(step, state);
    case "freeAddresses":
      return deleteAll("quarantinedAddress", step.addresses);
    case "removeConfigs":
      return deleteAll("configFile", step.ids);
    case "removeSecrets":
      return deleteAll("secretValue", step.ids);
    default:
      return assertNever(step);
  }
}

function saveRollout({ rollout, atMs }: Extract<Step, { kind: "rollout" }>, state: State): readonly Change[] {
  return [{ op: "put", kind: "rollout", record: rollout }, ...versionOutcomeChanges(rollout, atMs, state)];
}

function removeServiceRecords(step: Extract<Step, { kind: "removeServiceRecords" }>): readonly Change[] {
  return [
    ...deleteAll("rollout", [step.serviceId]),
    ...deleteAll("serviceVersion", step.versions),
    ...deleteAll("job", [step.serviceId]),
    ...deleteAll("run", step.runs),
  ];
}

function saveMoves(step: Extract<Step, { kind: "saveMoves" }>): readonly Change[] {
  const { moves: _, index, ...service } = step.service;
  const moves = step.moves.length === 0 ? {} : { moves: step.moves };
  return [{ op: "put", kind: "service", record: { ...service, ...moves, index: index + 1 } }];
}

function createTaskChanges({ task, volumes = [] }: Extract<Step, { kind: "create" }>): readonly Change[] {
  const volumeChanges = volumes.map((record) => ({ op: "put", kind: "volume", record }) as const);
  return [...volumeChanges, { op: "put", kind: "task", record: task }];
}

function pinVolume({ volumeId, nodeId, by }: Extract<Step, { kind: "pin" }>, state: State): readonly Change[] {
  return [putPin(makeCurrent(pinOf(state, volumeId), [nodeId], { kind: "placed", by }))];
}

export type GapFields = Pick<Task, "beginsGap" | "isLastServing">;

type TaskEditStep = Extract<
  Step,
  {
    kind: "place" | "start" | "wait" | "deregister" | "stop" | "setStopGeneration" | "resize" | "excuse" | "routeCheck";
  }
>;
type QuarantineStep = Extract<Step, { kind: "quarantineAddresses" }>;

/** Returns the service record after a rollback. Requests to pause or promote the failed update are dropped. */
function rolledBackService(
  { service, toVersion, atMs, reason }: Extract<Step, { kind: "rollback" }>,
  state: State,
): Service {
  const {
    rolloutRequest: _rolloutRequests,
    isPartialDeployment: _isPartial,
    ...rest
  } = withSkipIfCompleted(state, service, toVersion);
  return {
    ...rest,
    index: service.index + 1,
    version: toVersion,
    previousVersion: service.version,
    // A user's rollback has rejected the version that now returns, because that rollback has failed.
    ...(service.rejectedVersions && { rejectedVersions: service.rejectedVersions.filter((one) => one !== toVersion) }),
    isRollback: true,
    isAutoRollback: true,
    changeReason: reason,
    updatedAtMs: atMs,
  };
}

function deleteAll(kind: RecordKind, ids: readonly string[]): readonly Change[] {
  return ids.map((id) => ({ op: "delete", kind, id }) as Change);
}

/** Returns the function that applies a step to a task's record. */
function taskEditOf(step: TaskEditStep): (task: Task) => Task {
  switch (step.kind) {
    case "place": {
      const { nodeId, address, hostPorts, generic, replacesTaskId, fencingToken, atMs } = step;
      const preparation = replacesTaskId && { isPrepareOnly: true as const, replaces: replacesTaskId };
      const optionalFields = { ...(generic && { generic }), ...(fencingToken && { fencingToken }), ...preparation };
      return (task) => ({
        ...withoutWaitFields(task),
        nodeId,
        address,
        hostPorts,
        ...optionalFields,
        ...(step.imageVolumes && { imageVolumes: step.imageVolumes }),
        assignedAtMs: atMs,
      });
    }
    case "start":
      if (step.after !== undefined) return (task) => ({ ...task, startsAfter: step.after ?? [] });
      return ({ isPrepareOnly: _onlyPrepare, startsAfter: _startsAfter, ...task }) => withoutWaitFields(task);
    case "wait":
      return (task) => ({ ...withoutWaitFields(task), ...(step.reason === "" ? {} : waitFields(step)) });
    case "setStopGeneration":
      return (task) => ({ ...task, stopGeneration: step.stopGeneration });
    case "resize":
      return (task) => ({ ...task, specVersion: step.version, resize: step.resize });
    case "excuse":
      return (task) => ({ ...task, excusedAttempts: step.attempts });
    case "routeCheck":
      return "question" in step
        ? ({ frontQuestion: _earlier, ...task }) => ({
            ...task,
            ...(step.question && { frontQuestion: step.question }),
          })
        : ({ routeCheck: _earlier, ...task }) => ({ ...task, ...(step.check && { routeCheck: step.check }) });
    case "deregister": {
      const deregistration = { startedAtMs: step.atMs, routesGeneration: step.routesGeneration };
      return (task) => ({
        ...task,
        desiredReason: step.reason,
        ...(step.cause && { stopCause: step.cause }),
        ...step.gap,
        deregistration,
      });
    }
    case "stop":
      return (task) => ({
        ...withoutWaitFields(task),
        desired: "shutdown",
        desiredReason: step.reason,
        ...(step.cause && { stopCause: step.cause }),
        endedAtMs: step.atMs,
        ...(step.isLastServing === undefined ? {} : { isLastServing: step.isLastServing }),
        ...(step.stopGeneration === undefined ? {} : { stopGeneration: step.stopGeneration }),
      });
  }
}

function cancelStop(step: Extract<Step, { kind: "cancelStop" }>, state: State): readonly Change[] {
  const keep = (task: Task): Task => {
    const { deregistration: _phase, stopCause: _cause, beginsGap: _gap, isLastServing: _isLast, ...kept } = task;
    return { ...kept, desiredReason: "its stop was cancelled" };
  };
  return [
    ...editTask(state, step.taskId, keep),
    ...step.successorIds.flatMap((id) => editTask(state, id, ({ startsAfter: _startsAfter, ...task }) => task)),
  ];
}

function removeTask(taskId: TaskId, isImmediate: boolean, state: State): readonly Change[] {
  return isImmediate
    ? deleteTaskRecords(state, taskId)
    : editTask(state, taskId, (task) => ({ ...task, desired: "remove" }));
}

/** Deletes a task. Its address stays reserved until no node routes to it. */
export function deleteTaskRecords(state: State, taskId: TaskId): readonly Change[] {
  const task = state.task.get(taskId);
  const addressToQuarantine = task?.isAddressReleased === true ? undefined : task?.address;
  return [
    { op: "delete", kind: "task", id: taskId },
    { op: "delete", kind: "taskStatus", id: taskId },
    ...(addressToQuarantine === undefined ? [] : [quarantineAddress(addressToQuarantine)]),
  ];
}

function quarantineAddress(address: string, generation?: number): Change {
  const record = { id: address, ...(generation === undefined ? {} : { generation }) };
  return { op: "put", kind: "quarantinedAddress", record };
}

function quarantineTaskAddress(taskId: TaskId, generation: number, state: State): readonly Change[] {
  const address = state.task.get(taskId)?.address;
  if (address === undefined) return [];
  return [
    ...editTask(state, taskId, (task) => ({ ...task, isAddressReleased: true })),
    quarantineAddress(address, generation),
  ];
}

function quarantineAddresses(
  { taskIds, deletedTaskAddresses, generation }: QuarantineStep,
  state: State,
): readonly Change[] {
  return [
    ...taskIds.flatMap((id) => quarantineTaskAddress(id, generation, state)),
    ...deletedTaskAddresses.map((address) => quarantineAddress(address, generation)),
  ];
}

function editTask(state: State, taskId: TaskId, edit: (task: Task) => Task): readonly Change[] {
  const task = state.task.get(taskId);
  return task === undefined ? [] : [{ op: "put", kind: "task", record: edit(task) }];
}
