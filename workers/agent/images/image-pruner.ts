// Removes images that davit has used on this node and no longer needs. An image is removed after a week without use. If
// space is short, an image that davit can fetch again goes at once, with the stopped containers of earlier tasks. Images
// of current tasks, and images that davit has never used, are kept. Images are tracked by both reference and ID, because
// an image becomes untagged when its tag moves to a newer image.

import { reasonOf } from "#core/base/errors.ts";
import { asId } from "#core/base/ids.ts";
import { SerialQueue } from "#core/base/serial-queue.ts";
import { isClusterImage, splitDigest, withTag } from "#core/model/services/image.ts";
import type { ResolveImageResponse } from "#core/protocol/image-calls.ts";
import type { Clock } from "#ports/clock.ts";
import type { ContainerEngine } from "#ports/container-engine.ts";
import type { Log } from "#ports/log.ts";
import { Loop } from "#ports/loop.ts";
import type { AgentCore } from "../control/agent-core.ts";
import type { Capacity } from "../host/resource-pressure.ts";
import type { AgentDisk } from "../os/disk.ts";
import { isUp, type ObservedContainer } from "../plan/base/types.ts";
import { readState } from "../state/read-state.ts";

const IMAGE_USAGE_FILE = "images.json";
/** The IDs of the images that davit has pulled, as opposed to those that a user has built or loaded on the host. */
const FETCHED_IMAGES_FILE = "fetched-images.json";
const ID_PREFIX = "sha256:";
const PRUNE_INTERVAL_MS = 3_600_000;
/** How often to check for newly pulled images and for a nearly full disk. Both trigger an early cleanup. */
const CHECK_INTERVAL_MS = 10_000;
/** The time between prunes while the disk stays nearly full. */
const FULL_DISK_INTERVAL_MS = 60_000;
/** How long an unused image is kept. Within this time, a rollback needs no pull. */
export const KEEP_UNUSED_MS = 7 * 24 * 3_600_000;
/** Space is short below this fraction of the disk. */
const MIN_FREE_FRACTION = 0.15;
/** On a small disk, that fraction holds no image. So space is also short below this size, once half is used. */
const MIN_FREE_BYTES = 2 * 1024 ** 3;
/** The longest time that a new image waits for room. A registry that does not answer can make a prune slow. */
const MAKE_ROOM_TIMEOUT_MS = 20_000;
const REMOVAL_POLL_MS = 100;

export function isSpaceShort({ free, total }: Capacity): boolean {
  return free < Math.max(total * MIN_FREE_FRACTION, Math.min(MIN_FREE_BYTES, total / 2));
}

/** Maps an image reference or ID ("sha256:…") to the wall clock time at which a task on this node last used it. */
export type ImageLastUsed = Readonly<Record<string, number>>;

/** Returns the references and IDs to remove, least recently used first. `evictableImages` are removed at any age. */
export function selectImagesToPrune(
  lastUsed: ImageLastUsed,
  neededImages: ReadonlySet<string>,
  evictableImages: ReadonlySet<string>,
  nowMs: number,
): readonly string[] {
  return Object.entries(lastUsed)
    .filter(
      ([reference, lastMs]) =>
        !neededImages.has(reference) && (evictableImages.has(reference) || nowMs - lastMs > KEEP_UNUSED_MS),
    )
    .toSorted((a, b) => a[1] - b[1] || (a[0] < b[0] ? -1 : 1))
    .map(([reference]) => reference);
}

export type ImagePrunerContext = {
  readonly engine: ContainerEngine;
  readonly disk: AgentDisk;
  readonly clock: Clock;
  readonly log: Log;
  readonly core: AgentCore;
  readonly diskSpace: () => Capacity;
  /** Asks the image's registry whether it has the image. */
  readonly resolveImage: (image: string) => Promise<ResolveImageResponse>;
};

export class ImagePruner {
  readonly #context: ImagePrunerContext;
  readonly #loop: Loop;
  readonly #queue = new SerialQueue();
  /** The time of the last recorded pull of each reference. */
  readonly #recordedPulls = new Map<string, number>();
  /** When the last prune began (boot clock). */
  #lastPruneAtMs: number;

