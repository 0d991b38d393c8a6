// Checks invariant S9: an update neither changes nor prepares more slots at once than its parallelism allows. A slot's
// change starts with its new task, or with the stop of the old task if the new one was prepared. If no old task ever
// worked, all slots may change at once.

import type { Service, Task } from "#core/model/records.ts";
import type { UpdatePolicy } from "#core/model/services/update-policy.ts";
import type { MutableState } from "#core/model/world.ts";
import { areAllOldTasksBroken, awaitsStartOrder, isOldTask } from "#test/fakes/preparation.ts";
import { hasFailed, isFinished, nameOf, type Slot } from "./slot-facts.ts";
import type { ViolationRecorder } from "./violation.ts";

/** Queries that PlanChecks provides. */
export type PlanQueries = {
  readonly policyOf: (state: MutableState, service: Service) => UpdatePolicy | undefined;
  readonly slotsOf: (state: MutableState, service: Service) => readonly Slot[];
  readonly isHealthy: (state: MutableState, task: Task) => boolean;
  readonly isGone: (state: MutableState, task: Task) => boolean;
};

export class ParallelismChecks {
  readonly #findings: ViolationRecorder;
  readonly #queries: PlanQueries;
  /** Services whose old tasks were all broken at some point in this commit. The commit may replace all their tasks. */
  readonly #brokenServices = new Set<string>();

  constructor(findings: ViolationRecorder, queries: PlanQueries) {
    this.#findings = findings;
    this.#queries = queries;
  }

  commitStarts(): void {
    this.#brokenServices.clear();
  }

  created(state: MutableState, task: Task): void {
    const service = state.service.get(task.serviceId);
    if (service === undefined || task.startCause !== "update") return;
    if (task.isPrepareOnly !== true) return this.#checkParallelism(state, service, task);
    const { parallelism = 0 } = this.#queries.policyOf(state, service) ?? {};
    if (parallelism === 0 || this.#mayReplaceAll(state, service)) return;
    const prepared = this.#queries
      .slotsOf(state, service)
      .filter(({ live }) => awaitsStartOrder(live) && !live.some((one) => hasFailed(state, one))).length;
    this.#findings.check(
      "S9 prepared tasks",
      prepared + 1 <= parallelism,
      () => `${prepared + 1} tasks of ${service.name} are prepared at once, ${parallelism} may be`,
    );
  }

  stopped(state: MutableState, task: Task): void {
    const service = state.service.get(task.serviceId);
    const successors = [...state.task.values()].filter(
      ({ replaces, desired }) => replaces === task.id && desired === "running",
    );
    const isPrepared = successors.some(({ isPrepareOnly }) => isPrepareOnly === true);
    if (service === undefined || !isPrepared || task.stopCause !== "update") return;
    // A lost node can return with a second new task. If that one is healthy, the stop ends the slot's change.
    const isReplaced = successors.some(
      (other) => !isOldTask(state, service, other) && this.#queries.isHealthy(state, other),
    );
    if (this.#findings.exempts("S9 new task already healthy", isReplaced)) return;
    this.#checkParallelism(state, service, task);
  }

  /** Only the slots that the rollout updates count. Where the new task has failed, only a healthy old one is at risk. */
  #mayReplaceAll(state: MutableState, service: Service): boolean {
    const isHealthy = (task: Task): boolean => this.#queries.isHealthy(state, task);
    const isPrepared = (task: Task): boolean =>
      task.isPrepareOnly === true && state.taskStatus.get(task.id)?.state === "ready";
    const isFailedNewTask = (task: Task): boolean =>
      !isOldTask(state, service, task) && hasFailed(state, task) && !isPrepared(task);
    const tasks = this.#queries
      .slotsOf(state, service)
      .flatMap(({ live }) => (live.some(isFailedNewTask) ? live.filter(isHealthy) : live));
    if (areAllOldTasksBroken(state, service, isHealthy, tasks)) this.#brokenServices.add(service.id);
    return this.#findings.exempts("S9 old tasks never worked", this.#brokenServices.has(service.id));
  }

  #checkParallelism(state: MutableState, service: Service, task: Task): void {
    const policy = this.#queries.policyOf(state, service);
    if (policy === undefined || policy.parallelism === 0 || this.#mayReplaceAll(state, service)) return;
    if (state.rollout.get(service.id)?.fromVersion === service.version) this.#findings.count("S9 restart");
    const startedAtMs = state.rollout.get(service.id)?.startedAtMs ?? 0;
    // A restart keeps the version.
    const isNew = (other: Task): boolean =>
      other.specVersion === service.version && other.forceUpdateCount >= service.forceUpdateCount;
    const isUnderWay = (other: Task): boolean =>
      isNew(other) &&
      other.createdAtMs >= startedAtMs &&
      other.startCause === "update" &&
      !this.#queries.isGone(state, other);
    // A failure that the policy tolerates does not block other slots.
    const isDecided = (other: Task): boolean =>
      this.#queries.isHealthy(state, other) || isFinished(state, other) || hasFailed(state, other);
    const changing = this.#queries
      .slotsOf(state, service)
      .filter(
        ({ live }) =>
          live.some(isUnderWay) && !awaitsStartOrder(live) && !live.some((other) => isNew(other) && isDecided(other)),
      ).length;
    this.#findings.check(
      "S9 changing slots",
      changing + 1 <= policy.parallelism,
      () =>
        `${changing + 1} slots of ${service.name} change at once, ${policy.parallelism} may: ${nameOf(state, task)}`,
    );
  }
}
