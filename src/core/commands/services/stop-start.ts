// Defines the commands that stop and start a service. A stopped service keeps its specification, replicas, address and
// ports, but has no tasks: connections do not wake it, and a job starts no runs. Pure.

import { hasRecovered } from "../../facts/services/recovery.ts";
import type { Service } from "../../model/records.ts";
import { withoutIdleReplicas } from "../../model/scale.ts";
import type { State } from "../../model/world.ts";
import type { Unindexed } from "../base/change-set.ts";
import { type Command, unchanged } from "../base/command.ts";
import { withResumeRequest } from "./retry-rollout.ts";
import { findServiceForUpdate, replaceService, type ServiceRef, withoutStoppedFlag } from "./services.ts";

/** Stops all tasks of a service, and cancels the active runs of a job. */
export function stopService(input: ServiceRef): Command<Service> {
  return (state, { nowMs }) => {
    const service = findServiceForUpdate(state, "stop", input);
    if (service.stopped === true) return unchanged(service);
    return replaceService(service, stoppedService(state, service, nowMs), "service.stopped");
  };
}

export function stoppedService(state: State, service: Service, nowMs: number): Unindexed<"service"> {
  const { scalingObstacle: _obstacle, ...rest } = withoutIdleReplicas(resumedIfRecovered(state, service));
  return { ...rest, stopped: true, updatedAtMs: nowMs };
}

/**
 * Starts a stopped service, or wakes one that is asleep (scaled down because it is idle). A suspended job stays
 * suspended. The failure of an earlier restart no longer counts, because all tasks are new.
 */
export function startService(input: ServiceRef): Command<Service> {
  return (state, { nowMs }) => {
    const service = findServiceForUpdate(state, "start", input);
    const isDown = service.stopped === true || service.idleReplicas !== undefined;
    const wasRestart = state.rollout.get(service.id)?.fromVersion === service.version;
    const resumed = isDown && wasRestart ? withResumeRequest(state, service) : resumedIfRecovered(state, service);
    if (!isDown && resumed === service) return unchanged(service);
    const next: Unindexed<"service"> = { ...withoutStoppedFlag(withoutIdleReplicas(resumed)), updatedAtMs: nowMs };
    return replaceService(service, next, "service.started");
  };
}

/** While a rollout is paused, a start would report its old failure, and bring back the version before it. */
function resumedIfRecovered(state: State, service: Service): Service {
  return hasRecovered(state, service) ? withResumeRequest(state, service) : service;
}