  constructor(context: ImagePrunerContext) {
    this.#context = context;
    // Backdate the last prune, so that the first one is due ten minutes after the start.
    this.#lastPruneAtMs = context.clock.bootMs() - (PRUNE_INTERVAL_MS * 5) / 6;
    this.#loop = new Loop({
      clock: context.clock,
      run: async () => {
        if (this.#isDue()) await this.prune();
        return CHECK_INTERVAL_MS;
      },
      onError: (error) => context.log.warn("cannot collect images", { reason: reasonOf(error) }),
      retryMs: FULL_DISK_INTERVAL_MS,
    });
  }

  start(): void {
    this.#loop.wakeIn(CHECK_INTERVAL_MS);
  }

  stop(): void {
    this.#loop.stop();
  }

  /** Prunes before a new image arrives, if space is short. `isFull` says that it has proved so. Never rejects. */
  async makeRoom(isFull = false): Promise<void> {
    const { clock, core, log } = this.#context;
    if (!core.isConnected || !(isFull || this.#isDiskNearlyFull())) return;
    const timeout = Promise.withResolvers<void>();
    const timer = clock.after(MAKE_ROOM_TIMEOUT_MS, timeout.resolve);
    await Promise.race([this.prune(isFull), timeout.promise]).catch((error: unknown) =>
      log.warn("cannot collect images", { reason: reasonOf(error) }),
    );
    timer.cancel();
  }

  /** Whether a task on this node has the image, or had it so recently that it is still kept. */
  async wasUsed(reference: string): Promise<boolean> {
    const { core, disk } = this.#context;
    if (core.assignments.tasks.values().some(({ container }) => container.image === reference)) return true;
    return Object.hasOwn((await readState(disk, IMAGE_USAGE_FILE)) ?? {}, reference);
  }

  #isDue(): boolean {
    const intervalMs = this.#isDiskNearlyFull() ? FULL_DISK_INTERVAL_MS : PRUNE_INTERVAL_MS;
    const isOverdue = this.#context.clock.bootMs() - this.#lastPruneAtMs >= intervalMs;
    return !this.#context.core.isEngineDown && (isOverdue || this.#newPulls().length > 0);
  }

  #isDiskNearlyFull(): boolean {
    return isSpaceShort(this.#context.diskSpace());
  }

  #newPulls(): readonly (readonly [reference: string, pulledAtMs: number])[] {
    return [...this.#context.core.engineView.images].flatMap(([reference, imageState]) => {
      const pulledAtMs = imageState.kind === "present" ? imageState.pulledAtMs : undefined;
      const isNew = pulledAtMs !== undefined && pulledAtMs !== this.#recordedPulls.get(reference);
      return isNew ? [[reference, pulledAtMs] as const] : [];
    });
  }

  /** Returns the IDs of all images that davit has pulled: those recorded on disk, plus the new pulls. */
  async #loadPulledImageIds(): Promise<ReadonlySet<string>> {
    const { engine, disk } = this.#context;
    const ids = new Set(((await readState(disk, FETCHED_IMAGES_FILE)) ?? []) as readonly string[]);
    for (const [reference, pulledAtMs] of this.#newPulls()) {
      const image = await engine.inspectImage(reference);
      // A pull time is also recorded when the pull failed but the image was already on the node. Such an image may have
      // been built locally. It then has no digest, and is skipped.
      if (image !== undefined && (image.digest !== undefined || isClusterImage(reference))) ids.add(image.id);
      this.#recordedPulls.set(reference, pulledAtMs);
    }
    return ids;
  }

  /**
   * Filters `images` down to those that davit can fetch again and that the coordinator does not want kept, and
   * removes their stopped containers. Returns an empty set if no coordinator is available.
   */
  async #findEvictableImages(images: readonly string[], fetchedIds: ReadonlySet<string>): Promise<ReadonlySet<string>> {
    const { engine, core } = this.#context;
    const keptImages = await core.fetchKeptImages();
    if (keptImages === undefined) return new Set();
    const evictableIds = new Set(fetchedIds);
    // A stored image can arrive before its task has asked for it, and then counts as no pull.
    for (const reference of images.filter(isClusterImage)) {
      const image = await engine.inspectImage(reference);
      if (image !== undefined) evictableIds.add(image.id);
    }
    for (const reference of keptImages) evictableIds.delete((await engine.inspectImage(reference))?.id ?? "");
    for (const container of core.engineView.containers)
      if (!this.#isOfEndedTask(container)) evictableIds.delete(container.imageId);
    for (const id of evictableIds) if (!(await this.#canFetchAgain(id))) evictableIds.delete(id);
    await this.#removeContainersOf(evictableIds);
    for (const { imageId } of core.engineView.containers) evictableIds.delete(imageId);
    const evictable = new Set<string>();
    for (const image of images)
      if (evictableIds.has((await engine.inspectImage(image))?.id ?? "")) evictable.add(image);
    return evictable;
  }

  #isOfEndedTask(container: ObservedContainer): boolean {
    const task = this.#context.core.assignments.tasks.get(asId<"task">(container.labels["davit.task"] ?? ""));
    return !isUp(container) && task?.desired !== "running";
  }

  /** The reconciler removes them, because it first records how they ended and saves their logs. */
  async #removeContainersOf(imageIds: ReadonlySet<string>): Promise<void> {
    const { core, clock } = this.#context;
    const hasContainers = (): boolean => core.engineView.containers.some(({ imageId }) => imageIds.has(imageId));
    if (!hasContainers()) return;
    core.setEvictedImages(imageIds);
    const deadlineMs = clock.bootMs() + MAKE_ROOM_TIMEOUT_MS;
    while (hasContainers() && clock.bootMs() < deadlineMs) await clock.sleep(REMOVAL_POLL_MS);
    core.setEvictedImages(new Set());
  }

  /**
   * Whether davit could fetch the image again. The registry is asked for the digest, because the tag may point to
   * another image by now.
   */
  async #canFetchAgain(id: string): Promise<boolean> {
    const { engine, log, resolveImage } = this.#context;
    const { tags = [], repoDigests = [] } = (await engine.inspectImage(id)) ?? {};
    if (tags.some(isClusterImage)) return true;
    for (const image of repoDigests) {
      const response = await resolveImage(image);
      if ("digest" in response) return true;
      log.info("image kept: its registry does not confirm that it can be pulled again", {
        image,
        reason: response.reason,
      });
    }
    return false;
  }

  #neededImages(): ReadonlySet<string> {
    const { assignments, engineView } = this.#context.core;
    const runningTasks = [...assignments.tasks.values()].filter(({ desired }) => desired === "running");
    return new Set([
      ...runningTasks.flatMap(({ container }) => namesOf(container.image)),
      // The image ID of a container that was just created is not known yet.
      ...engineView.containers.flatMap(({ imageId }) => (imageId === "" ? [] : imageId)),
    ]);
  }

  /** Records which images are in use, and removes those that have been unused for too long. */
  prune(isFull = false): Promise<void> {
    return this.#queue.run(() => this.#prune(isFull));
  }

  async #prune(isFull: boolean): Promise<void> {
    const { engine, disk, clock, log, core } = this.#context;
    const nowMs = clock.nowMs();
    this.#lastPruneAtMs = clock.bootMs();
    const fetchedIds = await this.#loadPulledImageIds();
    const lastUsed: Record<string, number> = {
      ...((await readState(disk, IMAGE_USAGE_FILE)) as ImageLastUsed | undefined),
    };
    // Earlier versions stored an empty ID, which Docker cannot inspect.
    delete lastUsed[""];
    for (const id of core.engineView.usedImageIds) lastUsed[id] = nowMs;
    core.engineView.usedImageIds.clear();
    for (const reference of [...core.engineView.images.keys()].flatMap(namesOf)) lastUsed[reference] ??= nowMs;
    for (const id of fetchedIds) lastUsed[id] ??= nowMs;
    const evictableImages =
      isFull || this.#isDiskNearlyFull()
        ? await this.#findEvictableImages(Object.keys(lastUsed), fetchedIds)
        : new Set<string>();
    const neededImages = this.#neededImages();
    for (const reference of neededImages) lastUsed[reference] = nowMs;
    for (const reference of selectImagesToPrune(lastUsed, neededImages, evictableImages, nowMs)) {
      try {
        if (reference.startsWith(ID_PREFIX) && (await hasTag(engine, reference))) continue;
        await engine.removeImage(reference);
        core.engineView.images.delete(reference);
        delete lastUsed[reference];
        log.info("image removed: unused", { image: reference });
      } catch (error) {
        log.info("cannot remove an unused image", { image: reference, reason: reasonOf(error) });
      }
    }
    for (const reference of this.#recordedPulls.keys())
      if (!core.engineView.images.has(reference)) this.#recordedPulls.delete(reference);
    await disk.write(IMAGE_USAGE_FILE, JSON.stringify(lastUsed));
    await disk.write(FETCHED_IMAGES_FILE, JSON.stringify([...fetchedIds].filter((id) => id in lastUsed)));
  }
}

/**
 * Whether the image has a tag. A tagged image is not removed by ID, because that would also remove its tag. If davit
 * has used the tag, the image is removed by that name instead. Any other tag is in use outside davit.
 */
async function hasTag(engine: ContainerEngine, id: string): Promise<boolean> {
  return ((await engine.inspectImage(id))?.tags.length ?? 0) > 0;
}

/**
 * Returns all names that a pull gives an image. Pulling "web:1@sha256:…" also sets the tag "web:1", and Docker keeps
 * the image until both names are removed.
 */
function namesOf(reference: string): readonly string[] {
  const { name } = splitDigest(reference);
  return name !== reference && name === withTag(name) ? [reference, name] : [reference];
}
