// Checks whether a service that has no task now could get one: a sleeping service, or a global service. No waiting task
// gives the reason in these cases. Nothing is reserved. Pure.

import { lockedVolumes } from "../facts/volume-transfers.ts";
import type { Service, ServiceVersion } from "../model/records.ts";
import type { World } from "../model/world.ts";
import type { ClusterUsage } from "./cluster-usage.ts";
import { isFeasibleIfEmpty } from "./filters.ts";
import { place } from "./place.ts";
import { placementRequest, volumeNames } from "./placement-request.ts";
import { schedulingContext } from "./scheduling-context.ts";

/** Returns why no node could take the service's first task. Obstacles that end by themselves do not count. */
export function firstTaskObstacle(
  world: World,
  cluster: ClusterUsage,
  nowMs: number,
  { service, version }: { readonly service: Service; readonly version: ServiceVersion },
): string | undefined {
  const { template } = version.spec;
  const volumes = volumeNames(template, 1);
  if (lockedVolumes(world.state).some(({ volume }) => volumes.includes(volume))) return undefined;
  // The services that it must run beside may sleep too, and wake with it.
  const { with: _with, affinity: _affinity, ...placement } = template.placement;
  const request = {
    ...placementRequest(service, version, { force: service.force, slot: 1 }, new Set()),
    template: { ...template, placement },
  };
  const result = place(world, cluster, nowMs, request);
  if ("placed" in result || result.isSoon === true) return undefined;
  const context = schedulingContext(world, cluster, nowMs, request);
  const mayPreempt =
    placement.preempt === true && [...cluster.nodes].some((usage) => isFeasibleIfEmpty(context, usage));
  return mayPreempt ? undefined : result.reason;
}
