// Builds a service's section of the routes (the network configuration sent to nodes): names, address, networks and
// endpoints. A removed service stays listed until its last task has ended. Its tasks stay in their networks but get no
// connections. Pure.

import { compareText } from "../base/compare.ts";
import type { ServiceId } from "../base/ids.ts";
import { optionalField } from "../base/optional-field.ts";
import { confinedPatternsOf, hasConfinedWriter } from "../facts/access/confined-stacks.ts";
import { own } from "../grants/container-rules.ts";
import { findMissingGrants } from "../grants/missing-grants.ts";
import { StackScope } from "../grants/stack-scope.ts";
import { bindablePorts, publishedPortsOf, withoutIpv6Wildcard } from "../model/network/published-port.ts";
import type { Endpoint, PolicyRule, ServiceRoutes } from "../model/network/routes.ts";
import type { Service, ServiceVersion, Task } from "../model/records.ts";
import { desiredReplicas, wakePortsOf } from "../model/scale.ts";
import { withoutOneOffSuffix } from "../model/services/one-off-name.ts";
import {
  type AllowedCaller,
  isJobMode,
  type NetworkAttachment,
  type PortSpec,
  type ServiceSpec,
} from "../model/services/service-spec.ts";
import { nameInStack } from "../model/services/stack-name.ts";
import { type State, versionKey } from "../model/world.ts";
import { absenceOf, isAbandoned, isEndpoint, endpointStatesOf } from "./endpoint-state.ts";
import { connectionGapOf, holdsConnections } from "./planned-gap.ts";

type PlacedTask = Task & Pick<Endpoint, "nodeId" | "address">;

const HOST_LABEL = /^[a-zA-Z0-9_-]+$/;
const DOTTED_HOST = /^[\w-]+(\.[\w-]+)+$/;

/** Returns the key of a service's section. */
export function serviceSectionKey(serviceId: string): string {
  return `service/${serviceId}`;
}

/**
 * Returns a service's section, or undefined if the service does not exist or does not use the nodes' bridge networks.
 * `tasks` are all tasks of the service. In the result, `waking` lists the ports that wake an idle service: a connection
 * to one of them scales it up from zero. `isFrozen` means that the idle service's tasks are paused instead of stopped
 * (`sleep: light`). An endpoint's `standing` says whether its task gets new connections.
 */
export function buildServiceSection(
  state: State,
  serviceId: ServiceId,
  tasks: readonly Task[],
): ServiceRoutes | undefined {
  const service = state.service.get(serviceId);
  const endpointTasks = tasks.filter((task) => isEndpoint(state, task)).sort(bySlot);
  const versions = versionsInUse(state, serviceId, service?.version, endpointTasks);
  const [currentVersion] = versions;
  if (currentVersion === undefined || currentVersion.spec.template.container.networkMode !== undefined)
    return undefined;
  const { spec } = currentVersion;
  const endpoints = endpointsOf(state, endpointTasks, spec, versions);
  const mayHold = service !== undefined && !isJobMode(spec.mode) && holdsConnections(spec);
  const gap = mayHold ? connectionGapOf(state, service, tasks, endpoints) : undefined;
  const absence = isJobMode(spec.mode) ? undefined : absenceOf(state, tasks);
  return {
    kind: "service",
    serviceId,
    name: spec.name,
    ...(spec.stack === undefined ? {} : { stack: spec.stack }),
    ...(hasConfinedWriter(state, spec.stack) && { isConfined: true }),
    shortName: nameInStack(spec),
    ...(service?.address === undefined ? {} : { address: service.address }),
    balance: spec.reach?.balance ?? "random",
    networks: networksOf(versions),
    ...additionalNames(spec),
    ...dottedHostnameOf(state, currentVersion),
    ...(spec.links === undefined ? {} : { links: spec.links }),
    ports:
      service === undefined
        ? []
        : bindablePorts(publishedPortsOf(spec.template.ports, service.ports ?? []).map(withoutIpv6Wildcard)),
    namedPorts: namedPortsOf(spec.template.ports),
    ...wakingFields(service, spec, absence),
    ...(spec.scale?.sleep === "light" && service?.idleReplicas !== undefined ? { isFrozen: true } : {}),
    ...(spec.reach?.policy === undefined ? {} : { policy: policyRulesOf(state, spec.reach.policy) }),
    ...(gap && { gap }),
    ...optionalField("absence", absence),
    endpoints,
  };
}

/** The clients of a stack that sleeps wait only for a task that may still start. Otherwise they get their error at once. */
function wakingFields(
  service: Service | undefined,
  spec: ServiceSpec,
  absence: ServiceRoutes["absence"],
): Pick<ServiceRoutes, "waking" | "sleepsWithStack"> {
  if (service === undefined || service.stopped === true) return {};
  const waking = wakePortsOf(spec);
  if (spec.template.sleepsWithStack !== true) return spec.scale === undefined ? {} : { waking };
  const mayStart = desiredReplicas(service) !== 0 && absence !== "ended" && absence !== "lost";
  return mayStart && waking.length > 0 ? { waking, sleepsWithStack: true } : {};
}

function endpointsOf(
  state: State,
  tasks: readonly PlacedTask[],
  spec: ServiceSpec,
  versions: readonly ServiceVersion[],
): readonly Endpoint[] {
  const endpointStates = endpointStatesOf(state, tasks, isJobMode(spec.mode));
  const isServed = endpointStates.includes("in");
  const excludedByVersion = excludedNetworksOf(state, spec.stack, versions);
  return tasks.map((task, index) => ({
    ...endpointOf(task, endpointStates[index] ?? "waiting", excludedByVersion.get(task.specVersion)),
    ...(isServed && endpointStates[index] === "out" && isAbandoned(state, task) && { isAbandoned: true as const }),
  }));
}

