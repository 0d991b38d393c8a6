// Evaluates the health of a running container, and decides whether the agent must probe it. ports.ts adds
// what depends on its listening sockets. Has no side effects.

import { firstProtocolWithProbe } from "../../../src/core/protocol/agent-features.ts";
import type { TaskAssignment } from "../../../src/core/model/assignments.ts";
import { addressOf } from "./shared-network.ts";
import type { PlanInput, ProbeTarget, ObservedContainer, TaskRun } from "./types.ts";

/** Returns the probe that the agent must run for the container, if any. */
export function probeOf(assignment: TaskAssignment, container: ObservedContainer): { readonly probe?: ProbeTarget } {
  return isProbedByAgent(assignment) ? { probe: targetOf(assignment, container.id, container.labels) } : {};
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
 * Returns the ports that stand in for a health check: the published or routed ports (`called`), or the declared ports
 * if there are none. Returns none if the container has a health check.
 */
export function awaitedPorts({ awaits }: TaskAssignment, container: ObservedContainer): readonly number[] {
  const { pid, engineHealth, exposedPorts = [] } = container;
  if (awaits === undefined || engineHealth !== undefined || pid === undefined) return [];
  return awaits.called.length > 0 ? awaits.called : [...new Set([...awaits.declared, ...exposedPorts])];
}

export type Health =
  /**
   * A healthy task may have a `warning`, which describes a problem to the user. The task still receives connections.
   * For an unhealthy task, `output` comes from the failed probe.
   */
  | { readonly kind: "healthy"; readonly warning?: string }
  | { readonly kind: "unhealthy"; readonly output: string }
  | { readonly kind: "pending"; readonly reason?: string; readonly wakeAtMs?: number };

/**
 * Returns the container's health apart from its ports. A task with neither a health check nor known ports is healthy
 * once it has run for `settleMs`.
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
  return awaitedPorts(assignment, container).length > 0
    ? { kind: "healthy" }
    : healthFromUptime(input, assignment, run);
}

function healthFromUptime(input: PlanInput, assignment: TaskAssignment, run: TaskRun): Health {
  const readyAtMs = (run.status.startedAtMs ?? input.nowMs) + assignment.settleMs;
  // If the wall clock was set back, the task must not stay pending for long.
  if (input.nowMs >= readyAtMs || readyAtMs > input.nowMs + assignment.settleMs) return { kind: "healthy" };
  return { kind: "pending", wakeAtMs: readyAtMs };
}

/**
 * Returns whether the agent runs the health check itself. Docker runs the image's own check. A check whose kind is too
 * new for this agent does not run at all.
 */
function isProbedByAgent({ health }: TaskAssignment): boolean {
  const { kind } = health.probe;
  return kind !== "image" && kind !== "none" && firstProtocolWithProbe(kind) !== undefined;
}
