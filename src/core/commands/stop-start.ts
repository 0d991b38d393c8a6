// Defines the commands that stop and start a service. A stopped service keeps its specification, replicas, address and
// ports, but has no tasks: connections do not wake it, and a job starts no runs. Pure.

import type { Service } from "../model/records.ts";
import { withoutIdleReplicas } from "../model/scale.ts";
import type { Unindexed } from "./change-set.ts";
import { type Command, unchanged } from "./command.ts";
import { findServiceForUpdate, replaceService, type ServiceRef, withoutStoppedFlag } from "./services.ts";

/** Stops all tasks of a service, and cancels the active runs of a job. */
export function stopService(input: ServiceRef): Command<Service> {
  return (state, { nowMs }) => {
    const service = findServiceForUpdate(state, "stop", input);
    if (service.stopped === true) return unchanged(service);
    const { scalingObstacle: _obstacle, ...rest } = withoutIdleReplicas(service);
    const next: Unindexed<"service"> = { ...rest, stopped: true, updatedAtMs: nowMs };
    return replaceService(service, next, "service.stopped");
  };
}

/**
 * Starts a stopped service, or wakes one that is asleep (scaled down because it is idle). A suspended job stays
 * suspended.
 */
export function startService(input: ServiceRef): Command<Service> {
  return (state, { nowMs }) => {
    const service = findServiceForUpdate(state, "start", input);
    if (service.stopped !== true && service.idleReplicas === undefined) return unchanged(service);
    const next: Unindexed<"service"> = { ...withoutStoppedFlag(withoutIdleReplicas(service)), updatedAtMs: nowMs };
    return replaceService(service, next, "service.started");
  };
}
