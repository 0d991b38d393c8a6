// Checks each decision in canary and blue-green updates. S8: there are no more canaries than configured. S10: old tasks
// stay until the promotion, and only versions that were healthy for long enough are promoted. S11: a rollback has no
// canary phase and stops no task that it needs. L2: a rollout fails for lack of progress only after its deadline, not
// counting pauses.

import type { NodeStatus, Service, Task, TaskStatus } from "#core/model/records.ts";
import type { Rollout } from "#core/model/services/rollout.ts";
import type { UpdateStrategy } from "#core/model/services/update-policy.ts";
import { type State, versionKey } from "#core/model/world.ts";
import type { ViolationRecorder } from "./violation.ts";

/** Provided by PlanChecks: the coordinator's time, and its view of which tasks are healthy or lost. */
export type CoordinatorView = {
  readonly nowMs: number;
  readonly isHealthy: (task: Task) => boolean;
  readonly isLost: (task: Task) => boolean;
};

/** Tolerance for rounding: a wall clock step is detected by comparing two clocks with millisecond resolution. */
const ROUNDING_MS = 5;

type ProgressTimer = { readonly key: string; readonly sinceMs: number; readonly pausedAtMs?: number };
/** A period in which a task was healthy. `toMs` is absent while it still is. */
type HealthyPeriod = { readonly fromMs: number; readonly toMs?: number };

export class TrialChecks {
  readonly #findings: ViolationRecorder;
  /**
   * The healthy periods of each task as reported to the coordinator, oldest first. Under the ID of a node are the
   * periods in which it was lost or its engine was down: a global service does not wait for that node, so they count
   * like healthy periods.
   */
  #healthy = new Map<string, readonly HealthyPeriod[]>();
  readonly #tasks = new Map<string, Task>();
  /** The time of the last rollout progress of each service. */
  #progress = new Map<string, ProgressTimer>();
  /**
   * Both maps as of the last durable transaction. A restarted coordinator does not know decisions that were not saved.
   */
  #durable = { healthy: this.#healthy, progress: this.#progress };

  constructor(findings: ViolationRecorder) {
    this.#findings = findings;
  }

  /** Records that all decisions so far are durable. */
  markDurable(): void {
    this.#durable = { healthy: new Map(this.#healthy), progress: new Map(this.#progress) };
  }

  /** Resets to the durable state, as a restarted coordinator does. */
  restart(): void {
    this.#healthy = new Map(this.#durable.healthy);
    this.#progress = new Map(this.#durable.progress);
  }

  status(status: TaskStatus, nowMs: number): void {
    this.#recordPeriod(status.id, status.state === "running" && status.healthy === true, nowMs);
  }

  nodeStatus({ id, conditions, lastSeenAtMs }: NodeStatus, nowMs: number): void {
    this.#recordPeriod(id, conditions?.engine !== undefined || lastSeenAtMs !== undefined, nowMs);
  }

