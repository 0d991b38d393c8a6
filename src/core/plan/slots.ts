// Keeps one healthy task in each slot: fills empty slots, replaces tasks on lost nodes, and moves tasks that must leave
// their node. Rollouts are planned elsewhere, once the slots need none of this. Pure.

import { backoffMs } from "../facts/restarts.ts";
import { isBeside, isHalted, lastGoodVersion, phaseOf, policyOf, spanOf } from "../facts/rollouts.ts";
import { goneAfterMs } from "../facts/tasks.ts";
import type { NodeId } from "../model/ids.ts";
import type { TaskTemplate } from "../model/service-spec.ts";
import { type ClusterView, ENGINE_RESTART_MS } from "./cluster-view.ts";
import { resolveDuplicates, retireLost } from "./duplicates.ts";
import { drainUntilMs, isDrainOver, type MoveBudget, reasonToMove, requestedMove } from "./moves.ts";
import type { PlanBuilder } from "./plan-builder.ts";
import { mayBePrepared, startWhenFree } from "./prepared.ts";
import type { EvaluatedTask, ServiceSnapshot, Slot } from "./service-snapshot.ts";
import { needsStopFirst } from "./stop-first.ts";
import type { Wait } from "./wait.ts";

/** The minimum delay before a failed task is replaced. */
const REFILL_DELAY_MS = 1_000;

/** Plans the next steps of one slot. */
export function planSlot(builder: PlanBuilder, snapshot: ServiceSnapshot, slot: Slot, budget: MoveBudget): void {
  const here = slot.active.filter((task) => !endOnDeadNode(builder, task) && !endIfDrained(builder, task));
  const givenUp = here.filter((task) => endOnLostNode(builder, snapshot, task));
  const alive = here.filter((task) => !givenUp.includes(task));
  const lost = alive.filter((task) => task.isOnLostNode && !task.isCompleted);
  const present = alive.filter((task) => !lost.includes(task));
  const gone = lost.filter((task) => !waitsForLostNode(builder, snapshot, task));
  if (gone.length < lost.length && present.length === 0) return;

  if (present.length === 0) {
    // the next plan fills the slot, and sees which task it replaces
    if (slot.active.some((task) => task.isStranded && !here.includes(task))) return;
    const before = gone.at(-1) ?? givenUp.at(-1) ?? slot.terminating.find((task) => task.isOnLostNode);
    if (before === undefined || !builder.view.failoverSuspended) refill(builder, snapshot, slot, before);
    return;
  }
  for (const task of present) {
    if (task.record.nodeId === undefined) placeOrHold(builder, snapshot, slot, task);
    else if (task.hasExhaustedRetries) builder.end(task, "it has no attempts left");
    else if (task.record.onlyPrepare === true)
      startWhenFree(
        builder,
        slot,
        task,
        builder.view.failoverSuspended ? lost : lost.filter((one) => !gone.includes(one)),
      );
  }
  retireLost(builder, gone, present);
  const [only] = present;
  const stays = present.length === 1 && only !== undefined ? moveAway(builder, snapshot, slot, only, budget) : "";
  for (const task of present)
    if (task.record.nodeId !== undefined && task.record.onlyPrepare !== true) builder.wait(task, { reason: stays });
  if (present.length > 1) resolveDuplicates(builder, snapshot, present, (task) => versionFor(snapshot, task));
}

/** Stops a task whose node was removed or confirmed dead. Returns true if it did. */
function endOnDeadNode(builder: PlanBuilder, task: EvaluatedTask): boolean {
  if (!task.isOnDeadNode) return false;
  const node = builder.view.node(task.record.nodeId);
  builder.end(task, node === undefined ? "its node was removed" : `${node.name} is confirmed dead`);
  return true;
}

/** Ends a stranded task on a draining node. It serves nobody, so the drain need not wait for its replacement or for the engine. */
function endIfDrained(builder: PlanBuilder, task: EvaluatedTask): boolean {
  const node = task.isStranded ? builder.view.node(task.record.nodeId) : undefined;
  if (node?.availability !== "drain") return false;
  builder.end(task, `${node.name} is draining`);
  return true;
}

/**
 * Stops a task that must never run twice once its lost node has certainly stopped it. Only then is a replacement
 * created. Returns true if it stopped the task.
 */
