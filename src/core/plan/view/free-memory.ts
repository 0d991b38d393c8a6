// Tells by measurements whether a node has the memory for one more task of a service. Few Compose files reserve memory,
// and a second task on a full host would make the kernel kill some process. Each plan has its own instance.

import type { NodeId, ServiceId } from "../../base/ids.ts";
import type { World } from "../../model/world.ts";

/** For a service that has not been measured yet, which takes up to a minute. */
const ASSUMED_TASK_BYTES = 256 * 2 ** 20;
/** Programs often need more while they start, and the host needs some page cache. */
const MARGIN = 1.25;

export class FreeMemory {
  readonly #world: World;
  /** What starting tasks are going to need. Measurements do not show it yet. */
  readonly #expectedBytes = new Map<NodeId, number>();

  constructor(world: World) {
    this.#world = world;
    for (const { id, serviceId, nodeId, desired, isPrepareOnly } of world.state.task.values()) {
      const status = world.state.taskStatus.get(id);
      const isStarting = desired === "running" && status?.healthy === undefined && status?.exhausted !== true;
      if (isStarting && nodeId !== undefined && isPrepareOnly !== true) this.expectTask(serviceId, nodeId);
    }
  }

  /** A node that has just connected has sent no measurement, and is judged by its size. */
  fits(serviceId: ServiceId, nodeId: NodeId): boolean {
    const { state, metrics } = this.#world;
    const taskBytes = this.#taskBytes(serviceId);
    const usedBytes = (metrics.get(nodeId)?.memoryUsedBytes ?? taskBytes) + (this.#expectedBytes.get(nodeId) ?? 0);
    return usedBytes + taskBytes * MARGIN <= (state.nodeStatus.get(nodeId)?.resources.memoryBytes ?? 0);
  }

  expectTask(serviceId: ServiceId, nodeId: NodeId): void {
    this.#expectedBytes.set(nodeId, (this.#expectedBytes.get(nodeId) ?? 0) + this.#taskBytes(serviceId));
  }

  #taskBytes(serviceId: ServiceId): number {
    return this.#world.taskMemoryBytes?.get(serviceId) ?? ASSUMED_TASK_BYTES;
  }
}
