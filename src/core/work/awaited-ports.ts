// Which TCP ports a task must listen on before it gets connections, where no health check says so. Pure.

import type { AwaitedPorts } from "../model/work.ts";
import { FUNCTION_PORT, isFunction } from "../model/function.ts";
import { DEFAULT_SETTLE_MS, isJobMode, type ServiceSpec } from "../model/service-spec.ts";

/** Undefined where the settle time decides: a user has set it, or nobody is led to the task. */
export function awaitedPorts({
  mode,
  template,
  ingress = [],
  scale,
  exposed = [],
}: ServiceSpec): AwaitedPorts | undefined {
  const { health, settleMs, container, ports } = template;
  const isChecked = health.probe.kind !== "image" && health.probe.kind !== "none";
  // in the host's network, which davit leads nobody to, somebody else may listen on the same port
  if (isChecked || settleMs !== DEFAULT_SETTLE_MS || isJobMode(mode) || container.networkMode !== undefined)
    return undefined;
  const published = ports.filter(({ protocol }) => protocol === "tcp").map(({ target }) => target);
  const own = isFunction(container) ? [FUNCTION_PORT] : [];
  const called = ascending([...own, ...published, ...ingress.map(({ port }) => port)]);
  return { called, declared: ascending(scale?.ports ?? exposed).filter((port) => !called.includes(port)) };
}

/** A range in `expose` may have thousands. Nobody listens on all of those, so the first ones make a task wait just as long. */
const MAX_EXPOSED = 100;

/** Adds the ports of `expose` only where they decide, so that they make no new version of any other service. */
export function withExposed(spec: ServiceSpec, ports: readonly number[]): ServiceSpec {
  const awaited = awaitedPorts(spec);
  if (ports.length === 0 || awaited === undefined || awaited.called.length + awaited.declared.length > 0) return spec;
  return { ...spec, exposed: ascending(ports).slice(0, MAX_EXPOSED) };
}

function ascending(ports: readonly number[]): readonly number[] {
  return [...new Set(ports)].toSorted((a, b) => a - b);
}
