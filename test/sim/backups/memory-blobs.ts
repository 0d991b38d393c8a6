// Keeps the blobs of the coordinator's stored images in memory. As in the real store, a blob exists only once all of it
// has arrived and has the right digest.

import { createHash } from "node:crypto";
import { DavitError } from "#core/base/errors.ts";
import { blobsOf, type ImageBlob, type ImageContent } from "#core/model/services/image.ts";
import { type ByteStream, readAsText } from "#images/streams.ts";

export class MemoryBlobs {
  readonly #texts = new Map<string, string>();

  /** Stores the blobs of an image as a push does. All images have a layer in common. */
  push(version: string): ImageContent {
    const put = (text: string): ImageBlob => {
      this.#texts.set(digestOf(text), text);
      return { digest: digestOf(text), sizeBytes: text.length };
    };
    return {
      config: put(`config ${version}`),
      layers: [put("base"), put(`layer ${version}`)],
      platform: "linux/amd64",
    };
  }

  hasLayersOf(image: ImageContent): boolean {
    return blobsOf(image).every(({ digest }) => this.#texts.has(digest));
  }

  async sizeOf(digest: string): Promise<number | undefined> {
    return this.#texts.get(digest)?.length;
  }

  async *read({ digest }: ImageBlob): AsyncGenerator<Uint8Array> {
    const text = this.#texts.get(digest);
    if (text === undefined) throw new DavitError("storage_failed", `${digest} is missing`);
    yield Buffer.from(text);
  }

  async receive({ digest, sizeBytes }: ImageBlob, _offset: number, bytes: ByteStream): Promise<void> {
    const text = await readAsText(bytes);
    if (text.length < sizeBytes) return;
    if (digestOf(text) !== digest) throw new DavitError("invalid_input", `the data does not have the digest ${digest}`);
    this.#texts.set(digest, text);
  }

  /** No part of a blob is kept. */
  async discardPartial(): Promise<void> {}
}

export function sha256(text: string): string {
  return createHash("sha256").update(text).digest("hex");
}

function digestOf(text: string): string {
  return `sha256:${sha256(text)}`;
}
