// Decides which slots a rollout changes next, and how: start-first, stop-first, or not yet because the new task has no room. Before an old task
// stops, its replacement is prepared. It respects the parallelism, and keeps enough healthy tasks. Pure.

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
  /** Slots with a healthy task of the current template and no other. */
  readonly done: readonly Slot[];
  /** Slots whose task of the current template failed. The rollout does not wait for them. */
  readonly failed: readonly Slot[];
  /** How many of them failed in this rollout, within the allowed failure ratio. */
  readonly tolerated: number;
  /** Slots with tasks of an older template only, or whose last task was of one. */
  readonly outdated: readonly Slot[];
  /** Slots whose old task runs while its replacement is prepared. */
  readonly preparing: readonly Slot[];
  /** Slots that are being changed. */
  readonly changing: readonly Slot[];
};

/**
 * Starts as many changes as the policy allows now, and has as many of the next tasks prepared. `isDue`: changes may start now; otherwise tasks are
 * only prepared. True if any change started.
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

/** How many slots may change now, and how many healthy tasks may stop for that. */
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

  /** Uses it for one slot. False: not now. */
  take(stopsHealthy: boolean): boolean {
    if (this.isSpent || (stopsHealthy && this.#stops <= 0)) return false;
    this.#changes -= 1;
    if (stopsHealthy) this.#stops -= 1;
    this.isUsed = true;
    return true;
  }
}

/**
 * For new tasks that wait, because no node had room while the old task ran: has them prepared where they would fit in its place, or stops the old
 * task. True if there was any.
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

/** How many healthy tasks may be stopped now. Tolerated failures count as healthy, otherwise the rollout would stop. */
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

/** How a slot with an outdated task changes next. */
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

/** Stops the tasks of a slot whose replacement is prepared. */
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
    // a task without a node need not stop, but the one before it may still be stopping
    hold:
      order === "stop-first" && mustStop(old)
        ? view.waitForStop(old.record)
        : reasonToWait(view, slot.terminating, version.spec.template),
  });
  for (const task of slot.active)
    if (order === "stop-first" || task.record.nodeId === undefined)
      builder.handOver(snapshot, task, `updated to version ${service.version}`);
}

/** The task to replace: the one that runs. A newer one without a node may be left of an earlier change. */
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
    // its last task is of an older template, and there is no new one yet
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

/** A prepared task of an earlier update does not count: it is one of the old tasks. */
function isBeingPrepared({ active }: Slot): boolean {
  const hasPreparedTask = active.some(({ record, isCurrent }) => isCurrent && record.onlyPrepare === true);
  return hasPreparedTask && active.some(({ isCurrent }) => !isCurrent);
}

/** A task of the current template failed. */
function hasFailedIn({ isCurrent, isResizing, hasFailed }: EvaluatedTask): boolean {
  return isCurrent && !isResizing && hasFailed;
}

/** The active tasks of a slot, or the last one that ended. */
function lastTasks(slot: Slot): readonly EvaluatedTask[] {
  return slot.active.length > 0 ? slot.active : slot.ended.slice(-1);
}
