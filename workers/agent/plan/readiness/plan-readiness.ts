// Decides whether a running task gets connections, from its health check, its ports and the answer for its route, in
// this order. Has no side effects.

import type { TaskAssignment } from "#core/model/assignments.ts";
import type { TaskStatus } from "#core/model/records.ts";
import { advanceRun, markStartFailed } from "../base/transitions.ts";
import type { ObservedContainer, PlanInput, PortTarget, RouteTarget, TaskRun } from "../base/types.ts";
import { hasData, type Health, skipsPortWait } from "./health.ts";
import { planMonitorTime } from "./monitor-time.ts";
import { planPorts } from "./ports.ts";
import { planRouteAnswer } from "./route-answer.ts";

/** Long enough for the command that waits for the other replicas. Nothing checks whether the cause has ended. */
const START_WARNING_MS = 600_000;

type ReadinessPlan = {
  readonly run: TaskRun;
  readonly portTarget?: PortTarget;
  readonly routeTarget?: RouteTarget;
  readonly wakeAtMs?: number;
};

export function planReadiness(
  input: PlanInput,
  assignment: TaskAssignment,
  previousRun: TaskRun,
  container: ObservedContainer,
  health: Exclude<Health, { kind: "unhealthy" }>,
): ReadinessPlan {
  const { nowMs } = input;
  const byPorts = planPorts(input, assignment, previousRun, container, health);
  const byRoute = planRouteAnswer(input, assignment, byPorts.run, container, byPorts.readiness);
  const { readiness, run, ...targets } = { ...byPorts, ...byRoute };
  const planWith = (changes: Partial<TaskStatus>, from = run): ReadinessPlan => ({
    ...targets,
    run: advanceRun(from, "running", nowMs, changes),
  });
  // Only an ended attempt shows whether the data is unchanged, so that the old version may return.
  const hasBrokenAnswer = readiness.kind === "notServing" && byPorts.readiness.kind === "healthy";
  const failure = hasBrokenAnswer ? readiness.reason : assignment.frontFailure;
  if (failure !== undefined && assignment.watchesData && run.status.attempt === 1 && hasData(assignment, run))
    return { run: markStartFailed(run, failure), wakeAtMs: nowMs };
  if (readiness.kind === "notServing") return planWith({ healthy: false, reason: readiness.reason });
  if (readiness.kind === "pending") {
    const plan = planWith(readiness.reason === undefined ? {} : { reason: readiness.reason });
    const wakeAtMs = Math.min(readiness.wakeAtMs ?? Infinity, plan.wakeAtMs ?? Infinity);
    return wakeAtMs === Infinity ? plan : { ...plan, wakeAtMs };
  }
  const { startWarning: text } = readiness;
  const warned = text === undefined ? run : { ...run, startWarning: { text, untilMs: nowMs + START_WARNING_MS } };
  const startWarning = nowMs < (warned.startWarning?.untilMs ?? 0) ? warned.startWarning?.text : undefined;
  const reason = readiness.warning ?? resizeFailureReason(assignment, run) ?? startWarning ?? "";
  const skipped = skipsPortWait(assignment, run, container) && { hasSkippedPortWait: true as const };
  const hasImageCheck = assignment.awaits !== undefined && container.engineHealth !== undefined;
  const plan = planWith({ healthy: true, reason, ...skipped, ...(hasImageCheck && { hasImageCheck }) }, warned);
  const monitor = planMonitorTime(input, assignment, plan.run, container);
  const wakeAtMs = Math.min(monitor.wakeAtMs ?? Infinity, plan.wakeAtMs ?? Infinity);
  return { ...plan, run: monitor.run, ...(wakeAtMs !== Infinity && { wakeAtMs }) };
}

/** Returns why Docker rejected the new resource limits, if it did. `unresizedTo` holds their spec version. */
function resizeFailureReason(assignment: TaskAssignment, { status }: TaskRun): string | undefined {
  return status.unresizedTo === assignment.specVersion ? status.reason : undefined;
}
