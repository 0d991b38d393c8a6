// Plans one task: updates its run record (its stored status) from the state of its containers, and returns its next
// operation. Each run of the task's container is an attempt. While an operation for the task is in progress, nothing
// else is planned, except a stop if the task's lease (its time-limited right to run) expires. Has no side effects.

import type { TaskId } from "#core/base/ids.ts";
import { optionalField } from "#core/base/optional-field.ts";
import { QUOTE_OUTPUT } from "#core/facts/services/quoted-output.ts";
import type { TaskAssignment } from "#core/model/assignments.ts";
import type { Endpoint } from "#core/model/network/routes.ts";
import type { TaskStatus } from "#core/model/records.ts";
import type { ContainerSpec } from "#core/model/services/service-spec.ts";
import { MAX_EXPECTED_PAUSE_MS } from "#core/protocol/moment-calls.ts";
import {
  awaitsRestart,
  currentContainer,
  isCurrentContainer,
  mayBeStarting,
  withRestartDone,
} from "./base/restarted-container.ts";
import { isMainShuttingDown, lostNetworkReason, withMainStart } from "./base/shared-network.ts";
import { advanceRun, markUnhealthy, endAttempt, isFinalState, withDataCheck } from "./base/transitions.ts";
import {
  isUp,
  type Operation,
  type PlanInput,
  type PortTarget,
  type ProbeTarget,
  type RouteTarget,
  type ObservedContainer,
  type TaskRun,
  taskResourceKey,
} from "./base/types.ts";
import { endAttemptOnExit } from "./container-exit.ts";
import { containerRequest, HOSTNAME_LABEL } from "./container-request.ts";
import { nextDataLookMs } from "./data-wait.ts";
import { dependencyWaitOf, lacksDependency } from "./dependencies.ts";
import { planIgnoredSignal } from "./ignored-signal.ts";
import { otherWriterReason, withImageVolumes } from "./image-volumes.ts";
import { initialRun } from "./initial-run.ts";
import {
  beginNextAttempt,
  containerToRemove,
  earlierContainers,
  withUnusedAttemptNumber,
  withUsableContainer,
} from "./next-container.ts";
import { planDrain } from "./plan-drain.ts";
import { holdWaitReason } from "./plan-hold.ts";
import { leaseWaitReason, clearLeaseExpiryIfRenewed, leaseExpiresAtMs, planLeaseExpiryStops } from "./plan-lease.ts";
import { withoutOutage } from "./plan-outage.ts";
import { planPrepare } from "./plan-prepare.ts";
import { planFrontRequests } from "./readiness/front-answers.ts";
import { probeOf, evaluateHealth, withCheckResult } from "./readiness/health.ts";
import { watchFailingStart } from "./readiness/hung-start.ts";
import { withAdoptedCheck } from "./readiness/image-check.ts";
import { planReadiness } from "./readiness/plan-readiness.ts";
import { planRouteRequest } from "./readiness/route-answer.ts";
import { beginPreparing } from "./reasons.ts";
import { planResize } from "./resize.ts";
import { mayStartNow } from "./start-order.ts";
import {
  readExitInfoOperation,
  postStartOperation,
  removeOperation,
  startOperation,
  stopOperation,
  urgentStopOperation,
} from "./task-operations.ts";

export type TaskPlan = {
  readonly run?: TaskRun;
  readonly operations: readonly Operation[];
  readonly probe?: ProbeTarget;
  readonly portTarget?: PortTarget;
  readonly routeTarget?: RouteTarget;
  readonly frontTargets?: readonly RouteTarget[];
  readonly wakeAtMs?: number;
  /** True if the task matches its assignment, or has reported why it cannot. */
  readonly isConverged: boolean;
  /** True if the task is completely removed, so that its run record can be deleted. */
  readonly isRemoved?: true;
};

const SETTLED: TaskPlan = { operations: [], isConverged: true };

/**
 * Plans an assigned task. Its desired state is `running`, `shutdown` or `remove`. `containers` holds the containers of
 * all its attempts.
 */
