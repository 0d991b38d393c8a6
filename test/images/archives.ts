// Builds image archives for tests, in the formats that Docker and buildx write.

import { createHash } from "node:crypto";
import { gzipSync } from "node:zlib";
import { pack } from "tar-stream";

export type Files = Readonly<Record<string, string | Uint8Array>>;

export const digestOf = (bytes: string | Uint8Array) => `sha256:${createHash("sha256").update(bytes).digest("hex")}`;
const blobPath = (bytes: string | Uint8Array) => `blobs/${digestOf(bytes).replace(":", "/")}`;

/** Returns incompressible bytes that are the same for the same seed. */
export const layerOf = (seed: string, outputLength = 100_000) =>
  createHash("shake256", { outputLength }).update(seed).digest();

export function configOf(layers: readonly Uint8Array[], architecture = "amd64") {
  return JSON.stringify({ os: "linux", architecture, rootfs: { type: "layers", diff_ids: layers.map(digestOf) } });
}

/** Returns the files of an archive in the format of Docker 24 and older. */
export function classicFiles(name: string | undefined, layers: readonly Uint8Array[], architecture?: string): Files {
  const Layers = layers.map((_, at) => `${at}/layer.tar`);
  return {
    ...Object.fromEntries(layers.map((layer, at) => [Layers[at], layer])),
    "config.json": configOf(layers, architecture),
    "manifest.json": JSON.stringify([{ Config: "config.json", RepoTags: name === undefined ? null : [name], Layers }]),
  };
}

/**
 * Returns the files of an OCI archive as buildx writes it: compressed layers, a nested index, an attestation, and a
 * listed platform that was not saved.
 */
export function ociFiles(
  name: string,
  layers: readonly Uint8Array[],
  architectures = ["amd64"],
  compress: (layer: Uint8Array) => Uint8Array = gzipSync,
): Files {
  const configs = architectures.map((architecture) => configOf(layers, architecture));
  const manifests = configs.map((config) => JSON.stringify({ config: { digest: digestOf(config) } }));
  const attestation = JSON.stringify({ config: { digest: digestOf("{}") } });
  const index = JSON.stringify({
    manifests: [
      ...[...manifests, "absent"].map((text) => ({ digest: digestOf(text) })),
      { digest: digestOf(attestation), platform: { os: "unknown" } },
    ],
  });
  const blobs = [...layers.map((layer) => compress(layer)), ...configs, ...manifests, attestation, index];
  return {
    ...Object.fromEntries(blobs.map((blob) => [blobPath(blob), blob])),
    "./index.json": JSON.stringify({
      manifests: [{ digest: digestOf(index), annotations: { "io.containerd.image.name": name } }],
    }),
  };
}

export async function tarOf(files: Files) {
  const archive = pack();
  for (const [name, bytes] of Object.entries(files)) archive.entry({ name, mtime: new Date(0) }, bytes);
  archive.finalize();
  return await readAll(archive as AsyncIterable<Uint8Array>);
}

export async function readAll(bytes: AsyncIterable<Uint8Array>) {
  return Buffer.concat(await Array.fromAsync(bytes));
}

export async function* pieces(bytes: Uint8Array, size = 65_536) {
  for (let at = 0; at < bytes.length; at += size) yield bytes.subarray(at, at + size);
}
