// Reads and validates `depends_on`, which sets the start order of services. `links` also adds to that order. Pure.

import {
  DEPENDENCY_CONDITIONS,
  type Dependency,
  type ServiceLink,
  type ServiceSpec,
} from "#core/model/services/service-spec.ts";
import { type ComposeNode, get, mapAt, type MapNode, type SourceLocation, nonNull } from "../tree/node.ts";
import type { ComposeReader } from "../values/reader.ts";
import { type Links, linkDependencies, isInCycle } from "./links.ts";

/**
 * Returns the dependencies of each service, by service key. `activeServices` are enabled by the selected profiles;
 * `allServices` are all services in the file.
 */
export function readDependencies(
  reader: ComposeReader,
  activeServices: readonly (readonly [string, MapNode])[],
  allServices: ReadonlySet<string>,
  links: Links,
): ReadonlyMap<string, readonly Dependency[]> {
  const names = new Set(activeServices.map(([key]) => key));
  const dependencies = new Map<string, readonly Dependency[]>();
  for (const [key, service] of activeServices)
    dependencies.set(key, readDependsOn(reader, service, `services.${key}.depends_on`, names, allServices));
  const edges = new Map([...dependencies].map(([key, list]) => [key, list.map(({ service }) => service)]));
  for (const [key, service] of activeServices)
    if (isInCycle(edges, key)) {
      const at = service.entries.get("depends_on")?.keyAt ?? service.at;
      reader.reportProblem(
        at,
        `services.${key}.depends_on`,
        "is circular: the service depends on itself, directly or through others",
      );
    }
  checkJobCycles(reader, activeServices);
  const dependenciesFromLinks = linkDependencies(reader, activeServices, links, edges);
  return new Map(
    [...dependencies].map(([key, list]) => [
      key,
      [...list, ...(dependenciesFromLinks.get(key) ?? []).map(defaultDependency)],
    ]),
  );
}

/** Reports cycles in `x-davit.after`. */
function checkJobCycles(reader: ComposeReader, activeServices: readonly (readonly [string, MapNode])[]): void {
  const edges = new Map(activeServices.map(([key, service]) => [key, predecessorJobs(service)]));
  for (const [key, service] of activeServices)
    if (isInCycle(edges, key))
      reader.reportProblem(
        get(mapAt(service, "x-davit"), "after")?.at ?? service.at,
        `services.${key}.x-davit.after`,
        "is circular: the job would wait for itself, directly or through others, and never run",
      );
}

/**
 * Returns the entries of `x-davit.after`: the jobs that this job waits for. The entries are validated later,
 * by the code that reads jobs.
 */
function predecessorJobs(service: MapNode): readonly string[] {
  const after = get(mapAt(service, "x-davit"), "after");
  const items = after?.kind === "list" ? after.items : [after];
  return items.flatMap((item) => (item?.kind === "scalar" ? item.text : []));
}

/**
 * Adds dependencies and links to the specs, with full service names. If other services wait for a service with the
 * condition `service_completed_successfully`, that service's restart policy defaults to `on-failure`. With `always` it
 * would never complete. If the file itself asks for `on-failure`, an update continues after a failed attempt.
 */
