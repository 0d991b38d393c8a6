// Deletes stored images that no service needs, then deletes their layers from the coordinator's disk.

import { collectImages } from "../../core/commands/images.ts";
import { blobsOf } from "../../core/model/image.ts";
import type { BlobStore } from "../../images/blob-store.ts";
import { Controller, type ControllerContext, type NextRunMs } from "../controllers/controller.ts";

const COLLECT_EVERY_MS = 60_000;

export class ImageCollector extends Controller {
  readonly #blobs: BlobStore;

  constructor(context: ControllerContext, blobs: BlobStore) {
    super(context, { name: "image-collection", wakeOn: ({ kind }) => kind === "image", retryMs: COLLECT_EVERY_MS });
    this.#blobs = blobs;
  }

  protected override async reconcile(): Promise<NextRunMs> {
    const { queue, clock } = this.context;
    if (collectImages(queue.state, clock.nowMs()).changes.length > 0)
      await queue.commit((state) => collectImages(state, clock.nowMs()));
    const needed = (): ReadonlySet<string> =>
      new Set([...queue.state.image.values()].flatMap(blobsOf).map(({ digest }) => digest));
    const before = needed();
    // Check the current state too, because a push may finish during the sweep.
    await this.#blobs.sweep((digest) => before.has(digest) || needed().has(digest), clock.nowMs());
    return COLLECT_EVERY_MS;
  }
}