export function planTask(
  input: PlanInput,
  assignment: TaskAssignment,
  run: TaskRun | undefined,
  containers: readonly ObservedContainer[],
): TaskPlan {
  const operations = planLeaseExpiryStops(input, assignment, containers);
  if (operations.length > 0) {
    const previousRun = run ?? initialRun(input, assignment.taskId, containers);
    return {
      run: previousRun.isLeaseExpired === true ? previousRun : { ...previousRun, isLeaseExpired: true },
      operations,
      isConverged: false,
    };
  }
  const plan = planForDesiredState(
    input,
    assignment,
    clearLeaseExpiryIfRenewed(input, assignment, run, containers),
    containers,
  );
  const wakeAtMs = Math.min(plan.wakeAtMs ?? Infinity, leaseExpiresAtMs(input, assignment) ?? Infinity);
  return wakeAtMs === Infinity ? plan : { ...plan, wakeAtMs };
}

function planForDesiredState(
  input: PlanInput,
  assignment: TaskAssignment,
  run: TaskRun | undefined,
  containers: readonly ObservedContainer[],
): TaskPlan {
  if (input.busyResourceKeys.has(taskResourceKey(assignment.taskId))) {
    const stopping = containers.find(({ id }) => input.stoppingContainerIds.has(id));
    return {
      operations: [],
      isConverged: false,
      ...(run && stopping && planIgnoredSignal(input, assignment, run, stopping)),
    };
  }
  switch (assignment.desired) {
    case "remove":
      return planRemoval(input, assignment.taskId, run, containers, assignment.container);
    case "shutdown":
      return planShutdown(input, assignment, run ?? initialRun(input, assignment.taskId, containers), containers);
    case "running":
      return planRunning(input, assignment, run ?? initialRun(input, assignment.taskId, containers), containers);
  }
}

/**
 * Plans the removal of a task that is unassigned or has the desired state `remove`: stops its containers, removes them,
 * and then deletes its run record.
 */
export function planRemoval(
  input: PlanInput,
  taskId: TaskId,
  run: TaskRun | undefined,
  containers: readonly ObservedContainer[],
  spec?: ContainerSpec,
): TaskPlan {
  if (input.busyResourceKeys.has(taskResourceKey(taskId))) return { operations: [], isConverged: false };
  const operation = nextRemoval(taskId, containers, "it is no longer assigned to this node", spec);
  if (operation !== undefined) return { operations: [operation], isConverged: false };
  return run === undefined ? SETTLED : { operations: [], isConverged: true, isRemoved: true };
}

function nextRemoval(
  taskId: TaskId,
  containers: readonly ObservedContainer[],
  reason: string,
  spec: ContainerSpec | undefined,
): Operation | undefined {
  const runningContainer = containers.find(isUp);
  if (runningContainer !== undefined) return stopOperation(taskId, runningContainer, reason, spec);
  const [first] = containers;
  return first === undefined ? undefined : removeOperation(taskId, first, reason);
}

function planShutdown(
  input: PlanInput,
  assignment: TaskAssignment,
  run: TaskRun,
  containers: readonly ObservedContainer[],
): TaskPlan {
  const { taskId } = assignment;
  const runningContainer = containers.find(isUp);
  if (runningContainer !== undefined) return planStop(input, assignment, run, runningContainer);
  const unstartedContainer = containers.find((one) => one.state === "created" || mayBeStarting(run, one));
  if (unstartedContainer !== undefined)
    return {
      run,
      operations: [removeOperation(taskId, unstartedContainer, "it must not start any more")],
      isConverged: false,
    };
  const started = containers.filter((container) => !awaitsRestart(run, container));
  const current = currentContainer(run, started);
  // Report that no further attempt follows (`exhausted`). Another task may be waiting for that, such as the next writer
  // of a volume.
  if (isFinalState(run.status.state))
    return {
      run: run.status.exhausted ? run : { ...run, status: { ...run.status, exhausted: true } },
      operations: removalsAfterShutdown(input, assignment, run, containers).slice(0, 1),
      isConverged: true,
    };
  if (current !== undefined && current.exitInfo === undefined)
    return { run, operations: [readExitInfoOperation(run, current)], isConverged: false };
  const {
    healthy,
    ignoresStopSignal: _ignores,
    ...status
  } = (current === undefined ? run : withDataCheck(run, undefined)).status;
  // The output of a task that did not become ready may tell why its update was rolled back.
  const lastOutput = healthy === true ? "" : (current?.exitInfo?.lastOutput ?? "");
  const changes = {
    reason: "",
    ...(current?.exitCode !== undefined && { exitCode: current.exitCode }),
    ...(lastOutput !== "" && { lastOutput }),
  };
  return { run: advanceRun({ ...run, status }, "shutdown", input.nowMs, changes), operations: [], isConverged: true };
}

