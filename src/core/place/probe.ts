// Checks whether a task could be placed for a service that currently has none: a service that is scaled to zero, or a
// global service. Such a service has no pending task that would report a placement failure. The check reserves nothing.
// Pure.

import { volumeNames } from "../facts/volumes/per-replica-volumes.ts";
import { lockedVolumes } from "../facts/volumes/volume-transfers.ts";
import type { Service, ServiceVersion } from "../model/records.ts";
import type { World } from "../model/world.ts";
import type { ClusterUsage } from "./cluster-usage.ts";
import { isEligibleIfEmpty } from "./filters.ts";
import { place } from "./place.ts";
import { type PlacementRequest, placementRequest } from "./placement-request.ts";
import { schedulingContext } from "./scheduling-context.ts";

/**
 * Returns why no node is eligible for the service's first task, or undefined if one is. Temporary obstacles, such as a
 * locked volume or nodes that are still connecting, are ignored.
 */
export function firstTaskPlacementFailure(
  world: World,
  clusterUsage: ClusterUsage,
  nowMs: number,
  { service, version }: { readonly service: Service; readonly version: ServiceVersion },
): string | undefined {
  const { template } = version.spec;
  const volumes = volumeNames(template, 1);
  if (lockedVolumes(world.state).some(({ volume }) => volumes.includes(volume))) return undefined;
  const request = ownPlacementRequest(service, version, 1);
  const result = place(world, clusterUsage, nowMs, request);
  if ("placed" in result || result.isWaitingForNodes === true) return undefined;
  const context = schedulingContext(world, clusterUsage, nowMs, request);
  const mayPreempt =
    template.placement.preempt === true && [...clusterUsage.nodes].some((usage) => isEligibleIfEmpty(context, usage));
  return mayPreempt ? undefined : result.reason;
}

/** Leaves out co-location (`with`) and affinity, for when the other services may start or move together with this one. */
export function ownPlacementRequest(service: Service, version: ServiceVersion, slot: number): PlacementRequest {
  const { template } = version.spec;
  const { with: _with, affinity: _affinity, ...placement } = template.placement;
  return {
    ...placementRequest(service, version, { forceUpdateCount: service.forceUpdateCount, slot }, new Set()),
    template: { ...template, placement },
  };
}
