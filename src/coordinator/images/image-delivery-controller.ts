// Sends images that are stored on the coordinator to the nodes whose tasks are waiting for them. It also sends each
// node the list of images to keep. All work is derived from the cluster state, so after a restart or a lost connection
// a step is simply repeated.

import { imagesForMove } from "#core/assignments/move-images.ts";
import { reasonOf } from "#core/base/errors.ts";
import { imageReferencesToKeep } from "#core/commands/images/images.ts";
import { leaseMsOf } from "#core/facts/nodes/sites.ts";
import { scaledTimeoutMs } from "#core/model/nodes/lease.ts";
import type { Node } from "#core/model/records.ts";
import { isClusterImage, pushOf } from "#core/model/services/image.ts";
import { type State, versionKey } from "#core/model/world.ts";
import type { PruneImagesRequest } from "#core/protocol/image-calls.ts";
import type { BlobStore } from "#images/blob-store.ts";
import { hasAllBlobs } from "#images/config.ts";
import { Controller, type ControllerContext, type NextRunMs } from "../controllers/controller.ts";
import type { Retry } from "../controllers/work-queue.ts";
import type { ImageClient } from "./image-client.ts";

/** Time between runs while no image is needed. This limits the delay before a reconnected node is noticed. */
const IDLE_INTERVAL_MS = 60_000;
/**
 * While a task waits for its image, the coordinator announces the image to the node at this interval. It repeats the
 * announcement because the agent may have restarted.
 */
const ANNOUNCE_INTERVAL_MS = 2_000;

export type ImageDeliveryInput = {
  readonly blobs: BlobStore;
  readonly imageClient: ImageClient;
};

export class ImageDeliveryController extends Controller {
  readonly #input: ImageDeliveryInput;
  /** The list of images to keep that each node last applied, keyed by node ID. */
  readonly #appliedKeepLists = new Map<string, string>();
  /** False while the cluster uses no stored image. The controller then runs only when an image record changes. */
  #usesStoredImages = true;

  constructor(context: ControllerContext, input: ImageDeliveryInput) {
    super(context, {
      name: "image-delivery",
      wakeOn: ({ kind }) => kind === "image" || this.#usesStoredImages,
      retryMs: ANNOUNCE_INTERVAL_MS,
    });
    this.#input = input;
  }

  protected override reconcile(): NextRunMs {
    const world = this.context.worldOf(this.context.queue.state);
    const references = [...imageReferencesToKeep(world.state)].sort();
    const request = { references, pushes: [...world.state.image.values()].map(pushOf) };
    const keepList = JSON.stringify(request);
    const required = requiredImages(world.state);
    this.#usesStoredImages = references.length > 0;
    for (const node of world.state.node.values()) {
      if (world.presence.get(node.id) !== "ready") continue;
      for (const reference of required.get(node.id) ?? [])
        this.jobs.run(`${node.id} ${reference}`, () => this.#deliver(node, reference));
      if (this.#appliedKeepLists.get(node.id) !== keepList)
        this.jobs.run(node.id, () => this.#pruneImages(node, request, keepList));
    }
    return required.size > 0 ? ANNOUNCE_INTERVAL_MS : IDLE_INTERVAL_MS;
  }

  async #deliver(node: Node, reference: string): Promise<Retry | undefined> {
    const { queue, clock, log } = this.context;
    const { blobs, imageClient } = this.#input;
    try {
      const records = [...queue.state.image.values()].filter((stored) => stored.reference === reference);
      const [image] = records;
      if (image === undefined || !(await hasAllBlobs(blobs, image))) {
        await imageClient.checkImage(node, { reference });
      } else {
        const { hasImage, knownLayers } = await imageClient.checkImage(node, {
          reference,
          layers: image.layers.map(({ digest }) => digest),
          pushes: records.map(pushOf),
        });
        if (!hasImage) {
          const isNeeded = (): boolean => requiredImages(queue.state).get(node.id)?.has(reference) === true;
          const sentBytes = await imageClient.sendImage(node, image, knownLayers, isNeeded);
          log.info("image sent", { node: node.name, image: reference, knownLayers, sentBytes });
        }
      }
      await clock.sleep(scaledTimeoutMs(ANNOUNCE_INTERVAL_MS, leaseMsOf(node)));
      return undefined;
    } catch (error) {
      log.warn("cannot send an image", { node: node.name, image: reference, reason: reasonOf(error) });
      return { reason: reasonOf(error) };
    }
  }

  async #pruneImages(node: Node, request: PruneImagesRequest, keepList: string): Promise<Retry | undefined> {
    try {
      const { isDone } = await this.#input.imageClient.pruneImages(node, request);
      if (isDone) this.#appliedKeepLists.set(node.id, keepList);
      return isDone ? undefined : { reason: `${node.name} cannot remove an unused image yet` };
    } catch (error) {
      this.context.log.debug("cannot remove unused images yet", { node: node.name, reason: reasonOf(error) });
      return { reason: reasonOf(error) };
    }
  }
}

/** Returns the stored images that each node needs for its tasks in the state "preparing" and for moves, by node ID. */
function requiredImages(state: State): ReadonlyMap<string, ReadonlySet<string>> {
  const required = new Map<string, Set<string>>();
  for (const { id, nodeId, serviceId, specVersion } of state.task.values()) {
    if (nodeId === undefined || state.taskStatus.get(id)?.state !== "preparing") continue;
    const image = state.serviceVersion.get(versionKey(serviceId, specVersion))?.spec.template.container.image ?? "";
    if (isClusterImage(image)) required.set(nodeId, (required.get(nodeId) ?? new Set<string>()).add(image));
  }
  for (const transfer of state.volumeTransfer.values())
    for (const { image } of imagesForMove(state, transfer))
      if (isClusterImage(image)) required.set(transfer.to, (required.get(transfer.to) ?? new Set<string>()).add(image));
  return required;
}
