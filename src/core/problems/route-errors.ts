// Reports a service whose tasks count as healthy, but whose routes fail: they answer nearly all requests with a 5xx
// status, or have no task that listens. Pure.

import type { ClusterProblem } from "#contract/monitoring/status.ts";
import type { ServiceView } from "#contract/services/services.ts";
import { routeKey } from "../model/network/ingress.ts";
import { type ErrorsByRoute, isFailing } from "../usage/route-errors.ts";
import { createProblem, subjectOf } from "./problem.ts";
import type { ServiceRecords } from "./services.ts";

/** An older update is an unlikely cause, and its rollback could meet data that the previous version cannot read. */
const RECENT_UPDATE_MS = 86_400_000;

export function routeErrorProblems(
  { service, version }: ServiceRecords,
  views: readonly ServiceView[],
  errorsByRoute: ErrorsByRoute | undefined,
  nowMs: number,
): readonly ClusterProblem[] {
  const failing = (version.spec.ingress ?? []).flatMap((route) => {
    const errors = errorsByRoute?.get(routeKey(route));
    return errors !== undefined && isFailing(errors, service) ? { ...errors, name: `${route.host}${route.path}` } : [];
  });
  const [first, ...others] = failing;
  if (first === undefined || views.some((view) => view.id === service.id && isReportedDown(view))) return [];
  const { name, previousVersion, isRollback } = service;
  const isAfterUpdate =
    previousVersion !== undefined && !isRollback && !first.hasWorked && nowMs - version.createdAtMs < RECENT_UPDATE_MS;
  // A slow request and its answer may be counted in different minutes.
  const counts = `${first.errors} of the last ${Math.max(first.requests, first.errors)} answers had a 5xx status`;
  return [
    createProblem(subjectOf("service", service), {
      kind: "service_answers_errors",
      severity: "error",
      summary: `answers with errors at ${first.name}${others.length === 0 ? "" : ` and ${others.length} more`}`,
      reason: isAfterUpdate ? `${counts}, after the update to version ${service.version}` : counts,
      remedy: isAfterUpdate
        ? `Read its logs (\`davit service logs ${name}\`), and undo the update with \`davit service rollback ${name}\`.`
        : `Read its logs (\`davit service logs ${name}\`), and check the services that it calls.`,
      routes: failing.map((route) => route.name),
    }),
  ];
}

function isReportedDown({ problem, healthy }: ServiceView): boolean {
  return (
    problem !== undefined && (healthy === 0 || problem.isCrashLoop === true || problem.unservedRoutes !== undefined)
  );
}

/** The problem keeps its kind and ID, so that one outage is reported once. */
export function withUnservedRoutes(problem: ClusterProblem, service: ServiceView): ClusterProblem {
  const { unservedRoutes: [first, ...others] = [], hasFailedUpdate, isCrashLoop } = service.problem ?? {};
  if (first === undefined) return problem;
  const more = others.length === 0 ? "" : ` and ${others.length} more`;
  const summary = `does not answer at ${first}${more}${hasFailedUpdate === true ? " after a failed update" : ""}`;
  return { ...problem, severity: "error", summary: isCrashLoop === true ? problem.summary : summary };
}
