// Copies the layers of pushed images from the primary to the standby. The primary names the layers, the standby answers
// with those that it lacks, and the primary sends them. The standby checks each digest and syncs each file before it
// confirms. An interrupted copy continues where it stopped.

import type { Duplex } from "node:stream";
import type { ImageBlob } from "../../../core/model/image.ts";
import type { BlobStore, MissingBlob } from "../../../images/blob-store.ts";
import type { Bytes } from "../../../images/streams.ts";
import { waitForDrain } from "../../agent-client/host-stream.ts";
import { type MemberDialer, readBytes, readLine, writeLine } from "./member-socket.ts";

type MissingLayers = { readonly missing: readonly MissingBlob[] };
type Copy = { readonly done: Promise<unknown>; readonly listeners: Set<() => void> };

export class LayerSender {
  readonly #store: BlobStore;
  /** The running copies, by digest. The standby takes only one upload of a layer at a time. */
  readonly #copies = new Map<string, Copy>();

  constructor(store: BlobStore) {
    this.#store = store;
  }

  /** Resolves when the standby has those of the layers that this machine has. Calls `onProgress` while data flows. */
  async send(dial: MemberDialer, wanted: readonly ImageBlob[], onProgress = (): void => undefined): Promise<void> {
    const blobs: ImageBlob[] = [];
    for (const blob of wanted) if ((await this.#store.sizeOf(blob.digest)) !== undefined) blobs.push(blob);
    if (blobs.length === 0) return;
    for (let other = this.#runningCopy(blobs); other !== undefined; other = this.#runningCopy(blobs)) {
      other.listeners.add(onProgress);
      await other.done.catch(() => undefined);
    }
    const listeners = new Set([onProgress]);
    const done = this.#copy(dial, blobs, () => listeners.forEach((listener) => listener())).finally(() => {
      for (const { digest } of blobs) this.#copies.delete(digest);
    });
    for (const { digest } of blobs) this.#copies.set(digest, { done, listeners });
    await done;
  }

  #runningCopy(blobs: readonly ImageBlob[]): Copy | undefined {
    return blobs.map(({ digest }) => this.#copies.get(digest)).find((copy) => copy !== undefined);
  }

  async #copy(dial: MemberDialer, blobs: readonly ImageBlob[], onProgress: () => void): Promise<void> {
    const { duplex, close } = await dial({ service: "layers", blobs });
    try {
      for (const { blob, offset } of withSizes(blobs, await readLine<MissingLayers>(duplex)))
        // Both run at once, so that an error of the standby ends the wait for a write.
        await Promise.all([readLine(duplex), writeFrom(duplex, this.#store.read(blob), offset, onProgress)]);
    } finally {
      close();
    }
  }
}

async function writeFrom(stream: Duplex, bytes: Bytes, offset: number, onProgress: () => void): Promise<void> {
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
  const answer: MissingLayers = { missing: await store.findMissing(digests, nowMs) };
  writeLine(stream, answer);
  for (const { blob, offset } of withSizes(blobs, answer)) {
    await store.receive(blob, offset, readBytes(stream, blob.sizeBytes - offset));
    writeLine(stream, { stored: blob.digest });
  }
  stream.resume().end();
}

function withSizes(
  blobs: readonly ImageBlob[],
  { missing }: MissingLayers,
): readonly { readonly blob: ImageBlob; readonly offset: number }[] {
  const byDigest = new Map(blobs.map((blob) => [blob.digest, blob]));
  return missing.flatMap(({ digest, offset }) => {
    const blob = byDigest.get(digest);
    return blob === undefined ? [] : [{ blob, offset }];
  });
}
