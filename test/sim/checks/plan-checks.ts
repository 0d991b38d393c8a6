// Checks the planner's decisions by replaying each change on a copy of the state. S8: an update does not stop healthy
// tasks when too few would remain. S9: it respects the parallelism. S11: a failed version starts no tasks, and davit's
// rollback is not rolled back. S12, S13: no task is placed where it does not fit or is not allowed.

import { asId, type NodeId } from "#core/base/ids.ts";
import type { Change, Service, Task } from "#core/model/records.ts";
import type { Rollout } from "#core/model/services/rollout.ts";
import type { UpdatePolicy } from "#core/model/services/update-policy.ts";
import { applyChange, copyState, type MutableState, type State, versionKey } from "#core/model/world.ts";
import type { Commit } from "#ports/store.ts";
import { predecessorOnSameNode, reservedCpus } from "#test/fakes/preparation.ts";
import type { RunningCoordinator, CoordinatorMachine } from "../world/coordinator-machine.ts";
import { BaseObserver } from "../world/simulation.ts";
import { EngineDelayCheck } from "./engine-delay-check.ts";
import { isEdgeNodeOffline, isEngineDown, isNodeGone, isOutOfAllRoutes, isTaskGone } from "./node-gone.ts";
import { ParallelismChecks } from "./parallelism-checks.ts";
import { hasHandedOver, type HostContainers, isFinished, nameOf, type Slot, slotOf, specOf } from "./slot-facts.ts";
import { TrialChecks } from "./trial-checks.ts";
import { UserRollbacks } from "./user-rollbacks.ts";
import type { ViolationRecorder } from "./violation.ts";
import { meetsConstraints } from "./wait-checks.ts";

const ENDED: ReadonlySet<string> = new Set(["shutdown", "remove", "complete", "failed", "rejected"]);
/** The longest time that the coordinator waits for nodes to acknowledge new routes. */
const DEREGISTRATION_TIMEOUT_MS = 10_000;
/** Tolerance for rounding: a wall clock step is detected by comparing two clocks with millisecond resolution. */
const ROUNDING_MS = 5;

export class PlanChecks extends BaseObserver {
  readonly #findings: ViolationRecorder;
  readonly #hosts: readonly HostContainers[];
  readonly #members: readonly CoordinatorMachine[];
  #state: MutableState | undefined;
  #coordinating: RunningCoordinator | undefined;
  /** The failed rollouts, as `<service>/<version>/<force>`. An entry remains until a user changes the service. */
  readonly #failed = new Set<string>();
  readonly #rollbacks = new UserRollbacks();
  readonly #trials: TrialChecks;
  readonly #engineDelay: EngineDelayCheck;
  readonly #parallelism: ParallelismChecks;
  readonly #withdrawnMs = new Map<string, number>();

