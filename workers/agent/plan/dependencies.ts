// Judges the services of a task's `depends_on`, and lets the task wait for them after a reboot. It uses the stored routes
// and the other nodes' reports, so it needs no coordinator. Has no side effects.

import type { TaskAssignment } from "#core/model/assignments.ts";
import type { Readiness } from "#core/model/network/routes.ts";
import type { PlanInput, TaskRun, TimedWait } from "./base/types.ts";

/** Counts from the node's start, or from the turn of the task's stack, so a chain of dependencies does not add up. */
const MAX_WAIT_MS = 120_000;
/**
 * The limit for a dependency that is declared lost only during the wait. After a power failure, hosts do not boot equally
 * fast, and a coordinator calls the slower ones lost within seconds.
 */
const MAX_LOST_WAIT_MS = 60_000;
/** A peer's report wakes the planner only if it contradicts the routes, which it need not after a reboot. */
const LOOK_AGAIN_MS = 500;

/** `unheard`: no node with one of its tasks has answered. `idle`: it is stopped, asleep, completed or removed. */
type DependencyState = Readiness | "lost" | "idle";

type Input = Pick<PlanInput, "tasks" | "runs" | "nodeId" | "routesOf" | "readinessOf" | "reboot" | "turns" | "nowMs">;

/** Whether a dependency should be there, and is not ready. */
export function lacksDependency(input: Input, { dependsOn = [] }: TaskAssignment): boolean {
  return dependsOn.some((service) => !["ready", "idle"].includes(stateOf(input, service)));
}

/** Returns undefined if the task may start. */
export function dependencyWaitOf(input: Input, assignment: TaskAssignment, run: TaskRun): TimedWait | undefined {
  const { reboot, nowMs } = input;
  // For the first start of a new version, the coordinator has just checked the conditions.
  const isNewVersion = assignment.monitorMs !== undefined && run.status.attempt === 1;
  if (reboot === undefined || isNewVersion) return undefined;
  if (Math.min(reboot.ageMs, input.turns?.ageMsOf(assignment) ?? Infinity) >= MAX_WAIT_MS) return undefined;
  for (const service of assignment.dependsOn ?? []) {
    const state = stateOf(input, service);
    const isJustLost = state === "lost" && reboot.lostServices?.has(service) === false;
    if (state === "starting" || state === "unheard" || (isJustLost && reboot.ageMs < MAX_LOST_WAIT_MS))
      return {
        reason: `waits for its dependency ${service}, ${state === "starting" ? "which is starting" : "whose host may still be booting"}`,
        wakeAtMs: nowMs + LOOK_AGAIN_MS,
      };
  }
  return undefined;
}

function stateOf({ tasks, runs, nodeId, routesOf, readinessOf }: Input, service: string): DependencyState {
  const { endpoints = [], absence, isFrozen } = routesOf(service) ?? {};
  if (isFrozen === true) return "idle";
  // After a reboot, the stored routes still call this node's tasks ready.
  const here = [...tasks.values()]
    .filter(({ serviceName, desired, isJob }) => serviceName === service && desired === "running" && !isJob)
    .map(({ taskId }) => runs.get(taskId)?.status)
    .filter((status) => status?.exhausted !== true)
    .map((status) => (status?.healthy === true ? "ready" : "starting"));
  const elsewhere = endpoints
    .filter((endpoint) => endpoint.nodeId !== nodeId && endpoint.standing !== "out")
    .map(readinessOf);
  if (here.includes("ready") || elsewhere.includes("ready")) return "ready";
  if (here.length > 0 || absence === "queued") return "starting";
  if (absence === "lost") return "lost";
  if (absence === "ended" || elsewhere.length === 0) return "idle";
  return elsewhere.includes("starting") ? "starting" : "unheard";
}
