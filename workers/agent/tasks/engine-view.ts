// Caches Docker's state: this cluster's containers, and inspection results for images, volumes and the bridge. The
// results of operations and Docker's events update the cache. Events can be lost, so all containers are also listed
// each time the agent connects to Docker, and at regular intervals.

import { usedConfigIds } from "#core/facts/services/used-configs.ts";
import { secretValueIdsOf } from "#core/model/access/secret.ts";
import type { TaskAssignment } from "#core/model/assignments.ts";
import { storedFoldersOf } from "#core/model/volumes/stored-folder.ts";
import type { ContainerEngine, EngineContainer, EngineEvent } from "#ports/container-engine.ts";
import type {
  BridgeInspection,
  ConfigFetchFailure,
  ImageInspection,
  ObservedContainer,
  VolumeInspection,
} from "../plan/base/types.ts";

/** The number of concurrent inspections during a full refresh. */
const MAX_PARALLEL_INSPECTIONS = 8;
/**
 * The events after which a container must be inspected again. Exec events, which every command probe causes, are
 * excluded.
 */
const STATE_CHANGE_EVENTS = /^(die|start|pause|unpause|health_status)/;

export class EngineView {
  readonly #engine: ContainerEngine;
  readonly #clusterLabel: string;
  readonly #isProcessAlive: (pid: number) => boolean;
  readonly #containers = new Map<string, ObservedContainer>();
  /** The containers that this agent is starting. True once Docker has sent the `start` event. */
  readonly #startsInProgress = new Map<string, boolean>();
  readonly images = new Map<string, ImageInspection>();
  /** The IDs of the images that this cluster's containers have used. The image pruner clears the set. */
  readonly usedImageIds = new Set<string>();
  /** The IDs of the images that the image pruner is about to remove. */
  evictedImageIds: ReadonlySet<string> = new Set();
  readonly volumes = new Map<string, VolumeInspection>();
  /** Configs that could not be fetched. */
  readonly failedConfigs = new Map<string, ConfigFetchFailure>();
  bridge: BridgeInspection | undefined;

  constructor(engine: ContainerEngine, clusterId: string, isProcessAlive: (pid: number) => boolean) {
    this.#isProcessAlive = isProcessAlive;
    this.#engine = engine;
    this.#clusterLabel = `davit.cluster=${clusterId}`;
  }

