// Manages stored images on this node: images that the cluster distributes itself, without a registry. The node keeps
// them only in the container engine. A task waits until the coordinator has sent its image. If the coordinator is
// disconnected or lacks the image, the node fetches the image from other nodes (peers).

import { reasonOf } from "#core/base/errors.ts";
import { isClusterImage, shortReference } from "#core/model/services/image.ts";
import type {
  CheckImageRequest,
  PruneImagesResponse,
  PruneImagesRequest,
  CheckImageResponse,
} from "#core/protocol/image-calls.ts";
import type { Clock } from "#ports/clock.ts";
import {
  type ContainerEngine,
  type DownloadProgress,
  EngineError,
  type ImageArchives,
} from "#ports/container-engine.ts";
import type { Log } from "#ports/log.ts";

const POLL_INTERVAL_MS = 3_000;
/**
 * How long to wait for a connected coordinator before trying peers. The coordinator normally starts sending within one
 * or two seconds.
 */
export const PEER_FALLBACK_DELAY_MS = 15_000;
/**
 * How long a task waits without any progress. This is longer than a restart of the coordinator, so that a restart does not
 * make an update fail.
 */
export const FETCH_TIMEOUT_MS = 120_000;
const MAX_FAILED_LOADS = 3;

type Archive = AsyncIterable<Uint8Array>;

export type NodeImagesInput = {
  readonly engine: Pick<ContainerEngine, "inspectImage" | "listImages" | "removeImage"> &
    Pick<ImageArchives, "loadImage">;
  readonly clock: Clock;
  readonly log: Log;
  readonly isCoordinatorConnected: () => boolean;
  /** An edge node waits for as long as it is cut off, because that is normal there. */
  readonly isEdgeNode?: () => boolean;
  /** Returns the images of this node's tasks. */
  readonly assignedImages: () => readonly string[];
  /** Passes the archive from the first peer that has the image to `load`. Rejects with the errors of all peers. */
  readonly fetchFromPeers: (reference: string, load: (archive: Archive) => Promise<void>) => Promise<void>;
};

/** The state of an image that a task is waiting for. */
type PendingImage = {
  wake: () => void;
  readonly onProgress: ((progress: DownloadProgress) => void) | undefined;
  isMissingOnCoordinator: boolean;
  /** The time at which a part of the image last arrived. */
  progressAtMs: number;
  readonly failures: string[];
};

export class NodeImages {
  readonly #input: NodeImagesInput;
  readonly #pendingImages = new Map<string, PendingImage>();
  readonly #activeLoads = new Map<string, Promise<void>>();

  constructor(input: NodeImagesInput) {
    this.#input = input;
  }

