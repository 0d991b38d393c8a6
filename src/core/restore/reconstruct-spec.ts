// Reconstructs the specification of a service version that exists only on the nodes, after a restore from an older
// backup. The nodes' assignments describe the containers, but not the placement and update rules. So the tasks are
// constrained to their current nodes until the service is deployed again. That deployment has the same template hash
// and replaces no task. Pure.

import type { NodeId } from "../base/ids.ts";
import { optionalField } from "../base/optional-field.ts";
import type { TaskAssignment } from "../model/assignments.ts";
import type { PublishedPort } from "../model/network/published-port.ts";
import type { IngressRoutes, ServiceRoutes } from "../model/network/routes.ts";
import type { GenericResourceIds } from "../model/records.ts";
import { FENCING_TOKEN_VARIABLE } from "../model/services/fencing-token.ts";
import type {
  ContainerSpec,
  PortSpec,
  ServiceMode,
  ServiceSpec,
  TaskTemplate,
} from "../model/services/service-spec.ts";
import { DEFAULT_UPDATE_POLICY } from "../model/services/update-policy.ts";
import { type AssignedTask, reconstructContainer } from "./reconstruct-container.ts";

/**
 * Matches the environment variables that pass a task's generic resources to its container. They are added when the
 * task's assignment is built.
 */
const RESOURCE_VARIABLE = /^DOCKER_RESOURCE_/;
/** Settings for a job whose real settings are unknown: the current run finishes, and no further run starts. */
const RECONSTRUCTED_JOB_DEFAULTS = {
  after: [],
  overlap: "forbid",
  startingDeadlineMs: 3_600_000,
  timeoutMs: 0,
  keptRuns: 5,
} as const;

export type ReportedVersion = {
  /** The tasks that run this version. */
  readonly tasks: readonly [AssignedTask, ...AssignedTask[]];
  readonly mode: ServiceMode;
  /** The nodes on which those tasks run. */
  readonly nodeIds: readonly NodeId[];
  /** The service's specification in the backup, if it has one. */
  readonly backupSpec: ServiceSpec | undefined;
  readonly routes: ServiceRoutes | undefined;
  readonly ingress: IngressRoutes | undefined;
};

export function reconstructSpec(reportedVersion: ReportedVersion): ServiceSpec {
  const { tasks, mode, backupSpec, ingress, routes } = reportedVersion;
  const [{ assignment }] = tasks;
  const ingressField = ingress === undefined ? {} : { ingress: ingress.routes };
  const imageCheckField = optionalField("imageCheck", assignment.imageCheck);
  const template = reconstructTemplate(reportedVersion);
  const idleField = optionalField("stackIdleMs", assignment.stackIdleMs);
  if (backupSpec !== undefined) {
    const { stackIdleMs: _earlierIdleMs, ...earlier } = backupSpec;
    return { ...earlier, ...imageCheckField, ...ingressField, ...idleField, template };
  }
  return {
    name: assignment.serviceName,
    ...optionalField("stack", assignment.stack),
    labels: {},
    mode,
    ...(assignment.isJob ? { job: RECONSTRUCTED_JOB_DEFAULTS } : {}),
    template,
    ...imageCheckField,
    ...endpointSpecOf(routes),
    ...ingressField,
    ...idleField,
    update: DEFAULT_UPDATE_POLICY,
    rollback: DEFAULT_UPDATE_POLICY,
  };
}

function reconstructTemplate({ tasks, nodeIds, backupSpec, routes }: ReportedVersion): TaskTemplate {
  const [{ assignment }] = tasks;
  const backupTemplate = backupSpec?.template;
  const { resources, restart, health, settleMs, leaseMs, mainService } = assignment;
  const currentNodesConstraint = {
    attribute: "node.id",
    operator: "in",
    value: [...nodeIds].sort().join(", "),
  } as const;
  const placement = backupTemplate?.placement ?? { spreadOver: [], maxPerNode: 0, platforms: [], constraints: [] };
  return {
    container: withoutAddedVariables(assignment, reconstructContainer(tasks, backupTemplate?.container)),
    resources,
    placement: {
      ...placement,
      constraints: [...placement.constraints, currentNodesConstraint],
      ...optionalField("with", mainService),
    },
    restart,
    health,
    ports:
      routes === undefined
        ? (backupTemplate?.ports ?? hostPortsOf(assignment))
        : [...portsOf(routes), ...hostPortsOf(assignment)],
    networks: routes?.networks ?? backupTemplate?.networks ?? [],
    settleMs,
    ...(leaseMs === undefined ? { onLeaseLost: "keep" } : { onLeaseLost: "stop", leaseMs }),
    ...(assignment.stackIdleMs !== undefined && { sleepsWithStack: true }),
  };
}

/** Removes the fencing token and the variables for generic resources, because each new assignment gets its own. */
function withoutAddedVariables({ resources, leaseMs }: TaskAssignment, container: ContainerSpec): ContainerSpec {
  const hasResources = Object.keys(resources.reservations.generic).length > 0;
  const isAdded = (name: string): boolean =>
    (hasResources && RESOURCE_VARIABLE.test(name)) || (leaseMs !== undefined && name === FENCING_TOKEN_VARIABLE);
  return { ...container, env: Object.fromEntries(Object.entries(container.env).filter(([name]) => !isAdded(name))) };
}

/** Reads the IDs of a task's generic resources from its container's environment. Resources without IDs are left out. */
export function genericResourceIdsOf({ container, resources }: TaskAssignment): GenericResourceIds {
  const entries = Object.entries(resources.reservations.generic).flatMap(([kind, amount]) => {
    const value = container.env[`DOCKER_RESOURCE_${kind.toUpperCase().replaceAll(/[^A-Z0-9]/g, "_")}`];
    return value === undefined || value === String(amount) ? [] : [[kind, value.split(",")] as const];
  });
  return Object.fromEntries(entries);
}

function portsOf({ ports, namedPorts }: ServiceRoutes): readonly PortSpec[] {
  return ports.map((port) => {
    const names = namedPorts
      .filter((named) => named.port === port.target && named.protocol === port.protocol)
      .map(({ name }) => name);
    return { ...singlePortSpec(port), mode: "ingress", ...(names.length === 0 ? {} : { names }) };
  });
}

function hostPortsOf({ hostPorts }: TaskAssignment): readonly PortSpec[] {
  return hostPorts.map((port) => ({ ...singlePortSpec(port), mode: "host" }));
}

function singlePortSpec({ published, ...port }: PublishedPort): Omit<PortSpec, "mode"> {
  return { ...port, published: { from: published, to: published } };
}

/**
 * Rebuilds the `reach` settings, which say how clients reach the service: extra DNS names, endpoint mode and load
 * balancing.
 */
function endpointSpecOf(routes: ServiceRoutes | undefined): Pick<ServiceSpec, "reach"> {
  if (routes === undefined) return {};
  const { names, balance, address } = routes;
  const reach = {
    ...optionalField("names", names),
    ...(address === undefined ? ({ endpointMode: "dnsrr" } as const) : {}),
    ...(balance === "client" ? ({ balance } as const) : {}),
  };
  return Object.keys(reach).length === 0 ? {} : { reach };
}