  get containers(): readonly ObservedContainer[] {
    return [...this.#containers.values()];
  }

  get clusterLabel(): string {
    return this.#clusterLabel;
  }

  container(id: string): ObservedContainer | undefined {
    return this.#containers.get(id);
  }

  put(container: ObservedContainer): void {
    this.#containers.set(container.id, container);
  }

  delete(id: string): void {
    this.#containers.delete(id);
  }

  /** Clears the cached inspection results, which may have become outdated while Docker was unreachable. */
  clearInspections(): void {
    this.images.clear();
    this.volumes.clear();
    this.bridge = undefined;
  }

  /** Forgets the volumes and failed configs that none of these tasks uses. The image pruner forgets the images. */
  forgetUnused(tasks: readonly TaskAssignment[]): void {
    const volumes = tasks.flatMap((task) => task.volumes);
    const volumeNames = new Set(volumes.map(({ name }) => name));
    for (const name of this.volumes.keys()) if (!volumeNames.has(name)) this.volumes.delete(name);
    if (this.failedConfigs.size === 0) return;
    const containers = tasks.map(({ container }) => container);
    const folders = [...containers.flatMap(storedFoldersOf), ...volumes.flatMap(({ image = [] }) => image)];
    const ids = new Set([...usedConfigIds(tasks), ...secretValueIdsOf(containers), ...folders]);
    for (const id of this.failedConfigs.keys()) if (!ids.has(id)) this.failedConfigs.delete(id);
  }

  /**
   * Lists all containers and inspects those whose state has changed. `isAfterOutage` means that Docker or the agent was
   * down until now. Exits that are found then are marked as unobserved, because the outage may have caused them.
   */
  async refresh(isAfterOutage: boolean): Promise<void> {
    const previousIds = new Set(this.#containers.keys());
    const listedContainers = await this.#engine.listContainers(this.#clusterLabel);
    const changedContainers = listedContainers.filter(({ id, state }) => {
      const cached = this.#containers.get(id);
      // Docker lists a dead container as running until it has cleaned up, and its event may have come before.
      return cached?.state !== state || (state === "running" && !this.#isProcessAlive(cached.pid ?? 0));
    });
    await inParallel(changedContainers, (container) => this.inspect(container.id, isAfterOutage));
    const currentIds = new Set(listedContainers.map((container) => container.id));
    // A container that was created during the refresh is in neither set, so it is kept.
    for (const id of previousIds) if (!currentIds.has(id)) this.#containers.delete(id);
  }

  /** Inspects one container. With `isAfterOutage`, an exit that was not known before is marked as unobserved. */
  async inspect(id: string, isAfterOutage = false): Promise<void> {
    const container = await this.#engine.inspectContainer(id);
    if (container === undefined) return void this.#containers.delete(id);
    if (container.imageId !== "") this.usedImageIds.add(container.imageId);
    const known = this.#containers.get(id);
    // What is known about an exit does not apply once the container has started again.
    const isExited = hasExited(container);
    const isEarlierRun = known && hasExited(known) && (!isExited || known.startedAtMs !== container.startedAtMs);
    const cached = isEarlierRun === true ? undefined : known;
    const exitInfoField = isExited && cached?.exitInfo !== undefined ? { exitInfo: cached.exitInfo } : {};
    const unobservedField =
      isExited && (cached?.isExitUnobserved === true || (isAfterOutage && !(cached !== undefined && hasExited(cached))))
        ? { isExitUnobserved: true }
        : {};
    const signal = cached?.signal === undefined ? {} : { signal: cached.signal };
    this.#containers.set(id, { ...container, ...exitInfoField, ...unobservedField, ...signal });
  }

  /** Starts a container. One inspection afterwards also serves the `start` event, if that has arrived meanwhile. */
  async startAndInspect(id: string): Promise<void> {
    this.#startsInProgress.set(id, false);
    let hasStarted = false;
    try {
      await this.#engine.startContainer(id);
      hasStarted = true;
    } finally {
      const hasEvent = this.#startsInProgress.get(id) === true;
      this.#startsInProgress.delete(id);
      if (hasStarted || hasEvent) await this.inspect(id);
    }
  }

  /** Marks a container as dead on its `die` event, before it is inspected. Returns whether the cache changed. */
  applyDieEvent(event: EngineEvent): boolean {
    const cached =
      event.kind === "container" && event.action === "die" ? this.#containers.get(event.containerId) : undefined;
    if (cached === undefined || hasExited(cached)) return false;
    this.put({ ...cached, hasDied: true });
    return true;
  }

  /** Applies an event, inspecting the container if needed. Resolves to whether the cache may have changed. */
  async applyEvent(event: EngineEvent): Promise<boolean> {
    if (event.kind !== "container") return false;
    if (event.action === "destroy") return this.#containers.delete(event.containerId);
    const cached = this.#containers.get(event.containerId);
    // A signal does not change the state, but a program may ignore it, and it can later explain an exit.
    if (cached !== undefined && event.signal !== undefined) this.put({ ...cached, signal: event.signal });
    if (!STATE_CHANGE_EVENTS.test(event.action)) return cached !== undefined && event.signal !== undefined;
    if (event.action === "start" && this.#startsInProgress.has(event.containerId)) {
      this.#startsInProgress.set(event.containerId, true);
      return false;
    }
    await this.inspect(event.containerId);
    return true;
  }
}

function hasExited(container: EngineContainer): boolean {
  return container.state === "exited" || container.state === "dead";
}

async function inParallel<Item>(items: readonly Item[], action: (item: Item) => Promise<void>): Promise<void> {
  const queue = [...items];
  const worker = async (): Promise<void> => {
    for (let item = queue.shift(); item !== undefined; item = queue.shift()) await action(item);
  };
  await Promise.all(Array.from({ length: MAX_PARALLEL_INSPECTIONS }, worker));
}
