// Defines the invariants that must hold at every step of every plan. The tests with random scenarios check them after
// each step.

import { expect } from "vitest";
import type { NodeId, TaskId } from "#core/base/ids.ts";
import { findConflictingBinding } from "#core/facts/network/ports.ts";
import { meetsConstraint } from "#core/facts/nodes/constraint.ts";
import { isLost } from "#core/facts/nodes/nodes.ts";
import { hasFailed, hasTerminated, isHealthy, isOnLostNode, hasReleasedResources } from "#core/facts/services/tasks.ts";
import type { Service, Task } from "#core/model/records.ts";
import { isNodeLocalVolume, type ServiceSpec } from "#core/model/services/service-spec.ts";
import type { UpdatePolicy } from "#core/model/services/update-policy.ts";
import { versionKey } from "#core/model/world.ts";
import { describeStep } from "#core/plan/describe-step.ts";
import { DEREGISTRATION_TIMEOUT_MS } from "#core/plan/tasks/plan-builder.ts";
import type { Step } from "#core/plan/tasks/step.ts";
import { listsOf } from "#test/fakes/pins.ts";
import {
  areAllOldTasksBroken,
  awaitsStartOrder,
  predecessorOnSameNode,
  reservedCpus,
} from "#test/fakes/preparation.ts";
import type { WorldModel } from "#test/fakes/world-model.ts";

/** Fails with a message unless the condition holds. The message is only built on failure. */
export function assertThat(holds: boolean, sentence: () => string): void {
  if (!holds) expect.fail(sentence());
}

/**
 * Checks one simulated cluster. `check` is called with each step before it is applied, and `checkState` whenever
 * planning has reached a steady state.
 */
export class Invariants {
  readonly #model: WorldModel;
  /** The key `<service>/<version>/<force>` of each failed update, kept until a user requests that version again. */
  readonly #failed = new Set<string>();

  constructor(model: WorldModel) {
    this.#model = model;
  }

  /** Clears the recorded failures of a service, after a user has changed or resumed it. */
  clearFailures(serviceId: string): void {
    for (const key of this.#failed) if (key.startsWith(`${serviceId}/`)) this.#failed.delete(key);
  }

  check(step: Step): void {
    switch (step.kind) {
      case "create":
        this.#failedVersionStartsNothing(step, step.task);
        if (step.task.nodeId !== undefined) this.#checkPlacement(step, step.task, step.task.nodeId);
        this.#atMostParallelism(step, step.task);
        assertThat(
          !this.#model.failoverSuspended || !step.reason.includes("is lost"),
          () => `failover is suspended: ${this.#describe(step)}`,
        );
        return;
      case "place": {
        const task = this.#model.state.task.get(step.taskId);
        if (task === undefined) return;
        this.#failedVersionStartsNothing(step, task);
        this.#checkPlacement(
          step,
          step.replacesTaskId === undefined ? task : { ...task, isPrepareOnly: true, replaces: step.replacesTaskId },
          step.nodeId,
        );
        return;
      }
      case "deregister":
        this.#enoughStayHealthy(step);
        this.#checkPreparedParallelism(step);
        return;
      case "stop":
        if (step.isLastServing === true) this.#enoughStayHealthy(step);
        if (step.isLastServing === true) this.#checkPreparedParallelism(step);
        this.#checkDeregistered(step);
        return;
      case "start":
        if (step.after === undefined) this.#startsAlone(step);
        else this.#followsStopping(step, step.after);
        return;
      case "rollback":
        assertThat(!step.service.isRollback, () => `a rollback of a rollback: ${this.#describe(step)}`);
        this.#failed.add(`${step.service.id}/${step.service.version}/${step.service.forceUpdateCount}`);
        return;
      case "rollout":
        if (
          step.rollout.state === "paused" &&
          step.rollout.paused?.isManual !== true &&
          step.rollout.fromVersion !== step.rollout.toVersion
        )
          this.#failed.add(`${step.rollout.id}/${step.rollout.toVersion}/${step.rollout.forceUpdateCount}`);
        return;
      default:
        return;
    }
  }

