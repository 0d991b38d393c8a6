// Plans the tasks of one job run, and decides when the run has succeeded or failed. A task that has exhausted its
// attempts fails the run. A task on a lost node is replaced. Pure.

import type { NodeId } from "../../base/ids.ts";
import { isRejected } from "../../facts/services/rollouts.ts";
import type { ServiceVersion } from "../../model/records.ts";
import {
  type JobRun,
  type JobSpec,
  type JobState,
  type NextRunTime,
  runKey,
  type RunState,
} from "../../model/services/job.ts";
import { nodesSharingOutage, reasonToStayOnEdgeNode } from "../tasks/lost-edge-tasks.ts";
import { drainUntilMs, isDrainDeadlinePassed } from "../tasks/moves.ts";
import type { PlanBuilder } from "../tasks/plan-builder.ts";
import { pruneHistory } from "../tasks/prune.ts";
import type { ClusterView } from "../view/cluster-view.ts";
import type { EvaluatedTask, ServiceSnapshot } from "../view/service-snapshot.ts";

export type JobContext = {
  readonly builder: PlanBuilder;
  readonly snapshot: ServiceSnapshot;
  readonly spec: JobSpec;
  /** The stored runs, oldest first. */
  readonly runs: readonly JobRun[];
  readonly job: JobState;
  readonly nextRunTime: NextRunTime;
};

/** Creates a run and updates the job's stored state. `changes` are further updates to that state. */
export function createRun(
  { builder, snapshot: { service }, job }: JobContext,
  run: Pick<JobRun, "cause" | "state" | "message"> & Partial<JobRun>,
  changes: Partial<JobState>,
): JobState {
  const number = job.lastRunNumber + 1;
  const record: JobRun = {
    id: runKey(service.id, number),
    serviceId: service.id,
    number,
    specVersion: service.version,
    createdAtMs: builder.view.nowMs,
    ...run,
  };
  const next: JobState = { ...job, ...changes, lastRunNumber: number };
  builder.steps.push({ kind: "run", run: record, reason: run.message === "" ? run.cause : run.message });
  builder.steps.push({ kind: "job", job: next });
  return next;
}

/** The state of a slot: one of the completions that a run needs. "open" means that the slot needs a new task. */
type SlotState =
  | { readonly kind: "done" }
  | { readonly kind: "failed"; readonly task: EvaluatedTask }
  /** The slot's task is running, waiting for a node, or stopping before it is replaced. */
  | { readonly kind: "active" }
  | { readonly kind: "open"; readonly replaces?: EvaluatedTask };

type RunSlot = { readonly slot: number; readonly boundNodeId?: NodeId; readonly state: SlotState };

/** Plans the next steps of a run. */
export function planRun(context: JobContext, run: JobRun): void {
  const { builder, snapshot, spec } = context;
  const { view } = builder;
  const version = snapshot.versionOf(run.specVersion);
  if (version === undefined) return finishRun(context, run, "failed", `version ${run.specVersion} is no longer kept`);
  // The timeout of the run's own version applies, even if the service has changed since.
  const { timeoutMs } = version.spec.job ?? spec;
  if (timeoutMs > 0 && view.isDue(run.createdAtMs + timeoutMs))
    return finishRun(context, run, "failed", `it took longer than ${timeoutMs / 1_000} s`);
  const tasks = snapshot.tasks
    .filter(({ record }) => record.run === run.number)
    .map((task) => (staysOnEdgeNode(context, task) ? { ...task, isOnLostNode: false } : task));
  for (const task of tasks) stopIfNodeUnavailable(builder, task);
  const slots = slotsOf(view, run, version, tasks);
  const failedSlot = slots.find(({ state }) => state.kind === "failed");
  if (failedSlot?.state.kind === "failed")
    return finishRun(context, run, "failed", describeFailure(view, failedSlot.state.task));
  if (slots.every(({ state }) => state.kind === "done")) return finishRun(context, run, "succeeded", "");
  if (failIfStartDeadlineMissed(context, run, tasks)) return;
  for (const task of tasks)
    if (task.record.desired === "running" && task.record.nodeId === undefined)
      builder.placeWaitingTask(snapshot, task, nodesToAvoid(tasks));
  // The tasks of a version that was rolled back may finish, but it gets no new ones.
  if (!isRejected(snapshot.service, version)) fillOpenSlots(context, run, version, slots);
  else if (!slots.some(({ state }) => state.kind === "active"))
    return finishRun(context, run, "cancelled", `version ${run.specVersion} was rolled back`);
  pruneHistory(
    builder,
    tasks.filter((task) => task.hasEnded && !hasSucceeded(task)),
  );
}