export function withDependencies(
  services: readonly ServiceSpec[],
  activeServices: readonly (readonly [string, MapNode])[],
  dependencies: ReadonlyMap<string, readonly Dependency[]>,
  links: Links,
): readonly ServiceSpec[] {
  const fullNameByKey = new Map(activeServices.map(([key], index) => [key, services[index]?.name ?? key]));
  const servicesThatMustComplete = new Set(
    [...dependencies.values()]
      .flat()
      .flatMap(({ service, condition }) => (condition === "service_completed_successfully" ? [service] : [])),
  );
  return services.map((spec, index): ServiceSpec => {
    const [key, serviceNode] = activeServices[index] ?? ["", undefined];
    const activeDependencies = (dependencies.get(key) ?? []).filter(({ service }) => fullNameByKey.has(service));
    const dependsOn = activeDependencies.map((dependency): Dependency => ({
      ...dependency,
      service: fullNameByKey.get(dependency.service) ?? dependency.service,
    }));
    const hasNoRestartPolicy = spec.hasDefaultRestart === true;
    const { template } = spec;
    const runsOnce = servicesThatMustComplete.has(key) && hasNoRestartPolicy;
    const asksForRetries = servicesThatMustComplete.has(key) && !hasNoRestartPolicy && retriesWithoutLimit(spec);
    const hasFailureAction = get(mapAt(mapAt(serviceNode, "deploy"), "update_config"), "failure_action") !== undefined;
    return {
      ...spec,
      ...(asksForRetries && !hasFailureAction && { update: { ...spec.update, failureAction: "continue" } }),
      ...(dependsOn.length === 0 ? {} : { dependsOn }),
      ...linksOf(spec, links.get(key) ?? []),
      ...(runsOnce ? { template: { ...template, restart: { ...template.restart, condition: "on-failure" } } } : {}),
    };
  });
}

function retriesWithoutLimit({ job, update, template: { restart } }: ServiceSpec): boolean {
  return (
    job === undefined &&
    update.strategy === undefined &&
    restart.condition === "on-failure" &&
    restart.maxAttempts === 0
  );
}

/** Omits links without an alias, because the name of a service resolves anyway. */
function linksOf({ stack = "" }: ServiceSpec, links: readonly ServiceLink[]): Pick<ServiceSpec, "links"> {
  const aliasedLinks = links.filter(({ name, service }) => name !== service);
  return aliasedLinks.length === 0
    ? {}
    : { links: aliasedLinks.map(({ name, service }) => ({ name, service: `${stack}_${service}` })) };
}

function readDependsOn(
  reader: ComposeReader,
  service: MapNode,
  path: string,
  activeServices: ReadonlySet<string>,
  allServices: ReadonlySet<string>,
): readonly Dependency[] {
  const node = nonNull(get(service, "depends_on"));
  if (node === undefined) return [];
  const entries =
    node.kind === "map"
      ? [...node.entries].map(([name, entry]) => readEntry(reader, name, entry.keyAt, entry.node, `${path}.${name}`))
      : reader.list(node, path).flatMap((item) => {
          const name = reader.text(item, path);
          return name === undefined ? [] : [{ at: item.at, dependency: defaultDependency(name) }];
        });
  for (const { at, dependency } of entries) {
    const { service: name, required } = dependency;
    if (activeServices.has(name)) continue;
    const reason = allServices.has(name) ? `'${name}' is not in an active profile` : `there is no service '${name}'`;
    const hint = allServices.has(name) ? ": activate one with --profile" : reader.didYouMean(name, allServices);
    if (required) reader.reportProblem(at, path, `${reason}${hint}`);
    else reader.reportWarning(at, path, `${reason}: davit does not wait for it`);
  }
  return entries.map(({ dependency }) => dependency);
}

type DependencyEntry = { readonly at: SourceLocation; readonly dependency: Dependency };
const DEFAULT_DEPENDENCY = { condition: "service_started", required: true, restart: false } as const;

function defaultDependency(service: string): Dependency {
  return { ...DEFAULT_DEPENDENCY, service };
}

function readEntry(
  reader: ComposeReader,
  name: string,
  at: SourceLocation,
  node: ComposeNode,
  path: string,
): DependencyEntry {
  const map = reader.section(node, path, "services.*.depends_on.*");
  const dependency: Dependency = {
    service: name,
    condition: reader.oneOf(get(map, "condition"), `${path}.condition`, DEPENDENCY_CONDITIONS) ?? "service_started",
    required: reader.bool(get(map, "required"), `${path}.required`) ?? true,
    restart: reader.bool(get(map, "restart"), `${path}.restart`) ?? false,
  };
  return { at, dependency };
}
