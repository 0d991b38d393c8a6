// Validates placement rules: constraints, spread preferences, and references to other services, which may be in the
// stack or already deployed. Pure.

import { nearest } from "../model/nearest.ts";
import { MAX_PRIORITY, type PlacementSpec, type ServiceSpec } from "../model/service-spec.ts";
import { attributeProblem, constraintProblem } from "../place/constraint.ts";
import { type Fault, invalid } from "./fault.ts";

/** Returns the errors in a service's own placement rules. */
export function placementFaults({ name, mode, template }: ServiceSpec): readonly Fault[] {
  const { placement } = template;
  const problems = [
    ...placement.constraints.flatMap((constraint) => constraintProblem(constraint) ?? []),
    ...placement.spreadOver.flatMap((attribute) => attributeProblem(attribute) ?? []),
    ...priorityProblems(placement),
    ...(placement.with === name ? ["with: names the service itself: name another service"] : []),
    ...(placement.with !== undefined && mode.kind !== "replicated"
      ? [
          `with: runs next to the replicas of ${placement.with}, but is ${mode.kind}: only replicated services can do this`,
        ]
      : []),
    ...contradictions(placement),
  ];
  return problems.map((problem) => invalid(name, problem));
}

function priorityProblems({ priority = 0, preempt = false }: PlacementSpec): readonly string[] {
  if (!Number.isSafeInteger(priority) || priority < 0 || priority > MAX_PRIORITY)
    return [`priority ${priority}: must be a whole number from 0 to ${MAX_PRIORITY}`];
  return preempt && priority === 0
    ? ["preempt needs a priority above 0: only tasks with a lower priority are stopped"]
    : [];
}

/** A service cannot require both affinity and anti-affinity to the same service. */
function contradictions({ affinity = [], antiAffinity = [], with: partner }: PlacementSpec): readonly string[] {
  const away = new Set(antiAffinity.filter(({ required }) => required).map(({ service }) => service));
  const near = affinity.filter(({ required }) => required).map(({ service }) => service);
  if (partner !== undefined) near.push(partner);
  return near
    .filter((service) => away.has(service))
    .map((service) => `requires both affinity and anti-affinity to ${service}`);
}

/** Returns the errors in references to other services. `all` lists every service as it will be after the change. */
export function namedServiceFaults(specs: readonly ServiceSpec[], all: readonly ServiceSpec[]): readonly Fault[] {
  const byName = new Map(all.map((spec) => [spec.name, spec]));
  return specs.flatMap((spec) => {
    const { affinity = [], antiAffinity = [], with: partner } = spec.template.placement;
    const named = [
      ...affinity.map(({ service }) => ["affinity", service] as const),
      ...antiAffinity.map(({ service }) => ["anti_affinity", service] as const),
      ...(partner === undefined ? [] : [["with", partner] as const]),
      ...(spec.reach?.policy ?? []).map(({ from }) => ["policy", from] as const),
    ];
    const unknown = named.filter(([, service]) => !byName.has(service));
    return [
      ...unknown.map(([key, service]) => invalid(spec.name, unknownService(key, service, byName.keys()))),
      ...partnerFaults(spec, byName),
    ];
  });
}

function unknownService(key: string, service: string, known: Iterable<string>): string {
  const near = nearest(service, known);
  const hint =
    near === undefined ? "name a service of the stack, or another one by its full name" : `did you mean ${near}?`;
  return `${key}: there is no service '${service}'; ${hint}`;
}

/** The target of `with` (co-location) must be a replicated service, and `with` references must not form a cycle. */
function partnerFaults(spec: ServiceSpec, byName: ReadonlyMap<string, ServiceSpec>): readonly Fault[] {
  const way = [spec.name];
  let next = byName.get(spec.template.placement.with ?? "");
  if (next !== undefined && next.mode.kind !== "replicated")
    return [invalid(spec.name, `with: ${next.name} is ${next.mode.kind}: only replicated services are possible`)];
  for (; next !== undefined; next = byName.get(next.template.placement.with ?? "")) {
    if (next.name === spec.name) return [invalid(spec.name, `with: is circular: ${[...way, next.name].join(" → ")}`)];
    if (way.includes(next.name)) return [];
    way.push(next.name);
  }
  return [];
}
