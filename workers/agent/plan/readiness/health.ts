// Evaluates the health of a running container, and decides whether the agent must probe it. ports.ts adds
// what depends on its listening sockets. Has no side effects.

import { PROBES } from "#contract/base/constants.ts";
import { QUOTE_OUTPUT } from "#core/facts/services/quoted-output.ts";
import { sortedPorts } from "#core/facts/services/served-ports.ts";
import { localDataOf } from "#core/facts/volumes/local-data.ts";
import type { TaskAssignment } from "#core/model/assignments.ts";
import { isServerlessFunction } from "#core/model/functions/function.ts";
import { addressOf } from "../base/shared-network.ts";
import type { ReadinessInput, ProbeTarget, ObservedContainer, TaskRun } from "../base/types.ts";
import { hasFailedUndisturbed, imageCheckToRun } from "./image-check.ts";

/** Most checks pass sooner, and need no explanation. */
const EXPLAIN_WAIT_AFTER_MS = 10_000;
const WAIT_REASON = "waits until its health check passes";

/** Returns the probe that the agent must run for the container, if any. */
export function probeOf(
  assignment: TaskAssignment,
  run: TaskRun,
  container: ObservedContainer,
): { readonly probe?: ProbeTarget } {
  const check = isProbedByAgent(assignment) ? { health: assignment.health } : imageCheckToRun(run, container);
  if (check === undefined) return {};
  return { probe: { ...targetOf(assignment, container.id, container.labels), ...check, pid: container.pid } };
}

/**
 * Returns the task's health check if it uses the network, and therefore works while Docker is down. Returns undefined
 * for a sidecar, which shares another container's network, because its address is in a container label that only Docker
 * can provide.
 */
export function networkProbeOf(assignment: TaskAssignment, containerId: string): ProbeTarget | undefined {
  return isProbedByAgent(assignment) && "port" in assignment.health.probe && assignment.mainService === undefined
    ? targetOf(assignment, containerId)
    : undefined;
}

function targetOf(assignment: TaskAssignment, containerId: string, labels?: ObservedContainer["labels"]): ProbeTarget {
  return { containerId, taskId: assignment.taskId, address: addressOf(assignment, labels), health: assignment.health };
}

/**
 * Returns the ports that stand in for a health check: those of the earlier tasks, and the published or routed ones
 * (`called`). Without either, they are the declared ports. Returns none if the container has a health check.
 */
export function awaitedPorts(
  assignment: TaskAssignment,
  run: TaskRun,
  container: ObservedContainer,
): readonly number[] {
  if (!isJudgedByPorts(assignment, container) || skipsPortWait(assignment, run, container)) return [];
  const known = [...(assignment.awaits?.called ?? []), ...(expectedPortsOf(assignment, run) ?? [])];
  return sortedPorts(known.length > 0 ? known : declaredPortsOf(assignment, container));
}

export function isJudgedByPorts({ awaits }: TaskAssignment, { pid, engineHealth }: ObservedContainer): boolean {
  return awaits !== undefined && engineHealth === undefined && pid !== undefined;
}

/** Returns the ports on which the task's earlier attempts have listened, or else the service's earlier tasks. */
export function expectedPortsOf(assignment: TaskAssignment, { status }: TaskRun): readonly number[] | undefined {
  const own = status.attempt > 1 && !isServerlessFunction(assignment.container) ? status.listeningPorts : undefined;
  return own ?? assignment.expectedPorts;
}

/** Returns the ports that the Compose file or the image exposes. */
export function declaredPortsOf(
  { awaits }: TaskAssignment,
  { exposedPorts = [] }: ObservedContainer,
): readonly number[] {
  return [...(awaits?.declared ?? []), ...exposedPorts];
}

/** A worker does not wait for the ports of its image, unless its last attempt has crashed. */
export function skipsPortWait(assignment: TaskAssignment, run: TaskRun, container: ObservedContainer): boolean {
  const { called = [], declared = [] } = assignment.awaits ?? {};
  const isWorker = expectedPortsOf(assignment, run)?.length === 0 && called.length + declared.length === 0;
  const hasImagePorts = isJudgedByPorts(assignment, container) && (container.exposedPorts ?? []).length > 0;
  return isWorker && hasImagePorts && run.quickExits === 0;
}

export type Health =
  /**
   * A healthy task may have a `warning`, which describes a problem to the user. The task still receives connections.
   * A `startWarning` is about its start, and is given only once. `output` comes from the failed probe.
   */
  | { readonly kind: "healthy"; readonly warning?: string; readonly startWarning?: string }
  | { readonly kind: "unhealthy"; readonly output: string }
  | { readonly kind: "pending"; readonly reason?: string; readonly output?: string; readonly wakeAtMs?: number };

/**
 * Returns the container's health apart from its ports. A task with neither a health check nor known ports is healthy
 * once it has run for `settleMs`.
 */
