// Copies the layers of pushed images from the primary to the standby. The primary names the layers, the standby answers
// with the layers that it lacks, and the primary sends those. The standby checks the digest and syncs the file to disk
// before it confirms a layer. An interrupted copy continues where it stopped.

import type { Duplex } from "node:stream";
import type { ImageBlob } from "#core/model/services/image.ts";
import { type BlobStore, type MissingBlob, NoRoomError } from "#images/blob-store.ts";
import type { ByteStream } from "#images/streams.ts";
import { waitForDrain } from "../../agent-client/host-stream.ts";
import { type MemberDialer, readBytes, readJsonLine, writeJsonLine } from "./member-socket.ts";

/** `shortfallBytes` is the disk space that the standby lacks for these layers. */
type MissingLayers = { readonly missing: readonly MissingBlob[]; readonly shortfallBytes?: number };
type Transfer = { readonly done: Promise<unknown>; readonly progressListeners: Set<() => void> };

export class LayerSender {
  readonly #store: BlobStore;
  /** The standby accepts only one upload of a layer at a time. */
  readonly #transfersByDigest = new Map<string, Transfer>();

  constructor(store: BlobStore) {
    this.#store = store;
  }

  /** Copies the layers to the standby, skipping any that this machine lacks. Calls `onProgress` while data flows. */
  async send(
    dial: MemberDialer,
    requestedBlobs: readonly ImageBlob[],
    onProgress = (): void => undefined,
  ): Promise<void> {
    const blobs: ImageBlob[] = [];
    for (const blob of requestedBlobs) if ((await this.#store.sizeOf(blob.digest)) !== undefined) blobs.push(blob);
    if (blobs.length === 0) return;
    for (let other = this.#findRunningTransfer(blobs); other !== undefined; other = this.#findRunningTransfer(blobs)) {
      other.progressListeners.add(onProgress);
      await other.done.catch(() => undefined);
    }
    const progressListeners = new Set([onProgress]);
    const done = this.#copy(dial, blobs, () => progressListeners.forEach((listener) => listener())).finally(() => {
      for (const { digest } of blobs) this.#transfersByDigest.delete(digest);
    });
    for (const { digest } of blobs) this.#transfersByDigest.set(digest, { done, progressListeners });
    await done;
  }

  #findRunningTransfer(blobs: readonly ImageBlob[]): Transfer | undefined {
    return blobs.map(({ digest }) => this.#transfersByDigest.get(digest)).find((copy) => copy !== undefined);
  }

  async #copy(dial: MemberDialer, blobs: readonly ImageBlob[], onProgress: () => void): Promise<void> {
    const { duplex, close } = await dial({ service: "layers", blobs });
    try {
      const reply = await readJsonLine<MissingLayers>(duplex);
      if (reply.shortfallBytes) throw new NoRoomError(reply.shortfallBytes, "on its standby");
      for (const { blob, offset } of missingBlobsWithOffsets(blobs, reply))
        // Read the confirmation while writing, so that an error from the standby ends the wait for a blocked write.
        await Promise.all([readJsonLine(duplex), writeFromOffset(duplex, this.#store.read(blob), offset, onProgress)]);
    } finally {
      close();
    }
  }
}

async function writeFromOffset(
  stream: Duplex,
  bytes: ByteStream,
  offset: number,
  onProgress: () => void,
): Promise<void> {
  let position = 0;
  for await (const chunk of bytes) {
    const part = chunk.subarray(Math.max(0, offset - position));
    position += chunk.length;
    if (!stream.writable) return;
    if (part.length > 0 && !stream.write(part)) await waitForDrain(stream);
    onProgress();
  }
}

export async function receiveLayers(
  stream: Duplex,
  store: BlobStore,
  blobs: readonly ImageBlob[],
  nowMs: number,
): Promise<void> {
  const digests = blobs.map(({ digest }) => digest);
  const reply: MissingLayers = { missing: await store.findMissing(digests, nowMs) };
  const parts = missingBlobsWithOffsets(blobs, reply);
  const neededBytes = parts.reduce((sum, { blob, offset }) => sum + blob.sizeBytes - offset, 0);
  writeJsonLine(stream, { ...reply, shortfallBytes: parts.length === 0 ? 0 : await store.shortfallFor(neededBytes) });
  for (const { blob, offset } of parts) {
    await store.receive(blob, offset, readBytes(stream, blob.sizeBytes - offset));
    writeJsonLine(stream, { stored: blob.digest });
  }
  stream.resume().end();
}

function missingBlobsWithOffsets(
  blobs: readonly ImageBlob[],
  { missing }: MissingLayers,
): readonly { readonly blob: ImageBlob; readonly offset: number }[] {
  const byDigest = new Map(blobs.map((blob) => [blob.digest, blob]));
  return missing.flatMap(({ digest, offset }) => {
    const blob = byDigest.get(digest);
    return blob === undefined ? [] : [{ blob, offset }];
  });
}
