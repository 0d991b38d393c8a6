// Determines the TCP ports that show whether a task without a health check is ready. The task must listen on them
// before it receives connections. Pure.

import type { ReadinessPorts } from "../model/assignments.ts";
import { FUNCTION_PORT, isServerlessFunction } from "../model/function.ts";
import { DEFAULT_SETTLE_MS, isJobMode, type ServiceSpec } from "../model/service-spec.ts";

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
  const routed = sortedUnique([...functionPorts, ...published, ...ingress.map(({ port }) => port)]);
  return { called: routed, declared: sortedUnique(scale?.ports ?? exposed).filter((port) => !routed.includes(port)) };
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
  const readinessPorts = readinessPortsOf(spec);
  if (
    ports.length === 0 ||
    readinessPorts === undefined ||
    readinessPorts.called.length + readinessPorts.declared.length > 0
  )
    return spec;
  return { ...spec, exposed: sortedUnique(ports).slice(0, MAX_EXPOSED_PORTS) };
}

function sortedUnique(ports: readonly number[]): readonly number[] {
  return [...new Set(ports)].toSorted((a, b) => a - b);
}