function endOnLostNode(builder: PlanBuilder, { version }: ServiceSnapshot, task: EvaluatedTask): boolean {
  const { view } = builder;
  const { template } = task;
  const { nodeId, onlyNode } = task.record;
  if (template?.onLeaseLost !== "stop" || nodeId === undefined || onlyNode !== undefined) return false;
  if (!task.isOnLostNode || task.isCompleted) return false;
  const afterMs = Math.max(goneAfterMs(template) ?? 0, version.spec.replaceAfterMs ?? 0);
  if (view.failoverSuspended || !view.isSilentFor(nodeId, afterMs)) {
    builder.wait(task, { reason: lostUntil(view, nodeId, afterMs) });
    return false;
  }
  builder.end(task, `${view.nodeName(nodeId)} is lost, and its lease is over`);
  return true;
}

/**
 * Whether a task waits for its lost node instead of being replaced, for example because its data is there or it is
 * bound to that node. A task never starts elsewhere with an empty volume.
 */
function waitsForLostNode(builder: PlanBuilder, { service, version }: ServiceSnapshot, task: EvaluatedTask): boolean {
  const { record, template } = task;
  if (record.onlyNode !== undefined || template?.onLeaseLost === "stop") return true;
  if (template === undefined) return false;
  const reason =
    builder.view.unavailableData({ template, mode: service.mode, slot: record.slot }) ??
    (task.isStranded
      ? waitForEngine(builder.view, version.spec.replaceAfterMs, task)
      : waitForReturn(builder.view, version.spec.replaceAfterMs, record.nodeId));
  if (reason === undefined && task.isStranded) builder.wait(task, { reason: "" });
  if (reason === undefined) return false;
  builder.wait(task, { reason });
  return true;
}

/** Returns the reason why a task is not replaced yet, if its service has a failover delay. */
function waitForReturn(view: ClusterView, replaceAfterMs?: number, nodeId?: NodeId): string | undefined {
  if (replaceAfterMs === undefined || nodeId === undefined || view.isSilentFor(nodeId, replaceAfterMs))
    return undefined;
  return lostUntil(view, nodeId, replaceAfterMs);
}

/** Why a stranded task is not replaced yet: the engine may only be restarting, or its service has a failover delay. */
function waitForEngine(view: ClusterView, replaceAfterMs: number | undefined, task: EvaluatedTask): string | undefined {
  if (view.isEngineDownFor(task.record.nodeId, replaceAfterMs)) return undefined;
  const span = spanOf(Math.max(replaceAfterMs ?? 0, ENGINE_RESTART_MS));
  return `${view.whyLost(task)}; the task is replaced if that lasts for ${span}`;
}

function lostUntil(view: ClusterView, nodeId: NodeId, afterMs: number): string {
  const span = spanOf(Math.ceil(afterMs / 1_000) * 1_000);
  return `${view.nodeName(nodeId)} is lost; the task is replaced ${span} after the node's last heartbeat`;
}

/** Fills an empty slot, with a growing delay after failures. */
function refill(
  builder: PlanBuilder,
  snapshot: ServiceSnapshot,
  { slot, onlyNode, terminating, ended }: Slot,
  lost: EvaluatedTask | undefined,
): void {
  const { view } = builder;
  const last = ended.at(-1);
  const before = lost ?? last;
  const version = versionFor(snapshot, before);
  const failures = recentFailures(ended, version);
  if (lost === undefined && last !== undefined && failures.length > 0) {
    const { endedAtMs, createdAtMs } = last.record;
    const firstMs = Math.max(last.template?.restart.delayMs ?? 0, REFILL_DELAY_MS);
    if (!view.isDue((endedAtMs ?? createdAtMs) + backoffMs(firstMs, failures.length))) return;
  }
  builder.create(snapshot, {
    slot,
    version,
    why: whyRefilled(view, snapshot, lost, last),
    avoid: nodesOf(failures),
    replaces: before?.record.id,
    onlyNode,
    hold:
      reasonToWait(view, terminating, snapshot.versionOf(version)?.spec.template) ??
      (version === snapshot.service.version ? view.waitForDependency(snapshot) : undefined),
  });
}

function whyRefilled(
  view: ClusterView,
  { taskSet }: ServiceSnapshot,
  lost: EvaluatedTask | undefined,
  last: EvaluatedTask | undefined,
): string {
  if (lost !== undefined) return `replaces ${view.taskName(lost.record)}: ${view.whyLost(lost)}`;
  if (last === undefined && taskSet?.isNew === true) return "on trial next to the old task";
  return last === undefined ? "its slot is empty" : `replaces the previous task: ${last.record.desiredReason}`;
}

