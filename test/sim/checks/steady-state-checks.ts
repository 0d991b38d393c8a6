// Checks the steady state after all faults have ended. L1: every service that can run has its healthy containers. L2:
// rollouts finish. L3: planning again changes nothing. L5: drained nodes are empty. L6: waiting tasks have a reason.
// S7: no unassigned containers run. S21: the history is bounded.

import { asId, idSourceFrom } from "#core/base/ids.ts";
import { isLost } from "#core/facts/nodes/nodes.ts";
import { isPaused } from "#core/facts/services/rollouts.ts";
import type { DeployedService } from "#core/model/deployment.ts";
import { TASK_HISTORY_LIMIT, VERSION_HISTORY_LIMIT, type Service, type Task } from "#core/model/records.ts";
import { type Rollout } from "#core/model/services/rollout.ts";
import { isJobMode } from "#core/model/services/service-spec.ts";
import { applyChanges, copyState, type State, versionKey } from "#core/model/world.ts";
import { clockJumpChanges } from "#core/plan/clock-jumps.ts";
import { describeStep } from "#core/plan/describe-step.ts";
import { plan } from "#core/plan/plan.ts";
import { RECHECK_MS } from "#core/plan/tasks/lost-edge-tasks.ts";
import { stepToChanges } from "#core/plan/tasks/step.ts";
import { nextRunTime } from "../fakes/calendar.ts";
import type { SimContainer } from "../fakes/machine-engine.ts";
import { alwaysSucceeds } from "../workload/jobs.ts";
import { isWorkingImage } from "../workload/services.ts";
import type { Cluster } from "../world/cluster.ts";
import type { Host } from "../world/host.ts";
import { staleRuleMessages } from "./network-checks.ts";
import { isFinished } from "./slot-facts.ts";
import type { Violation, ViolationRecorder } from "./violation.ts";
import { meetsConstraints, needlessWait } from "./wait-checks.ts";

/** The current version, the previous one, the last stable one, and the two of the service's rollout. */
const NEEDED_VERSIONS = 5;

type UnmetCondition = Omit<Violation, "atMs">;

/** Returns all conditions that are not met yet. The list is empty in steady state. */
export function unmetConditions(cluster: Cluster, findings: ViolationRecorder): readonly UnmetCondition[] {
  const { running, state } = cluster;
  if (running === undefined)
    return findings.exempts("L1 nodes obey old data", isTakenOver(cluster))
      ? []
      : [{ invariant: "L1", sentence: "no coordinator runs" }];
  const hosts = cluster.nodes.filter((host) => isLiveMember(state, host));
  const disconnected = hosts.find((host) => !running.coordinator.isReady(host.id));
  if (disconnected !== undefined)
    return [
      {
        invariant: "L1",
        sentence: `${disconnected.name} is not in contact: ${running.coordinator.statusMessageOf(disconnected.id)}`,
      },
    ];
  countCases(state, findings);
  return [
    ...[...state.service.values()].flatMap((service) => checkService(cluster, service, hosts)),
    ...hosts.flatMap((host) => checkOrphans(state, host)),
    ...hosts.flatMap((host) => checkNodeConditions(state, host)),
    ...checkDrains(state, hosts, running.clock.nowMs()),
    ...staleRuleMessages(hosts).map((sentence) => ({ invariant: "S14", sentence })),
    ...checkPlanIsEmpty(cluster),
    ...checkHistoryLimits(cluster),
    ...hosts.flatMap((host) => checkLimits(state, host, findings)),
  ];
}

function countCases({ service, rollout, node, task }: State, findings: ViolationRecorder): void {
  const tasks = [...task.values()];
  if (service.size > 0) findings.count("L1 steady state");
  if (rollout.values().some(isInProgress)) findings.count("L2 rollouts end");
  if (node.values().some(({ availability }) => availability === "drain")) findings.count("L5 drained node");
  if (tasks.some(({ nodeId }) => nodeId === undefined)) findings.count("L6 waiting task");
  if (tasks.some(({ desired }) => desired === "shutdown")) findings.count("S21 history");
}

/** The real coordinator exits if most nodes refuse it. */
function isTakenOver({ machine, misledNodes }: Cluster): boolean {
  return machine.refused !== undefined && misledNodes.length > 0;
}