/** Returns the current version, followed by the other versions that still have tasks. */
function versionsInUse(
  state: State,
  serviceId: ServiceId,
  currentVersion: number | undefined,
  tasks: readonly Task[],
): readonly ServiceVersion[] {
  const taskVersions = tasks.map((task) => task.specVersion).sort((a, b) => b - a);
  const numbers = new Set([...(currentVersion === undefined ? [] : [currentVersion]), ...taskVersions]);
  return [...numbers].flatMap((version) => state.serviceVersion.get(versionKey(serviceId, version)) ?? []);
}

/**
 * Merges the networks of all versions that still have tasks, because an old task must keep its networks during a
 * rollout.
 */
function networksOf(versions: readonly ServiceVersion[]): readonly NetworkAttachment[] {
  const aliases = new Map<string, Set<string>>();
  for (const { spec } of versions)
    for (const { network, aliases: names } of spec.template.networks)
      aliases.set(network, new Set([...(aliases.get(network) ?? []), ...names]));
  return [...aliases]
    .map(([network, names]) => ({ network, aliases: [...names].sort() }))
    .sort((a, b) => compareText(a.network, b.network));
}

/**
 * Returns, by version number, the merged networks that the version's tasks stay out of. A confined token controls the
 * code in its stack's tasks. So they must not join a network without a grant when an admin gives it to another version.
 */
function excludedNetworksOf(
  state: State,
  stack: string | undefined,
  versions: readonly ServiceVersion[],
): ReadonlyMap<number, readonly string[]> {
  if (versions.length < 2 || stack === undefined || confinedPatternsOf(state, stack).length === 0) return new Map();
  const scope = new StackScope(state, stack);
  const withoutGrant = networksOf(versions)
    .map(({ network }) => network)
    .filter((name) => findMissingGrants(scope, name, own("network")(name, scope)).length > 0);
  return new Map(
    versions.map(({ version, spec }) => [
      version,
      withoutGrant.filter((name) => !spec.template.networks.some(({ network }) => network === name)),
    ]),
  );
}

/**
 * Returns the service's additional DNS names. As in Docker's networks, the container's host name resolves to the
 * service too. `reach.names` holds the additional names from the service's endpoint settings.
 */
function additionalNames({ reach, template }: ServiceSpec): Pick<ServiceRoutes, "names"> {
  const { hostname = "" } = template.container;
  const hostnames = HOST_LABEL.test(hostname) ? [hostname] : [];
  const names = [...new Set([...(reach?.names ?? []), ...hostnames])];
  return names.length === 0 ? {} : { names };
}

/** A confined token needs no grant for a `hostname`, so it must not be able to claim a public name with one. */
function dottedHostnameOf(
  state: State,
  { spec, isFromConfinedToken }: ServiceVersion,
): Pick<ServiceRoutes, "dottedHostname"> {
  const { hostname = "" } = spec.template.container;
  if (!DOTTED_HOST.test(hostname) || isFromConfinedToken === true || hasConfinedWriter(state, spec.stack)) return {};
  return { dottedHostname: hostname.toLowerCase() };
}

/** Returns the named container ports. If a name is used twice for a protocol, the first one wins. */
function namedPortsOf(ports: readonly PortSpec[]): ServiceRoutes["namedPorts"] {
  const portsByName = new Map<string, ServiceRoutes["namedPorts"][number]>();
  for (const { target, protocol, names } of ports)
    for (const name of names ?? []) {
      const key = `${name}/${protocol}`;
      if (!portsByName.has(key)) portsByName.set(key, { name, port: target, protocol });
    }
  return [...portsByName.values()];
}

/**
 * Resolves the allowed callers to service IDs. A caller that does not exist is left out until it is created. Containers
 * started with `davit run` get the same access as the service that they were copied from.
 */
function policyRulesOf(state: State, policy: readonly AllowedCaller[]): readonly PolicyRule[] {
  const serviceIdByName = new Map([...state.service.values()].map((service) => [service.name, service.id]));
  const oneOffs = [...state.service.values()].filter(({ oneOffSourceId }) => oneOffSourceId !== undefined);
  return policy.flatMap(({ from, ports }) => {
    const id = serviceIdByName.get(from);
    // `davit run` creates a temporary copy of a service, and `oneOffSourceId` is the ID of the original. If the
    // original is not deployed, `oneOffSourceId` is the copy's own ID. The copy's name then identifies the original.
    const oneOffIds = oneOffs
      .filter((oneOff) =>
        oneOff.oneOffSourceId === oneOff.id ? withoutOneOffSuffix(oneOff.name) === from : oneOff.oneOffSourceId === id,
      )
      .map((oneOff) => oneOff.id);
    return [...(id === undefined ? [] : [id]), ...oneOffIds].map((callerId) => ({ from: callerId, ports }));
  });
}

function endpointOf(
  task: PlacedTask,
  endpointState: Endpoint["standing"],
  excludedNetworks: readonly string[] = [],
): Endpoint {
  return {
    taskId: task.id,
    nodeId: task.nodeId,
    address: task.address,
    slot: task.slot,
    weight: task.weight,
    standing: endpointState,
    ...(excludedNetworks.length > 0 && { excludedNetworks }),
  };
}

function bySlot(a: Task, b: Task): number {
  return a.slot - b.slot || compareText(a.id, b.id);
}
