// Checks task moves that involve no new version, by replaying each change on a copy of the state. S8: in a rebalance,
// or a drain that another node can absorb, the old task stops only when the new one is healthy. S9: moves respect the
// update parallelism. S12: generic resources are never assigned twice. S13: no task starts before its dependencies.

import { hasTerminated, isOnShuttingDownNode } from "#core/facts/services/tasks.ts";
import type { Change, Node, Service, Task } from "#core/model/records.ts";
import type { ServiceSpec } from "#core/model/services/service-spec.ts";
import { applyChange, copyState, type MutableState, versionKey } from "#core/model/world.ts";
import type { Commit } from "#ports/store.ts";
import type { RunningCoordinator } from "../world/coordinator-machine.ts";
import { BaseObserver } from "../world/simulation.ts";
import { isNodeGone, isTaskGone } from "./node-gone.ts";
import { hasHandedOver, type HostContainers } from "./slot-facts.ts";
import type { ViolationRecorder } from "./violation.ts";

export class MoveChecks extends BaseObserver {
  readonly #findings: ViolationRecorder;
  readonly #hosts: readonly HostContainers[];
  /** Services that have had a task assigned to a node. */
  readonly #begun = new Set<string>();
  /** The generic resources that each task's node had when the task was placed or prepared. */
  readonly #offered = new Map<string, Node["generic"]>();
  #state: MutableState | undefined;
  #coordinating: RunningCoordinator | undefined;

  constructor(findings: ViolationRecorder, hosts: readonly HostContainers[]) {
    super();
    this.#findings = findings;
    this.#hosts = hosts;
  }

  override coordinatorStarted(coordinating: RunningCoordinator): void {
    this.#state = copyState(coordinating.queue.state);
    this.#coordinating = coordinating;
  }

  override commitSubmitted(coordinating: RunningCoordinator, commit: Commit): void {
    const state = this.#state;
    if (state === undefined || coordinating !== this.#coordinating) return;
    const placed: Task[] = [];
    const stoppedIds = new Set(commit.changes.flatMap(stoppedTaskIds));
    for (const change of commit.changes) {
      this.#check(state, change, stoppedIds);
      // Check only new placements, because a user may remove resources that a node has already assigned.
      if (change.op === "put" && change.kind === "task" && acquiresResources(state, change.record))
        placed.push(change.record);
      applyChange(state, change);
    }
    for (const task of placed) this.#checkGenericResources(state, task);
  }

  #check(state: MutableState, change: Change, stoppedIds: ReadonlySet<string>): void {
    if (change.op === "delete" || change.kind !== "task") return;
    const task = change.record;
    const before = state.task.get(task.id);
    if (before === undefined) this.#checkParallelism(state, task, stoppedIds);
    if (task.nodeId !== undefined && before?.nodeId === undefined) {
      this.#checkDependencies(state, task);
      this.#offered.set(task.id, state.node.get(task.nodeId)?.generic);
    }
    if (acquiresResources(state, task)) this.#checkSingleWriter(state, task);
    if (task.deregistration !== undefined && before?.deregistration === undefined && before !== undefined)
      this.#checkReplacementHealthy(state, before, task);
  }

  #isHealthy(state: MutableState, task: Task): boolean {
    const status = state.taskStatus.get(task.id);
    const isThere = task.nodeId !== undefined && !isNodeGone(this.#coordinating, state, task.nodeId);
    return isThere && task.desired === "running" && status?.state === "running" && status.healthy === true;
  }

