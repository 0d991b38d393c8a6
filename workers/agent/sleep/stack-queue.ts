// Tells the planner how many stacks with `x-davit.idle` may start and stop at once, and which ones are requested.
// Together they can be larger than the host's memory (see stack-turns.ts).

import { reasonOf } from "#core/base/errors.ts";
import { asId, type ServiceId } from "#core/base/ids.ts";
import type { Clock } from "#ports/clock.ts";
import type { ContainerEngine } from "#ports/container-engine.ts";
import type { Log } from "#ports/log.ts";
import { isUp, type ObservedContainer, type PlanInput, type StackLimits } from "../plan/base/types.ts";
import { stackLimitsOf } from "../plan/stack-turns.ts";
import type { Freezer } from "./freezer.ts";

/** As long as a node holds a connection. */
const REQUEST_MS = 60_000;

type Ports = { readonly clock: Clock; readonly log: Log; readonly freezer?: Freezer | undefined };

export class StackQueue {
  readonly #ports: Ports;
  readonly #tasks: () => PlanInput["tasks"];
  readonly #requestedAtMs = new Map<string, number>();

  constructor(ports: Ports, tasks: () => PlanInput["tasks"]) {
    this.#ports = ports;
    this.#tasks = tasks;
  }

  limits(): StackLimits {
    const { clock, freezer } = this.#ports;
    for (const [stack, atMs] of this.#requestedAtMs)
      if (clock.bootMs() - atMs > REQUEST_MS) this.#requestedAtMs.delete(stack);
    return { ...stackLimitsOf(freezer?.readMemory()), requested: [...this.#requestedAtMs.keys()] };
  }

  /** Returns whether one of the services belongs to such a stack on this node. */
  request(serviceIds: readonly ServiceId[]): boolean {
    const stacks = [...this.#tasks().values()].flatMap(({ serviceId, stack, stackIdleMs }) =>
      stackIdleMs !== undefined && serviceIds.includes(serviceId) ? (stack ?? []) : [],
    );
    for (const stack of stacks) this.#requestedAtMs.set(stack, this.#ports.clock.bootMs());
    return stacks.length > 0;
  }

  /** The host would signal all containers at once, and kill those that have not come back from swap in time. */
  async stopForShutdown(
    engine: Pick<ContainerEngine, "stopContainer">,
    containers: readonly ObservedContainer[],
  ): Promise<void> {
    const taskOf = ({ labels }: ObservedContainer) => this.#tasks().get(asId<"task">(labels["davit.task"] ?? ""));
    const sleepers = containers.filter((one) => isUp(one) && taskOf(one)?.stackIdleMs !== undefined);
    const { stops } = this.limits();
    if (sleepers.length === 0 || stops === Infinity) return;
    const stop = ({ id, name }: ObservedContainer): Promise<void> =>
      engine.stopContainer(id).catch((error: unknown) => {
        this.#ports.log.warn("cannot stop a container before the shutdown", { name, reason: reasonOf(error) });
      });
    const stacks = Map.groupBy(sleepers, (container) => taskOf(container)?.stack).values();
    const stopRemaining = async (): Promise<void> => {
      for (const stack of stacks) await Promise.all(stack.map(stop));
    };
    await Promise.all(Array.from({ length: stops }, stopRemaining));
  }
}
