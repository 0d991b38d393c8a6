// Cleans up the images that the coordinator stores. It removes the images that no service needs, then deletes their
// layers from the coordinator's disk.

import { pruneUnusedImages } from "#core/commands/images/images.ts";
import type { BlobStore } from "#images/blob-store.ts";
import { deleteUnusedLayers } from "#images/unused-layers.ts";
import { Controller, type ControllerContext, type NextRunMs } from "../controllers/controller.ts";

const CLEANUP_INTERVAL_MS = 60_000;

export class ImageCleanupController extends Controller {
  readonly #blobs: BlobStore;

  constructor(context: ControllerContext, blobs: BlobStore) {
    super(context, { name: "image-collection", wakeOn: ({ kind }) => kind === "image", retryMs: CLEANUP_INTERVAL_MS });
    this.#blobs = blobs;
  }

  protected override async reconcile(): Promise<NextRunMs> {
    const { queue, clock } = this.context;
    if (pruneUnusedImages(queue.state, clock.nowMs()).changes.length > 0)
      await queue.commit((state) => pruneUnusedImages(state, clock.nowMs()));
    await deleteUnusedLayers(this.#blobs, () => queue.state, clock.nowMs());
    return CLEANUP_INTERVAL_MS;
  }
}