function removalsAfterShutdown(
  { evictedImageIds, diskShortage, tasks, routesOf }: PlanInput,
  { taskId, isUpdated, isJob, serviceId, serviceName, slot }: TaskAssignment,
  run: TaskRun,
  containers: readonly ObservedContainer[],
): readonly Operation[] {
  const evicted = containers.filter(({ imageId }) => evictedImageIds?.has(imageId));
  const kept = isUpdated === true && run.kept !== undefined ? earlierContainers(run, containers) : [];
  // A task that was only stopped keeps its files, until another one takes its place.
  const servesElsewhere = (other: Endpoint): boolean =>
    other.taskId !== taskId && other.slot === slot && other.standing === "in";
  const isReplaced = (): boolean =>
    isUpdated === true ||
    (slot > 0 && !isJob && routesOf(serviceName)?.endpoints.some(servesElsewhere) === true) ||
    tasks
      .values()
      .some(
        (other) => other.serviceId === serviceId && other.slot === slot && other.desired === "running" && !other.isJob,
      );
  const isLarge = ({ id }: ObservedContainer): boolean =>
    run.shortage === "disk" || diskShortage?.largeContainerIds.includes(id) === true;
  const large = diskShortage !== undefined && isReplaced() ? containers.filter(isLarge) : [];
  return [
    ...large.map((container) => removeOperation(taskId, container, "the disk has no room for its files")),
    ...evicted.map((container) => removeOperation(taskId, container, "the disk has no room for its image")),
    ...kept.map((container) => removeOperation(taskId, container, "it was kept until the next update")),
  ];
}

function planStop(input: PlanInput, assignment: TaskAssignment, run: TaskRun, container: ObservedContainer): TaskPlan {
  if (isMainShuttingDown(input, assignment, container)) return { run, operations: [], isConverged: false };
  // The answer of an old task may still be on its way.
  const isAsked = assignment.routeRequest?.role === "old" && run.status.routeAnswer === undefined;
  const { run: asked, routeTarget } = isAsked ? planRouteRequest(input, assignment, run, container) : { run };
  const drain = planDrain(input, assignment, asked, container);
  if (drain.kind === "draining") return { ...drain, ...(routeTarget && { routeTarget }), isConverged: false };
  const { cutConnections = 0 } = drain;
  return {
    run: cutConnections === 0 ? asked : { ...asked, status: { ...asked.status, cutConnections } },
    operations: [stopOperation(assignment.taskId, container, "the task is shutting down", assignment.container)],
    isConverged: false,
  };
}

function planRunning(
  input: PlanInput,
  assignment: TaskAssignment,
  previousRun: TaskRun,
  containers: readonly ObservedContainer[],
): TaskPlan {
  const { taskId } = assignment;
  let run = previousRun;
  if (isFinalState(run.status.state)) {
    if (run.shortage === "disk" && input.diskShortage !== undefined) return { ...SETTLED, run };
    if (!isRetryDue(run, input.nowMs)) {
      const oldContainer = containerToRemove(run, containers);
      return {
        run,
        operations:
          oldContainer === undefined
            ? []
            : [removeOperation(taskId, oldContainer, "only the last ended attempt is kept")],
        isConverged: true,
        // A shutdown sets `exhausted` (no further attempt) but keeps `retryAtMs`. A coordinator that was restored from
        // a backup may later ask for the task to run again, and that old time must not set a timer.
        ...(run.retryAtMs === undefined || run.status.exhausted ? {} : { wakeAtMs: run.retryAtMs }),
      };
    }
    run = beginNextAttempt(input, assignment, run, containers);
  }
  run = withUsableContainer(input, assignment, run, containers);
  const outdatedContainer = containers.find((container) => !isCurrentContainer(run, container) && isUp(container));
  if (outdatedContainer !== undefined)
    return {
      run,
      operations: [stopOperation(taskId, outdatedContainer, "a later attempt replaces it", assignment.container)],
      isConverged: false,
    };
  const lookAtMs = nextDataLookMs(run, input.nowMs);
  if (lookAtMs !== undefined) return { run, operations: [], isConverged: true, wakeAtMs: lookAtMs };
  const plan = planAttempt(input, assignment, withImageVolumes(run, currentContainer(run, containers)), containers);
  if (plan.operations.length > 0) return plan;
  const oldContainer = containerToRemove(plan.run ?? run, containers);
  return oldContainer === undefined
    ? plan
    : { ...plan, operations: [removeOperation(taskId, oldContainer, "only the last ended attempt is kept")] };
}

