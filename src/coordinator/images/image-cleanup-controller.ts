// Cleans up the images that the coordinator stores. It removes the images that no service needs, then deletes their
// layers from the coordinator's disk.

import { pruneUnusedImages } from "../../core/commands/images.ts";
import { blobsOf } from "../../core/model/image.ts";
import type { BlobStore } from "../../images/blob-store.ts";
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
    const neededDigests = (): ReadonlySet<string> =>
      new Set([...queue.state.image.values()].flatMap(blobsOf).map(({ digest }) => digest));
    const neededAtStart = neededDigests();
    // Check the current state too, because a push may finish while `deleteUnused` runs.
    await this.#blobs.deleteUnused((digest) => neededAtStart.has(digest) || neededDigests().has(digest), clock.nowMs());
    return CLEANUP_INTERVAL_MS;
  }
}
