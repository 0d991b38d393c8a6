// S9: an update changes no more slots at once than its policy allows, and has no more of the next tasks prepared. A change begins with its new task,
// or with the end of the old one if the new one was prepared. If no old task ever worked, all may change at once.

import type { Service, Task } from "../../../src/core/model/records.ts";
import type { UpdatePolicy } from "../../../src/core/model/update-policy.ts";
import type { MutableState } from "../../../src/core/model/world.ts";
import { hasNothingToLose, isOnlyPrepared } from "../../fakes/preparation.ts";
import { isEngineDown } from "./node-gone.ts";
import { hasFailed, isFinished, nameOf, type Slot } from "./slot-facts.ts";
import type { Findings } from "./violation.ts";

/** What the checker of plans knows. */
export type Knowledge = {
  readonly policyOf: (state: MutableState, service: Service) => UpdatePolicy | undefined;
  readonly slotsOf: (state: MutableState, service: Service) => readonly Slot[];
  readonly isHealthy: (state: MutableState, task: Task) => boolean;
  readonly isGone: (state: MutableState, task: Task) => boolean;
};

export class ParallelismChecks {
  readonly #findings: Findings;
  readonly #knowledge: Knowledge;
  /** Services that had nothing to lose at some change of this commit: it may replace all of their tasks, one after the other. */
  readonly #nothingToLose = new Set<string>();

  constructor(findings: Findings, knowledge: Knowledge) {
    this.#findings = findings;
    this.#knowledge = knowledge;
  }

  commitStarts(): void {
    this.#nothingToLose.clear();
  }

  created(state: MutableState, task: Task): void {
    const service = state.service.get(task.serviceId);
    if (service === undefined || !task.desiredReason.startsWith("updates from")) return;
    if (task.onlyPrepare !== true) return this.#changesWithinParallelism(state, service, task);
    const { parallelism = 0 } = this.#knowledge.policyOf(state, service) ?? {};
    if (parallelism === 0 || this.#hasNothingToLose(state, service)) return;
    const prepared = this.#knowledge
      .slotsOf(state, service)
      .filter(({ live }) => isOnlyPrepared(live) && !live.some((one) => hasFailed(state, one))).length;
    this.#findings.check(
      "S9",
      prepared + 1 <= parallelism,
      () => `${prepared + 1} tasks of ${service.name} are prepared at once, ${parallelism} may be`,
    );
  }

  stopped(state: MutableState, task: Task): void {
    const service = state.service.get(task.serviceId);
    const isPrepared = [...state.task.values()].some(
      ({ onlyPrepare, replaces, desired }) => onlyPrepare === true && replaces === task.id && desired === "running",
    );
    if (service === undefined || !isPrepared || !task.desiredReason.startsWith("updated to version")) return;
    this.#changesWithinParallelism(state, service, task);
  }

  #hasNothingToLose(state: MutableState, service: Service): boolean {
    // a rollout of a global service leaves out nodes whose engine is down, so their tasks are not at risk
    const isCounted = ({ onlyNode }: Task): boolean => !isEngineDown(state, onlyNode);
    if (hasNothingToLose(state, service, (one) => this.#knowledge.isHealthy(state, one), isCounted))
      this.#nothingToLose.add(service.id);
    return this.#nothingToLose.has(service.id);
  }

  #changesWithinParallelism(state: MutableState, service: Service, task: Task): void {
    const policy = this.#knowledge.policyOf(state, service);
    if (policy === undefined || policy.parallelism === 0 || this.#hasNothingToLose(state, service)) return;
    const startedAtMs = state.rollout.get(service.id)?.startedAtMs ?? 0;
    const isUnderWay = (other: Task): boolean =>
      other.specVersion === service.version &&
      other.createdAtMs >= startedAtMs &&
      other.desiredReason.startsWith("updates from") &&
      !this.#knowledge.isGone(state, other);
    // what failed, within what the policy bears, holds nobody up
    const isDecided = (other: Task): boolean =>
      this.#knowledge.isHealthy(state, other) || isFinished(state, other) || hasFailed(state, other);
    const changing = this.#knowledge
      .slotsOf(state, service)
      .filter(
        ({ live }) =>
          live.some(isUnderWay) &&
          !isOnlyPrepared(live) &&
          !live.some((other) => other.specVersion === service.version && isDecided(other)),
      ).length;
    this.#findings.check(
      "S9",
      changing + 1 <= policy.parallelism,
      () =>
        `${changing + 1} slots of ${service.name} change at once, ${policy.parallelism} may: ${nameOf(state, task)}`,
    );
  }
}