/** Whether the next attempt is due. It is also due if the wall clock was set back to before the last attempt ended. */
function isRetryDue(run: TaskRun, nowMs: number): boolean {
  if (run.status.exhausted || run.retryAtMs === undefined) return false;
  return nowMs >= run.retryAtMs || nowMs < run.status.stateAtMs;
}

function planAttempt(
  input: PlanInput,
  assignment: TaskAssignment,
  run: TaskRun,
  containers: readonly ObservedContainer[],
): TaskPlan {
  const { taskId } = assignment;
  const container = currentContainer(run, containers);
  if (container === undefined) {
    if (run.status.containerId === undefined) return planCreate(input, assignment, run);
    // If a container was only prepared and never started, its loss does not count as a failure of the task.
    const interrupted = assignment.onlyPrepare === true && run.status.state === "ready";
    const end = { state: "failed", reason: "its container was removed outside davit", interrupted } as const;
    return {
      run: endAttempt(run, assignment, end, input.nowMs),
      operations: [],
      isConverged: false,
      wakeAtMs: input.nowMs,
    };
  }
  if (awaitsRestart(run, container)) return planRestart(input, assignment, run, container, containers);
  const lostNetworkPlan = planLostNetwork(input, assignment, run, container);
  if (lostNetworkPlan !== undefined) return lostNetworkPlan;
  switch (container.state) {
    case "created":
      return planStart(input, assignment, run, container, containers);
    case "running":
    case "paused":
    case "restarting":
      // The container's process exited while Docker was down. Right after its restart, Docker may not have noticed the
      // exit yet. Stopping the container makes Docker report the exit code.
      if (run.status.outage === "exited")
        return {
          run,
          operations: [stopOperation(taskId, container, "its process is gone", undefined)],
          isConverged: false,
        };
      return planRunningContainer(
        input,
        withAdoptedCheck(assignment, container),
        withMainStart(input, withUnusedAttemptNumber(input, withRestartDone(withoutOutage(run)), container), container),
        container,
      );
    case "removing":
      return { run, operations: [], isConverged: false };
    case "exited":
    case "dead":
      return planExit(input, assignment, run, container);
  }
}

function planExit(input: PlanInput, assignment: TaskAssignment, run: TaskRun, container: ObservedContainer): TaskPlan {
  const { exitInfo } = container;
  if (exitInfo === undefined) return { run, operations: [readExitInfoOperation(run, container)], isConverged: false };
  return {
    run: endAttemptOnExit(input, assignment, withDataCheck(run, exitInfo.dataCheck), container, exitInfo.lastOutput),
    operations: [],
    isConverged: false,
    wakeAtMs: input.nowMs,
  };
}

/**
 * Ends an attempt whose container has another address than its task, or that of a sidecar (`network_mode:
 * service:NAME`) whose main container has ended. The next attempt gets the task's address, or the next main container.
 */
function planLostNetwork(
  input: PlanInput,
  assignment: TaskAssignment,
  run: TaskRun,
  container: ObservedContainer,
): TaskPlan | undefined {
  const reason = lostNetworkReason(input, assignment, run, container);
  if (reason === undefined) return undefined;
  if (isUp(container))
    return {
      run,
      operations: [stopOperation(assignment.taskId, container, reason, assignment.container)],
      isConverged: false,
    };
  if (container.state !== "created") return undefined;
  const ended = endAttempt(run, assignment, { state: "failed", reason, interrupted: true }, input.nowMs);
  return { run: ended, operations: [], isConverged: false, wakeAtMs: input.nowMs };
}

function planCreate(input: PlanInput, assignment: TaskAssignment, run: TaskRun): TaskPlan {
  return planPrepared(input, assignment, run, (prepared) => {
    const { taskId } = assignment;
    // A restored coordinator may not know which volumes the task has taken over.
    const { imageVolumes } = run.status;
    const request = containerRequest(
      input,
      { ...assignment, ...(imageVolumes && { imageVolumes }) },
      run.status.attempt,
    );
    return {
      run: prepared,
      operations: [{ kind: "create", pool: "start", resourceKey: taskResourceKey(taskId), taskId, request }],
      isConverged: false,
    };
  });
}