  /** `members` are the coordinators to check. Other machines start from old data and make no decisions. */
  constructor(findings: ViolationRecorder, hosts: readonly HostContainers[], members: readonly CoordinatorMachine[]) {
    super();
    this.#findings = findings;
    this.#hosts = hosts;
    this.#members = members;
    this.#trials = new TrialChecks(findings);
    this.#engineDelay = new EngineDelayCheck(findings);
    this.#parallelism = new ParallelismChecks(findings, {
      policyOf: (state, service) => this.#policyOf(state, service),
      slotsOf: (state, service) => this.#slotsOf(state, service),
      isHealthy: (state, task) => this.#isHealthy(state, task),
      isGone: (state, task) => isTaskGone(this.#coordinating, state, task),
    });
  }

  override coordinatorStarted(coordinating: RunningCoordinator): void {
    if (!this.#members.includes(coordinating.machine)) return;
    this.#state = copyState(coordinating.queue.state);
    this.#coordinating = coordinating;
    this.#trials.restart();
    this.#rollbacks.forgetUnsaved(this.#state);
    for (const key of this.#failed) if (!hasFailedDurably(coordinating.queue.state, key)) this.#failed.delete(key);
  }

  override commitCounted(coordinating: RunningCoordinator): void {
    if (this.#members.includes(coordinating.machine)) this.#trials.markDurable();
  }

  override commitSubmitted(coordinating: RunningCoordinator, commit: Commit): void {
    const state = this.#state;
    if (state === undefined || coordinating !== this.#coordinating) return;
    const touched = new Set<NodeId>();
    this.#parallelism.commitStarts();
    for (const change of commit.changes) {
      this.#check(state, change);
      applyChange(state, change);
      if (change.op === "put" && change.kind === "task" && change.record.nodeId !== undefined)
        touched.add(change.record.nodeId);
    }
    for (const id of touched) this.#checkCapacity(state, id);
  }

  #check(state: MutableState, change: Change): void {
    if (change.op === "delete") return;
    switch (change.kind) {
      case "task": {
        const before = state.task.get(change.record.id);
        this.#checkTaskChange(state, before, change.record);
        this.#trials.task(state, before, change.record);
        return;
      }
      case "service":
        return this.#checkServiceChange(state, state.service.get(change.record.id), change.record);
      case "rollout":
        this.#trials.rollout(state, change.record, {
          nowMs: this.#nowMs,
          isHealthy: (task) => this.#isHealthy(state, task),
          isLost: (task) =>
            task.boundNodeId === undefined
              ? isTaskGone(this.#coordinating, state, task)
              : this.#isSkipped(state, task.boundNodeId),
        });
        return this.#checkRolloutChange(state, change.record);
      case "taskStatus":
        return this.#trials.status(change.record, this.#nowMs);
      case "nodeStatus":
        this.#engineDelay.nodeStatus(state, change.record, this.#nowMs);
        return this.#trials.nodeStatus(change.record, this.#nowMs);
      default:
    }
  }

  /** The coordinator's time without wall clock steps, which do not count as elapsed time. */
  get #nowMs(): number {
    return this.#coordinating?.machine.clock.steadyMs() ?? 0;
  }

  #checkTaskChange(state: MutableState, before: Task | undefined, task: Task): void {
    if (before === undefined) {
      this.#checkVersionNotFailed(state, task);
      this.#parallelism.created(state, task);
      this.#engineDelay.created(state, task, this.#nowMs);
    }
    if (task.nodeId !== undefined && before?.nodeId === undefined) this.#checkPlacement(state, task, task.nodeId);
    const isWithdrawn = task.deregistration !== undefined && before?.deregistration === undefined;
    const isStopped =
      task.desired !== "running" && before?.desired === "running" && before.deregistration === undefined;
    if (before?.desired === "running" && task.desired === "shutdown") this.#checkDeregistered(state, before, task);
    if (isWithdrawn) this.#withdrawnMs.set(task.id, this.#nowMs);
    if (before !== undefined && (isWithdrawn || isStopped)) {
      this.#checkEnoughHealthy(state, before, task);
      this.#parallelism.stopped(state, task);
    }
    if (before?.isPrepareOnly === true && task.isPrepareOnly !== true) this.#checkPredecessorStopped(state, task);
  }

  // --- S15

  /**
   * A planned stop must follow the task's deregistration, once all connected nodes have acknowledged it or the timeout
   * has passed.
   */
  #checkDeregistered(state: MutableState, before: Task, task: Task): void {
    const status = state.taskStatus.get(task.id);
    const hasEnded = status === undefined || status.exhausted || ENDED.has(status.state);
    if (before.nodeId === undefined || hasEnded || isTaskGone(this.#coordinating, state, before)) return;
    // A task that never started was never in the routes, and the last serving task stays in them.
    const wasNeverStarted = before.isPrepareOnly === true && before.startsAfter === undefined;
    if (
      wasNeverStarted ||
      (task.isLastServing === true &&
        this.#findings.exempts("S15 last serving task", this.#isOnlyServingTask(state, task)))
    )
      return;
    if (before.deregistration === undefined)
      return this.#findings.report(
        "S15",
        `${nameOf(state, task)} is stopped (${task.desiredReason}) and was in the routes`,
      );
    const isKnown = isOutOfAllRoutes(this.#coordinating, state, before);
    const waitedMs = this.#nowMs - (this.#withdrawnMs.get(task.id) ?? 0);
    this.#findings.check(
      "S15 wait for the routes",
      isKnown || waitedMs >= DEREGISTRATION_TIMEOUT_MS - ROUNDING_MS,
      () => `${nameOf(state, task)} is stopped ${waitedMs} ms after its withdrawal, and not every node knows of it`,
    );
  }

  #isOnlyServingTask(state: MutableState, task: Task): boolean {
    return ![...state.task.values()].some(
      (other) =>
        other.serviceId === task.serviceId &&
        other.id !== task.id &&
        other.desired === "running" &&
        other.deregistration === undefined &&
        other.weight > 0 &&
        this.#isHealthy(state, other),
    );
  }

  // --- S13

  #checkPlacement(state: MutableState, task: Task, id: NodeId): void {
    const node = state.node.get(id);
    const name = nameOf(state, task);
    const isOpen = node?.availability === "active" && node.confirmedDeadAtMs === undefined;
    this.#findings.check(
      "S13 active node",
      isOpen,
      () => `${name} is placed on ${node?.name ?? id}, which is ${node?.availability ?? "gone"}`,
    );
    this.#findings.check(
      "S13 working engine",
      !isEngineDown(state, id),
      () => `${name} is placed on ${node?.name}, whose engine is down`,
    );
    const spec = specOf(state, task);
    if (node === undefined || spec === undefined) return;
    this.#findings.check(
      "S13 constraints",
      meetsConstraints(node, spec.template),
      () => `${name} is placed on ${node.name} against its constraints`,
    );
  }

  // --- S12

  #checkCapacity(state: MutableState, id: NodeId): void {
    const node = state.node.get(id);
    const status = state.nodeStatus.get(id);
    if (node === undefined || status === undefined) return;
    const tasks = [...state.task.values()].filter(
      (task) =>
        task.nodeId === id &&
        !hasEndedForGood(state, task) &&
        !this.#findings.exempts("S12 resources handed over", hasHandedOver(state, task, this.#hosts)),
    );
    const cpus = tasks.reduce((sum, task) => sum + reservedCpus(state, task), 0);
    this.#findings.check(
      "S12 CPUs",
      cpus <= status.resources.cpus + 1e-6,
      () => `${cpus} CPUs are reserved on ${node.name}`,
    );
    const ports = tasks
      .filter((task) => predecessorOnSameNode(state, task) === undefined)
      .flatMap((task) => task.hostPorts.map((port) => `${port.published}/${port.protocol}`));
    this.#findings.check(
      "S12 ports",
      new Set(ports).size === ports.length,
      () => `a host port of ${node.name} is given twice: ${ports.join()}`,
    );
    const addresses = [...state.task.values()].flatMap((task) =>
      task.nodeId === id && (task.desired === "running" || !hasEndedForGood(state, task)) ? task.address : [],
    );
    this.#findings.check(
      "S12 addresses",
      new Set(addresses).size === addresses.length,
      () => `an address of ${node.name} is given twice`,
    );
  }

  // --- S8

  #policyOf(state: MutableState, service: Service): UpdatePolicy | undefined {
    const spec = state.serviceVersion.get(versionKey(service.id, service.version))?.spec;
    const policy = state.rollout.get(service.id)?.state === "rolling_back" ? spec?.rollback : spec?.update;
    if (policy?.parallelismPercent === undefined) return policy;
    const slots = this.#slotCount(state, service);
    return { ...policy, parallelism: Math.max(1, Math.floor((slots * policy.parallelismPercent) / 100)) };
  }

  /**
   * Returns the number of slots that a percentage refers to: all reachable slots, including those that wait for their
   * next task.
   */
  #slotCount(state: MutableState, { id, mode }: Service): number {
    if (mode.kind === "replicated") return mode.replicas;
    const tasks = [...state.task.values()].filter((task) => task.serviceId === id && task.desired !== "remove");
    const nodes = new Set(tasks.flatMap((task) => task.boundNodeId ?? task.nodeId ?? []));
    return [...nodes].filter((node) => !this.#isSkipped(state, node)).length;
  }

  /** Groups the service's tasks by slot. Offline edge nodes are left out, and for a global service all nodes that are down. */
  #slotsOf(state: MutableState, service: Service): readonly Slot[] {
    const tasks = [...state.task.values()].filter((task) => task.serviceId === service.id);
    if (service.mode.kind === "replicated") {
      const { replicas } = service.mode;
      const slots = Array.from({ length: replicas }, (_, at) => slotOf(tasks.filter((task) => task.slot === at + 1)));
      return slots.filter((slot) => !this.#isOnOfflineEdgeNodes(state, slot));
    }
    const groups = Map.groupBy(tasks, (task) => task.boundNodeId ?? task.nodeId);
    return [...groups].flatMap(([id, those]) => {
      const slot = slotOf(those);
      return id === undefined || slot.live.length === 0 || this.#isSkipped(state, id) ? [] : [slot];
    });
  }

  #isOnOfflineEdgeNodes(state: MutableState, { live }: Slot): boolean {
    const nodeIds = live.flatMap(({ nodeId }) => nodeId ?? []);
    return nodeIds.length > 0 && nodeIds.every((id) => isEdgeNodeOffline(this.#coordinating, state, id));
  }

  /** Whether a rollout of a global service skips this node. */
  #isSkipped(state: MutableState, id: NodeId): boolean {
    return (
      isNodeGone(this.#coordinating, state, id) ||
      isEngineDown(state, id) ||
      isEdgeNodeOffline(this.#coordinating, state, id)
    );
  }

  #isHealthy(state: MutableState, task: Task): boolean {
    const status = state.taskStatus.get(task.id);
    return (
      status?.state === "running" &&
      status.healthy === true &&
      task.nodeId !== undefined &&
      !isNodeGone(this.#coordinating, state, task.nodeId)
    );
  }

  #checkEnoughHealthy(state: MutableState, before: Task, task: Task): void {
    const service = state.service.get(task.serviceId);
    if (service === undefined || task.stopCause !== "update") return;
    const policy = this.#policyOf(state, service);
    if (policy === undefined || policy.parallelism === 0 || !this.#isHealthy(state, before)) return;
    const slots = this.#slotsOf(state, service);
    const isServed = ({ live }: Slot, without?: Task): boolean =>
      live.some((other) => other.id !== without?.id && (this.#isHealthy(state, other) || isFinished(state, other)));
    const left = slots.filter((slot) => isServed(slot, task)).length;
    const had = slots.filter((slot) => isServed(slot)).length;
    // Failures that the policy tolerates count as healthy. Otherwise the update could not continue.
    const failed = state.rollout.get(service.id)?.failedTaskIds ?? [];
    const isTolerated = ({ live, last }: Slot): boolean =>
      (live.length > 0 ? live : last).some((one) => failed.includes(one.id));
    const borne = slots.filter((slot) => !isServed(slot) && isTolerated(slot)).length;
    this.#findings.check(
      "S8 update",
      left >= had || left + borne >= slots.length - policy.parallelism,
      () => `${nameOf(state, task)} is stopped for an update, and ${left} of ${slots.length} slots stay healthy`,
    );
  }

  /** S12: a prepared task starts only after the task that it replaces has stopped, according to its node. */
  #checkPredecessorStopped(state: MutableState, task: Task): void {
    const before = state.task.get(task.replaces ?? "");
    const hasStopped =
      before?.nodeId === undefined || hasEndedForGood(state, before) || isTaskGone(this.#coordinating, state, before);
    this.#findings.check(
      "S12 predecessor",
      hasStopped,
      () => `${nameOf(state, task)} starts beside the task that it replaces`,
    );
  }

  // --- S11

  #checkVersionNotFailed(state: MutableState, task: Task): void {
    const key = `${task.serviceId}/${task.specVersion}/${task.forceUpdateCount}`;
    this.#findings.check(
      "S11 failed version",
      !this.#failed.has(key) || state.rollout.get(task.serviceId)?.isDataNewer === true,
      () => `${nameOf(state, task)} is made of version ${task.specVersion}, which failed`,
    );
    const current = versionKey(task.serviceId, state.service.get(task.serviceId)?.version ?? 0);
    const own = versionKey(task.serviceId, task.specVersion);
    // The user may have deployed the same template again, under a new number.
    const isDeployedAgain =
      own !== current &&
      state.serviceVersion.get(own)?.templateHash === state.serviceVersion.get(current)?.templateHash;
    this.#findings.check(
      "S11 rejected version",
      isDeployedAgain || !this.#rollbacks.hasRejected(task.serviceId, task.specVersion),
      () => `${nameOf(state, task)} is made of version ${task.specVersion}, which the user rejected`,
    );
  }

  #checkServiceChange(state: MutableState, before: Service | undefined, service: Service): void {
    const isByItself = service.isAutoRollback === true && service.version !== before?.version;
    if (!isByItself || before === undefined) {
      this.#rollbacks.noteCommand(before ?? { version: newestVersionOf(state, service) }, service);
      // A new version may get the number of one that was dropped with its removed service.
      const isChosen = service.isRollback ? before === undefined : service.version !== before?.version;
      if (isChosen) this.#rollbacks.noteChoice(service);
      for (const key of this.#failed) if (key.startsWith(`${service.id}/`)) this.#failed.delete(key);
      return;
    }
    // A user's rollback that fails may return to the version that it has replaced, and to no other.
    const isReturn = before.isRollback && !before.isAutoRollback && service.version === before.previousVersion;
    this.#findings.check(
      "S11 one rollback",
      !before.isRollback || isReturn,
      () => `a rollback of ${service.name} is rolled back`,
    );
    this.#failed.add(`${service.id}/${before.version}/${before.forceUpdateCount}`);
    if (isReturn) return this.#rollbacks.noteChoice(service);
    this.#findings.check(
      "S11 rejected target",
      !this.#rollbacks.hasRejected(service.id, service.version),
      () => `${service.name} goes back to version ${service.version}, which the user rejected`,
    );
    const stable = [...state.serviceVersion.values()].filter(
      (version) =>
        version.serviceId === service.id && version.stable && !this.#rollbacks.hasRejected(service.id, version.version),
    );
    const newest = Math.max(0, ...stable.map((version) => version.version));
    this.#findings.check(
      "S11 stable target",
      this.#findings.exempts("S11 no stable version", newest === 0) ||
        service.version === newest ||
        this.#findings.exempts("S11 previous version was serving", wasServing(state, before, service.version)),
      () => `${service.name} goes back to version ${service.version}; the last stable one is ${newest}`,
    );
  }

  /** Tracks failed rollouts. Resuming a rollout clears its failure. */
  #checkRolloutChange(state: MutableState, rollout: Rollout): void {
    this.#checkFailureRatio(state, rollout);
    const key = `${rollout.id}/${rollout.toVersion}/${rollout.forceUpdateCount}`;
    const before = state.rollout.get(rollout.id);
    const wasPaused = before?.state === "paused";
    // A rollout is saved again when a clock step shifts its timestamps.
    const isSame = wasPaused && before.toVersion === rollout.toVersion && before.paused?.isManual !== true;
    const isHalted = rollout.state === "paused" && rollout.paused?.isManual !== true;
    if (isHalted && !isSame && rollout.fromVersion !== rollout.toVersion) this.#failed.add(key);
    else if (wasPaused && rollout.state !== "paused") this.#failed.delete(key);
  }

  /** Checks that a rollout continues only while its failures are within the policy's limit. */
  #checkFailureRatio(state: MutableState, rollout: Rollout): void {
    const service = state.service.get(rollout.id);
    const before = state.rollout.get(rollout.id);
    const isSame = before?.toVersion === rollout.toVersion && before.state === rollout.state;
    const isMore = rollout.failedTaskIds.length > (before?.failedTaskIds.length ?? 0);
    if (service?.mode.kind !== "replicated" || service.version !== rollout.toVersion || !isSame || !isMore) return;
    const policy = this.#policyOf(state, service);
    if (policy === undefined || policy.failureAction === "continue" || rollout.fromVersion === undefined) return;
    const counting = rollout.failedTaskIds.length - (rollout.ignoredFailures ?? 0);
    this.#findings.check(
      "S11 failure ratio",
      counting <= policy.maxFailureRatio * service.mode.replicas,
      () =>
        `the rollout of ${service.name} goes on with ${counting} failed tasks, and ${policy.maxFailureRatio} of them may fail`,
    );
  }
}

