// Validates the dependencies between services (`depends_on`), and finds the services that restart together with a
// dependency. Pure.

import { closestMatch, didYouMean } from "../../base/closest-match.ts";
import type { Dependency, ServiceSpec } from "../../model/services/service-spec.ts";
import { type ValidationError, validationError } from "./validation-error.ts";

/** Returns all errors in the dependencies between the services of a stack. */
export function validateDependencies(services: readonly ServiceSpec[]): readonly ValidationError[] {
  const byName = new Map(services.map((spec) => [spec.name, spec]));
  const errors = services.flatMap((spec) =>
    (spec.dependsOn ?? []).flatMap((dependency) => {
      const problem = dependencyProblem(spec, dependency, byName);
      return problem === undefined ? [] : [validationError(spec.name, `depends_on ${dependency.service}: ${problem}`)];
    }),
  );
  const cycle = services.map((spec) => findCycleFrom(spec.name, byName)).find((path) => path !== undefined);
  return cycle === undefined
    ? errors
    : [...errors, validationError(cycle[0] ?? "services", `depends_on is circular: ${cycle.join(" → ")}`)];
}

function dependencyProblem(
  { name }: ServiceSpec,
  { service, condition, required }: Dependency,
  byName: ReadonlyMap<string, ServiceSpec>,
): string | undefined {
  const target = byName.get(service);
  if (target === undefined) {
    if (!required) return undefined;
    const suggestion = closestMatch(service, byName.keys());
    return `the stack has no such service${suggestion === name ? "" : didYouMean(suggestion)}`;
  }
  if (condition === "service_healthy" && target.job !== undefined)
    return "it is a job, and jobs are never healthy: use service_completed_successfully";
  const neverCompletes = target.job === undefined && target.template.restart.condition === "any";
  return condition === "service_completed_successfully" && neverCompletes
    ? "it never completes, because it is always restarted: set restart: on-failure or no, or make it a job"
    : undefined;
}

/** Returns the dependency cycle that contains a service, if there is one. */
function findCycleFrom(start: string, byName: ReadonlyMap<string, ServiceSpec>): readonly string[] | undefined {
  const pendingPaths: (readonly string[])[] = [[start]];
  const seen = new Set<string>();
  for (let path = pendingPaths.pop(); path !== undefined; path = pendingPaths.pop()) {
    for (const { service } of byName.get(path.at(-1) ?? "")?.dependsOn ?? []) {
      if (service === start) return [...path, start];
      if (seen.has(service)) continue;
      seen.add(service);
      pendingPaths.push([...path, service]);
    }
  }
  return undefined;
}

/**
 * Returns the services that must restart because one of their direct or indirect dependencies restarts. Only
 * dependencies with `restart: true` count.
 */
export function dependentsToRestart(
  services: readonly ServiceSpec[],
  changed: ReadonlySet<string>,
): ReadonlySet<string> {
  const dependents = new Set<string>();
  const willRestart = (name: string): boolean => changed.has(name) || dependents.has(name);
  for (let previousSize = -1; previousSize < dependents.size;) {
    previousSize = dependents.size;
    for (const { name, dependsOn = [] } of services)
      if (!willRestart(name) && dependsOn.some(({ service, restart }) => restart && willRestart(service)))
        dependents.add(name);
  }
  return dependents;
}