  #describe(step: Step): string {
    return `${describeStep(step, this.#model.state)}\nafter ${this.#model.told.slice(-15).join("\n      ")}`;
  }

  /** S11: a failed version starts no more tasks. */
  #failedVersionStartsNothing(step: Step, task: Task): void {
    const key = `${task.serviceId}/${task.specVersion}/${task.forceUpdateCount}`;
    assertThat(!this.#failed.has(key), () => `a failed version starts a task: ${this.#describe(step)}`);
  }

  /** S13, and the part of S12 about pinned volumes: a task is only placed on an eligible node. */
  #checkPlacement(step: Step, task: Task, nodeId: NodeId): void {
    const { state, presence } = this.#model;
    const node = state.node.get(nodeId);
    const version = state.serviceVersion.get(versionKey(task.serviceId, task.specVersion));
    const takesTasks = node?.availability === "active" && node.confirmedDeadAtMs === undefined;
    assertThat(takesTasks && presence.get(nodeId) === "ready", () => `on a wrong node: ${this.#describe(step)}`);
    if (node === undefined || version === undefined) return;
    const { template } = version.spec;
    const isMet = template.placement.constraints.every((one) =>
      meetsConstraint(one, node, state.nodeStatus.get(nodeId)),
    );
    assertThat(isMet, () => `against a constraint: ${this.#describe(step)}`);
    const company = this.#specsOnNode(nodeId, task);
    const refuses = (one: ServiceSpec, name: string): boolean =>
      (one.template.placement.antiAffinity ?? []).some(({ service, required }) => required && service === name);
    const replaced = predecessorOnSameNode(state, { ...task, nodeId });
    const active = this.#specsOnNode(
      nodeId,
      task,
      (one) =>
        !hasTerminated(state.taskStatus.get(one.id)) &&
        one !== replaced &&
        predecessorOnSameNode(state, one) === undefined,
    );
    const isApart = active.every((one) => !refuses(version.spec, one.name) && !refuses(one, version.spec.name));
    assertThat(isApart, () => `beside what it must not be with: ${this.#describe(step)}`);
    const isNear = (template.placement.affinity ?? []).every(
      (wish) =>
        company.some(({ name }) => name === wish.service) ||
        this.#mayStartAffinityGroup(task, nodeId, version.spec, wish.service),
    );
    assertThat(isNear, () => `without the company that it needs: ${this.#describe(step)}`);
    const mine = active.filter(({ name }) => name === version.spec.name).length;
    const { maxPerNode } = template.placement;
    assertThat(maxPerNode === 0 || mine < maxPerNode, () => `more than may be on a node: ${this.#describe(step)}`);
  }

  /**
   * If two services require affinity to each other, one may start while the other has no task yet. Its own tasks must
   * stay on one node.
   */
  #mayStartAffinityGroup(task: Task, nodeId: NodeId, { name }: ServiceSpec, other: string): boolean {
    const { state } = this.#model;
    const specs = [...state.service.values()].flatMap(
      ({ id, version }) => state.serviceVersion.get(versionKey(id, version))?.spec ?? [],
    );
    const wantsBack = specs.some(
      (spec) => spec.name === other && spec.template.placement.affinity?.some(({ service }) => service === name),
    );
    const open = [...state.node.values()].filter(
      ({ id, availability }) => availability !== "drain" && !isLost(this.#model.world(), id),
    );
    const nodesOf = (service: string): readonly NodeId[] =>
      open.flatMap(({ id }) => (this.#specsOnNode(id, task).some((spec) => spec.name === service) ? id : []));
    const mine = nodesOf(name);
    return wantsBack && nodesOf(other).length === 0 && (mine.length === 0 || mine.includes(nodeId));
  }

  /**
   * Returns the specifications of the tasks on a node, without `except`, tasks that are stopping, and tasks of removed
   * services.
   */
  #specsOnNode(nodeId: NodeId, except: Task, counts: (task: Task) => boolean = () => true): readonly ServiceSpec[] {
    const { state } = this.#model;
    return [...state.task.values()]
      .filter((task) => task.id !== except.id && task.nodeId === nodeId && task.desired === "running")
      .filter((task) => task.deregistration === undefined && state.service.has(task.serviceId) && counts(task))
      .flatMap((task) => state.serviceVersion.get(versionKey(task.serviceId, task.specVersion))?.spec ?? []);
  }

  #slotsOf(service: Service): readonly (readonly Task[])[] {
    const tasks = [...this.#model.state.task.values()].filter((task) => task.serviceId === service.id);
    const live = tasks.filter((task) => task.desired === "running" && task.deregistration === undefined);
    // A global service does not wait for a node that is down.
    const world = this.#model.world();
    const nodeOf = (task: Task): NodeId | undefined => task.boundNodeId ?? task.nodeId;
    const isCounted = (id: NodeId | undefined): boolean => id !== undefined && !isLost(world, id);
    if (service.mode.kind !== "replicated")
      return [...Map.groupBy(live, nodeOf)].flatMap(([id, slot]) => (isCounted(id) ? [slot] : []));
    const { replicas } = service.mode;
    return Array.from({ length: replicas }, (_, at) => live.filter((task) => task.slot === at + 1));
  }

  #policyOf(service: Service): UpdatePolicy | undefined {
    const spec = this.#model.state.serviceVersion.get(versionKey(service.id, service.version))?.spec;
    return this.#model.state.rollout.get(service.id)?.state === "rolling_back" ? spec?.rollback : spec?.update;
  }

  /** S8: enough tasks stay healthy when a rollout stops one. */
  #enoughStayHealthy(step: Extract<Step, { kind: "deregister" | "stop" }>): void {
    const task = this.#model.state.task.get(step.taskId);
    const service = task === undefined ? undefined : this.#model.state.service.get(task.serviceId);
    if (task === undefined || service === undefined || !step.reason.startsWith("updated")) return;
    const policy = this.#policyOf(service);
    const world = this.#model.world();
    if (policy === undefined || policy.parallelism === 0 || !isHealthy(world, task)) return;
    const slots = this.#slotsOf(service);
    const left = slots.filter((slot) => slot.some((other) => other.id !== task.id && isHealthy(world, other))).length;
    const before = slots.filter((slot) => slot.some((other) => isHealthy(world, other))).length;
    // Failures that the policy tolerates, or that a user ignored by resuming, count as healthy. Otherwise the rollout
    // could not continue.
    const failed = this.#model.state.rollout.get(service.id)?.failedTaskIds ?? [];
    const isBorne = (slot: readonly Task[]): boolean =>
      slot.some((other) => failed.includes(other.id)) && !slot.some((other) => isHealthy(world, other));
    const borne = slots.filter(isBorne).length;
    const isEnough = left >= before || left + borne >= slots.length - policy.parallelism;
    assertThat(isEnough, () => `${left} of ${slots.length} stay healthy: ${this.#describe(step)}`);
  }

  /** S9: no more slots are updated at once than the parallelism allows. */
  #atMostParallelism(step: Step, task: Task): void {
    const service = this.#model.state.service.get(task.serviceId);
    if (service === undefined || !task.desiredReason.startsWith("updates from")) return;
    const policy = this.#policyOf(service);
    const { state } = this.#model;
    if (policy === undefined || policy.parallelism === 0 || this.#hasNothingToLose(service)) return;
    if (task.isPrepareOnly === true) {
      const prepared = this.#slotsOf(service)
        .filter(awaitsStartOrder)
        .filter((slot) => !slot.some((one) => hasFailed(state.taskStatus.get(one.id))));
      const isFew = prepared.length < policy.parallelism;
      assertThat(isFew, () => `${prepared.length + 1} are prepared at once: ${this.#describe(step)}`);
      return;
    }
    const inChange = this.#updatingSlotCount(service);
    assertThat(inChange + 1 <= policy.parallelism, () => `${inChange + 1} change at once: ${this.#describe(step)}`);
  }

  /** S9 for a prepared task: the slot's update begins when the old task is stopped. */
  #checkPreparedParallelism(step: Extract<Step, { kind: "deregister" | "stop" }>): void {
    const { state } = this.#model;
    const task = state.task.get(step.taskId);
    const service = task === undefined ? undefined : state.service.get(task.serviceId);
    const policy = service === undefined ? undefined : this.#policyOf(service);
    const isPrepared = [...state.task.values()].some(
      ({ replaces, isPrepareOnly, desired }) =>
        isPrepareOnly === true && replaces === step.taskId && desired === "running",
    );
    if (service === undefined || policy === undefined || policy.parallelism === 0 || !isPrepared) return;
    if (!step.reason.startsWith("updated") || this.#hasNothingToLose(service)) return;
    const inChange = this.#updatingSlotCount(service);
    assertThat(inChange + 1 <= policy.parallelism, () => `${inChange + 1} change at once: ${this.#describe(step)}`);
  }

  /** S12: a prepared task starts only after its predecessor has stopped or the predecessor's node is lost. */
  #startsAlone(step: Extract<Step, { kind: "start" }>): void {
    const { state } = this.#model;
    const task = state.task.get(step.taskId);
    const before = state.task.get(task?.replaces ?? "");
    const hasStopped =
      before === undefined || hasReleasedResources(state, before) || isOnLostNode(this.#model.world(), before);
    assertThat(hasStopped, () => `it starts beside the task that it replaces: ${this.#describe(step)}`);
  }

  /**
   * S12: a task may only wait for tasks that are on its own node, since an agent sees no others, and that are stopping
   * permanently.
   */
  #followsStopping(step: Extract<Step, { kind: "start" }>, after: readonly TaskId[]): void {
    const { state } = this.#model;
    const nodeId = state.task.get(step.taskId)?.nodeId;
    const before = after.map((id) => state.task.get(id));
    const areStopping = before.every(
      (task) => task?.nodeId === nodeId && (task?.desired !== "running" || task.deregistration !== undefined),
    );
    assertThat(areStopping && before.length > 0, () => `it follows what goes on elsewhere: ${this.#describe(step)}`);
  }

  #hasNothingToLose(service: Service): boolean {
    return areAllOldTasksBroken(this.#model.state, service, (task) => isHealthy(this.#model.world(), task));
  }

  #updatingSlotCount(service: Service): number {
    const world = this.#model.world();
    const isUnderWay = (other: Task): boolean =>
      other.specVersion === service.version &&
      other.createdAtMs >= (this.#model.state.rollout.get(service.id)?.startedAtMs ?? 0) &&
      other.desiredReason.startsWith("updates from") &&
      !isOnLostNode(world, other);
    // A failed task that is tolerated or ignored does not block other slots.
    const isDecided = (other: Task): boolean =>
      isHealthy(world, other) || hasFailed(this.#model.state.taskStatus.get(other.id));
    return this.#slotsOf(service).filter(
      (slot) =>
        slot.some(isUnderWay) &&
        !awaitsStartOrder(slot) &&
        !slot.some((other) => isUnderWay(other) && isDecided(other)),
    ).length;
  }

  /** S15: a healthy task is removed from the routes before it is stopped. */
  #checkDeregistered(step: Extract<Step, { kind: "stop" }>): void {
    const { state, nowMs, progress } = this.#model;
    const world = this.#model.world();
    const task = state.task.get(step.taskId);
    if (task === undefined || !isHealthy(world, task)) return;
    const others = [...state.task.values()].filter(
      ({ id, serviceId, weight }) => id !== task.id && serviceId === task.serviceId && weight > 0,
    );
    const isAlone = !others.some((one) => one.deregistration === undefined && isHealthy(world, one));
    if (step.isLastServing === true && isAlone) return;
    assertThat(task.deregistration !== undefined, () => `stopped while in the routes: ${this.#describe(step)}`);
    const { startedAtMs = nowMs, routesGeneration = 0 } = task.deregistration ?? {};
    if (nowMs - startedAtMs >= DEREGISTRATION_TIMEOUT_MS) return;
    for (const { id } of state.node.values()) {
      if (isLost(world, id)) continue;
      const isApplied = (progress.get(id)?.routesApplied ?? 0) >= routesGeneration;
      assertThat(isApplied, () => `${id} still routes to it: ${this.#describe(step)}`);
    }
  }

  /** Checks S12, and that no address is assigned twice. */
  checkState(): void {
    const { state } = this.#model;
    const placed = [...state.task.values()].filter(
      (task) => task.nodeId !== undefined && !hasReleasedResources(state, task),
    );
    for (const [nodeId, tasks] of Map.groupBy(placed, (task) => task.nodeId)) {
      const status = nodeId === undefined ? undefined : state.nodeStatus.get(nodeId);
      if (status === undefined) continue;
      const addresses = tasks.map((task) => task.address);
      assertThat(new Set(addresses).size === addresses.length, () => `addresses on ${nodeId}: ${addresses.join(" ")}`);
      const reserved = tasks.reduce((sum, task) => sum + reservedCpus(state, task), 0);
      assertThat(reserved <= status.resources.cpus + 1e-6, () => `${reserved} CPUs reserved on ${nodeId}`);
      const ports = tasks.flatMap((task) => (predecessorOnSameNode(state, task) === undefined ? task.hostPorts : []));
      const isFree = ports.every((port, at) => findConflictingBinding(port, ports.slice(at + 1)) === undefined);
      assertThat(isFree, () => `a host port is given twice on ${nodeId}`);
    }
    for (const volume of state.volume.values()) {
      if (!isNodeLocalVolume(volume)) continue;
      const pins = listsOf(state.volumePin.get(volume.id))?.nodeIds ?? [];
      const users = placed.filter((task) => task.volumes.includes(volume.name));
      const isOnePlace = pins.length <= 1 || users.some((task) => task.boundNodeId !== undefined);
      assertThat(isOnePlace, () => `${volume.name} has its data on ${pins.join(" and ")}`);
      for (const task of placed) {
        if (!task.volumes.includes(volume.name) || task.nodeId === undefined) continue;
        assertThat(pins.includes(task.nodeId), () => `${task.id} runs where its volume is not`);
      }
    }
  }
}