/** Starts the container of an earlier attempt, after the same checks as a new one, and with the task's present limits. */
function planRestart(
  input: PlanInput,
  assignment: TaskAssignment,
  run: TaskRun,
  container: ObservedContainer,
  containers: readonly ObservedContainer[],
): TaskPlan {
  // A start with an unknown result may hold the ports already.
  if (run.status.state === "starting" && run.bootId === input.bootId && assignment.hostPorts.length > 0)
    return planStart(input, assignment, run, container, containers);
  return planPrepared(input, assignment, run, (prepared) => {
    const resize = planResize(assignment, prepared, container, input.nowMs);
    if (resize.operation === undefined) return planStart(input, assignment, prepared, container, containers);
    return { run: resize.run, operations: [resize.operation], isConverged: false };
  });
}

/** Provides what a container needs before it is created or started again, and then continues with `planNext`. */
function planPrepared(
  input: PlanInput,
  assignment: TaskAssignment,
  run: TaskRun,
  planNext: (prepared: TaskRun) => TaskPlan,
): TaskPlan {
  // Inspection results must be newer than the attempt's start time. If the wall clock was set back, move that time back
  // too, or the inspections would repeat forever.
  const clampedRun = run.attemptAtMs > input.nowMs ? { ...run, attemptAtMs: input.nowMs } : run;
  const download = input.downloads.get(assignment.container.image);
  const preparing = beginPreparing(clampedRun, download, input.nowMs);
  const preparation = planPrepare(input, assignment, preparing);
  switch (preparation.kind) {
    case "rejected": {
      const end = {
        state: "rejected",
        reason: preparation.reason,
        cause: preparation.cause,
        interrupted: preparation.isUnanswered === true,
      } as const;
      return {
        run: endAttempt(preparing, assignment, end, input.nowMs),
        operations: [],
        isConverged: false,
        wakeAtMs: input.nowMs,
      };
    }
    case "waiting":
      return {
        run: advanceRun(preparing, "preparing", input.nowMs, { reason: preparation.reason }),
        operations: [],
        isConverged: false,
        wakeAtMs: preparation.wakeAtMs,
      };
    case "needsOperations":
      return {
        run: preparing,
        operations: preparation.operations.filter((operation) => !input.busyResourceKeys.has(operation.resourceKey)),
        isConverged: false,
      };
    case "ready":
      return planNext(preparing);
  }
}

function planStart(
  input: PlanInput,
  assignment: TaskAssignment,
  run: TaskRun,
  container: ObservedContainer,
  containers: readonly ObservedContainer[],
): TaskPlan {
  if (!mayStartNow(input, assignment)) {
    const prepared = advanceRun(run, "ready", input.nowMs, { containerId: container.id, reason: "" });
    return { run: prepared, operations: [], isConverged: true };
  }
  // A start with an unknown result may have happened already.
  const isStarting = run.status.state === "starting" && run.bootId === input.bootId;
  const obstacle =
    leaseWaitReason(input, assignment) ??
    holdWaitReason(assignment, containers) ??
    otherWriterReason(input, assignment) ??
    input.dataWaitReason(assignment);
  const dependencyWait = isStarting ? undefined : dependencyWaitOf(input, assignment, run);
  const wait = dependencyWait ?? (isStarting || obstacle !== undefined ? undefined : input.turns?.take(assignment));
  const reason = obstacle ?? wait?.reason;
  if (reason !== undefined)
    return {
      run: advanceRun(run, "ready", input.nowMs, { reason }),
      operations: [],
      isConverged: true,
      ...optionalField("wakeAtMs", wait?.wakeAtMs),
    };
  // The container may have been created before a reboot. Record the current boot, so that a later exit is not
  // attributed to that reboot.
  const withCurrentBootId = run.bootId === input.bootId ? run : { ...run, bootId: input.bootId };
  // The wait is over, so clear its reason. Later attempts keep the reason why the previous attempt ended.
  const clearedReason = run.status.attempt === 1 && run.status.state !== "starting" ? { reason: "" } : {};
  const starting = advanceRun(withCurrentBootId, "starting", input.nowMs, {
    containerId: container.id,
    ...clearedReason,
  });
  return {
    run: withMainStart(
      input,
      lacksDependency(input, assignment) ? withLackedDependency(starting) : starting,
      container,
    ),
    operations: [startOperation(assignment, container, run.status.state === "starting")],
    isConverged: false,
  };
}

