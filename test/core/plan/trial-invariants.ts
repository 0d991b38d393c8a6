// Defines the invariants of canary and blue-green rollouts, checked at every step of every plan. S8: there are no more
// new tasks than requested. S10: no old task is stopped for the update before the promotion, and an automatic promotion
// requires that all new tasks were healthy for long enough. In a blue-green update only one set of tasks serves, and a
// rollback starts no task while the old set is complete.

import { expect } from "vitest";
import { isLost } from "#core/facts/nodes/nodes.ts";
import { isCompleted, isHealthy } from "#core/facts/services/tasks.ts";
import type { Service, Task } from "#core/model/records.ts";
import type { Rollout } from "#core/model/services/rollout.ts";
import type { UpdateStrategy } from "#core/model/services/update-policy.ts";
import { versionKey } from "#core/model/world.ts";
import { describeStep } from "#core/plan/describe-step.ts";
import type { Step } from "#core/plan/tasks/step.ts";
import type { WorldModel } from "#test/fakes/world-model.ts";

export class TrialInvariants {
  readonly #model: WorldModel;
  /** The time since which all new tasks have been healthy, by service and version. */
  readonly #healthySince = new Map<string, number>();

  constructor(model: WorldModel) {
    this.#model = model;
  }

  check(step: Step): void {
    if (step.kind === "deregister" || step.kind === "stop") this.#oldStays(step);
    if (step.kind === "rollout") this.#isPromotedInTime(step, step.rollout);
  }

  /** Checks S8 and the traffic weights in the steady state. */
  checkState(): void {
    for (const service of this.#model.state.service.values()) {
      const rollout = this.#rolloutOf(service.id);
      const strategy = this.#strategyOf(service);
      const key = `${service.id}/${service.version}/${service.forceUpdateCount}`;
      if (rollout === undefined || strategy === undefined) continue;
      const live = this.#live(service.id);
      const fresh = live.filter((task) => this.#isFresh(rollout, task));
      if (rollout.state === "trial") {
        const { wanted, filled } = this.#counts(service, strategy, fresh);
        this.#assert(filled <= wanted, () => `${filled} slots of ${service.name} have new tasks, ${wanted} may`);
        const isWhole = (service.mode.kind === "global" || filled === wanted) && this.#areHealthy(fresh);
        if (!isWhole) this.#healthySince.delete(key);
        else if (!this.#healthySince.has(key)) this.#healthySince.set(key, this.#model.nowMs);
        const weight = strategy.kind === "canary" ? strategy.weight : 0;
        const isRight = live.every((task) => task.weight === (fresh.includes(task) ? weight : 100));
        this.#assert(
          isRight,
          () => `weights of ${service.name} on trial: ${live.map((task) => task.weight).join(" ")}`,
        );
      } else if (rollout.state === "switched") {
        const isRight = live.every((task) => task.weight === (fresh.includes(task) ? 100 : 0));
        this.#assert(
          isRight,
          () => `weights of ${service.name} switched: ${live.map((task) => task.weight).join(" ")}`,
        );
      }
    }
  }

