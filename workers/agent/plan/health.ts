// Evaluates the health of a running container, and decides whether the agent must probe it. A task without a health
// check is ready when it listens on its ports. Has no side effects.

import { firstProtocolWithProbe } from "../../../src/core/protocol/agent-features.ts";
import type { TaskAssignment } from "../../../src/core/model/assignments.ts";
import { addressOf } from "./shared-network.ts";
import type { AgentHealthCheck, ListenProbe, PlanInput, ProbeTarget, ObservedContainer, TaskRun } from "./types.ts";

/**
 * The time limit for waiting until a container listens on its ports. The limit applies in two cases. First, the
 * container listens on only some ports: some programs use fewer ports than are published. Second, the ports are
 * declared but neither published nor routed: many images declare ports for several programs.
 */
export const PARTIAL_LISTEN_GRACE_MS = 10_000;

/**
 * The timing of listen probes. They are cheap, so they run often at first and then once a second, until the task
 * listens or its time limit has passed (tasks/probe-listening.ts).
 */
const LISTEN_CHECK = {
  intervalMs: 1_000,
  timeoutMs: 1_000,
  retries: 1,
  startPeriodMs: 0,
  startIntervalMs: 1_000,
} as const;

/** Returns the probe that the agent must run for the container, if any. */
export function probeOf(assignment: TaskAssignment, container: ObservedContainer): { readonly probe?: ProbeTarget } {
  const health = agentHealthCheckOf(assignment, container);
  if (health === undefined) return {};
  return { probe: targetOf(assignment, container.id, health, container.labels) };
}

/**
 * Returns the task's health check if it uses the network, and therefore works while Docker is down. Returns undefined
 * for a sidecar, which shares another container's network, because its address is in a container label that only Docker
 * can provide.
 */
export function networkProbeOf(assignment: TaskAssignment, containerId: string): ProbeTarget | undefined {
  return isProbedByAgent(assignment) && "port" in assignment.health.probe && assignment.mainService === undefined
    ? targetOf(assignment, containerId, assignment.health)
    : undefined;
}

function targetOf(
  assignment: TaskAssignment,
  containerId: string,
  health: AgentHealthCheck,
  labels?: ObservedContainer["labels"],
): ProbeTarget {
  return { containerId, taskId: assignment.taskId, address: addressOf(assignment, labels), health };
}

function agentHealthCheckOf(assignment: TaskAssignment, container: ObservedContainer): AgentHealthCheck | undefined {
  if (isProbedByAgent(assignment)) return assignment.health;
  const probe = listenProbe(assignment, container);
  return probe === undefined ? undefined : { ...LISTEN_CHECK, probe };
}

/**
 * Returns the probe that checks whether the container listens. `awaits` lists the ports to wait for. `awaits.called`
 * has the published or routed ports, and `awaits.declared` has ports that are only declared. Returns undefined if the
 * container has a real health check, or if it has no known ports.
 */
function listenProbe({ awaits }: TaskAssignment, container: ObservedContainer): ListenProbe | undefined {
  const { pid, engineHealth, exposedPorts = [] } = container;
  if (awaits === undefined || engineHealth !== undefined || pid === undefined) return undefined;
  const declared = [...new Set([...awaits.declared, ...exposedPorts])];
  if (awaits.called.length + declared.length === 0) return undefined;
  return { kind: "listen", pid, called: awaits.called, declared };
}

type Health =
  /**
   * A healthy task may have a `warning`, which describes a problem to the user. The task still receives connections.
   * For an unhealthy task, `output` comes from the failed probe.
   */
  | { readonly kind: "healthy"; readonly warning?: string }
  | { readonly kind: "unhealthy"; readonly output: string }
  | { readonly kind: "pending"; readonly reason?: string; readonly wakeAtMs?: number };

/**
 * Returns the container's health. A task without a health check is healthy when it listens. If it has no known ports,
 * it is healthy once it has run for `settleMs`.
 */
export function evaluateHealth(
  input: PlanInput,
  assignment: TaskAssignment,
  run: TaskRun,
  container: ObservedContainer,
): Health {
  if (isProbedByAgent(assignment)) {
    const verdict = input.healthResults.get(container.id);
    if (verdict === undefined) return { kind: "pending" };
    return verdict.healthy ? { kind: "healthy" } : { kind: "unhealthy", output: verdict.output };
  }
  const { kind } = assignment.health.probe;
  if (kind !== "image" && kind !== "none")
    return { kind: "pending", reason: `this node's agent does not support '${kind}' health checks: run davit upgrade` };
  const engineHealth = kind === "image" ? container.engineHealth : undefined;
  if (engineHealth !== undefined) {
    if (engineHealth.status === "starting") return { kind: "pending" };
    return engineHealth.status === "healthy" ? { kind: "healthy" } : { kind: "unhealthy", output: engineHealth.output };
  }
  const probe = listenProbe(assignment, container);
  return probe === undefined
    ? healthFromUptime(input, assignment, run)
    : healthFromListening(input, probe, run, container);
}

/**
 * Derives health from the listen probe. A task that never listens is not stopped: it counts as ready once the probe's
 * time limit has passed.
 */
function healthFromListening(
  { healthResults }: PlanInput,
  probe: ListenProbe,
  run: TaskRun,
  { id }: ObservedContainer,
): Health {
  const verdict = healthResults.get(id);
  if (verdict !== undefined)
    return verdict.output === "" ? { kind: "healthy" } : { kind: "healthy", warning: verdict.output };
  // After an agent restart, a task that was already ready is probed again. No reason is reported for that wait.
  if (run.status.healthy === true) return { kind: "pending" };
  const { called: publishedOrRoutedPorts } = probe;
  const limit = publishedOrRoutedPorts.length === 0 ? `, for up to ${PARTIAL_LISTEN_GRACE_MS / 1_000} s` : "";
  return { kind: "pending", reason: `waits until it listens on ${formatPorts(awaitedPorts(probe))}${limit}` };
}

function healthFromUptime(input: PlanInput, assignment: TaskAssignment, run: TaskRun): Health {
  const readyAtMs = (run.status.startedAtMs ?? input.nowMs) + assignment.settleMs;
  // If the wall clock was set back, the task must not stay pending for long.
  if (input.nowMs >= readyAtMs || readyAtMs > input.nowMs + assignment.settleMs) return { kind: "healthy" };
  return { kind: "pending", wakeAtMs: readyAtMs };
}

/** Returns the ports to wait for: the published or routed ports (`called`), or the declared ports if there are none. */
export function awaitedPorts({ called, declared }: ListenProbe): readonly number[] {
  return called.length > 0 ? called : declared;
}

/** Formats ports as "port 80", "ports 80 and 443" or "ports 1, 2 and 3". */
export function formatPorts(ports: readonly number[]): string {
  const last = ports.at(-1);
  return ports.length < 2 ? `port ${last}` : `ports ${ports.slice(0, -1).join(", ")} and ${last}`;
}

/**
 * Returns whether the agent runs the health check itself. Docker runs the image's own check. A check whose kind is too
 * new for this agent does not run at all.
 */
function isProbedByAgent({ health }: TaskAssignment): boolean {
  const { kind } = health.probe;
  return kind !== "image" && kind !== "none" && firstProtocolWithProbe(kind) !== undefined;
}