  #isHealthyAndNotDraining(state: MutableState, task: Task): boolean {
    return this.#isHealthy(state, task) && state.node.get(task.nodeId ?? "")?.availability !== "drain";
  }

  #slot(state: MutableState, { serviceId, slot }: Task): readonly Task[] {
    return [...state.task.values()].filter((task) => task.serviceId === serviceId && task.slot === slot);
  }

  // --- S8

  #checkReplacementHealthy(state: MutableState, before: Task, task: Task): void {
    if (task.stopCause !== "rebalance" || !this.#isHealthy(state, before)) return;
    const isServed = this.#slot(state, task).some((other) => other.id !== task.id && this.#isHealthy(state, other));
    this.#findings.check(
      "S8 rebalance",
      isServed,
      () => `${nameOf(state, task)} leaves for a rebalance, and no other one works`,
    );
  }

  // --- S9

  /** `stoppedIds` are the tasks that the same commit stops, for example because the service has fewer replicas. */
  #checkParallelism(state: MutableState, task: Task, stoppedIds: ReadonlySet<string>): void {
    const service = state.service.get(task.serviceId);
    const isMove = (one: Task): boolean => one.startCause === "drain" || one.startCause === "rebalance";
    if (service?.mode.kind !== "replicated" || !isMove(task)) return;
    const { parallelism: fixed = 0, parallelismPercent: percent } =
      specOf(state, service.id, service.version)?.update ?? {};
    const { replicas } = service.mode;
    const parallelism = percent === undefined ? fixed : Math.max(1, Math.floor((replicas * percent) / 100));
    const original = state.task.get(task.replaces ?? "");
    // An unhealthy task may move at any time.
    if (parallelism === 0 || original === undefined || !this.#isHealthy(state, original)) return;
    // A host that shuts down waits only briefly, so all its tasks move at once, even during a drain.
    const world = this.#coordinating?.coordinator.worldOf(state);
    if (world !== undefined && this.#findings.exempts("S9 host shuts down", isOnShuttingDownNode(world, original)))
      return;
    const isMoving = (one: Task): boolean => {
      const left = state.task.get(one.replaces ?? "");
      const status = state.taskStatus.get(one.id);
      return (
        one.desired === "running" &&
        // A cancelled replacement does not count. The original task keeps running.
        one.deregistration === undefined &&
        !stoppedIds.has(one.id) &&
        isMove(one) &&
        // When two versions run side by side, each has its own limit.
        one.specVersion === task.specVersion &&
        one.nodeId !== undefined &&
        !isTaskGone(this.#coordinating, state, one) &&
        !this.#isHealthy(state, one) &&
        // Failed replacements do not block other moves, and moves of unhealthy tasks are not counted.
        (status === undefined ||
          (status.attempt === 1 && !["failed", "rejected", "complete"].includes(status.state))) &&
        status?.healthy !== false &&
        left !== undefined &&
        // If the drain has ended, it may be prepared beside its original. It then waits for its turn in an update.
        !(one.isPrepareOnly === true && one.nodeId === left.nodeId) &&
        this.#isHealthy(state, left) &&
        // The move is over if another healthy replacement can stay, such as one that is back from a lost node.
        !this.#slot(state, one).some(
          (other) => other.replaces === left.id && this.#isHealthyAndNotDraining(state, other),
        )
      );
    };
    const moving = [...state.task.values()].filter((one) => one.serviceId === service.id && isMoving(one)).length;
    this.#findings.check(
      "S9 moves",
      moving + 1 <= parallelism,
      () => `${moving + 1} tasks of ${service.name} move at once, ${parallelism} may: ${nameOf(state, task)}`,
    );
  }

  // --- S12

  #checkGenericResources(state: MutableState, { id: taskId, nodeId: id, serviceId, specVersion }: Task): void {
    const node = id === undefined ? undefined : state.node.get(id);
    const asked = specOf(state, serviceId, specVersion)?.template.resources.reservations.generic ?? {};
    if (node === undefined || Object.keys(asked).length === 0) return;
    const taken = new Map<string, number>();
    for (const task of state.task.values()) {
      // This also skips a completed task that stays in its slot.
      if (task.nodeId !== id || hasTerminated(state.taskStatus.get(task.id)) || task.isPrepareOnly === true) continue;
      if (hasHandedOver(state, task, this.#hosts)) continue;
      const { generic = {} } = specOf(state, task.serviceId, task.specVersion)?.template.resources.reservations ?? {};
      for (const [kind, amount] of Object.entries(generic)) taken.set(kind, (taken.get(kind) ?? 0) + amount);
    }
    for (const [kind, amount] of [...taken].filter(([name]) => name in asked)) {
      const has = Math.max(amountOf(node.generic?.[kind]), amountOf(this.#offered.get(taskId)?.[kind]));
      this.#findings.check(
        "S12 generic resources",
        amount <= has,
        () => `${amount} ${kind} are given on ${node.name}, which has ${has}`,
      );
    }
  }

  /** Checks that every earlier task of the slot that wrote to the same volume has stopped, according to its node. */
  #checkSingleWriter(state: MutableState, task: Task): void {
    const volumes = writableVolumes(state, task);
    if (task.boundNodeId !== undefined || volumes.length === 0) return;
    const other = this.#slot(state, task).find(
      (one) =>
        one.id !== task.id &&
        one.nodeId !== undefined &&
        !isTaskGone(this.#coordinating, state, one) &&
        !hasStopped(state, one) &&
        // A task that is only prepared writes nothing. It is checked itself when it gets the order to start.
        !(one.isPrepareOnly === true && one.startsAfter === undefined) &&
        writableVolumes(state, one).some((name) => volumes.includes(name)),
    );
    this.#findings.check(
      "S12 one writer",
      other === undefined,
      () => `${nameOf(state, task)} is placed, and one before it may still write to ${volumes.join()}`,
    );
  }

  // --- S13

  #checkDependencies(state: MutableState, task: Task): void {
    const service = state.service.get(task.serviceId);
    if (service === undefined || service.previousVersion !== undefined || service.forceUpdateCount > 0) return;
    for (const one of state.task.values()) if (one.nodeId !== undefined) this.#begun.add(one.serviceId);
    // The service has started before, although its tasks may since have been removed with their node.
    if (this.#begun.has(service.id)) return;
    this.#begun.add(service.id);
    // A stable version has waited at its deployment, even if it had no task then, like a global service without a node.
    if (state.serviceVersion.get(versionKey(service.id, service.version))?.stable === true) return;
    for (const { service: name, condition, required } of specOf(state, service.id, service.version)?.dependsOn ?? []) {
      const other = [...state.service.values()].find((one) => one.name === name);
      if (other === undefined || !required || condition !== "service_healthy") continue;
      if (other.mode.kind === "replicated" && other.mode.replicas === 0) continue;
      const isThere = [...state.task.values()].some((one) => one.serviceId === other.id && this.#isHealthy(state, one));
      this.#findings.check(
        "S13 dependencies",
        isThere,
        () => `${nameOf(state, task)} is placed before ${other.name}, on which it depends, is healthy`,
      );
    }
  }
}

