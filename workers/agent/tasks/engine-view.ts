// Caches Docker's state: this cluster's containers, and inspection results for images, volumes and the bridge. It is
// updated by operation results and by events. Events can be lost, so all containers are also listed on each connection
// and at regular intervals.

import type { ContainerEngine, EngineContainer, EngineEvent } from "../../../src/ports/container-engine.ts";
import type { BridgeFact, ConfigFact, ImageFact, SeenContainer, VolumeFact } from "../plan/types.ts";

/** The number of concurrent inspections during a full refresh. */
const PARALLEL_LOOKS = 8;
/**
 * The events after which a container must be inspected again. Exec events, which every command probe causes, are
 * excluded.
 */
const TELLING = /^(die|start|pause|unpause|health_status)/;

export class EngineView {
  readonly #engine: ContainerEngine;
  readonly #label: string;
  readonly #containers = new Map<string, SeenContainer>();
  readonly images = new Map<string, ImageFact>();
  /** The IDs of the images that this cluster's containers have used. The image collector clears the set. */
  readonly imageIds = new Set<string>();
  readonly volumes = new Map<string, VolumeFact>();
  /** Configs that could not be fetched. */
  readonly configs = new Map<string, ConfigFact>();
  bridge: BridgeFact | undefined;

  constructor(engine: ContainerEngine, clusterId: string) {
    this.#engine = engine;
    this.#label = `davit.cluster=${clusterId}`;
  }

  get containers(): readonly SeenContainer[] {
    return [...this.#containers.values()];
  }

  get label(): string {
    return this.#label;
  }

  container(id: string): SeenContainer | undefined {
    return this.#containers.get(id);
  }

  put(container: SeenContainer): void {
    this.#containers.set(container.id, container);
  }

  delete(id: string): void {
    this.#containers.delete(id);
  }

  /** Clears the cached facts that may have changed while Docker was unreachable. */
  forgetFacts(): void {
    this.images.clear();
    this.volumes.clear();
    this.bridge = undefined;
  }

  /**
   * Lists all containers and inspects those whose state has changed. Exits that are found here are marked as
   * unobserved.
   */
  async refresh(): Promise<void> {
    const before = new Set(this.#containers.keys());
    const listed = await this.#engine.listContainers(this.#label);
    const changed = listed.filter((container) => this.#containers.get(container.id)?.state !== container.state);
    await inParallel(changed, (container) => this.look(container.id, true));
    const there = new Set(listed.map((container) => container.id));
    // A container that was created during the refresh is in neither set, so it is kept.
    for (const id of before) if (!there.has(id)) this.#containers.delete(id);
  }

  /**
   * Inspects one container. `unseen` means that no event or operation triggered this, so a new exit was not observed.
   */
  async look(id: string, unseen = false): Promise<void> {
    const container = await this.#engine.inspectContainer(id);
    if (container === undefined) return void this.#containers.delete(id);
    if (container.imageId !== "") this.imageIds.add(container.imageId);
    const known = this.#containers.get(id);
    const ended = isEnded(container);
    const examined = ended && known?.examined !== undefined ? { examined: known.examined } : {};
    const endedUnseen =
      ended && (known?.endedUnseen === true || (unseen && !(known !== undefined && isEnded(known))))
        ? { endedUnseen: true }
        : {};
    const signal = known?.signal === undefined ? {} : { signal: known.signal };
    this.#containers.set(id, { ...container, ...examined, ...endedUnseen, ...signal });
  }

  /** Marks a container as dead on its `die` event, before it is inspected. Returns whether the cache changed. */
  hear(event: EngineEvent): boolean {
    const known =
      event.kind === "container" && event.action === "die" ? this.#containers.get(event.containerId) : undefined;
    if (known === undefined || isEnded(known)) return false;
    this.put({ ...known, hasDied: true });
    return true;
  }

  /** Applies an event, inspecting the container if needed. Resolves to whether the cache may have changed. */
  async receive(event: EngineEvent): Promise<boolean> {
    if (event.kind !== "container") return false;
    if (event.action === "destroy") return this.#containers.delete(event.containerId);
    const known = this.#containers.get(event.containerId);
    // A signal does not change the state, but can later explain why the container exited.
    if (known !== undefined && event.signal !== undefined) this.put({ ...known, signal: event.signal });
    if (!TELLING.test(event.action)) return false;
    await this.look(event.containerId);
    return true;
  }
}

function isEnded(container: EngineContainer): boolean {
  return container.state === "exited" || container.state === "dead";
}

async function inParallel<Item>(items: readonly Item[], work: (item: Item) => Promise<void>): Promise<void> {
  const queue = [...items];
  const worker = async (): Promise<void> => {
    for (let item = queue.shift(); item !== undefined; item = queue.shift()) await work(item);
  };
  await Promise.all(Array.from({ length: PARALLEL_LOOKS }, worker));
}