/** All faults are over, so every node condition must end. */
function checkNodeConditions(state: State, { id, name }: Host): readonly UnmetCondition[] {
  const names = Object.keys(state.nodeStatus.get(id)?.conditions ?? {});
  return names.map((condition) => ({ invariant: "L1", sentence: `${name} still has the condition ${condition}` }));
}

function isLiveMember(state: State, host: Host): boolean {
  const node = state.node.get(host.id);
  return node !== undefined && node.confirmedDeadAtMs === undefined;
}

// --- L1, L2, L6

function checkService({ state }: Cluster, service: Service, hosts: readonly Host[]): readonly UnmetCondition[] {
  if (isJobMode(service.mode)) return checkJob(state, service);
  const rollout = state.rollout.get(service.id);
  const image = imageOf(state, service);
  if (rollout === undefined || rollout.toVersion !== service.version)
    return [
      { invariant: "L2", sentence: `the rollout of ${service.name} to version ${service.version} has not begun` },
    ];
  const tasks = tasksToRun(state, service.id);
  const waiting = tasks.filter((task) => task.nodeId === undefined);
  if (waiting.some(({ waitsFor }) => waitsFor === "service"))
    return hasUnhealthyDependency(state, hosts, service) || hasLostItsDependency(state, service, rollout)
      ? []
      : [{ invariant: "L6", sentence: `${service.name} waits for what is there: ${waiting[0]?.waitReason}` }];
  const stuck = waiting.flatMap((task) => checkWaitingTask(state, service, task));
  if (stuck.length > 0) return stuck;
  // A task that waits for a node blocks the rollout and the slots after it.
  if (waiting.length > 0 || rollout.state === "paused" || rollout.state === "rollback_paused") return [];
  if (hasUnhealthyDependency(state, hosts, service)) return [];
  if (awaitsPromotion(state, rollout) || hasLostItsDependency(state, service, rollout)) return [];
  // A broken image need not become healthy, but its update must end. A first deploy keeps retrying.
  if (!isWorkingImage(image))
    return isInProgress(rollout) && rollout.fromVersion !== undefined ? [unfinishedRollout(service, rollout)] : [];
  const healthy = tasks.filter((task) => hasHealthyContainer(hosts, task) || isFinished(state, task));
  const { wanted, atMost } = expectedTaskCount(state, service);
  if (healthy.length < wanted || tasks.length > atMost)
    return [
      {
        invariant: "L1",
        sentence: `${service.name} has ${healthy.length} healthy tasks of ${wanted}, and ${tasks.length} are to run`,
      },
    ];
  return isInProgress(rollout) ? [unfinishedRollout(service, rollout)] : [];
}

/**
 * In steady state no job starts automatically. Requested runs must have started, and runs that can finish must have
 * finished.
 */
function checkJob(state: State, service: Service): readonly UnmetCondition[] {
  const job = state.job.get(service.id);
  if ((service.job?.requestedRunCount ?? 0) > (job?.requestedRunCount ?? 0))
    return [{ invariant: "L1", sentence: `a run of ${service.name} was asked for, and does not begin` }];
  const ended = [...state.run.values()].filter((run) => run.serviceId === service.id && run.state !== "running");
  const kept = state.serviceVersion.get(versionKey(service.id, service.version))?.spec.job?.keptRuns ?? 0;
  if (ended.length > 2 * kept)
    return [{ invariant: "S21", sentence: `${ended.length} runs of ${service.name} are kept, and ${kept} may` }];
  return [...state.run.values()].flatMap((run) => {
    if (run.serviceId !== service.id || run.state !== "running") return [];
    const spec = state.serviceVersion.get(versionKey(service.id, run.specVersion))?.spec;
    const tasks = [...state.task.values()].filter((task) => task.serviceId === service.id && task.run === run.number);
    const waiting = tasks.filter((task) => task.desired === "running" && task.nodeId === undefined);
    const stuck = waiting.flatMap((task) => checkWaitingTask(state, service, task));
    const isLimited = (spec?.job?.timeoutMs ?? 0) > 0;
    const mayWait = waiting.length > 0 && !isLimited;
    if (stuck.length > 0 || mayWait) return stuck;
    const isToEnd = isLimited || alwaysSucceeds(spec?.template.container.image ?? "");
    return isToEnd ? [{ invariant: "L2", sentence: `run ${run.number} of ${service.name} has not ended` }] : [];
  });
}

