// Calculates the number of replicas of a service that can sleep (scale to zero) when idle, or scales with its load. Pure.

import { isPort } from "./network/published-port.ts";
import type { Service } from "./records.ts";
import type { AutoscaleSpec, ServiceMode, ServiceSpec, TaskTemplate } from "./services/service-spec.ts";

export const MIN_IDLE_MS = 10_000;
/** A week. A stack that waits longer would hardly ever sleep, so the unit is probably wrong. */
export const MAX_STACK_IDLE_MS = 604_800_000;
/** Ends the refusals of `x-davit.scale` that do not apply to a stack that sleeps as a whole. */
export const WHOLE_STACK_ADVICE =
  "To let the whole stack sleep, write 'x-davit: { idle: 10m }' at the top level instead";
/** The maximum number of ports that can wake a service. Every agent keeps a listener for each such port. */
export const MAX_WAKE_PORTS = 20;

/**
 * Returns the configured number of replicas, or the reduced number while the service sleeps, or 0 while it is stopped.
 * Returns undefined if the service is not replicated.
 */
export function desiredReplicas(service: Pick<Service, "mode" | "idleReplicas" | "stopped">): number | undefined {
  const { mode, idleReplicas, stopped } = service;
  if (mode.kind !== "replicated") return undefined;
  return stopped === true ? 0 : Math.min(idleReplicas ?? mode.replicas, mode.replicas);
}

/**
 * Whether a migration was rolled back to a version that had already completed, or its volumes have moved since. It then
 * gets no tasks and counts as completed, until it is changed or restarted.
 */
export function isRunSkipped({ skippedRun, version, forceUpdateCount }: Service): boolean {
  return skippedRun?.version === version && skippedRun.forceUpdateCount === forceUpdateCount;
}

/** Returns the service without its `idleReplicas` field, so that it has its configured number of replicas again. */
export function withoutIdleReplicas<Kind extends Pick<Service, "idleReplicas">>({
  idleReplicas: _asleep,
  ...rest
}: Kind): Omit<Kind, "idleReplicas"> {
  return rest;
}

/** Returns the service as a part of a stack that sleeps after `stackIdleMs`. Without a time, it is unchanged. */
export function withStackIdle(spec: ServiceSpec, stackIdleMs: number | undefined): ServiceSpec {
  if (stackIdleMs === undefined) return spec;
  return { ...spec, stackIdleMs, template: { ...spec.template, sleepsWithStack: true } };
}

/** Returns the TCP ports at which every node holds connections while the service has no ready task. */
export function wakePortsOf({ scale, template, mode, ingress = [] }: ServiceSpec): readonly number[] {
  if (template.sleepsWithStack !== true || mode.kind !== "replicated") return scale?.ports.filter(isPort) ?? [];
  const routed = ingress.filter(({ redirectTo }) => redirectTo === undefined).map(({ port }) => port);
  const published = template.ports.filter((port) => port.protocol === "tcp" && port.mode !== "host");
  const ports = [...new Set([...routed, ...published.map(({ target }) => target)])].filter(isPort);
  return ports.slice(0, MAX_WAKE_PORTS).sort((a, b) => a - b);
}

/** Limits a number of replicas to the range that an autoscaled service may have while it is not scaled to zero. */
export function clampToBounds({ min, max }: AutoscaleSpec, replicas: number): number {
  return Math.min(max, Math.max(1, min, replicas));
}

/**
 * Returns the mode that a deployment gives a service. An autoscaled service keeps its current number of replicas,
 * within the new bounds. `currentMode` is the service's mode before the deployment, if the service exists.
 */
export function deployedMode({ mode, autoscale }: ServiceSpec, currentMode: ServiceMode = mode): ServiceMode {
  if (autoscale === undefined || mode.kind !== "replicated" || currentMode.kind !== "replicated") return mode;
  return { kind: "replicated", replicas: clampToBounds(autoscale, currentMode.replicas) };
}

/** Docker's default for `cpu_period`. */
const DEFAULT_CPU_PERIOD_US = 100_000;

/** Returns the cores that one task may use, or 0 if there is no limit. */
export function cpuLimitOf({ resources, container }: TaskTemplate): number {
  const { cpuQuotaUs = 0, cpuPeriodUs = DEFAULT_CPU_PERIOD_US } = container.runtime;
  return resources.limits.cpus > 0
    ? resources.limits.cpus
    : Math.max(0, cpuQuotaUs) / (cpuPeriodUs || DEFAULT_CPU_PERIOD_US);
}
