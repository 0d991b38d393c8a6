// Removes images that davit has used on this node and no longer needs: after a week, or sooner if the disk is nearly
// full. Images of current tasks, and images that davit has never used, are kept. Images are also tracked by ID, because
// an image becomes untagged when its tag moves to a newer image.

import { reasonOf } from "../../../src/core/model/errors.ts";
import type { Clock } from "../../../src/ports/clock.ts";
import type { ContainerEngine } from "../../../src/ports/container-engine.ts";
import type { Log } from "../../../src/ports/log.ts";
import { Loop } from "../../../src/ports/loop.ts";
import type { AgentCore } from "../agent-core.ts";
import type { AgentDisk } from "../state/disk.ts";
import { readState } from "../state/read-state.ts";
import { diskBytes } from "../host/proc.ts";

const IMAGE_USAGE_FILE = "images.json";
const ID_PREFIX = "sha256:";
const COLLECT_INTERVAL_MS = 3_600_000;
/** How long an unused image is kept. Within this time, a rollback needs no pull. */
export const KEEP_UNUSED_MS = 7 * 24 * 3_600_000;
/** Above this disk usage, unused images are removed regardless of their age, least recently used first. */
export const DISK_FULL_FRACTION = 0.85;

/** Maps an image reference or ID ("sha256:…") to the wall clock time at which a task on this node last used it. */
export type ImageLastUsed = Readonly<Record<string, number>>;

/** Returns the references and IDs to remove, least recently used first. */
export function planCollection(
  lastUsed: ImageLastUsed,
  neededImages: ReadonlySet<string>,
  diskFraction: number,
  nowMs: number,
): readonly string[] {
  const keepMs = diskFraction > DISK_FULL_FRACTION ? 0 : KEEP_UNUSED_MS;
  return Object.entries(lastUsed)
    .filter(([reference, lastMs]) => !neededImages.has(reference) && nowMs - lastMs > keepMs)
    .toSorted((a, b) => a[1] - b[1] || (a[0] < b[0] ? -1 : 1))
    .map(([reference]) => reference);
}

export type CollectorContext = {
  readonly engine: ContainerEngine;
  readonly disk: AgentDisk;
  readonly clock: Clock;
  readonly log: Log;
  readonly core: AgentCore;
  readonly diskPath: () => string;
};

export class ImageCollector {
  readonly #context: CollectorContext;
  readonly #loop: Loop;

  constructor(context: CollectorContext) {
    this.#context = context;
    this.#loop = new Loop({
      clock: context.clock,
      run: async () => {
        await this.collect();
        return COLLECT_INTERVAL_MS;
      },
      onError: (error) => context.log.warn("cannot collect images", { reason: reasonOf(error) }),
      retryMs: COLLECT_INTERVAL_MS,
    });
  }

  start(): void {
    this.#loop.wakeIn(COLLECT_INTERVAL_MS / 6);
  }

  stop(): void {
    this.#loop.stop();
  }

  /** Records which images are in use, and removes those that have been unused for too long. */
  async collect(): Promise<void> {
    const { engine, disk, clock, log, core, diskPath } = this.#context;
    const nowMs = clock.nowMs();
    const neededImages = new Set(
      [...core.assignments.tasks.values()]
        .filter((assignment) => assignment.desired === "running")
        .map((assignment) => assignment.container.image),
    );
    for (const { imageId } of core.view.containers) neededImages.add(imageId);
    const lastUsed: Record<string, number> = {
      ...((await readState(disk, IMAGE_USAGE_FILE)) as ImageLastUsed | undefined),
    };
    for (const id of core.view.imageIds) lastUsed[id] = nowMs;
    core.view.imageIds.clear();
    for (const reference of core.view.images.keys()) lastUsed[reference] ??= nowMs;
    for (const reference of neededImages) lastUsed[reference] = nowMs;
    const space = diskBytes(diskPath());
    for (const reference of planCollection(lastUsed, neededImages, 1 - space.free / space.total, nowMs)) {
      try {
        if (reference.startsWith(ID_PREFIX) && (await hasTag(engine, reference))) continue;
        await engine.removeImage(reference);
        core.view.images.delete(reference);
        delete lastUsed[reference];
        log.info("image removed: unused", { image: reference });
      } catch (error) {
        log.info("cannot remove an unused image", { image: reference, reason: reasonOf(error) });
      }
    }
    await disk.write(IMAGE_USAGE_FILE, JSON.stringify(lastUsed));
  }
}

/**
 * Whether the image has a tag. A tagged image is not removed by ID, because that would also remove its tag. Either it
 * is collected by its reference, or it is used outside davit.
 */
async function hasTag(engine: ContainerEngine, id: string): Promise<boolean> {
  return ((await engine.inspectImage(id))?.tags.length ?? 0) > 0;
}