/**
 * Whether a dependency of the service has no healthy task. The dependency's own check decides whether that is
 * acceptable.
 */
function hasUnhealthyDependency(state: State, hosts: readonly Host[], service: Service): boolean {
  const spec = state.serviceVersion.get(versionKey(service.id, service.version))?.spec;
  const isMissing = (name: string): boolean => {
    const other = [...state.service.values()].find((one) => one.name === name);
    if (other === undefined || (other.mode.kind === "replicated" && other.mode.replicas === 0)) return false;
    const tasks = [...state.task.values()].filter(
      (task) =>
        task.serviceId === other.id &&
        task.specVersion === other.version &&
        task.forceUpdateCount >= other.forceUpdateCount,
    );
    return !tasks.some((task) => hasHealthyContainer(hosts, task));
  };
  return (spec?.dependsOn ?? []).some(({ service: name }) => isMissing(name));
}

/** An update does not begin if a dependency that was deployed together with it has gone back. */
function hasLostItsDependency(state: State, { id, version, isRollback }: Service, { isBlocked }: Rollout): boolean {
  if (isBlocked !== true || isRollback) return false;
  const { dependsOn = [] } = state.serviceVersion.get(versionKey(id, version))?.spec ?? {};
  const hasGoneBack = (entry: DeployedService): boolean => {
    const other = state.service.get(entry.id);
    const isNeeded = dependsOn.some(({ service, required }) => service === entry.name && required);
    return isNeeded && entry.isChanged === true && other?.isRollback === true && other.version !== entry.version;
  };
  return state.deployment
    .values()
    .some(
      ({ services }) =>
        services.some((one) => one.id === id && one.version === version && one.isChanged) && services.some(hasGoneBack),
    );
}

/** Reports a task that waits without a reason, or although a node has room for it. */
function checkWaitingTask(state: State, service: Service, task: Task): readonly UnmetCondition[] {
  const reason = task.waitReason ?? "";
  if (reason === "")
    return [{ invariant: "L6", sentence: `a task of ${service.name} has no node and does not say why` }];
  const sentence = needlessWait(state, task, () => true);
  return sentence === undefined ? [] : [{ invariant: "L6", sentence }];
}

function isInProgress({ state }: Rollout): boolean {
  return ["trial", "switched", "updating", "rolling_back", "watching"].includes(state);
}

/** Whether all new tasks of the rollout are healthy and it waits for a manual promotion. */
function awaitsPromotion(state: State, { id, toVersion, healthySinceMs, ...rollout }: Rollout): boolean {
  const strategy = state.serviceVersion.get(versionKey(id, toVersion))?.spec.update.strategy;
  const isUntilPromoted = strategy !== undefined && strategy.holdMs === undefined;
  return rollout.state === "trial" && healthySinceMs !== undefined && isUntilPromoted;
}

function unfinishedRollout({ name }: Service, rollout: Rollout): UnmetCondition {
  return { invariant: "L2", sentence: `the rollout of ${name} has not ended: ${rollout.state}: ${rollout.message}` };
}

function imageOf(state: State, service: Service): string {
  return state.serviceVersion.get(versionKey(service.id, service.version))?.spec.template.container.image ?? "";
}

/** Returns the minimum and maximum number of tasks. A paused node keeps its existing task of a global service. */
function expectedTaskCount(state: State, service: Service): { readonly wanted: number; readonly atMost: number } {
  if (service.mode.kind === "replicated") return { wanted: service.mode.replicas, atMost: service.mode.replicas };
  const template = state.serviceVersion.get(versionKey(service.id, service.version))?.spec.template;
  const nodes = [...state.node.values()].filter(
    (node) => node.confirmedDeadAtMs === undefined && template !== undefined && meetsConstraints(node, template),
  );
  const wanted = nodes.filter((node) => node.availability === "active").length;
  return { wanted, atMost: wanted + nodes.filter((node) => node.availability === "pause").length };
}