/**
 * Returns a wait reason if a new task must not overlap with one that is still terminating, for example because both
 * would write to one volume.
 */
export function reasonToWait(
  view: ClusterView,
  terminating: readonly EvaluatedTask[],
  template: TaskTemplate | undefined,
): Wait | undefined {
  const [first] = terminating;
  return first === undefined || template === undefined || !needsStopFirst(template)
    ? undefined
    : view.waitForStop(first.record);
}

/**
 * Returns the version for a new task that is not created by a rollout. A slot that the rollout has not reached keeps
 * its version, and a failed version gets no new tasks.
 */
function versionFor(snapshot: ServiceSnapshot, before: EvaluatedTask | undefined): number {
  const { service, rollout, taskSet, versionOf } = snapshot;
  if (rollout === undefined || rollout.toVersion !== service.version || taskSet?.isNew === true) return service.version;
  const had = before?.record.specVersion;
  const isKept = (version: number | undefined): version is number =>
    version !== undefined && versionOf(version) !== undefined;
  if (taskSet !== undefined) {
    // A task may already have the new template from before an earlier change. It then does not count as an old task.
    if (isKept(had) && versionOf(had)?.templateHash !== snapshot.version.templateHash) return had;
    return isKept(rollout.fromVersion) ? rollout.fromVersion : service.version;
  }
  if (isHalted(rollout) && rollout.state === "paused") {
    const isFailed = had === undefined || had === rollout.toVersion;
    const version = isFailed ? lastGoodVersion(versionOf, rollout)?.version : had;
    return isKept(version) ? version : service.version;
  }
  return phaseOf(rollout) === "updating" && isKept(had) ? had : service.version;
}

/** Returns the most recent consecutive failed tasks of this version. */
function recentFailures(ended: readonly EvaluatedTask[], version: number): readonly EvaluatedTask[] {
  const isFailure = ({ record, status }: EvaluatedTask): boolean => {
    if (record.specVersion !== version) return false;
    // A task that exited successfully until it had no attempts left counts as failed.
    return status?.state === "failed" || status?.state === "rejected" || status?.state === "complete";
  };
  const before = ended.findLastIndex((task) => !isFailure(task));
  return ended.slice(before + 1);
}

function nodesOf(tasks: readonly EvaluatedTask[]): ReadonlySet<NodeId> {
  return new Set(tasks.flatMap(({ record }) => record.nodeId ?? []));
}

/** Places a waiting task, unless it must wait for another task or a dependency. */
function placeOrHold(builder: PlanBuilder, snapshot: ServiceSnapshot, slot: Slot, task: EvaluatedTask): void {
  const { view } = builder;
  const { record, template } = task;
  const before = slot.terminating.find((other) => other.record.id === record.replaces);
  const behind =
    before === undefined ? reasonToWait(view, slot.terminating, template) : view.waitForStop(before.record);
  const hold = behind ?? (task.isCurrent ? view.waitForDependency(snapshot) : undefined);
  if (hold !== undefined) return builder.wait(task, hold);
  const other = writerBeside(slot, task) ?? olderBeside(view, snapshot, slot, task);
  if (other !== undefined) builder.wait(task, view.waitForOther(snapshot.service, record, other.record));
  else builder.placeWaiting(snapshot, task, nodesOf(recentFailures(slot.ended, record.specVersion)));
}

/**
 * Returns another task of the slot that writes to the same volume and is not terminating yet. The rollout resolves such
 * a pair.
 */
function writerBeside(slot: Slot, task: EvaluatedTask): EvaluatedTask | undefined {
  if (task.template === undefined || !needsStopFirst(task.template)) return undefined;
  return slot.active.find((other) => other !== task && other.record.nodeId !== undefined && !other.isOnLostNode);
}

/**
 * Returns an outdated task that a stop-first update has not stopped yet because the new task did not fit. The rollout
 * stops it once there is room. A task that must move anyway does not count.
 */
