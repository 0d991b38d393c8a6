// Reconstructs the specification of a service version that exists only on the nodes. Their assignments describe the
// containers, but not the placement and update rules. So the tasks are constrained to their current nodes until the
// service is deployed again. That deployment has the same template hash and replaces no task. Pure.

import type { NodeId } from "../model/ids.ts";
import type { PublishedPort } from "../model/published-port.ts";
import type { HeldIds } from "../model/records.ts";
import type { IngressRoutes, ServiceRoutes } from "../model/routes.ts";
import type { ContainerSpec, PortSpec, ServiceMode, ServiceSpec, TaskTemplate } from "../model/service-spec.ts";
import { DEFAULT_UPDATE } from "../model/update-policy.ts";
import type { TaskWork } from "../model/work.ts";
import { type ToldTask, writtenContainer } from "./found-container.ts";

/**
 * Matches the environment variables that pass a task's generic resources to its container. They are added when the
 * task's assignment is built.
 */
const RESOURCE_VARIABLE = /^DOCKER_RESOURCE_/;
/** Settings for a job whose real settings are unknown: the current run finishes, and no further run starts. */
const FOUND_JOB = { after: [], overlap: "forbid", startingDeadlineMs: 3_600_000, timeoutMs: 0, keptRuns: 5 } as const;

export type FoundVersion = {
  /** The tasks that run this version. */
  readonly tasks: readonly [ToldTask, ...ToldTask[]];
  readonly mode: ServiceMode;
  /** The nodes on which those tasks run. */
  readonly nodeIds: readonly NodeId[];
  /** The service's specification in the backup, if it has one. */
  readonly base: ServiceSpec | undefined;
  readonly routes: ServiceRoutes | undefined;
  readonly ingress: IngressRoutes | undefined;
};

export function foundSpec(found: FoundVersion): ServiceSpec {
  const { tasks, mode, base, ingress, routes } = found;
  const [{ work }] = tasks;
  const routed = ingress === undefined ? {} : { ingress: ingress.routes };
  const checked = work.imageCheck === undefined ? {} : { imageCheck: work.imageCheck };
  const template = foundTemplate(found);
  if (base !== undefined) return { ...base, ...checked, ...routed, template };
  return {
    name: work.serviceName,
    ...(work.stack === undefined ? {} : { stack: work.stack }),
    labels: {},
    mode,
    ...(work.isJob ? { job: FOUND_JOB } : {}),
    template,
    ...checked,
    ...reachOf(routes),
    ...routed,
    update: DEFAULT_UPDATE,
    rollback: DEFAULT_UPDATE,
  };
}

function foundTemplate({ tasks, nodeIds, base: spec, routes }: FoundVersion): TaskTemplate {
  const [{ work }] = tasks;
  const base = spec?.template;
  const { resources, restart, health, settleMs, leaseMs } = work;
  const onFoundNodes = { attribute: "node.id", operator: "in", value: [...nodeIds].sort().join(", ") } as const;
  const placement = base?.placement ?? { spreadOver: [], maxPerNode: 0, platforms: [], constraints: [] };
  return {
    container: withoutResources(work, writtenContainer(tasks, base?.container)),
    resources,
    placement: { ...placement, constraints: [...placement.constraints, onFoundNodes] },
    restart,
    health,
    ports: routes === undefined ? (base?.ports ?? hostPortsOf(work)) : [...portsOf(routes), ...hostPortsOf(work)],
    networks: routes?.networks ?? base?.networks ?? [],
    settleMs,
    ...(leaseMs === undefined ? { onLeaseLost: "keep" } : { onLeaseLost: "stop", leaseMs }),
  };
}

/** Removes the environment variables for generic resources, because they are added again to each new assignment. */
function withoutResources({ resources }: TaskWork, container: ContainerSpec): ContainerSpec {
  if (Object.keys(resources.reservations.generic).length === 0) return container;
  const env = Object.fromEntries(Object.entries(container.env).filter(([name]) => !RESOURCE_VARIABLE.test(name)));
  return { ...container, env };
}

/** Reads the IDs of a task's generic resources from its container's environment. Resources without IDs are left out. */
export function heldIdsOf({ container, resources }: TaskWork): HeldIds {
  const held = Object.entries(resources.reservations.generic).flatMap(([kind, amount]) => {
    const told = container.env[`DOCKER_RESOURCE_${kind.toUpperCase().replaceAll(/[^A-Z0-9]/g, "_")}`];
    return told === undefined || told === String(amount) ? [] : [[kind, told.split(",")] as const];
  });
  return Object.fromEntries(held);
}

function portsOf({ ports, namedPorts }: ServiceRoutes): readonly PortSpec[] {
  return ports.map((port) => {
    const names = namedPorts
      .filter((named) => named.port === port.target && named.protocol === port.protocol)
      .map(({ name }) => name);
    return { ...single(port), mode: "ingress", ...(names.length === 0 ? {} : { names }) };
  });
}

function hostPortsOf({ hostPorts }: TaskWork): readonly PortSpec[] {
  return hostPorts.map((port) => ({ ...single(port), mode: "host" }));
}

function single({ published, ...port }: PublishedPort): Omit<PortSpec, "mode"> {
  return { ...port, published: { from: published, to: published } };
}

function reachOf(routes: ServiceRoutes | undefined): Pick<ServiceSpec, "reach"> {
  if (routes === undefined) return {};
  const { names, balance, address } = routes;
  const reach = {
    ...(names === undefined ? {} : { names }),
    ...(address === undefined ? ({ endpointMode: "dnsrr" } as const) : {}),
    ...(balance === "client" ? ({ balance } as const) : {}),
  };
  return Object.keys(reach).length === 0 ? {} : { reach };
}