function hasHealthyContainer(hosts: readonly Host[], task: Task): boolean {
  const host = hosts.find((one) => one.id === task.nodeId);
  return (
    host?.engine.running.some(
      (container) => container.labels["davit.task"] === task.id && host.engine.probe(container.id).ok,
    ) === true
  );
}

// --- S7

function checkOrphans(state: State, host: Host): readonly UnmetCondition[] {
  const isAssigned = (container: SimContainer): boolean => {
    const task = state.task.get(container.labels["davit.task"] ?? "");
    return task !== undefined && task.nodeId === host.id && task.desired === "running";
  };
  return host.engine.running
    .filter((container) => container.request !== undefined && !isAssigned(container))
    .map((container) => ({
      invariant: "S7",
      sentence: `${container.name} runs on ${host.name}, and nobody wants it there`,
    }));
}

/** Each running container must have the limits of its task's version, unless the rollout cannot go on. */
function checkLimits(state: State, host: Host, findings: ViolationRecorder): readonly UnmetCondition[] {
  return host.engine.running.flatMap((container) => {
    const task = state.task.get(container.labels["davit.task"] ?? "");
    const rollout = task === undefined ? undefined : state.rollout.get(task.serviceId);
    if (task === undefined || rollout === undefined || isPaused(rollout)) return [];
    const needsReplacement = state.taskStatus.get(task.id)?.unresizedTo === task.specVersion;
    const isBlocked = needsReplacement && tasksToRun(state, task.serviceId).some(({ nodeId }) => nodeId === undefined);
    if (findings.exempts("L2 replacement blocked", isBlocked)) return [];
    const version = state.serviceVersion.get(versionKey(task.serviceId, task.specVersion));
    const has = JSON.stringify(container.request?.task.resources.limits);
    if (has === JSON.stringify(version?.spec.template.resources.limits)) return [];
    return [
      { invariant: "L2", sentence: `${container.name} has limits ${has}, not those of version ${task.specVersion}` },
    ];
  });
}

function tasksToRun(state: State, serviceId: string): readonly Task[] {
  return [...state.task.values()].filter((task) => task.serviceId === serviceId && task.desired === "running");
}

// --- L5

/** Reports containers on draining nodes. Some may stay (see `mayStay`), but none after the drain's deadline. */
function checkDrains(state: State, hosts: readonly Host[], nowMs: number): readonly UnmetCondition[] {
  const draining = hosts.filter((host) => state.node.get(host.id)?.availability === "drain");
  return draining.flatMap((host) =>
    host.engine.running
      .filter(
        (container) =>
          container.request !== undefined &&
          (isPastDrainDeadline(state, host, nowMs) || !mayStay(state, host, container)),
      )
      .map((container) => ({
        invariant: "L5",
        sentence: `${host.name} is draining, and ${container.name} runs there`,
      })),
  );
}

/** A task of a global job stays on its node until it finishes or times out. */
function isOfGlobalJob(state: State, container: SimContainer): boolean {
  return state.service.get(container.labels["davit.service.id"] ?? "")?.mode.kind === "global-job";
}

function isPastDrainDeadline(state: State, host: Host, nowMs: number): boolean {
  return (state.node.get(host.id)?.drainUntilMs ?? Number.POSITIVE_INFINITY) < nowMs;
}

/** Whether a container may stay on a draining node. With a deadline, tasks that fit nowhere else stay until then. */
function mayStay(state: State, host: Host, container: SimContainer): boolean {
  return (
    state.node.get(host.id)?.drainUntilMs !== undefined ||
    hasBadSuccessor(state, container) ||
    isOfGlobalJob(state, container)
  );
}

/** Whether the task's replacement, in an update or a rollback, has a broken image. The working task then stays. */
function hasBadSuccessor(state: State, container: SimContainer): boolean {
  const task = state.task.get(asId(container.labels["davit.task"] ?? ""));
  const version = task === undefined ? undefined : state.service.get(task.serviceId)?.version;
  const successor = [...state.task.values()].find(
    (one) =>
      one.desired === "running" &&
      (one.replaces === container.labels["davit.task"] ||
        (one.serviceId === task?.serviceId && one.slot === task.slot && one.specVersion === version)),
  );
  if (successor === undefined || successor.id === task?.id) return false;
  const spec = state.serviceVersion.get(versionKey(successor.serviceId, successor.specVersion))?.spec;
  return !isWorkingImage(spec?.template.container.image ?? "");
}

