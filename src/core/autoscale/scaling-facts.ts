// Reads the inputs for autoscaling a service from the cluster's state. Pure.

import { asId } from "../base/ids.ts";
import { isInProgress, phaseOf } from "../facts/services/rollouts.ts";
import { hasFailed, hasTerminated, isHealthy, isOnLostNode } from "../facts/services/tasks.ts";
import type { Service, ServiceVersion, Task } from "../model/records.ts";
import { cpuLimitOf } from "../model/scale.ts";
import type { AutoscaleSpec } from "../model/services/service-spec.ts";
import { type State, versionKey, type World } from "../model/world.ts";
import { ClusterUsage } from "../place/cluster-usage.ts";
import { isEligibleIfEmpty } from "../place/filters.ts";
import { place } from "../place/place.ts";
import { placementRequest } from "../place/placement-request.ts";
import { schedulingContext } from "../place/scheduling-context.ts";
import type { Room, ScalingFacts } from "./decide.ts";

export type AutoscaledService = {
  readonly service: Service;
  readonly version: ServiceVersion;
  readonly autoscale: AutoscaleSpec;
  readonly count: number;
};

/** Returns the services that are autoscaled now. Leaves out those that are stopped, or scaled down for being idle. */
export function autoscaledServices(state: State): readonly AutoscaledService[] {
  return [...state.service.values()].flatMap((service) => {
    const { id, mode, stopped, idleReplicas } = service;
    const version = state.serviceVersion.get(versionKey(id, service.version));
    const autoscale = version?.spec.autoscale;
    if (version === undefined || autoscale === undefined || mode.kind !== "replicated") return [];
    return stopped === true || idleReplicas !== undefined
      ? []
      : [{ service, version, autoscale, count: mode.replicas }];
  });
}

/** `nowMs` is the wall clock. */
export function scalingFactsOf(
  world: World,
  autoscaled: AutoscaledService,
  tasks: readonly Task[],
  nowMs: number,
): ScalingFacts {
  const { service, version, autoscale, count } = autoscaled;
  return {
    autoscale,
    count,
    cpuLimit: cpuLimitOf(version.spec.template),
    rollout: rolloutPhaseOf(world.state, service),
    startingSlots: startingSlotsOf(world, tasks),
    roomFor: (taskCount) => roomFor(world, autoscaled, taskCount, nowMs),
  };
}

function rolloutPhaseOf(state: State, { id }: Service): ScalingFacts["rollout"] {
  const rollout = state.rollout.get(id);
  if (rollout === undefined || !isInProgress(rollout)) return "none";
  return phaseOf(rollout) === "trial" ? "trial" : "updating";
}

function startingSlotsOf(world: World, tasks: readonly Task[]): readonly number[] {
  const isStarting = (task: Task): boolean => {
    const status = world.state.taskStatus.get(task.id);
    const isPlaced = task.desired === "running" && task.nodeId !== undefined && !isOnLostNode(world, task);
    return isPlaced && !hasFailed(status) && !hasTerminated(status);
  };
  const readySlots = new Set(tasks.filter((task) => isHealthy(world, task)).map(({ slot }) => slot));
  return tasks.filter((task) => !readySlots.has(task.slot) && isStarting(task)).map(({ slot }) => slot);
}

/**
 * Returns how many of `taskCount` additional tasks fit on the nodes. Simulates the planner's placement on a private
 * copy of the nodes' usage. A service must not grow beyond that, because a task without a node would block its next
 * update.
 */
function roomFor(world: World, { service, version, count }: AutoscaledService, taskCount: number, nowMs: number): Room {
  const usage = new ClusterUsage(world.state, world.routesGeneration > 0);
  const { id: serviceId, forceUpdateCount } = service;
  for (let tasks = 0; tasks < taskCount; tasks++) {
    const slot = count + tasks + 1;
    const request = placementRequest(service, version, { forceUpdateCount, slot }, new Set());
    const placement = place(world, usage, nowMs, request);
    if (!("placed" in placement)) {
      const context = schedulingContext(world, usage, nowMs, request);
      const mayPreempt =
        request.template.placement.preempt === true && [...usage.nodes].some((one) => isEligibleIfEmpty(context, one));
      return mayPreempt ? { tasks: taskCount } : { tasks, reason: placement.reason };
    }
    const task: Task = {
      ...placement.placed,
      id: asId<"task">(`slot-${slot}`),
      serviceId,
      slot,
      specVersion: version.version,
      forceUpdateCount,
      desired: "running",
      desiredReason: "",
      createdAtMs: nowMs,
      volumes: [],
      weight: 0,
    };
    usage.allocate(task, placement.placed.nodeId);
  }
  return { tasks: taskCount };
}