  #recordPeriod(id: string, isHealthy: boolean, nowMs: number): void {
    const spans = this.#healthy.get(id) ?? [];
    const last = spans.at(-1);
    const wasHealthy = last !== undefined && last.toMs === undefined;
    if (isHealthy && !wasHealthy) this.#healthy.set(id, [...spans, { fromMs: nowMs }]);
    if (!isHealthy && wasHealthy) this.#healthy.set(id, [...spans.slice(0, -1), { ...last, toMs: nowMs }]);
  }

  /** `before` is undefined for a new task. */
  task(state: State, before: Task | undefined, task: Task): void {
    this.#tasks.set(task.id, task);
    const service = state.service.get(task.serviceId);
    const rollout = service === undefined ? undefined : currentRollout(state, service);
    if (service === undefined) return;
    const isShuttingDown =
      before !== undefined && before.deregistration === undefined && task.deregistration !== undefined;
    if (isShuttingDown && task.stopCause === "trial_ended")
      this.#findings.check(
        "S11 tasks after a trial",
        hashOf(state, task) !== hashOf(state, { ...task, specVersion: service.version }) ||
          task.forceUpdateCount < service.forceUpdateCount,
        () => `${service.name}.${task.slot} ends (${task.desiredReason}), and is what the service goes back to`,
      );
    if (rollout === undefined) return;
    const phase = rollout.paused?.previousState ?? rollout.state;
    if (isShuttingDown && (phase === "trial" || phase === "switched") && !isNewTask(state, rollout, task))
      this.#findings.check(
        "S10 old tasks stay",
        task.stopCause !== "update",
        () =>
          `${service.name}.${task.slot} of version ${task.specVersion} goes while ${rollout.toVersion} is in ${phase}`,
      );
    if (before === undefined && phase === "trial" && isNewTask(state, rollout, task))
      this.#checkCanaryCount(state, service, task);
  }

  #checkCanaryCount(state: State, service: Service, task: Task): void {
    const rollout = currentRollout(state, service);
    const strategy = strategyOf(state, service);
    if (rollout === undefined || strategy?.kind !== "canary" || service.mode.kind !== "replicated") return;
    const total = service.mode.replicas;
    // After scaling down, the canary of a removed slot is stopped later in the same commit.
    const slots = new Set(newTasksOf(state, rollout).flatMap(({ slot }) => (slot > total ? [] : slot))).add(task.slot);
    const { canaries } = strategy;
    const share = "tasks" in canaries ? canaries.tasks : Math.max(1, Math.floor((total * canaries.percent) / 100));
    this.#findings.check(
      "S8 canaries",
      slots.size <= share,
      () => `${slots.size} canaries of ${service.name}, ${share} may be`,
    );
  }

  rollout(state: State, next: Rollout, view: CoordinatorView): void {
    const service = state.service.get(next.id);
    const before = state.rollout.get(next.id);
    if (service === undefined) return;
    // A user may roll back to the canary version before a later update has started. The canary phase then continues.
    const goesOn = before?.toVersion === next.toVersion && (before.paused?.previousState ?? before.state) === "trial";
    this.#findings.check(
      "S11 rollback without a trial",
      // A cancelled canary rollout is saved again when a clock step shifts its timestamps.
      goesOn || !(next.state === "trial" && service.isRollback && next.toVersion === service.version),
      () => `${service.name} goes back by a trial`,
    );
    // A global service does not wait for an edge node that is offline, which the node's status does not show.
    if (before?.healthySinceMs === undefined && next.healthySinceMs !== undefined)
      for (const task of newTasksOf(state, next))
        if (task.boundNodeId !== undefined && view.isLost(task)) this.#recordPeriod(task.boundNodeId, true, view.nowMs);
    if (before !== undefined && before.toVersion === next.toVersion)
      this.#checkPromotion(state, service, before, next, view);
    this.#checkProgressDeadline(state, service, before, next, view.nowMs);
  }

  #checkPromotion(state: State, service: Service, before: Rollout, next: Rollout, view: CoordinatorView): void {
    if (before.state !== "trial" || next.promotedAtMs === undefined || before.promotedAtMs !== undefined) return;
    const strategy = strategyOf(state, service);
    if (strategy === undefined) return;
    // A global service does not wait for a node that is down.
    const fresh = newTasksOf(state, before).filter(
      (task) =>
        task.boundNodeId === undefined || !this.#findings.exempts("S10 node of a global task down", view.isLost(task)),
    );
    const slots = [...Map.groupBy(fresh, (task) => task.boundNodeId ?? task.slot).values()];
    const isWorking = slots.every((slot) => slot.some((task) => view.isHealthy(task) || isCompleted(state, task)));
    this.#findings.check(
      "S10 healthy when promoted",
      isWorking,
      () => `${service.name} is promoted, and not every new task is healthy`,
    );
    if ((service.rolloutRequest?.promotions ?? 0) > (before.handledRequests?.promotions ?? 0)) return;
    const holdMs = strategy.holdMs ?? Number.POSITIVE_INFINITY;
    const heldMs = slots.map((slot) => this.#healthyForMs(state, before, slot, view.nowMs));
    const least = Math.min(...heldMs, Number.POSITIVE_INFINITY);
    this.#findings.check(
      "S10 time of the trial",
      this.#findings.exempts("S10 no new task", slots.length === 0) || least >= holdMs - ROUNDING_MS,
      () => `${service.name} is promoted after ${least} ms of healthy tasks, and ${holdMs} were asked for`,
    );
  }

  /** Returns how long this slot has had a healthy new task without interruption, even if one task replaced another. */
  #healthyForMs(state: State, rollout: Rollout, slot: readonly Task[], nowMs: number): number {
    if (slot.some((task) => isCompleted(state, task))) return Number.POSITIVE_INFINITY;
    const [first] = slot;
    // Use the checker's own list, because the record of an ended task may be deleted.
    const tried = [...this.#tasks.values()].filter(
      (task) =>
        task.serviceId === first?.serviceId &&
        task.slot === first.slot &&
        task.boundNodeId === first.boundNodeId &&
        isNewTask(state, rollout, task),
    );
    const ids = [...tried.map(({ id }) => id), ...(first?.boundNodeId === undefined ? [] : [first.boundNodeId])];
    const spans = ids.flatMap((id) => this.#healthy.get(id) ?? []);
    let sinceMs = nowMs;
    for (const { fromMs, toMs } of spans.toSorted((one, other) => other.fromMs - one.fromMs))
      if ((toMs ?? nowMs) >= sinceMs) sinceMs = Math.min(sinceMs, fromMs);
    return nowMs - sinceMs;
  }

  #checkProgressDeadline(
    state: State,
    service: Service,
    before: Rollout | undefined,
    next: Rollout,
    nowMs: number,
  ): void {
    const key = `${next.toVersion}/${next.forceUpdateCount}`;
    const known = this.#progress.get(next.id);
    const isSame = known?.key === key && before !== undefined;
    if (isSame && next.state.endsWith("paused") && next.paused?.isManual === true) {
      this.#progress.set(next.id, { ...known, pausedAtMs: known.pausedAtMs ?? nowMs });
      return;
    }
    if (isSame && known.pausedAtMs !== undefined) {
      const { pausedAtMs, ...rest } = known;
      this.#progress.set(next.id, { ...rest, sinceMs: rest.sinceMs + nowMs - pausedAtMs });
      return;
    }
    if (isSame && before.state !== next.state && next.paused?.cause === "no_progress") {
      // A user may roll back to the rollout's target before a later update has started. The rollout then keeps its
      // original policy.
      const policy = specOf(state, service)?.[before.state === "rolling_back" ? "rollback" : "update"];
      const deadlineMs = policy?.progressDeadlineMs ?? 0;
      this.#findings.check(
        "L2 progress deadline",
        nowMs - known.sinceMs >= deadlineMs - ROUNDING_MS,
        () => `${service.name} ends for want of progress after ${nowMs - known.sinceMs} ms of ${deadlineMs}`,
      );
    }
    const isProgress = before?.state !== next.state || before.progress?.done !== next.progress?.done;
    if (!isSame || isProgress) this.#progress.set(next.id, { key, sinceMs: nowMs });
  }
}

