// Looks after stored images: sends them to the nodes whose tasks wait for them, and has those that nothing needs removed, here and on all nodes.
// Everything follows from the state, so a restart or a lost connection only repeats a step.

import { collectImages, keptReferences } from "../../core/commands/images.ts";
import { reasonOf } from "../../core/model/errors.ts";
import { blobsOf, isClusterImage } from "../../core/model/image.ts";
import type { Change, Node } from "../../core/model/records.ts";
import { versionKey, type World } from "../../core/model/world.ts";
import { STORED_IMAGES } from "../../core/protocol/image-calls.ts";
import type { BlobStore } from "../../images/blob-store.ts";
import { hasAll } from "../../images/config.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Log } from "../../ports/log.ts";
import { Loop } from "../../ports/loop.ts";
import type { CommitQueue } from "../commit-queue.ts";
import { Chores } from "../nodes/chores.ts";
import type { ImageHosts } from "./image-hosts.ts";

const COLLECT_EVERY_MS = 60_000;
/** While a task is being prepared, its image is offered so often: the agent may have started again. */
const OFFER_EVERY_MS = 2_000;

export type ImageKeeperInput = {
  readonly queue: Pick<CommitQueue, "commit" | "onCommit">;
  readonly world: () => World;
  readonly clock: Clock;
  readonly log: Log;
  readonly blobs: BlobStore;
  readonly hosts: ImageHosts;
};

export class ImageKeeper {
  readonly #input: ImageKeeperInput;
  readonly #sending: Loop;
  readonly #collecting: Loop;
  readonly #chores: Chores;
  /** By node, the list of kept images that it has carried out. */
  readonly #cleaned = new Map<string, string>();
  #isInUse = true;

  constructor(input: ImageKeeperInput) {
    const { clock, log, queue } = input;
    const onError = (error: unknown): void => log.warn("cannot look after images", { reason: reasonOf(error) });
    this.#input = input;
    this.#sending = new Loop({ clock, onError, run: async () => this.#send(), retryMs: OFFER_EVERY_MS });
    this.#collecting = new Loop({ clock, onError, run: () => this.#collect(), retryMs: COLLECT_EVERY_MS });
    this.#chores = new Chores(clock, () => this.#sending.wake());
    queue.onCommit((changes) => this.#changed(changes));
  }

  start(): void {
    this.#collecting.wake();
  }

  stop(): void {
    this.#sending.stop();
    this.#collecting.stop();
    this.#chores.stop();
  }

  #changed(changes: readonly Change[]): void {
    if (changes.some(({ kind }) => kind === "image")) this.#collecting.wake();
    if (this.#isInUse) this.#sending.wake();
  }

  async #collect(): Promise<number> {
    const { queue, world, clock, blobs } = this.#input;
    this.#sending.wake();
    if (collectImages(world().state, clock.nowMs()).changes.length > 0)
      await queue.commit((state) => collectImages(state, clock.nowMs()));
    const needed = (): ReadonlySet<string> =>
      new Set([...world().state.image.values()].flatMap(blobsOf).map(({ digest }) => digest));
    const before = needed();
    // a push may end during the sweep
    await blobs.sweep((digest) => before.has(digest) || needed().has(digest), clock.nowMs());
    return COLLECT_EVERY_MS;
  }

  #send(): number | undefined {
    const world = this.#input.world();
    const references = [...keptReferences(world.state)].sort();
    const list = references.join(" ");
    const awaited = awaitedImages(world);
    this.#isInUse = references.length > 0;
    for (const node of world.state.node.values()) {
      const protocol = world.state.nodeStatus.get(node.id)?.protocol ?? 1;
      if (world.presence.get(node.id) !== "ready" || protocol < STORED_IMAGES) continue;
      for (const reference of awaited.get(node.id) ?? [])
        this.#chores.start(`${node.id} ${reference}`, () => this.#deliver(node, reference));
      if (this.#cleaned.get(node.id) !== list) this.#chores.start(node.id, () => this.#clean(node, references, list));
    }
    return awaited.size > 0 ? OFFER_EVERY_MS : undefined;
  }

  async #deliver(node: Node, reference: string): Promise<boolean> {
    const { world, blobs, hosts, clock, log } = this.#input;
    try {
      const image = [...world().state.image.values()].find((stored) => stored.reference === reference);
      if (image === undefined || !(await hasAll(blobs, image))) {
        await hosts.offer(node, { reference });
      } else {
        const { hasImage, knownLayers } = await hosts.offer(node, {
          reference,
          layers: image.layers.map(({ digest }) => digest),
        });
        if (!hasImage) {
          const sentBytes = await hosts.load(node, image, knownLayers);
          log.info("image sent", { node: node.name, image: reference, knownLayers, sentBytes });
        }
      }
      await clock.sleep(OFFER_EVERY_MS);
      return true;
    } catch (error) {
      log.warn("cannot send an image", { node: node.name, image: reference, reason: reasonOf(error) });
      return false;
    }
  }

  async #clean(node: Node, references: readonly string[], list: string): Promise<boolean> {
    try {
      const { isDone } = await this.#input.hosts.keep(node, { references });
      if (isDone) this.#cleaned.set(node.id, list);
      return isDone;
    } catch (error) {
      this.#input.log.debug("unused images stay for now", { node: node.name, reason: reasonOf(error) });
      return false;
    }
  }
}

/** By node, the stored images of the tasks that it prepares. */
function awaitedImages({ state }: World): ReadonlyMap<string, ReadonlySet<string>> {
  const awaited = new Map<string, Set<string>>();
  for (const { id, nodeId, serviceId, specVersion } of state.task.values()) {
    if (nodeId === undefined || state.taskStatus.get(id)?.state !== "preparing") continue;
    const image = state.serviceVersion.get(versionKey(serviceId, specVersion))?.spec.template.container.image ?? "";
    if (isClusterImage(image)) awaited.set(nodeId, (awaited.get(nodeId) ?? new Set<string>()).add(image));
  }
  return awaited;
}