// --- L3

/** Reports steps that a full plan contains but the coordinator's incremental planner missed. */
export function missedPlanSteps(cluster: Cluster, findings: ViolationRecorder): readonly UnmetCondition[] {
  if (findings.exempts("L3 coordinator busy", cluster.running?.coordinator.isIdle !== true)) return [];
  if (findings.exempts("L3 paused in a clock step", isPausedInClockStep(cluster))) return [];
  if (findings.exempts("L3 heartbeat of an edge node", hasUnplannedHeartbeat(cluster))) return [];
  findings.count("L3 full plan");
  return checkPlanIsEmpty(cluster);
}

/** A heartbeat may let an edge node take the tasks of a lost one. The planner looks for that only at intervals. */
function hasUnplannedHeartbeat({ running }: Cluster): boolean {
  if (running === undefined) return false;
  const world = running.coordinator.worldOf(running.queue.state);
  const ids = [...world.state.node.values()].flatMap(({ id, edge }) => (edge === undefined ? [] : id));
  return ids.some((id) => isLost(world, id)) && ids.some((id) => world.unresponsiveMs(id) <= RECHECK_MS);
}

/**
 * Whether the wall clock was stepped and the coordinator cannot notice it, because its process is paused. `isIdle` then
 * compares times from before and after the step, and can be true although the planner's timer is due.
 */
function isPausedInClockStep({ running, simulation }: Cluster): boolean {
  if (running === undefined || running.lifetime.pausedUntilMs <= simulation.nowMs) return false;
  const { queue, clock } = running;
  return (
    clockJumpChanges(queue.state, { bootId: clock.bootId(), wallMs: clock.nowMs(), bootMs: clock.bootMs() }).length > 0
  );
}

function checkPlanIsEmpty({ running }: Cluster): readonly UnmetCondition[] {
  if (running === undefined) return [];
  const { coordinator, queue, clock } = running;
  // the coordinator moves stored times with a stepped wall clock before it plans
  const state = copyState(queue.state);
  applyChanges(
    state,
    clockJumpChanges(state, { bootId: clock.bootId(), wallMs: clock.nowMs(), bootMs: clock.bootMs() }),
  );
  const { steps } = plan(coordinator.worldOf(state), clock.nowMs(), idSourceFrom("again"), nextRunTime);
  const [first] = steps.filter((step) => stepToChanges(step, state).length > 0);
  return first === undefined
    ? []
    : [{ invariant: "L3", sentence: `planning again would ${describeStep(first, state)}` }];
}

// --- S21

function checkHistoryLimits({ state }: Cluster): readonly UnmetCondition[] {
  const found: UnmetCondition[] = [];
  const report = (what: string): void => void found.push({ invariant: "S21", sentence: what });
  for (const service of state.service.values()) {
    const tasks = [...state.task.values()].filter((task) => task.serviceId === service.id);
    const ended = Map.groupBy(
      tasks.filter((task) => task.desired === "shutdown"),
      // A job keeps the tasks of all runs in its history.
      (task) =>
        `${task.slot === 0 ? (task.boundNodeId ?? "") : task.slot}${task.run === undefined ? "" : ` of run ${task.run}`}`,
    );
    for (const [slot, those] of ended)
      if (those.length > TASK_HISTORY_LIMIT)
        report(`slot ${slot} of ${service.name} keeps ${those.length} ended tasks`);
    const versions = [...state.serviceVersion.values()].filter((version) => version.serviceId === service.id).length;
    // Each slot keeps its last tasks, and each of them may have a different version.
    const named = new Set(tasks.map((task) => task.specVersion)).size;
    if (versions > VERSION_HISTORY_LIMIT + NEEDED_VERSIONS + named)
      report(`${versions} versions of ${service.name} are kept`);
  }
  for (const task of state.task.values())
    if (!state.service.has(task.serviceId)) report(`task ${task.id} of a removed service is kept`);
  return found;
}
