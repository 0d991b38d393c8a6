// Decides which slots a rollout updates next, and how: start-first, stop-first, in place, or not yet because the new
// task does not fit. A replacement is prepared before the old task stops. The plan respects the parallelism and keeps
// enough tasks healthy. Pure.

import type { Rollout } from "../../model/rollout.ts";
import type { UpdatePolicy } from "../../model/update-policy.ts";
import type { Placed } from "../../place/place.ts";
import type { ClusterView } from "../cluster-view.ts";
import type { PlanBuilder } from "../plan-builder.ts";
import { isPrepared, mayBePrepared, mustStop } from "../prepared.ts";
import type { EvaluatedTask, ServiceSnapshot, Slot } from "../service-snapshot.ts";
import { reasonToWait } from "../slots.ts";
import { needsStopFirst } from "../stop-first.ts";
import { resizableTask, resizeInPlace } from "./resize.ts";

/** The slots of a rollout, grouped by progress. */
export type SlotProgress = {
  /** Slots that have a healthy task of the current template and no task of another template. */
  readonly done: readonly Slot[];
  /** Slots whose task of the current template failed. The rollout does not wait for them. */
  readonly failed: readonly Slot[];
  /** How many of the failed slots failed in this rollout, within the allowed failure ratio. */
  readonly tolerated: number;
  /** Slots that have only tasks of an older template, or whose last task had an older template. */
  readonly outdated: readonly Slot[];
  /** Slots whose old task runs while its replacement is prepared. */
  readonly preparing: readonly Slot[];
  /** Slots that are being updated. */
  readonly changing: readonly Slot[];
};

/**
 * Starts as many slot updates as the policy allows now, and prepares up to as many of the next tasks. If `isDue` is
 * false, tasks are only prepared. Returns true if any update started.
 */
export function planBatch(
  builder: PlanBuilder,
  snapshot: ServiceSnapshot,
  policy: UpdatePolicy,
  progress: SlotProgress,
  isDue = true,
): boolean {
  const { outdated, preparing, failed } = progress;
  const all = outdated.length + preparing.length + failed.length;
  const changes = policy.parallelism === 0 ? all : policy.parallelism - progress.changing.length;
  const budget = new Budget(isDue ? changes : 0, stoppable(policy, progress));
  for (const slot of brokenFirst([...preparing, ...failed]))
    if (slot.active.some(isPrepared) && budget.take(isInService(slot))) stopOlder(builder, snapshot, slot);
  let preparations = policy.parallelism === 0 ? all : policy.parallelism - preparing.length;
  for (const slot of brokenFirst(outdated)) {
    if (budget.isSpent && preparations <= 0) break;
    const next = nextChange(builder.view, snapshot, slot, policy);
    if (next.kind === "prepare") {
      if (preparations <= 0) break;
      prepare(builder, snapshot, slot, next);
      preparations -= 1;
    } else if (!budget.take(next.kind === "stop-first" && isInService(slot))) preparations -= 1;
    else if (next.kind === "resize") resizeInPlace(builder, snapshot, next.task);
    else change(builder, snapshot, slot, next.kind);
  }
  return budget.isUsed;
}

/** Counts how many slots may be updated now, and how many healthy tasks may be stopped for that. */
class Budget {
  #changes: number;
  #stops: number;
  isUsed = false;

  constructor(changes: number, stops: number) {
    this.#changes = changes;
    this.#stops = stops;
  }

  get isSpent(): boolean {
    return this.#changes <= 0;
  }