/** Whether a task keeps working on its lost edge node, because no other node can take it. */
function staysOnEdgeNode({ builder, snapshot }: JobContext, task: EvaluatedTask): boolean {
  if (task.record.boundNodeId !== undefined || task.status?.exhausted === true) return false;
  return reasonToStayOnEdgeNode(builder.view, snapshot, task, task.record.specVersion) !== undefined;
}

/**
 * Whether an active run of a global job waits only for lost edge nodes. Later runs leave those nodes out, so they do not
 * overlap with it, and a site that is cut off for days does not stop the job in the other sites.
 */
export function waitsOnlyForLostEdgeNodes({ builder: { view }, snapshot }: JobContext, run: JobRun): boolean {
  const version = snapshot.versionOf(run.specVersion);
  if (version === undefined) return false;
  const tasks = snapshot.tasks.filter(({ record }) => record.run === run.number);
  return slotsOf(view, run, version, tasks).every(
    ({ state, boundNodeId: id }) =>
      state.kind === "done" || (id !== undefined && view.isOfflineEdgeNode(id) && view.isLost(id)),
  );
}

/** Stops all tasks of a run. */
export function stopRunTasks({ builder, snapshot }: JobContext, run: JobRun, reason: string): void {
  for (const task of snapshot.tasks)
    if (task.record.run === run.number && task.isActive) builder.stopGracefully(task, reason);
}

export function finishRun(context: JobContext, run: JobRun, state: RunState, message: string): void {
  const { builder, job, snapshot } = context;
  const { service, version } = snapshot;
  builder.steps.push({ kind: "run", run: { ...run, state, message, endedAtMs: builder.view.nowMs }, reason: message });
  if (state === "succeeded") {
    builder.steps.push({ kind: "job", job: { ...job, lastSucceededRun: Math.max(job.lastSucceededRun, run.number) } });
    if (run.specVersion === version.version && !version.stable)
      builder.steps.push({ kind: "markStable", service, version: version.version });
  }
  stopRunTasks(
    context,
    run,
    state === "succeeded" ? "it is done" : `its run ${state}${message === "" ? "" : `: ${message}`}`,
  );
}

function slotsOf(
  view: ClusterView,
  run: JobRun,
  { spec: { mode } }: ServiceVersion,
  tasks: readonly EvaluatedTask[],
): readonly RunSlot[] {
  if (mode.kind === "replicated-job") {
    const bySlot = Map.groupBy(tasks, ({ record }) => record.slot);
    return Array.from({ length: mode.completions }, (_, index) => ({
      slot: index + 1,
      state: slotStateOf(bySlot.get(index + 1) ?? []),
    }));
  }
  const byNode = Map.groupBy(tasks, ({ record }) => record.boundNodeId);
  const nodes = (run.nodeIds ?? []).filter((id) => {
    const node = view.node(id);
    return node !== undefined && node.confirmedDeadAtMs === undefined;
  });
  return nodes.map((id) => ({ slot: 0, boundNodeId: id, state: slotStateOf(byNode.get(id) ?? []) }));
}

function slotStateOf(tasks: readonly EvaluatedTask[]): SlotState {
  if (tasks.some(hasSucceeded)) return { kind: "done" };
  if (tasks.some(({ isTerminating }) => isTerminating)) return { kind: "active" };
  const current = tasks.find(({ record }) => record.desired === "running");
  const last = current ?? tasks.at(-1);
  if (last === undefined) return { kind: "open" };
  if (current === undefined) return { kind: "open", replaces: last };
  if (hasFailedPermanently(current)) return { kind: "failed", task: current };
  // If the task's node is lost, the slot needs a new task, with two exceptions. A task that is bound to one node waits
  // for that node. If Docker is down on the node, the task is replaced only after `stopIfNodeUnavailable` has
  // stopped it.
  return current.isOnLostNode && !current.isDownDuringEngineOutage && current.record.boundNodeId === undefined
    ? { kind: "open", replaces: current }
    : { kind: "active" };
}

