// Writes an image archive for `docker load`. Both of Docker's image stores can read the archive: it has a
// `manifest.json` for the classic store, and an OCI layout for containerd. A store does not open the file of a layer
// that it already has, so the archive can omit that file.

import { createHash } from "node:crypto";
import { pack, type Pack } from "tar-stream";
import { blobsOf, digestHex, type ImageContent, MANIFEST_TYPE, manifestOf } from "#core/model/services/image.ts";
import type { BlobSource } from "./config.ts";
import type { ByteStream } from "./streams.ts";

export function manifestDigest(image: ImageContent): string {
  return `sha256:${createHash("sha256").update(manifestOf(image)).digest("hex")}`;
}

/** `existingLayerCount` is the number of base layers that the engine already has. They are omitted. */
export async function* writeArchive(
  reference: string,
  image: ImageContent,
  source: BlobSource,
  existingLayerCount: number,
): AsyncGenerator<Uint8Array> {
  const archive = pack();
  const writeEntries = async (): Promise<void> => {
    for (const blob of blobsOf({ config: image.config, layers: image.layers.slice(existingLayerCount) }))
      await addFile(archive, blobPath(blob.digest), blob.sizeBytes, source.read(blob));
    // write the index files last, so that a truncated archive is not a valid image
    for (const [name, text] of Object.entries(indexFiles(reference, image))) {
      const bytes = Buffer.from(text);
      await addFile(archive, name, bytes.length, [bytes]);
    }
    archive.finalize();
  };
  writeEntries().catch((error: Error) => archive.destroy(error));
  yield* archive as ByteStream;
}

async function addFile(
  archive: Pack,
  name: string,
  size: number,
  bytes: ByteStream | readonly Uint8Array[],
): Promise<void> {
  let resumeWriting = (): void => undefined;
  const ended = Promise.withResolvers<void>();
  // ignore errors here: the reader of the archive gets them
  const entry = archive.entry({ name, size, mtime: new Date(0) }).on("error", () => undefined);
  entry.on("drain", () => resumeWriting()).on("close", () => (resumeWriting(), ended.resolve()));
  for await (const chunk of bytes) {
    if (entry.destroyed) break;
    if (!entry.write(chunk)) await new Promise<void>((resolve) => (resumeWriting = resolve));
  }
  entry.end(undefined);
  await ended.promise;
}

function indexFiles(reference: string, image: ImageContent): Readonly<Record<string, string>> {
  const manifest = manifestOf(image);
  const digest = manifestDigest(image);
  const annotations = { "io.containerd.image.name": reference };
  const Layers = image.layers.map((layer) => blobPath(layer.digest));
  return {
    [blobPath(digest)]: manifest,
    "oci-layout": JSON.stringify({ imageLayoutVersion: "1.0.0" }),
    "index.json": JSON.stringify({
      schemaVersion: 2,
      manifests: [{ mediaType: MANIFEST_TYPE, digest, size: manifest.length, annotations }],
    }),
    "manifest.json": JSON.stringify([{ Config: blobPath(image.config.digest), RepoTags: [reference], Layers }]),
  };
}

function blobPath(digest: string): string {
  return `blobs/sha256/${digestHex(digest)}`;
}