export function evaluateHealth(
  input: ReadinessInput,
  assignment: TaskAssignment,
  run: TaskRun,
  container: ObservedContainer,
): Health {
  const verdict = input.healthResults.get(container.id);
  if (isProbedByAgent(assignment)) {
    if (verdict === undefined) return healthBeforeResult(input, run);
    return verdict.healthy ? { kind: "healthy" } : healthAfterFailure(assignment, run, verdict.output);
  }
  const { kind } = assignment.health.probe;
  if (kind !== "image" && kind !== "none")
    return {
      kind: "pending",
      reason: `this node's agent does not support '${kind}' health checks: run \`davit upgrade\``,
    };
  const engineHealth = kind === "image" ? container.engineHealth : undefined;
  if (engineHealth !== undefined) {
    if (engineHealth.status === "healthy" || verdict?.healthy === true) return { kind: "healthy" };
    if (hasFailedUndisturbed(engineHealth, container, input.undisturbedMs))
      return healthAfterFailure(assignment, run, engineHealth.output);
    if (verdict !== undefined) return healthAfterFailure(assignment, run, verdict.output);
    return run.hasPassedCheck === true ? { kind: "healthy" } : healthBeforeResult(input, run);
  }
  return awaitedPorts(assignment, run, container).length > 0
    ? { kind: "healthy" }
    : healthFromUptime(input, assignment, run, container);
}

/** After a restart of the agent, a task keeps its status until there is a new result. */
function healthBeforeResult({ nowMs }: ReadinessInput, { status }: TaskRun): Health {
  if (status.healthy !== undefined || status.reason !== "") return { kind: "pending" };
  const wakeAtMs = (status.startedAtMs ?? nowMs) + EXPLAIN_WAIT_AFTER_MS;
  return nowMs < wakeAtMs ? { kind: "pending", wakeAtMs } : { kind: "pending", reason: WAIT_REASON };
}

/**
 * A container that has never been healthy may be importing or repairing its data. A stop would leave half of it.
 * hung-start.ts decides how long it may take.
 */
function healthAfterFailure(assignment: TaskAssignment, run: TaskRun, output: string): Health {
  const wasHealthy = run.hasPassedCheck === true || run.status.healthy === true;
  if (wasHealthy || !hasData(assignment, run)) return { kind: "unhealthy", output };
  const reason = `${QUOTE_OUTPUT.failingCheck(output)}; it is not restarted because it has data`;
  return { kind: "pending", reason, output };
}

export function hasData({ container, volumes }: TaskAssignment, { status }: TaskRun): boolean {
  return localDataOf(container, Object.keys(status.imageVolumes ?? {})).some(
    ({ source }) => !volumes.some(({ name, isConfiguration }) => name === source && isConfiguration),
  );
}

/** Records that the check has passed, or the output of a failing check that the task waits for. */
export function withCheckResult(run: TaskRun, health: Health): TaskRun {
  const { probeAnswer, ...status } = run.status;
  if (health.kind === "healthy") return run.hasPassedCheck === true ? run : { ...run, status, hasPassedCheck: true };
  const { output = probeAnswer } = health;
  return output === undefined || output === probeAnswer ? run : { ...run, status: { ...status, probeAnswer: output } };
}

/**
 * Docker notes a container's start before it creates the process, which takes seconds on a busy host. So its time counts
 * only for a container that is older than the agent's record of it.
 */
function runningSinceMs({ attemptAtMs, status: { startedAtMs = Infinity, stateAtMs } }: TaskRun): number {
  return startedAtMs < attemptAtMs ? startedAtMs : stateAtMs;
}

function healthFromUptime(
  input: ReadinessInput,
  assignment: TaskAssignment,
  run: TaskRun,
  { pid }: ObservedContainer,
): Health {
  const readyAtMs = runningSinceMs(run) + assignment.settleMs;
  // If the wall clock was set back, the task must not stay pending for long.
  if (input.nowMs < readyAtMs && readyAtMs <= input.nowMs + assignment.settleMs)
    return { kind: "pending", wakeAtMs: readyAtMs };
  // Docker reports an exit only after it has cleaned up, which takes seconds on a busy host.
  const hasEnded = run.status.healthy !== true && pid !== undefined && !input.isProcessAlive(pid);
  return hasEnded ? { kind: "pending" } : { kind: "healthy" };
}

/** Whether a health check decides if the container is ready: davit's or the image's. */
export function hasCheck(assignment: TaskAssignment, { engineHealth }: ObservedContainer): boolean {
  return isProbedByAgent(assignment) || engineHealth !== undefined;
}

/**
 * Returns whether the agent runs the health check itself. Docker runs the image's own check. A check whose kind is too
 * new for this agent does not run at all.
 */
function isProbedByAgent({ health }: TaskAssignment): boolean {
  const { kind } = health.probe;
  return kind !== "image" && kind !== "none" && Object.hasOwn(PROBES, kind);
}
