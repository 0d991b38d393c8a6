// Validates placement rules: constraints, spread preferences, and references to other services, which may be in the
// stack or already deployed. Pure.

import { closestMatch, didYouMean } from "../../base/closest-match.ts";
import { attributeProblem, constraintProblem } from "../../facts/nodes/constraint.ts";
import { MAX_PRIORITY, type PlacementSpec, type ServiceSpec } from "../../model/services/service-spec.ts";
import { type ValidationError, validationError } from "./validation-error.ts";

/** Returns the errors in a service's own placement rules. */
export function validatePlacement({ name, mode, template }: ServiceSpec): readonly ValidationError[] {
  const { placement } = template;
  const problems = [
    ...placement.constraints.flatMap((constraint) => constraintProblem(constraint) ?? []),
    ...placement.spreadOver.flatMap((attribute) => attributeProblem(attribute) ?? []),
    ...priorityProblems(placement),
    ...(placement.with === name ? ["'with' refers to the service itself: name another service"] : []),
    ...(placement.with !== undefined && mode.kind !== "replicated"
      ? [
          `with: only a replicated service can run next to the replicas of ${placement.with}, and this service is ${mode.kind}`,
        ]
      : []),
    ...affinityConflicts(placement),
  ];
  return problems.map((problem) => validationError(name, problem));
}

function priorityProblems({ priority = 0, preempt = false }: PlacementSpec): readonly string[] {
  if (!Number.isSafeInteger(priority) || priority < 0 || priority > MAX_PRIORITY)
    return [`priority ${priority}: must be a whole number from 0 to ${MAX_PRIORITY}`];
  return preempt && priority === 0
    ? ["preempt needs a priority above 0: only tasks with a lower priority are stopped"]
    : [];
}

/** A service cannot require both affinity and anti-affinity to the same service. */
function affinityConflicts({
  affinity = [],
  antiAffinity = [],
  with: colocatedWith,
}: PlacementSpec): readonly string[] {
  const antiAffinityServices = new Set(antiAffinity.filter(({ required }) => required).map(({ service }) => service));
  const affinityServices = affinity.filter(({ required }) => required).map(({ service }) => service);
  if (colocatedWith !== undefined) affinityServices.push(colocatedWith);
  return affinityServices
    .filter((service) => antiAffinityServices.has(service))
    .map((service) => `requires both affinity and anti-affinity to ${service}`);
}

/**
 * Returns the errors in references to other services. `allServices` lists every service as it will be after the change.
 */
export function validateServiceReferences(
  specs: readonly ServiceSpec[],
  allServices: readonly ServiceSpec[],
): readonly ValidationError[] {
  const byName = new Map(allServices.map((spec) => [spec.name, spec]));
  return specs.flatMap((spec) => {
    const { affinity = [], antiAffinity = [], with: colocatedWith } = spec.template.placement;
    const references = [
      ...affinity.map(({ service }) => ["affinity", service] as const),
      ...antiAffinity.map(({ service }) => ["anti_affinity", service] as const),
      ...(colocatedWith === undefined ? [] : [["with", colocatedWith] as const]),
      ...(spec.reach?.policy ?? []).map(({ from }) => ["policy", from] as const),
    ];
    const unknownReferences = references.filter(([, service]) => !byName.has(service));
    return [
      ...unknownReferences.map(([key, service]) =>
        validationError(spec.name, unknownServiceMessage(key, service, byName.keys())),
      ),
      ...validateColocation(spec, byName),
    ];
  });
}

function unknownServiceMessage(key: string, service: string, knownNames: Iterable<string>): string {
  const suggestion = closestMatch(service, knownNames);
  const hint =
    suggestion === undefined
      ? "; name a service of the stack, or give the full name of a service outside the stack"
      : didYouMean(suggestion);
  return `${key}: there is no service '${service}'${hint}`;
}

/** The target of `with` (co-location) must be a replicated service, and `with` references must not form a cycle. */
function validateColocation(spec: ServiceSpec, byName: ReadonlyMap<string, ServiceSpec>): readonly ValidationError[] {
  const path = [spec.name];
  let next = byName.get(spec.template.placement.with ?? "");
  if (next !== undefined && next.mode.kind !== "replicated")
    return [
      validationError(
        spec.name,
        `with: ${next.name} is ${next.mode.kind}: 'with' can only refer to a replicated service`,
      ),
    ];
  for (; next !== undefined; next = byName.get(next.template.placement.with ?? "")) {
    if (next.name === spec.name)
      return [validationError(spec.name, `with: is circular: ${[...path, next.name].join(" → ")}`)];
    if (path.includes(next.name)) return [];
    path.push(next.name);
  }
  return [];
}
