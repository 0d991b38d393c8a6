// Re-exports the types of service specifications from the contract, and adds their defaults, limits and predicates.
// Pure.

import type { ServiceSpec, ServiceMode } from "#contract/services/service-spec.ts";

export type * from "#contract/services/container.ts";
export type * from "#contract/services/service-spec.ts";
export {
  CONSTRAINT_OPERATORS,
  DEPENDENCY_CONDITIONS,
  HEALTH_TIMING_FIELDS,
  PLACEMENT_STRATEGIES,
} from "#contract/base/constants.ts";

export const MAX_PRIORITY = 1_000;
/**
 * The default time that a task must run before it counts as ready. If a task uses this default and has a known port,
 * the task is instead ready as soon as it listens. This value must not change, because it is part of the hash of a
 * service's task template.
 */
export const DEFAULT_SETTLE_MS = 1_000;
/**
 * How long a task waits for ports that it may never use. Some programs use fewer ports than are published, and many
 * images declare ports for several programs.
 */
export const OPTIONAL_PORTS_WAIT_MS = 10_000;
/** How much sooner a worker is ready, because it does not wait for such ports. */
export const SKIPPED_PORT_WAIT_MS = OPTIONAL_PORTS_WAIT_MS - DEFAULT_SETTLE_MS;
/** The default time that open connections may continue when a task stops. */
export const DEFAULT_DRAIN_MS = 30_000;
export const DEFAULT_STOP_GRACE_MS = 10_000;
/** Upper limit for the connection drain time. */
export const MAX_DRAIN_MS = 3_600_000;

/** Whether services of this mode are jobs, which run to completion. */
export function isJobMode(mode: ServiceMode): boolean {
  return mode.kind === "replicated-job" || mode.kind === "global-job";
}

/**
 * Whether the volume is on one node's disk, so that its tasks must run there. NFS and CIFS volumes can be mounted on
 * any node.
 */
export function isNodeLocalVolume(volume: {
  readonly driver: string;
  readonly driverOpts: Readonly<Record<string, string>>;
}): boolean {
  const type = volume.driverOpts["type"] ?? "";
  return volume.driver === "local" && !type.startsWith("nfs") && type !== "cifs";
}

export function withImage(spec: ServiceSpec, image: string): ServiceSpec {
  return { ...spec, template: { ...spec.template, container: { ...spec.template.container, image } } };
}