/**
 * Whether this change places the task and lets it start. Until then, the task that it replaces holds the shared
 * resources.
 */
function acquiresResources(state: MutableState, task: Task): boolean {
  const before = state.task.get(task.id);
  if (task.nodeId === undefined || task.isPrepareOnly === true || task.desired !== "running") return false;
  return before?.nodeId === undefined || before.isPrepareOnly === true;
}

function writableVolumes(state: MutableState, { serviceId, specVersion }: Task): readonly string[] {
  const mounts = specOf(state, serviceId, specVersion)?.template.container.mounts ?? [];
  return mounts.flatMap((mount) => (mount.kind === "volume" && !mount.readOnly ? [mount.volume] : []));
}

function hasStopped(state: MutableState, { id }: Task): boolean {
  const status = state.taskStatus.get(id);
  return status !== undefined && (status.exhausted || status.state === "shutdown" || status.state === "remove");
}

function specOf(state: MutableState, serviceId: string, version: number): ServiceSpec | undefined {
  return state.serviceVersion.get(versionKey(serviceId, version))?.spec;
}

function nameOf(state: MutableState, task: Task): string {
  const service: Service | undefined = state.service.get(task.serviceId);
  return `${service?.name ?? task.serviceId}.${task.slot}`;
}

function amountOf(what: number | readonly string[] = 0): number {
  return typeof what === "number" ? what : what.length;
}

function stoppedTaskIds(change: Change): readonly string[] {
  if (change.op === "delete" || change.kind !== "task") return [];
  const { id, desired, deregistration } = change.record;
  return desired === "running" && deregistration === undefined ? [] : [id];
}