/** Without a `failure_action`, a version that was replaced within its monitor period counts as good. */
function wasServing(state: State, failed: Service, version: number): boolean {
  const rollout = state.rollout.get(failed.id);
  const { automatic = [] } = state.serviceVersion.get(versionKey(failed.id, failed.version))?.spec ?? {};
  return automatic.includes("failureAction") && rollout?.fromVersion === version && rollout.wasHealthy === true;
}

/** A removed service that returns leaves its newest stored version. */
function newestVersionOf(state: State, { id, version }: Service): number {
  return Math.max(
    version,
    ...state.serviceVersion.values().flatMap((one) => (one.serviceId === id ? [one.version] : [])),
  );
}

/** Whether the failure is in the store. A coordinator may have crashed before saving it. */
function hasFailedDurably(state: State, key: string): boolean {
  const service = state.service.get(asId<"service">(key.slice(0, key.indexOf("/"))));
  if (service === undefined || `${service.id}/${service.version}/${service.forceUpdateCount}` !== key) return true;
  const rollout = state.rollout.get(service.id);
  return rollout?.state === "paused" && rollout.paused?.isManual !== true;
}

/** Whether the task has ended for good. A completed task may still be desired, but it holds no resources. */
function hasEndedForGood(state: MutableState, task: Task): boolean {
  const status = state.taskStatus.get(task.id);
  if (status === undefined) return false;
  const isFinal = status.state === "shutdown" || status.state === "remove" || status.exhausted;
  return ENDED.has(status.state) && isFinal;
}
