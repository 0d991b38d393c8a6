// Gets single layers out of Docker, whose `docker save` always writes the whole image. For the time of a push, this is
// a registry on the loopback address that claims to have every blob but the wanted ones. Nothing can be pulled.
// Other local users could push too, so every part is checked against the digests that Docker has named.

import { createHash, randomUUID } from "node:crypto";
import { MAX_IMAGE_BYTES } from "#core/model/services/image.ts";
import { jsonField, MAX_JSON_BYTES, readImageContent } from "./config.ts";
import type { Archive } from "./read-archive.ts";
import { type ByteStream, decompressed, inLargeChunks, limited, readAsText } from "./streams.ts";
import { openUnpackedFiles, type UnpackedFiles } from "./unpacked-files.ts";

const REPOSITORY = "davit-build";

/** The digests of the layers are those of their uncompressed content. */
export type LocalImage = { readonly id: string; readonly layers: readonly string[] };

/** Pushes the image under this name. `contacted` resolves at Docker's first request. */
export type Push = (name: string, contacted: Promise<void>) => Promise<void>;

/** Returns the image without the `skipped` layers, whose size counts as 0. Throws if another part does not arrive. */
export async function receivePush(
  image: LocalImage,
  skipped: ReadonlySet<string>,
  folder: string,
  push: Push,
): Promise<Archive> {
  await using registry = new Registry(folder);
  // The classic image store uploads new layers without asking, so there one push is usually enough.
  registry.wanted = [image.id];
  await push(registry.name, registry.contact.promise);
  // Only the manifest tells the digests of the compressed layers.
  const digestAt = (...path: readonly string[]): string =>
    String(jsonField(findManifest(registry.manifests, image.id), ...path, "digest"));
  const listWanted = (): readonly string[] => [
    digestAt("config"),
    ...image.layers.flatMap((layer, index) => (skipped.has(layer) ? [] : digestAt("layers", String(index)))),
  ];
  registry.wanted = listWanted();
  if (registry.wanted.some((digest) => !registry.blobs.has(digest)))
    await push(registry.name, registry.contact.promise);
  const files = await openUnpackedFiles(folder);
  try {
    for (const [digest, blob] of registry.blobs)
      if (listWanted().includes(digest)) await files.add(digest, decompressed(blob.readAll()));
    for (const layer of image.layers) if (skipped.has(layer)) files.skippedSizes.set(layer, 0);
    const content = await readImageContent(files, digestAt("config"));
    if (content.layers.map(({ digest }) => digest).join() !== image.layers.join())
      throw new Error("another image was pushed");
    return Object.assign(files, { images: [{ ...content, names: [] }] });
  } catch (error) {
    await files[Symbol.asyncDispose]();
    throw error;
  }
}

/** The ID is the digest of the configuration in the classic image store, and of a manifest or an index in containerd's. */
function findManifest(manifests: ReadonlyMap<string, unknown>, id: string): unknown {
  const root = manifests.get(id);
  if (root === undefined) return [...manifests.values()].findLast((json) => jsonField(json, "config", "digest") === id);
  return manifests.get(String(jsonField(root, "manifests", "0", "digest"))) ?? root;
}

/** Serves the requests of a push, as the OCI distribution specification defines them. */
class Registry implements AsyncDisposable {
  readonly contact = Promise.withResolvers<void>();
  readonly blobs = new Map<string, UnpackedFiles>();
  wanted: readonly string[] = [];
  readonly manifests = new Map<string, unknown>();
  readonly #folder: string;
  readonly #uploads = new Map<string, UnpackedFiles>();
  readonly #server = Bun.serve({
    hostname: "127.0.0.1",
    port: 0,
    idleTimeout: 0,
    maxRequestBodySize: MAX_IMAGE_BYTES,
    // Docker repeats a request after other errors.
    fetch: (request) =>
      this.#answer(request).catch(() => Response.json({ errors: [{ code: "DENIED" }] }, { status: 403 })),
  });

  constructor(folder: string) {
    this.#folder = folder;
  }

  get name(): string {
    return `127.0.0.1:${this.#server.port}/${REPOSITORY}`;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#server.stop(true);
    for (const upload of this.#uploads.values()) await upload[Symbol.asyncDispose]();
  }

  async #answer(request: Request): Promise<Response> {
    this.contact.resolve();
    const { method } = request;
    const body = (request.body ?? new Blob().stream()) as ByteStream;
    const url = new URL(request.url);
    if (url.pathname === "/v2/") return respond(200);
    const [repository, kind, reference = "", uploadId] = url.pathname.split("/").slice(2);
    if (repository !== REPOSITORY) return respond(404);
    if (kind === "manifests") return method === "PUT" ? await this.#addManifest(body) : respond(404);
    if (uploadId !== undefined)
      return await this.#upload(body, uploadId || randomUUID(), url.searchParams.get("digest"));
    const isMissing = this.wanted.includes(reference) && !this.blobs.has(reference);
    return method === "HEAD" && !isMissing ? respond(200, { "docker-content-digest": reference }) : respond(404);
  }

  async #addManifest(body: ByteStream): Promise<Response> {
    const text = await readAsText(limited(body, MAX_JSON_BYTES, () => new Error("the manifest is too large")));
    const digest = `sha256:${createHash("sha256").update(text).digest("hex")}`;
    this.manifests.set(digest, JSON.parse(text));
    return respond(201, { "docker-content-digest": digest });
  }

  /** The last request of an upload names its digest. */
  async #upload(body: ByteStream, id: string, digest: string | null): Promise<Response> {
    const upload = this.#uploads.get(id) ?? (await openUnpackedFiles(this.#folder));
    this.#uploads.set(id, upload);
    const { start, sizeBytes } = await upload.append(inLargeChunks(body));
    const blobsPath = `/v2/${REPOSITORY}/blobs`;
    if (digest === null)
      return respond(202, {
        location: `${blobsPath}/uploads/${id}`,
        range: `0-${Math.max(0, start + sizeBytes - 1)}`,
        "docker-upload-uuid": id,
      });
    this.blobs.set(digest, upload);
    return respond(201, { location: `${blobsPath}/${digest}`, "docker-content-digest": digest });
  }
}

/**
 * The engine would keep its connections open after the push. With the classic image store, it needs a length also in
 * the answer to HEAD, where Bun writes none.
 */
function respond(status: number, headers: Readonly<Record<string, string>> = {}): Response {
  return new Response(null, { status, headers: { ...headers, connection: "close", "content-length": "0" } });
}
