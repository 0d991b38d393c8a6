// Keeps the HEALTHCHECK of an image from running more often than a Compose file could ask for. Docker runs each check
// outside the container's CPU limit, so an image could otherwise keep the node's Docker busy. In a stack that
// sleeps, the agent runs that check in Docker's place. Pure.

import { MIN_HEALTH_DURATION_MS } from "#contract/base/constants.ts";
import type { TaskAssignment } from "#core/model/assignments.ts";
import type { HealthSpec, Labels } from "#core/model/services/service-spec.ts";
import { tryRead } from "#disk/read-file.ts";
import type { ContainerRequest, EngineImage } from "#ports/container-engine.ts";

const CHECK_LABEL = "davit.check";

/** Returns the task with an override for each interval of the image that is too short, unless the task has its own. */
export function withMinimumIntervals(task: TaskAssignment, intervals: EngineImage["healthIntervals"]): TaskAssignment {
  const { health, imageCheck = [] } = task;
  if (health.probe.kind !== "image" || intervals === undefined) return task;
  // Zero means Docker's default.
  const raised = (["intervalMs", "startIntervalMs"] as const).filter(
    (name) => !imageCheck.includes(name) && intervals[name] !== 0 && intervals[name] < MIN_HEALTH_DURATION_MS,
  );
  if (raised.length === 0) return task;
  const minimums = Object.fromEntries(raised.map((name) => [name, MIN_HEALTH_DURATION_MS]));
  return { ...task, health: { ...health, ...minimums }, imageCheck: [...imageCheck, ...raised] };
}

/**
 * Docker cannot suspend a check. In a frozen container it would fail or hang, and proxies such as Traefik would drop the
 * routes that should wake it. So Docker gets no check, and a label keeps it for the agent.
 */
export function withCheckAdopted(request: ContainerRequest, check: EngineImage["check"]): ContainerRequest {
  const { task, labels } = request;
  if (task.stackIdleMs === undefined || task.health.probe.kind !== "image" || check === undefined) return request;
  const { argv, ...times } = check;
  const overrides = Object.fromEntries((task.imageCheck ?? []).map((name) => [name, task.health[name]]));
  const health: HealthSpec = { ...task.health, ...times, ...overrides, probe: { kind: "command", argv } };
  return { ...request, task: { ...task, health }, labels: { ...labels, [CHECK_LABEL]: JSON.stringify(health) } };
}

export function readAdoptedCheck({ [CHECK_LABEL]: text }: Labels): HealthSpec | undefined {
  return text === undefined ? undefined : tryRead(() => JSON.parse(text) as HealthSpec);
}
