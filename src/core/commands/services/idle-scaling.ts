// Implements scale to zero. Finds idle services, scales them down, and decides when to check again. Scales a service up
// again ("wakes" it) when a connection arrives. The state may change before a command runs, so each command checks its
// services again and skips those that no longer qualify. While a service is scaled down, its `idleReplicas` field holds
// the reduced number of replicas. A service that is scaled down is said to sleep. With `sleep: light`, the service
// keeps one task, whose container is frozen (paused) instead of removed. Pure.

import type { ServiceId } from "../../base/ids.ts";
import { isLost, nodesAroundTasks } from "../../facts/nodes/nodes.ts";
import { currentVersion } from "../../facts/services/current-version.ts";
import type { Node, Service } from "../../model/records.ts";
import { clampToBounds, desiredReplicas, withoutIdleReplicas } from "../../model/scale.ts";
import type { ServiceMode } from "../../model/services/service-spec.ts";
import type { State, World } from "../../model/world.ts";
import type { ActivityFrame } from "../../protocol/frames.ts";
import { ChangeSet } from "../base/change-set.ts";
import { type CommandOutcome, standardEvent, unchanged } from "../base/command.ts";

/**
 * True if scaling to zero applies to the service and would stop tasks. A service is never scaled down during a rollout.
 */
export function canScaleDown(state: State, service: Service): boolean {
  const { scale } = currentVersion(state, service).spec;
  const rollout = state.rollout.get(service.id)?.state;
  const isStable = rollout === undefined || rollout === "completed" || rollout === "rolled_back";
  const { mode, idleReplicas } = service;
  return (
    scale !== undefined &&
    idleReplicas === undefined &&
    service.stopped !== true &&
    isStable &&
    mode.kind === "replicated" &&
    mode.replicas > scale.min
  );
}

/** Scales down these services, which have had no connections for their idle time. */
export function scaleDownIdle(state: State, ids: readonly ServiceId[]): CommandOutcome<void> {
  const changeSet = new ChangeSet();
  for (const id of ids) {
    const service = state.service.get(id);
    if (service === undefined || !canScaleDown(state, service)) continue;
    const { scale, autoscale } = currentVersion(state, service).spec;
    const min = scale?.min ?? 0;
    const { scalingObstacle: _obstacle, ...rest } = service;
    // An autoscaled service is reset to its minimum number of replicas, so that it later wakes with that number.
    const mode: ServiceMode =
      autoscale === undefined ? service.mode : { kind: "replicated", replicas: clampToBounds(autoscale, 0) };
    if (autoscale !== undefined && min > 0) {
      const reason = `replicas ${desiredReplicas(service)} → ${min}: no connections`;
      changeSet.replace("service", service, { ...rest, mode });
      const event = standardEvent("service.autoscaled", service, reason);
      changeSet.addEvent({ ...event, data: { from: desiredReplicas(service) ?? 0, to: min } });
      continue;
    }
    const isLight = scale?.sleep === "light";
    const next = changeSet.replace("service", service, { ...rest, mode, idleReplicas: isLight ? 1 : min });
    const tasks = isLight ? "one frozen task" : formatTaskCount(min);
    changeSet.addEvent(standardEvent("service.asleep", next, `no connections; ${tasks} until the next connection`));
  }
  return changeSet.finish(undefined);
}

/** Scales these services up again, because a connection arrived on the named node. */
export function wakeServices(state: State, ids: readonly ServiceId[], nodeName: string): CommandOutcome<void> {
  const sleepingServices = ids
    .flatMap((id) => state.service.get(id) ?? [])
    .filter((service) => service.idleReplicas !== undefined);
  if (sleepingServices.length === 0) return unchanged(undefined);
  const changeSet = new ChangeSet();
  for (const service of sleepingServices) {
    changeSet.replace("service", service, withoutIdleReplicas(service));
    changeSet.addEvent(standardEvent("service.woken", service, `connection on ${nodeName}`));
  }
  return changeSet.finish(undefined);
}

/**
 * Returns the sleeping services that a node's report wakes. `waiting` lists the services for which a connection is
 * waiting, and `active` those that have received traffic. Any traffic wakes a service that has kept a task, because
 * that task answers, so no connection waits. In a light sleep, the task may have answered before it was frozen.
 */
export function servicesToWake(
  state: State,
  { waiting, active }: Pick<ActivityFrame, "waiting" | "active">,
): readonly ServiceId[] {
  return [...new Set([...waiting, ...active])].filter((id) => {
    const service = state.service.get(id);
    if (service?.idleReplicas === undefined) return false;
    return waiting.includes(id) || service.idleReplicas > 0;
  });
}

function formatTaskCount(count: number): string {
  return count === 0 ? "no task" : count === 1 ? "one task" : `${count} tasks`;
}

export type ScaleDownPlan = {
  readonly idleServiceIds: readonly ServiceId[];
  /** When to check again (boot time in milliseconds). If undefined, check only after an event. */
  readonly nextCheckMs: number | undefined;
};

/**
 * Finds the idle services. `lastActivityMs` returns the time of a service's last known connection. All times use the
 * coordinator's boot clock.
 */
export function planIdleScaleDown(
  world: World,
  lastActivityMs: (id: ServiceId) => number,
  nowMs: number,
): ScaleDownPlan {
  const idleServiceIds: ServiceId[] = [];
  let nextCheckMs: number | undefined;
  for (const service of world.state.service.values()) {
    if (!canScaleDown(world.state, service)) continue;
    const { scale } = currentVersion(world.state, service).spec;
    const idleAtMs = lastActivityMs(service.id) + (scale?.idleMs ?? 0);
    if (idleAtMs > nowMs) nextCheckMs = Math.min(nextCheckMs ?? idleAtMs, idleAtMs);
    else if (isAllTrafficReported(world, service)) idleServiceIds.push(service.id);
  }
  return { idleServiceIds, nextCheckMs };
}

/**
 * A disconnected node cannot report its traffic. A lost node of the main site probably has none, but a site that is cut
 * off keeps calling its own tasks.
 */
function isAllTrafficReported(world: World, { id: serviceId }: Service): boolean {
  const tasks = [...world.state.task.values()].filter(
    (task) => task.serviceId === serviceId && task.desired === "running",
  );
  const hasNoTraffic = (node: Node): boolean =>
    node.edge === undefined ? isLost(world, node.id) : node.confirmedDeadAtMs !== undefined;
  return nodesAroundTasks(world.state, tasks).every(
    (node) => world.presence.get(node.id) === "ready" || hasNoTraffic(node),
  );
}
