// Records for which stack each stored image was pushed. A coordinator that is restored from an older backup asks for
// this, so that one stack's newer image does not affect the images of the same name in other stacks.

import { reasonOf } from "#core/base/errors.ts";
import { SerialQueue } from "#core/base/serial-queue.ts";
import type { ImagePush } from "#core/model/services/image.ts";
import type { Log } from "#ports/log.ts";
import type { AgentDisk } from "../os/disk.ts";

export const IMAGE_PUSHES_FILE = "image-pushes.json";

export class ImagePushStore {
  readonly #disk: AgentDisk;
  readonly #log: Log;
  readonly #queue = new SerialQueue();

  constructor(disk: AgentDisk, log: Log) {
    this.#disk = disk;
    this.#log = log;
  }

  /** A damaged file counts as empty. */
  async list(): Promise<readonly ImagePush[]> {
    try {
      const pushes: unknown = JSON.parse((await this.#disk.read(IMAGE_PUSHES_FILE)) ?? "[]");
      return Array.isArray(pushes) ? (pushes as ImagePush[]) : [];
    } catch {
      return [];
    }
  }

  /**
   * Replaces what is known about the images in `pushes`. With `keptReferences`, forgets all images that are not listed.
   * Resolves with false if the write fails, because a node with a full disk must still get and remove images.
   */
  record(pushes: readonly ImagePush[] = [], keptReferences?: readonly string[]): Promise<boolean> {
    const replaced = new Set(pushes.map(({ reference }) => reference));
    const kept = keptReferences && new Set(keptReferences);
    return this.#queue.run(async () => {
      const stored = await this.list();
      const others = stored.filter(({ reference }) => !replaced.has(reference) && kept?.has(reference) !== false);
      const text = JSON.stringify([...others, ...pushes].sort((a, b) => a.reference.localeCompare(b.reference)));
      try {
        if (text !== JSON.stringify(stored)) await this.#disk.write(IMAGE_PUSHES_FILE, text);
        return true;
      } catch (error) {
        this.#log.warn("cannot record the stacks of stored images", { reason: reasonOf(error) });
        return false;
      }
    });
  }
}
