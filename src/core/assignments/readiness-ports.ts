// Determines the TCP ports that an agent watches for a task, and those on which the task must listen before it receives
// connections. Pure.

import { portMappingsOf, sortedPorts } from "../facts/services/served-ports.ts";
import type { ReadinessPorts, TaskAssignment } from "../model/assignments.ts";
import { FUNCTION_PORT, isServerlessFunction } from "../model/functions/function.ts";
import type { ServiceVersion, Task } from "../model/records.ts";
import { DEFAULT_SETTLE_MS, isJobMode, type ServiceSpec } from "../model/services/service-spec.ts";
import { chosenOrderOf } from "../model/services/update-policy.ts";
import { type State, versionKey } from "../model/world.ts";

/**
 * Redis and others listen before they open their files, and exit within milliseconds if they cannot. Only a version's
 * first tasks wait for that: requests may be waiting for later ones, and an update has its monitor period.
 */
const FIRST_LISTEN_MS = 300;

/** Returns the version whose routes lead to a task: its service's current one. A change of routes replaces no task. */
export function routedVersionOf(state: State, { serviceId, specVersion }: Task): ServiceVersion | undefined {
  return state.serviceVersion.get(versionKey(serviceId, state.service.get(serviceId)?.version ?? specVersion));
}

/** Returns the fields of a task's assignment that are about listening. `version` is the task's own. */
export function portFieldsOf(
  state: State,
  task: Task,
  version: ServiceVersion,
): Pick<
  TaskAssignment,
  "awaits" | "listenMs" | "expectedPorts" | "mustListen" | "watchedPorts" | "requiredPorts" | "watchesExposedPorts"
> {
  const routed = routedVersionOf(state, task) ?? version;
  const withRoutes = { ...version.spec, ingress: routed.spec.ingress ?? [] };
  const spec = routed.templateHash === version.templateHash ? withRoutes : version.spec;
  const portsOf = (from: ServiceSpec): readonly number[] => portMappingsOf(from).map(({ port }) => port);
  const awaits = readinessPortsOf(spec);
  const ownPorts = portsOf(spec);
  const watchedPorts = sortedPorts([...ownPorts, ...portsOf(withRoutes)]);
  const requiredPorts = (task.requiredPorts ?? []).filter((port) => ownPorts.includes(port));
  const isFirstTask = !version.stable && task.startCause !== "update" && !isServerlessFunction(spec.template.container);
  const replacesServer = !version.stable && task.startCause === "update" && (task.expectedPorts ?? []).length > 0;
  return {
    ...(awaits === undefined ? {} : { awaits }),
    ...(awaits !== undefined && isFirstTask && { listenMs: FIRST_LISTEN_MS }),
    ...(awaits !== undefined && task.expectedPorts !== undefined && { expectedPorts: task.expectedPorts }),
    ...(awaits !== undefined && replacesServer && { mustListen: true }),
    ...(watchedPorts.length === 0 ? {} : { watchedPorts }),
    ...(watchedPorts.length === 0 &&
      (chosenOrderOf(spec) === undefined || awaits !== undefined) &&
      spec.template.container.networkMode === undefined && { watchesExposedPorts: true }),
    ...(requiredPorts.length === 0 ? {} : { requiredPorts }),
  };
}

/**
 * Returns the ports that davit routes connections to (`called`) and the ports that are only exposed (`declared`).
 * Returns undefined if ports do not decide readiness. That is the case if the service has a health check, is a job,
 * sets its own `networkMode`, or sets its own `settleMs` (how long a task must run before it counts as ready).
 */
export function readinessPortsOf({
  mode,
  template,
  ingress = [],
  scale,
  exposed = [],
}: ServiceSpec): ReadinessPorts | undefined {
  const { health, settleMs, container, ports } = template;
  const hasHealthCheck = health.probe.kind !== "image" && health.probe.kind !== "none";
  // davit routes nothing into the host's network, and another program there may listen on the same port.
  if (hasHealthCheck || settleMs !== DEFAULT_SETTLE_MS || isJobMode(mode) || container.networkMode !== undefined)
    return undefined;
  const published = ports.filter(({ protocol }) => protocol === "tcp").map(({ target }) => target);
  const functionPorts = isServerlessFunction(container) ? [FUNCTION_PORT] : [];
  const routed = sortedPorts([...functionPorts, ...published, ...ingress.map(({ port }) => port)]);
  return { called: routed, declared: sortedPorts(scale?.ports ?? exposed).filter((port) => !routed.includes(port)) };
}

/** Whether ports decide readiness, and the specification names none. */
function awaitsOnlyImagePorts(spec: ServiceSpec): boolean {
  const ports = readinessPortsOf(spec);
  return ports !== undefined && ports.called.length + ports.declared.length === 0;
}

/**
 * The maximum number of `expose` ports that are stored. A range may have thousands of ports, but checking more than a
 * hundred would not change how long a task waits, because no program listens on all of them.
 */
const MAX_EXPOSED_PORTS = 100;

/**
 * Adds the `expose` ports to a specification, but only if they determine when its tasks are ready. In all other cases,
 * adding them would needlessly create a new service version.
 */
export function withExposedPorts(spec: ServiceSpec, ports: readonly number[]): ServiceSpec {
  if (ports.length === 0 || !awaitsOnlyImagePorts(spec)) return spec;
  return { ...spec, exposed: sortedPorts(ports).slice(0, MAX_EXPOSED_PORTS) };
}
