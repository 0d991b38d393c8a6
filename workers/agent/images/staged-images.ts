// Collects the layers of a stored image on this node's disk, and loads the image when all have arrived. Edge nodes get
// their images this way, because the transfer continues after a cut or a reboot. The layers are deleted once loaded.

import { existsSync } from "node:fs";
import { DiskFullError } from "#core/base/errors.ts";
import { SerialQueue } from "#core/base/serial-queue.ts";
import { blobsOf, type ImageBlob } from "#core/model/services/image.ts";
import type { OfferBlobsResponse, OfferImageRequest } from "#core/protocol/image-calls.ts";
import type { BlobStore } from "#images/blob-store.ts";
import type { Clock } from "#ports/clock.ts";
import type { DownloadProgress } from "#ports/container-engine.ts";
import type { NodeImages } from "./node-images.ts";

export class StagedImages {
  readonly #directory: string;
  readonly #images: Pick<NodeImages, "load" | "noteProgress" | "noteFailure">;
  readonly #clock: Pick<Clock, "nowMs">;
  /** Offers run one at a time, so that no layer is deleted while another image is loaded from it. */
  readonly #queue = new SerialQueue();
  /** The bytes of each image whose layers are arriving, counted from its last offer. */
  readonly #progressByImage = new Map<string, { receivedBytes: number; readonly totalBytes: number }>();
  #store: Promise<BlobStore> | undefined;

  constructor(directory: string, images: NodeImages, clock: Pick<Clock, "nowMs">) {
    this.#directory = directory;
    this.#images = images;
    this.#clock = clock;
  }

  /** Returns the blobs to send. If none is missing, loads the image first. */
  offer({ reference, content, knownLayers }: OfferImageRequest): Promise<OfferBlobsResponse> {
    return this.#queue.run(async () => {
      const store = await this.#openStore();
      const blobs = blobsOf({ ...content, layers: content.layers.slice(knownLayers) });
      const digests = blobs.map(({ digest }) => digest);
      this.#images.noteProgress(reference);
      const missing = await store.findMissing(digests, this.#clock.nowMs());
      if (missing.length > 0) {
        this.#progressByImage.set(reference, progressOf(blobs, missing));
        return { missing };
      }
      this.#progressByImage.delete(reference);
      const { writeArchive } = await import("#images/write-archive.ts");
      await this.#images.load(reference, writeArchive(reference, content, store, knownLayers));
      for (const digest of digests) await store.discard(digest);
      return { missing };
    });
  }

  /** Appends to a blob of the image, starting at `offset`. */
  async receive(reference: string, blob: ImageBlob, offset: number, bytes: AsyncIterable<Uint8Array>): Promise<void> {
    try {
      await (await this.#openStore()).receive(blob, offset, this.#withProgress(reference, bytes));
    } catch (error) {
      if (error instanceof DiskFullError)
        this.#images.noteFailure(reference, `the disk of ${this.#directory} is too full`);
      throw error;
    }
  }

  /** Deletes the layers of transfers that were given up a day ago. Call it only while no task waits for an image. */
  async deleteAbandoned(): Promise<void> {
    this.#progressByImage.clear();
    if (!existsSync(this.#directory)) return;
    await this.#queue.run(async () => await (await this.#openStore()).deleteUnused(() => false, this.#clock.nowMs()));
  }

  async *#withProgress(reference: string, bytes: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
    for await (const chunk of bytes) {
      const progress = this.#progressByImage.get(reference);
      if (progress !== undefined) progress.receivedBytes += chunk.length;
      this.#images.noteProgress(reference, progress && { ...progress });
      yield chunk;
    }
  }

  /** Loaded on demand, so that an agent that needs no store stays small. */
  #openStore(): Promise<BlobStore> {
    this.#store ??= import("#images/blob-store.ts").then((module) => new module.BlobStore(this.#directory));
    return this.#store;
  }
}

function progressOf(blobs: readonly ImageBlob[], missing: OfferBlobsResponse["missing"]): Required<DownloadProgress> {
  const offsets = new Map(missing.map(({ digest, offset }) => [digest, offset]));
  const sizes = [...new Map(blobs.map(({ digest, sizeBytes }) => [digest, sizeBytes]))];
  return {
    receivedBytes: sizes.reduce((sum, [digest, sizeBytes]) => sum + (offsets.get(digest) ?? sizeBytes), 0),
    totalBytes: sizes.reduce((sum, [, sizeBytes]) => sum + sizeBytes, 0),
  };
}
