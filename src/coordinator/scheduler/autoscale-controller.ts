// Measures the load of autoscaled services every five seconds, and commits the number of replicas that
// src/core/autoscale decides on. While no service is autoscaled, the controller queries no node. The history of the
// load is kept only in memory.

import { decideReplicas, EMPTY_HISTORY, type ScalingHistory } from "#core/autoscale/decide.ts";
import { measureLoad, nextReadyTimes, nodesToRead, type ReadyTimes, SAMPLE_INTERVAL_MS } from "#core/autoscale/load.ts";
import {
  obstacleOf,
  obstacleToReport,
  resumeObstacle,
  type TrackedObstacle,
  trackObstacle,
} from "#core/autoscale/obstacles.ts";
import { type AutoscaledService, autoscaledServices, scalingFactsOf } from "#core/autoscale/scaling-facts.ts";
import type { NodeId, ServiceId } from "#core/base/ids.ts";
import { applyScalingChanges, changesService, type ScalingChange } from "#core/commands/services/autoscaling.ts";
import type { UsageReading } from "#core/model/nodes/usage-counters.ts";
import type { Node, Task } from "#core/model/records.ts";
import type { World } from "#core/model/world.ts";
import { canComputeRates, type NodeSample } from "#core/usage/usage-view.ts";
import { Controller, type ControllerContext, type NextRunMs } from "../controllers/controller.ts";
import { readNodeCounters, type SamplerInput } from "../usage/sampler.ts";

/**
 * No rate is computed from two readings that are further apart than this, for example after the coordinator was paused.
 */
const MAX_READING_AGE_MS = 3 * SAMPLE_INTERVAL_MS;

type TrackedService = {
  readonly version: number;
  readonly history: ScalingHistory;
  readonly readyTimes: ReadyTimes;
  readonly obstacle: TrackedObstacle | undefined;
};

export class AutoscaleController extends Controller {
  readonly #sampler: SamplerInput;
  readonly #services = new Map<ServiceId, TrackedService>();
  #readings = new Map<NodeId, UsageReading>();
  #nextSampleAtMs = -Infinity;

  constructor(context: ControllerContext, fetchCounters: SamplerInput["fetchCounters"]) {
    super(context, { name: "autoscale", wakeOn: ({ kind }) => kind === "service", retryMs: SAMPLE_INTERVAL_MS });
    const { clock, queue, worldOf } = context;
    this.#sampler = { clock, fetchCounters, world: () => worldOf(queue.state) };
  }

  protected override async reconcile(): Promise<NextRunMs> {
    const { queue, clock } = this.context;
    const ids = new Set(autoscaledServices(queue.state).map(({ service }) => service.id));
    for (const id of this.#services.keys()) if (!ids.has(id)) this.#services.delete(id);
    if (ids.size === 0) return undefined;
    const nowMs = clock.bootMs();
    if (nowMs < this.#nextSampleAtMs) return Math.ceil(this.#nextSampleAtMs - nowMs);
    this.#nextSampleAtMs = nowMs + SAMPLE_INTERVAL_MS;
    const nodeSamples = await this.#sampleNodes();
    if (this.isStopped) return undefined;
    const world = this.#sampler.world();
    const tasksOf = tasksByService(world);
    const changes = autoscaledServices(world.state)
      .map((autoscaled) => this.#decide(world, autoscaled, tasksOf(autoscaled), nodeSamples, nowMs))
      .filter(changesService);
    if (changes.length > 0) await queue.commit((state) => applyScalingChanges(state, changes));
    return Math.max(0, Math.ceil(this.#nextSampleAtMs - clock.bootMs()));
  }

  async #sampleNodes(): Promise<ReadonlyMap<NodeId, NodeSample>> {
    const world = this.#sampler.world();
    const tasksOf = tasksByService(world);
    const nodes = new Set(
      autoscaledServices(world.state).flatMap((one) => nodesToRead(world, one.autoscale, tasksOf(one))),
    );
    const previousReadings = this.#readings;
    this.#readings = new Map();
    const sample = async (node: Node): Promise<NodeSample> => {
      const after = await readNodeCounters(this.#sampler, node);
      if (typeof after === "string") return { node, reason: after };
      this.#readings.set(node.id, after);
      const before = previousReadings.get(node.id);
      return before !== undefined && canComputeRates(before, after, MAX_READING_AGE_MS)
        ? { node, before, after }
        : { node, reason: "it has been read only once" };
    };
    const samples = await Promise.all([...nodes].map(sample));
    return new Map(samples.map((one) => [one.node.id, one]));
  }

  #decide(
    world: World,
    autoscaled: AutoscaledService,
    tasks: readonly Task[],
    nodeSamples: ReadonlyMap<NodeId, NodeSample>,
    nowMs: number,
  ): ScalingChange {
    const { service, autoscale } = autoscaled;
    const previous = this.#services.get(service.id);
    const readyTimes = nextReadyTimes(world, tasks, previous?.readyTimes ?? new Map(), nowMs);
    const sample = measureLoad({ world, serviceId: service.id, autoscale, tasks, readyTimes, nodeSamples, nowMs });
    const facts = scalingFactsOf(world, autoscaled, tasks, this.context.clock.nowMs());
    const decision = decideReplicas(facts, previous?.history ?? EMPTY_HISTORY, sample);
    // An obstacle is the reason why a service cannot get the number of tasks that it needs. A deployment clears the
    // reported obstacle, because the deployment may have raised the maximum.
    const earlierObstacle =
      previous?.version === service.version ? previous.obstacle : resumeObstacle(service.scalingObstacle, nowMs);
    const obstacle = trackObstacle(earlierObstacle, obstacleOf(autoscale, decision), nowMs);
    this.#services.set(service.id, { version: service.version, history: decision.history, readyTimes, obstacle });
    return { service, step: decision.step, obstacle: obstacleToReport(obstacle) };
  }
}

function tasksByService({ state }: World): (autoscaled: AutoscaledService) => readonly Task[] {
  const groups = Map.groupBy(state.task.values(), ({ serviceId }) => serviceId);
  return ({ service }) => groups.get(service.id) ?? [];
}