  /** Consumes the budget for one slot. Returns false if the slot must wait. */
  take(stopsHealthy: boolean): boolean {
    if (this.isSpent || (stopsHealthy && this.#stops <= 0)) return false;
    this.#changes -= 1;
    if (stopsHealthy) this.#stops -= 1;
    this.isUsed = true;
    return true;
  }
}

/**
 * Handles new tasks that wait because no node had room while the old task was running. If a new task would fit in the
 * old one's place, it is prepared there or the old task is stopped. Returns true if any step was added.
 */
export function planHandovers(
  builder: PlanBuilder,
  snapshot: ServiceSnapshot,
  policy: UpdatePolicy,
  progress: SlotProgress,
): boolean {
  const { view } = builder;
  const before = builder.steps.length;
  let mayStop = stoppable(policy, progress);
  for (const slot of progress.changing) {
    const { active, onlyNode } = slot;
    const next = active.find(({ record, isCurrent }) => record.nodeId === undefined && isCurrent);
    const old = active.find(({ record, isOnLostNode }) => record.nodeId !== undefined && !isOnLostNode);
    if (next === undefined || old === undefined || old.isCurrent) continue;
    const { specVersion } = next.record;
    const placed = view.placeFor(snapshot.service, specVersion, { slot: slot.slot, onlyNode, insteadOf: old });
    if (placed === undefined) continue;
    if (mayBePrepared(view, next.template, placed, old)) builder.prepareWaiting(snapshot, next, placed, old.record);
    else if (!isInService({ active }) || mayStop-- > 0)
      builder.handOver(snapshot, old, `updated to version ${specVersion}`);
  }
  return builder.steps.length > before;
}

/**
 * Returns how many healthy tasks may be stopped now. Tolerated failures count as healthy, or the rollout would stall.
 */
function stoppable(policy: UpdatePolicy, progress: SlotProgress): number {
  const { done, failed, tolerated, outdated, preparing, changing } = progress;
  const slotCount = done.length + failed.length + outdated.length + preparing.length + changing.length;
  if (policy.parallelism === 0) return slotCount;
  const inService = [...outdated, ...preparing, ...changing].filter(isInService).length;
  return inService + done.length + tolerated - (slotCount - policy.parallelism);
}

function isInService({ active }: Pick<Slot, "active">): boolean {
  return active.some(({ isHealthy }) => isHealthy);
}

function brokenFirst(slots: readonly Slot[]): readonly Slot[] {
  return [...slots.filter((slot) => !isInService(slot)), ...slots.filter(isInService)];
}

/** The next action for a slot with an outdated task. */
type Change =
  | { readonly kind: "start-first" | "stop-first" | "wait" }
  | { readonly kind: "prepare"; readonly placed: Placed; readonly old: EvaluatedTask }
  | { readonly kind: "resize"; readonly task: EvaluatedTask };

function nextChange(view: ClusterView, snapshot: ServiceSnapshot, slot: Slot, policy: UpdatePolicy): Change {
  const { service, version } = snapshot;
  const resizable = resizableTask(view, snapshot, slot);
  if (resizable !== undefined) return { kind: "resize", task: resizable };
  const old = oldOf(slot);
  if (old?.record.nodeId === undefined) return { kind: "stop-first" };
  const { template } = version.spec;
  const spot = { slot: slot.slot, onlyNode: slot.onlyNode };
  const mayRunBeside = policy.order === "start-first" && !needsStopFirst(template);
  if (mayRunBeside && view.wouldFit(service, version.version, spot)) return { kind: "start-first" };
  const placed = view.placeFor(service, version.version, { ...spot, insteadOf: old });
  if (placed === undefined) return { kind: "wait" };
  return mayBePrepared(view, template, placed, old) ? { kind: "prepare", placed, old } : { kind: "stop-first" };
}

function prepare(
  builder: PlanBuilder,
  snapshot: ServiceSnapshot,
  { slot, onlyNode }: Slot,
  { placed, old }: Extract<Change, { kind: "prepare" }>,
): void {
  const { version } = snapshot.service;
  const input = { slot, onlyNode, version, why: whyChanged(version, old), replaces: old.record.id };
  builder.prepare(snapshot, input, placed, old.record);
}

/** Stops the outdated tasks of a slot whose replacement is prepared. */
function stopOlder(builder: PlanBuilder, snapshot: ServiceSnapshot, { active }: Slot): void {
  for (const task of active)
    if (!task.isCurrent) builder.handOver(snapshot, task, `updated to version ${snapshot.service.version}`);
}

function change(
  builder: PlanBuilder,
  snapshot: ServiceSnapshot,
  slot: Slot,
  order: "start-first" | "stop-first" | "wait",
): void {
  const { service, version } = snapshot;
  const { view } = builder;
  const old = oldOf(slot) ?? slot.ended.at(-1);
  if (old === undefined) return;
  builder.create(snapshot, {
    slot: slot.slot,
    version: service.version,
    why: whyChanged(service.version, old),
    replaces: old.record.id,
    onlyNode: slot.onlyNode,
    // An unplaced task does not need to stop, but its predecessor may still be terminating.
    hold:
      order === "stop-first" && mustStop(old)
        ? view.waitForStop(old.record)
        : reasonToWait(view, slot.terminating, version.spec.template),
  });
  for (const task of slot.active)
    if (order === "stop-first" || task.record.nodeId === undefined)
      builder.handOver(snapshot, task, `updated to version ${service.version}`);
}

/**
 * Returns the task to replace, preferring one that has a node. A newer, unplaced task may be left over from an earlier
 * update.
 */
function oldOf({ active }: Slot): EvaluatedTask | undefined {
  return active.findLast(({ record }) => record.nodeId !== undefined) ?? active.at(-1);
}

function whyChanged(version: number, { record, status, isResizeRefused }: EvaluatedTask): string {
  if (isResizeRefused) return `updates from version ${record.resize?.fromVersion}: ${status?.reason}`;
  return record.specVersion === version ? "restarted by force" : `updates from version ${record.specVersion}`;
}

/** Groups the slots by progress. */
export function slotProgress(rollout: Rollout, slots: readonly Slot[]): SlotProgress {
  const done: Slot[] = [];
  const failed: Slot[] = [];
  const outdated: Slot[] = [];
  const preparing: Slot[] = [];
  const changing: Slot[] = [];
  for (const slot of slots) {
    const current = slot.active.filter(({ isCurrent }) => isCurrent);
    const isSettled = current.some((task) => (task.isHealthy && !task.isResizing) || task.isCompleted);
    const stopsOlder = slot.terminating.some(({ isCurrent }) => !isCurrent);
    // The slot's last task has an older template, and there is no new task yet.
    const isOlder = lastTasks(slot).at(-1)?.isCurrent === false;
    if (isSettled && current.length === slot.active.length) done.push(slot);
    else if (current.length === 0 && !stopsOlder && isOlder) outdated.push(slot);
    else if (lastTasks(slot).some(hasFailedIn)) failed.push(slot);
    else if (isBeingPrepared(slot)) preparing.push(slot);
    else changing.push(slot);
  }
  const isOfIt = (slot: Slot): boolean =>
    lastTasks(slot).some(({ record }) => rollout.failedTaskIds.includes(record.id));
  return { done, failed, tolerated: failed.filter(isOfIt).length, outdated, preparing, changing };
}

/**
 * Whether a replacement is being prepared in the slot. A prepared task from an earlier update counts as an old task.
 */
function isBeingPrepared({ active }: Slot): boolean {
  const hasPreparedTask = active.some(({ record, isCurrent }) => isCurrent && record.onlyPrepare === true);
  return hasPreparedTask && active.some(({ isCurrent }) => !isCurrent);
}

/** Whether the task has the current template and has failed. */
function hasFailedIn({ isCurrent, isResizing, hasFailed }: EvaluatedTask): boolean {
  return isCurrent && !isResizing && hasFailed;
}

/** Returns the active tasks of a slot or, if there are none, the last one that ended. */
function lastTasks(slot: Slot): readonly EvaluatedTask[] {
  return slot.active.length > 0 ? slot.active : slot.ended.slice(-1);
}