function hasSucceeded({ status }: EvaluatedTask): boolean {
  return status?.state === "complete";
}

/**
 * Whether the task has failed and has no attempts left. A task on a dead node does not count, because the job is not at
 * fault.
 */
function hasFailedPermanently({ status, isOnDeadNode }: EvaluatedTask): boolean {
  return status?.exhausted === true && status.state !== "complete" && !isOnDeadNode;
}

function describeFailure(view: ClusterView, { record, status }: EvaluatedTask): string {
  const reason = status?.reason === undefined || status.reason === "" ? "it has no attempts left" : status.reason;
  return `${view.taskName(record)} on ${view.nodeName(record.nodeId)}: ${reason}`;
}

/** Stops a task on a lost or draining node, so that it is replaced. */
function stopIfNodeUnavailable(builder: PlanBuilder, task: EvaluatedTask): void {
  const { view } = builder;
  const { desired, nodeId, boundNodeId, deregistration } = task.record;
  if (desired !== "running" || nodeId === undefined) return;
  // A task that is bound to this node stays until the drain deadline.
  if (boundNodeId !== undefined && (task.isOnLostNode || !isDrainDeadlinePassed(view, task))) return;
  // A task that failed on a dead node does not fail the run. Stop the task, or every plan would replace it again.
  if (task.status?.exhausted === true && (hasSucceeded(task) || hasFailedPermanently(task))) return;
  if (task.isDownDuringEngineOutage && !view.hasEngineBeenDownTooLong(nodeId)) return;
  if (task.isOnLostNode) builder.stopGracefully(task, view.lostReason(task));
  else if (mustLeaveDrainingNode(view, task) && deregistration === undefined)
    builder.stopGracefully(task, `${view.nodeName(nodeId)} is draining`);
}

/**
 * Whether a task must leave its draining node now. A job's task loses its progress when it moves, so it may keep
 * running until the drain deadline, if there is one.
 */
function mustLeaveDrainingNode(view: ClusterView, task: EvaluatedTask): boolean {
  if (view.node(task.record.nodeId)?.availability !== "drain") return false;
  return drainUntilMs(view, task) === undefined || isDrainDeadlinePassed(view, task);
}

/** Returns the nodes on which a task of this run has already been stopped. */
function nodesToAvoid(tasks: readonly EvaluatedTask[]): ReadonlySet<NodeId> {
  return new Set(tasks.flatMap(({ record }) => (record.desired === "running" ? [] : (record.nodeId ?? []))));
}

function fillOpenSlots(
  { builder, snapshot }: JobContext,
  run: JobRun,
  { spec: { mode } }: ServiceVersion,
  slots: readonly RunSlot[],
): void {
  const activeCount = slots.filter(({ state }) => state.kind === "active").length;
  const limit = mode.kind === "replicated-job" && mode.concurrency > 0 ? mode.concurrency : slots.length;
  let budget = limit - activeCount;
  for (const { slot, boundNodeId, state } of slots) {
    if (state.kind !== "open" || budget-- <= 0) continue;
    const replacedTask = state.replaces?.record;
    builder.createTask(snapshot, {
      slot,
      run: run.number,
      version: run.specVersion,
      reason:
        replacedTask === undefined
          ? `run ${run.number}`
          : `replacement task for run ${run.number}: ${replacedTask.desiredReason}`,
      replaces: replacedTask?.id,
      boundNodeId,
      nodesToAvoid: nodesSharingOutage(builder.view, state.replaces),
    });
  }
}

/**
 * Fails a scheduled run that no node could start within the starting deadline, measured from the scheduled time
 * (`scheduledAtMs`). Returns true if the run was failed.
 */
function failIfStartDeadlineMissed(context: JobContext, run: JobRun, tasks: readonly EvaluatedTask[]): boolean {
  const { builder, spec } = context;
  if (run.scheduledAtMs === undefined || tasks.length === 0) return false;
  if (tasks.some(({ record }) => record.nodeId !== undefined || record.desired !== "running")) return false;
  if (!builder.view.isDue(run.scheduledAtMs + spec.startingDeadlineMs)) return false;
  const reason =
    tasks.find(({ record }) => record.waitReason !== undefined)?.record.waitReason ?? "no node was eligible";
  finishRun(context, run, "failed", `it could not start within ${spec.startingDeadlineMs / 1_000} s: ${reason}`);
  return true;
}