function withLackedDependency(run: TaskRun): TaskRun {
  return run.lackedDependency === true ? run : { ...run, lackedDependency: true };
}

function planRunningContainer(
  input: PlanInput,
  assignment: TaskAssignment,
  previousRun: TaskRun,
  container: ObservedContainer,
): TaskPlan {
  const startFields: Partial<TaskStatus> = {
    containerId: container.id,
    ...optionalField("hostname", container.labels[HOSTNAME_LABEL]),
    startedAtMs: container.startedAtMs ?? previousRun.status.startedAtMs ?? input.nowMs,
  };
  const hasJustStarted = previousRun.status.state !== "running";
  if (previousRun.failureReason !== undefined) {
    const stop = previousRun.shortage === undefined ? stopOperation : urgentStopOperation;
    return {
      run: previousRun,
      operations: [stop(assignment.taskId, container, previousRun.failureReason, assignment.container)],
      isConverged: false,
    };
  }
  if (hasJustStarted && previousRun.postStarted !== true && (assignment.container.postStart ?? []).length > 0) {
    return {
      run: advanceRun(previousRun, "starting", input.nowMs, startFields),
      operations:
        container.state === "running"
          ? [postStartOperation(assignment.taskId, container, previousRun.status.attempt, assignment.container)]
          : [],
      isConverged: false,
    };
  }
  const resize = planResize(
    assignment,
    advanceRun(previousRun, "running", input.nowMs, hasJustStarted ? { ...startFields, reason: "" } : startFields),
    container,
    input.nowMs,
  );
  if (resize.operation !== undefined)
    return {
      run: resize.run,
      operations: [resize.operation],
      isConverged: false,
      ...probeOf(assignment, resize.run, container),
    };
  if (container.state === "paused") return planPaused(input, assignment, resize.run, container);
  return planHealth(input, assignment, withoutPause(resize.run), container);
}

/**
 * Marks a container that stays paused as unhealthy, which removes it from load balancing. The container is not stopped
 * unless its health check fails, because a user may have paused it to copy its data.
 */
function planPaused(
  input: PlanInput,
  assignment: TaskAssignment,
  previousRun: TaskRun,
  container: ObservedContainer,
): TaskPlan {
  const pausedAtMs = Math.min(previousRun.pausedAtMs ?? input.nowMs, input.nowMs);
  const run = pausedAtMs === previousRun.pausedAtMs ? previousRun : { ...previousRun, pausedAtMs };
  const plan = planHealth(input, assignment, run, container);
  if (plan.operations.length > 0) return plan;
  const deadlineMs = pausedAtMs + MAX_EXPECTED_PAUSE_MS;
  if (input.nowMs < deadlineMs) return { ...plan, run, wakeAtMs: deadlineMs };
  const reason = `its container is paused: run \`docker unpause ${container.name}\` on its host`;
  return { ...plan, run: advanceRun(run, "running", input.nowMs, { healthy: false, reason }) };
}

function withoutPause(run: TaskRun): TaskRun {
  const { pausedAtMs, ...rest } = run;
  return pausedAtMs === undefined ? run : rest;
}

function planHealth(
  input: PlanInput,
  assignment: TaskAssignment,
  previousRun: TaskRun,
  container: ObservedContainer,
): TaskPlan {
  const { run, health } = watchFailingStart(input, assignment, container, {
    run: previousRun,
    health: evaluateHealth(input, assignment, previousRun, container),
  });
  if (health.kind === "unhealthy") {
    const markedFailed = markUnhealthy(
      run,
      QUOTE_OUTPUT.unhealthy(health.output === "" ? "its probe failed" : health.output),
      health.output,
    );
    return {
      run: markedFailed,
      operations: [stopOperation(assignment.taskId, container, "unhealthy", assignment.container)],
      isConverged: false,
    };
  }
  const { run: asked, frontTargets } = planFrontRequests(input, assignment, withCheckResult(run, health), container);
  const plan = planReadiness(input, assignment, asked, container, health);
  return { operations: [], isConverged: true, frontTargets, ...probeOf(assignment, plan.run, container), ...plan };
}