function olderBeside(
  view: ClusterView,
  { rollout, version }: ServiceSnapshot,
  slot: Slot,
  task: EvaluatedTask,
): EvaluatedTask | undefined {
  if (rollout === undefined || isHalted(rollout) || isBeside(rollout) || !task.isCurrent) return undefined;
  if (policyOf(version.spec, rollout).order === "start-first") return undefined;
  return slot.active.find(
    (other) =>
      other.record.nodeId !== undefined &&
      !other.isCurrent &&
      !other.isOnLostNode &&
      reasonToMove(view, other) === undefined,
  );
}

/**
 * Starts moving a task that must leave its node or that a user asked to move. Returns the reason why it cannot move
 * yet, or an empty string.
 */
function moveAway(
  builder: PlanBuilder,
  snapshot: ServiceSnapshot,
  slot: Slot,
  task: EvaluatedTask,
  budget: MoveBudget,
): string {
  const { view } = builder;
  // A completed task is not run again elsewhere.
  if (task.isCompleted) return "";
  const why = reasonToMove(view, task);
  if (why === undefined) {
    moveOnRequest(builder, snapshot, slot, task, budget);
    return "";
  }
  if (view.reasonToYield(task.record) !== undefined) {
    builder.end(task, why);
    return "";
  }
  const version = versionFor(snapshot, task);
  const wouldFit = (): boolean => view.wouldFit(snapshot.service, version, { slot: slot.slot, insteadOf: task });
  if (task.isOnLeavingNode) {
    // The host waits only briefly. Tasks that can run elsewhere move immediately; the others stop and start again with
    // the host.
    if (slot.onlyNode === undefined && wouldFit()) replace(builder, snapshot, slot, task, version, why);
    return "";
  }
  if (slot.onlyNode !== undefined || isDrainOver(view, task)) {
    builder.end(task, why);
    return "";
  }
  if (isStopFirst(snapshot, version) && drainUntilMs(view, task) !== undefined && !wouldFit())
    return `${why}; no other node takes it, and it stays until the deadline`;
  if (!budget.take(task)) return `${why}; it ${budget.reason}`;
  replace(builder, snapshot, slot, task, version, why);
  return "";
}

function isStopFirst({ versionOf }: ServiceSnapshot, version: number): boolean {
  const template = versionOf(version)?.spec.template;
  return template !== undefined && needsStopFirst(template);
}

/**
 * Creates the replacement of a task. The old task keeps running in the meantime or, if the two must not overlap, until
 * the replacement is prepared.
 */
function replace(
  builder: PlanBuilder,
  snapshot: ServiceSnapshot,
  { slot }: Slot,
  task: EvaluatedTask,
  version: number,
  why: string,
): void {
  const { view } = builder;
  const input = { slot, version, why, replaces: task.record.id };
  if (!isStopFirst(snapshot, version)) return builder.create(snapshot, input);
  const placed = isWanted(snapshot, version)
    ? view.placeFor(snapshot.service, version, { slot, insteadOf: task })
    : undefined;
  if (placed !== undefined && mayBePrepared(view, snapshot.versionOf(version)?.spec.template, placed, task))
    return builder.prepare(snapshot, input, placed, task.record);
  builder.create(snapshot, { ...input, hold: view.waitForStop(task.record) });
  builder.end(task, why);
}

/**
 * Whether tasks of this version may be prepared. Prepared tasks of an outdated or failed version would be stopped
 * before they start.
 */
function isWanted({ rollout, version: wanted, versionOf }: ServiceSnapshot, version: number): boolean {
  return versionOf(version)?.templateHash === wanted.templateHash && !(rollout !== undefined && isHalted(rollout));
}

/**
 * Starts a requested move, only to the node that the user saw in the plan. If that node is no longer eligible, the task
 * stays.
 */
function moveOnRequest(
  builder: PlanBuilder,
  snapshot: ServiceSnapshot,
  { slot }: Slot,
  task: EvaluatedTask,
  budget: MoveBudget,
): void {
  const { service } = snapshot;
  const { id, nodeId, specVersion } = task.record;
  const move = requestedMove(service, id);
  if (move === undefined || !budget.allows(move) || !task.isHealthy) return;
  // Another move may still make room.
  if (!builder.view.wouldFit(service, specVersion, { slot, onlyNode: move.nodeId }) || !budget.take(task)) return;
  const why = `rebalanced from ${builder.view.nodeName(nodeId)}`;
  builder.create(snapshot, { slot, version: specVersion, why, replaces: id, targetNode: move.nodeId });
}
