// Makes the problem of a service an error if one of its routes has no task that listens, even if all tasks are healthy.
// The problem keeps its kind and ID, so that one outage is reported once. Pure.

import type { ClusterProblem } from "#contract/monitoring/status.ts";
import type { ServiceView } from "#contract/services/services.ts";

export function withUnservedRoutes(problem: ClusterProblem, service: ServiceView): ClusterProblem {
  const { unservedRoutes: [first, ...others] = [], hasFailedUpdate, isCrashLoop } = service.problem ?? {};
  if (first === undefined) return problem;
  const more = others.length === 0 ? "" : ` and ${others.length} more`;
  const summary = `does not answer at ${first}${more}${hasFailedUpdate === true ? " after a failed update" : ""}`;
  return { ...problem, severity: "error", summary: isCrashLoop === true ? problem.summary : summary };
}