function currentRollout(state: State, service: Service): Rollout | undefined {
  const rollout = state.rollout.get(service.id);
  return rollout?.toVersion === service.version && rollout.forceUpdateCount === service.forceUpdateCount
    ? rollout
    : undefined;
}

function specOf(state: State, service: Service) {
  return state.serviceVersion.get(versionKey(service.id, service.version))?.spec;
}

function strategyOf(state: State, service: Service): UpdateStrategy | undefined {
  return specOf(state, service)?.update.strategy;
}

function hashOf(state: State, { serviceId, specVersion }: Pick<Task, "serviceId" | "specVersion">): string | undefined {
  return state.serviceVersion.get(versionKey(serviceId, specVersion))?.templateHash;
}

function isNewTask(state: State, rollout: Rollout, task: Task): boolean {
  const target = { serviceId: task.serviceId, specVersion: rollout.toVersion };
  return task.forceUpdateCount >= rollout.forceUpdateCount && hashOf(state, task) === hashOf(state, target);
}

function newTasksOf(state: State, rollout: Rollout): readonly Task[] {
  return [...state.task.values()].filter(
    (task) =>
      task.serviceId === rollout.id &&
      task.desired === "running" &&
      task.deregistration === undefined &&
      isNewTask(state, rollout, task),
  );
}

/** Whether the task has completed and will not be restarted. */
function isCompleted(state: State, task: Task): boolean {
  const status = state.taskStatus.get(task.id);
  return status?.state === "complete" && status.exhausted;
}