  #assert(isTrue: boolean, sentence: () => string): void {
    if (!isTrue) expect.fail(`${sentence()}\nafter ${this.#model.told.slice(-15).join("\n      ")}`);
  }

  /** Returns the rollout whose target is the service's current version. */
  #rolloutOf(id: string): Rollout | undefined {
    const rollout = this.#model.state.rollout.get(id);
    const service = this.#model.state.service.get(id);
    return rollout?.toVersion === service?.version && rollout?.forceUpdateCount === service?.forceUpdateCount
      ? rollout
      : undefined;
  }

  #strategyOf(service: Service): UpdateStrategy | undefined {
    return this.#model.state.serviceVersion.get(versionKey(service.id, service.version))?.spec.update.strategy;
  }

  #live(id: string): readonly Task[] {
    return this.#model.live(id);
  }

  #hashOf(id: string, version: number): string | undefined {
    return this.#model.state.serviceVersion.get(versionKey(id, version))?.templateHash;
  }

  #isFresh(rollout: Rollout, task: Task): boolean {
    if (task.forceUpdateCount < rollout.forceUpdateCount) return false;
    return this.#hashOf(rollout.id, task.specVersion) === this.#hashOf(rollout.id, rollout.toVersion);
  }

  #areHealthy(tasks: readonly Task[]): boolean {
    const world = this.#model.world();
    const counted = tasks.filter((task) => task.boundNodeId === undefined || !isLost(world, task.boundNodeId));
    const bySlot = Map.groupBy(counted, (task) => task.boundNodeId ?? task.slot);
    return [...bySlot.values()].every((those) =>
      those.some((task) => isHealthy(world, task) || isCompleted(world.state, task)),
    );
  }

  /**
   * Returns how many slots should have a new task and how many have one. A global service has at most one slot per
   * node.
   */
  #counts(service: Service, strategy: UpdateStrategy, fresh: readonly Task[]): { wanted: number; filled: number } {
    const world = this.#model.world();
    const isCounted = (task: Task): boolean => task.boundNodeId === undefined || !isLost(world, task.boundNodeId);
    const slotsOf = (tasks: readonly Task[]): number =>
      new Set(tasks.filter(isCounted).map((task) => task.boundNodeId ?? task.slot)).size;
    const nodes = [...world.state.node.values()].filter((node) => !isLost(world, node.id));
    const total = service.mode.kind === "replicated" ? service.mode.replicas : nodes.length;
    const filled = slotsOf(fresh);
    if (strategy.kind === "blue-green") return { wanted: total, filled };
    const { canaries } = strategy;
    const share = "tasks" in canaries ? canaries.tasks : Math.max(1, Math.floor((total * canaries.percent) / 100));
    return { wanted: Math.min(total, share), filled };
  }

  /** S10, first half: no old task is stopped for the update before the promotion. */
  #oldStays(step: Extract<Step, { kind: "deregister" | "stop" }>): void {
    const task = this.#model.state.task.get(step.taskId);
    const rollout = task === undefined ? undefined : this.#rolloutOf(task.serviceId);
    // The stop of a deregistered task was already decided, and checked, at its deregistration.
    if (task === undefined || rollout === undefined || task.deregistration !== undefined) return;
    if (this.#isFresh(rollout, task)) return;
    const phase = rollout.paused?.previousState ?? rollout.state;
    if (phase !== "trial" && phase !== "switched") return;
    const isForUpdate = /^updated to version|is no longer a rollback target$/.test(step.reason);
    this.#assert(
      !isForUpdate,
      () => `an old task goes while version ${rollout.toVersion} is in ${phase}: ${this.#describe(step)}`,
    );
  }

  /** S10, second half: a rollout is not promoted too early. */
  #isPromotedInTime(step: Step, next: Rollout): void {
    const before = this.#rolloutOf(next.id);
    const service = this.#model.state.service.get(next.id);
    if (service === undefined || before?.state !== "trial" || next.promotedAtMs === undefined) return;
    const strategy = this.#strategyOf(service);
    const isAsked = (service.rolloutRequest?.promotions ?? 0) > (before.handledRequests?.promotions ?? 0);
    const fresh = this.#live(service.id).filter((task) => this.#isFresh(before, task));
    if (strategy === undefined || fresh.length === 0) return;
    this.#assert(this.#areHealthy(fresh), () => `promoted though not all are healthy: ${this.#describe(step)}`);
    if (isAsked) return;
    const key = `${service.id}/${service.version}/${service.forceUpdateCount}`;
    const forMs = this.#model.nowMs - (this.#healthySince.get(key) ?? this.#model.nowMs);
    this.#assert(
      strategy.holdMs !== undefined && forMs >= strategy.holdMs,
      () => `promoted after ${forMs} of ${strategy.holdMs} ms: ${this.#describe(step)}`,
    );
  }

  #describe(step: Step): string {
    return describeStep(step, this.#model.state);
  }
}