  /** Resolves when the engine has the image. Calls for the same image must not overlap. */
  async fetch(reference: string, onProgress?: PendingImage["onProgress"]): Promise<void> {
    const { engine, clock } = this.#input;
    const pending: PendingImage = {
      wake: () => undefined,
      onProgress,
      isMissingOnCoordinator: false,
      progressAtMs: -Infinity,
      failures: [],
    };
    this.#pendingImages.set(reference, pending);
    try {
      for (let waitStartMs = clock.bootMs(); ;) {
        const wakeUp = new Promise<void>((resolve) => (pending.wake = resolve));
        if (this.#activeLoads.has(reference)) {
          await wakeUp;
          waitStartMs = clock.bootMs();
          continue;
        }
        if ((await engine.inspectImage(reference)) !== undefined) return;
        if (await this.#tryPeers(reference, pending, clock.bootMs() - waitStartMs)) return;
        const timer = clock.after(POLL_INTERVAL_MS, pending.wake);
        await wakeUp;
        timer.cancel();
      }
    } finally {
      this.#pendingImages.delete(reference);
    }
  }

  /** Gets a registry's image from a peer. Rejects with the errors of all peers. */
  copyFromPeers(reference: string): Promise<void> {
    return this.#input.fetchFromPeers(reference, (archive) => this.load(reference, archive));
  }

  /**
   * Tells the coordinator whether the node has an image, and how many of the image's first layers the node has. A
   * request without `layers` means that the coordinator cannot supply the image.
   */
  async checkImage({ reference, layers }: CheckImageRequest): Promise<CheckImageResponse> {
    const { engine } = this.#input;
    const pending = this.#pendingImages.get(reference);
    if (pending !== undefined && layers === undefined) {
      pending.isMissingOnCoordinator = true;
      pending.wake();
    }
    const hasImage = this.#activeLoads.has(reference) || (await engine.inspectImage(reference)) !== undefined;
    // After a failed load, request all layers. The engine may lack some layers that it seemed to have.
    if (hasImage || layers === undefined || (pending?.failures.length ?? 0) > 0) return { hasImage, knownLayers: 0 };
    let knownLayers = 0;
    for (const otherImage of await this.list()) {
      const otherLayers = (await engine.inspectImage(otherImage))?.layers ?? [];
      const firstDifference = layers.findIndex((layer, index) => layer !== otherLayers[index]);
      knownLayers = Math.max(knownLayers, firstDifference === -1 ? layers.length : firstDifference);
    }
    return { hasImage, knownLayers };
  }

  /** Records that a part of the image has arrived, which restarts the timeout of a task that waits for it. */
  noteProgress(reference: string, progress?: DownloadProgress): void {
    const pending = this.#pendingImages.get(reference);
    if (pending === undefined) return;
    pending.progressAtMs = this.#input.clock.bootMs();
    if (progress !== undefined) pending.onProgress?.(progress);
  }

  /** Records a failed attempt to get the image. After a few, a task that waits for it fails with the last reason. */
  noteFailure(reference: string, reason: string): void {
    this.#pendingImages.get(reference)?.failures.push(reason);
  }

  get isWaitingForImage(): boolean {
    return this.#pendingImages.size > 0;
  }

  /** Loads an archive into the engine. If the image is already being loaded, returns that load's promise. */
  load(reference: string, archive: Archive): Promise<void> {
    const loading =
      this.#activeLoads.get(reference) ??
      this.#load(reference, archive).finally(() => {
        this.#activeLoads.delete(reference);
        this.#pendingImages.get(reference)?.wake();
      });
    this.#activeLoads.set(reference, loading);
    return loading;
  }

  /** Removes all stored images except the listed ones. `isDone` is false if an image cannot be removed yet. */
  async pruneImages({ references }: PruneImagesRequest): Promise<PruneImagesResponse> {
    const { engine, log, assignedImages } = this.#input;
    const referencesToKeep = new Set(references);
    // Remove nothing during a load, because the new image may share layers with an image that is to be removed.
    if (this.#activeLoads.size > 0) return { isDone: false };
    let isDone = true;
    for (const image of (await this.list()).filter((reference) => !referencesToKeep.has(reference))) {
      const isRemoved =
        !assignedImages().includes(image) &&
        (await engine.removeImage(image).then(
          () => true,
          () => false,
        ));
      if (isRemoved) log.info("removed an image that no stored service version needs", { image });
      else isDone = false;
    }
    return { isDone };
  }

  /** Returns the references of the stored images that the engine has. */
  async list(): Promise<readonly string[]> {
    return (await this.#input.engine.listImages()).flatMap(({ tags }) => tags).filter(isClusterImage);
  }

  async #load(reference: string, archive: Archive): Promise<void> {
    const { engine } = this.#input;
    try {
      await engine.loadImage(archive);
    } catch (error) {
      this.noteFailure(reference, reasonOf(error));
      // Remove the broken image. The containerd image store tags an image before the image is unpacked.
      await engine.removeImage(reference).catch(() => undefined);
      throw error;
    }
  }

  /**
   * Fetches the image from peers if the coordinator lacks the image, is disconnected or is too slow. Returns true on
   * success, and false to keep waiting.
   */
  async #tryPeers(
    reference: string,
    { isMissingOnCoordinator, failures, progressAtMs }: PendingImage,
    waitedMs: number,
  ): Promise<boolean> {
    const { isCoordinatorConnected, fetchFromPeers, clock, isEdgeNode, assignedImages } = this.#input;
    const image = shortReference(reference);
    if (failures.length >= MAX_FAILED_LOADS) throw new EngineError("failed", `image ${image}: ${failures.at(-1)}`);
    if (!isMissingOnCoordinator && isCoordinatorConnected() && waitedMs < PEER_FALLBACK_DELAY_MS) return false;
    try {
      await fetchFromPeers(reference, (archive) => this.load(reference, archive));
      return true;
    } catch (error) {
      if (isEdgeNode?.() === true && !isCoordinatorConnected() && assignedImages().includes(reference))
        this.noteProgress(reference);
      const idleMs = Math.min(waitedMs, clock.bootMs() - progressAtMs);
      if (!isMissingOnCoordinator && idleMs < FETCH_TIMEOUT_MS) return false;
      const reason = isMissingOnCoordinator
        ? "the coordinator does not have it; send it again with `davit deploy --build` or `davit image push`"
        : "the coordinator has not sent it; check that the coordinator is running, and read its log";
      throw new EngineError("failed", `image ${image}: ${reason}. Other nodes: ${reasonOf(error)}`);
    }
  }
}
