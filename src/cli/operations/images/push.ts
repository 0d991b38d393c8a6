// Pushes images to the cluster from this machine's Docker, a file or standard input. Chooses their names, warns about
// nodes with a different platform, and uploads them.

import { createReadStream } from "node:fs";
import { stat } from "node:fs/promises";
import { resolve } from "node:path";
import type { NodeView } from "#contract/nodes/nodes.ts";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import { formatBytes } from "#core/base/format-bytes.ts";
import { parseImageName } from "#core/commands/images/images.ts";
import { isImageName } from "#core/model/services/image-name.ts";
import { shortReference } from "#core/model/services/image.ts";
import { type Archive, type ArchivedImage, readArchive } from "#images/read-archive.ts";
import { receivePush } from "#images/receive-push.ts";
import type { ByteStream } from "#images/streams.ts";
import { SkippedLayerError } from "#images/unpacked-files.ts";
import { type CliContext, printInfo } from "../../base/context.ts";
import { createLoopbackPush, inspectImage, isEngineLocal, streamDockerSave } from "./local-docker.ts";
import { tagImages, type PushedImage, type UploadedImage, uploadImage } from "./upload.ts";

/** Default directory for temporary files. /tmp is often in memory, and so unsuitable for large files. */
const DEFAULT_TEMP_DIR = "/var/tmp";
const ARCHIVE_PATH_PATTERN = /^[./]|\.(tar|tgz|gz|zst)$/i;
const IMAGE_ID_PATTERN = /^(sha256:)?[0-9a-f]{12,64}$/;

/** Reads images into a temporary file in `folder`. */
type Reader = (folder: string) => Promise<Archive>;

export type PushOptions = { readonly name?: string; readonly stack?: string };

/** `source` is the name of a local image, a file path, or "-" for standard input. */
export async function pushImages(
  context: CliContext,
  source: string,
  options: PushOptions,
): Promise<readonly PushedImage[]> {
  return await tagImages(context, await uploadImages(context, source, options));
}

async function uploadImages(
  context: CliContext,
  source: string,
  options: PushOptions,
): Promise<readonly UploadedImage[]> {
  if (source === "-") {
    if (context.readStdinBytes !== undefined)
      return await uploadArchive(context, "standard input", context.readStdinBytes(), options);
    throw new DavitError("invalid_input", "cannot read an image: standard input is a terminal", {
      hint: "pipe an archive in: `docker save NAME | davit image push -`",
    });
  }
  if (!ARCHIVE_PATH_PATTERN.test(source)) return await uploadLocalImage(context, source, options);
  return await uploadArchive(context, source, streamFile(resolve(context.cwd, source)), options);
}

/** Uploads the image that this machine's Docker has under `tag`. Reads as little of it as the engine allows. */
export async function uploadBuiltImage(
  context: CliContext,
  tag: string,
  options: Required<PushOptions>,
): Promise<readonly UploadedImage[]> {
  const image = await inspectImage(context, tag);
  const uploadWhole = (): Promise<readonly UploadedImage[]> =>
    uploadArchive(context, options.name, streamDockerSave(context, tag), options);
  if (image === undefined) return await uploadWhole();
  // In Docker's classic image store, the ID is the digest of the configuration.
  const digests = [image.id, ...image.layers];
  const stored = await findStored(context, digests, options.stack);
  if (stored.size === 0) return await uploadWhole();
  if (digests.every((digest) => stored.has(digest))) return [{ ...options, config: image.id, sentBytes: 0 }];
  const save: Reader = (folder) => readArchive(streamDockerSave(context, tag), folder, stored);
  // If the cause of a failed push matters, such as a full disk, the save reports it.
  const receive: Reader = (folder) =>
    receivePush(image, stored, folder, createLoopbackPush(context, tag)).catch(() => save(folder));
  try {
    return await readAndUpload(context, options.name, (await isEngineLocal(context)) ? receive : save, options);
  } catch (error) {
    // The coordinator has lost a layer meanwhile, or a standby without it has taken over.
    if (!(error instanceof SkippedLayerError)) throw error;
    return await uploadWhole();
  }
}

/** The coordinator keeps the layers that it confirms here. If it does not answer, the upload waits for it. */
async function findStored(
  context: CliContext,
  digests: readonly string[],
  stack: string,
): Promise<ReadonlySet<string>> {
  const client = await context.client();
  return await client("POST /v1/image-uploads", { body: { digests: [...digests], stack } }).then(
    (missing) => new Set(digests.filter((digest) => missing.every((blob) => blob.digest !== digest))),
    () => new Set<string>(),
  );
}

async function uploadLocalImage(
  context: CliContext,
  image: string,
  options: PushOptions,
): Promise<readonly UploadedImage[]> {
  if (!isImageName(image))
    throw new DavitError("invalid_input", `'${image}' is not the name of an image`, {
      hint: `\`docker image ls\` lists the names. For a file, write ./${image}`,
    });
  if (IMAGE_ID_PATTERN.test(image) || image.includes("@"))
    return await uploadArchive(context, image, streamDockerSave(context, image), options);
  // Always pass a tag: without one, `docker save` exports all tags.
  const name = parseImageName(image);
  return await uploadArchive(context, image, streamDockerSave(context, name), { name, ...options });
}

export function describePushedImage({ reference, sentBytes, sizeBytes }: PushedImage): string {
  return `${shortReference(reference)} is in the cluster: ${formatBytes(sizeBytes)}, ${sentBytes === 0 ? "nothing to send" : `${formatBytes(sentBytes)} sent`}`;
}

/**
 * Returns the nodes grouped by platform, such as "linux/amd64".
 */
export async function nodesByPlatform(context: CliContext): Promise<ReadonlyMap<string, readonly NodeView[]>> {
  const client = await context.client();
  const nodes = (await client("GET /v1/nodes")).filter(({ platform }) => platform.arch !== "");
  return Map.groupBy(nodes, ({ platform }) => `${platform.os}/${platform.arch}`);
}

async function uploadArchive(
  context: CliContext,
  sourceName: string,
  input: ByteStream,
  options: PushOptions,
): Promise<readonly UploadedImage[]> {
  return await readAndUpload(context, sourceName, (folder) => readArchive(input, folder), options);
}

async function readAndUpload(
  context: CliContext,
  sourceName: string,
  read: Reader,
  options: PushOptions,
): Promise<readonly UploadedImage[]> {
  const explicitName = options.name === undefined ? undefined : parseImageName(options.name);
  const platforms = await nodesByPlatform(context);
  printInfo(context, `reading ${sourceName}`);
  await using archive = await readImageArchive(context, sourceName, read);
  const uploadedImages: UploadedImage[] = [];
  for (const [name, image] of chooseImages(sourceName, archive.images, explicitName, platforms)) {
    const incompatibleNodes = [...platforms].flatMap(([platform, nodes]) => (platform === image.platform ? [] : nodes));
    if (incompatibleNodes.length > 0)
      printInfo(
        context,
        `warning: ${name} is for ${image.platform}, unlike ${incompatibleNodes.map((node) => node.name).join(", ")}. Build it with --platform, or keep its services off those nodes with a constraint on node.platform.arch`,
      );
    uploadedImages.push(await uploadImage(context, archive, image, { ...options, name }));
  }
  return uploadedImages;
}

/**
 * Chooses one image for each name. If there are images for several platforms, it picks the platform with the most
 * nodes.
 */
function chooseImages(
  sourceName: string,
  images: readonly ArchivedImage[],
  explicitName: string | undefined,
  platforms: ReadonlyMap<string, readonly unknown[]>,
): ReadonlyMap<string, ArchivedImage> {
  if (explicitName === undefined && images.some(({ names }) => names.length === 0))
    throw new DavitError("invalid_input", `cannot push ${sourceName}: an image in it has no name`, {
      hint: "give it one: --name app:1.2",
    });
  const countDistinct = (keyOf: (image: ArchivedImage) => string): number => new Set(images.map(keyOf)).size;
  if (
    explicitName !== undefined &&
    countDistinct(({ config }) => config.digest) > countDistinct(({ platform }) => platform)
  )
    throw new DavitError("invalid_input", `cannot push ${sourceName} as ${explicitName}: it contains several images`, {
      hint: "leave out --name, or save one image at a time",
    });
  const nodeCountFor = ({ platform }: ArchivedImage): number => platforms.get(platform)?.length ?? 0;
  return new Map(
    images
      .toSorted((a, b) => nodeCountFor(a) - nodeCountFor(b))
      .flatMap((image) =>
        (explicitName === undefined ? image.names.map(parseImageName) : [explicitName]).map((name) => [name, image]),
      ),
  );
}

async function readImageArchive(context: CliContext, sourceName: string, read: Reader): Promise<Archive> {
  try {
    return await read(context.env["TMPDIR"] ?? DEFAULT_TEMP_DIR);
  } catch (cause) {
    if (!(cause instanceof DavitError)) throw cause;
    const defaultHint =
      cause.code === "storage_failed"
        ? "set TMPDIR to a folder with room for the uncompressed image"
        : "write the archive with `docker save -o FILE.tar NAME`; docker export and PowerShell's '>' redirection write other formats";
    throw new DavitError(cause.code, `cannot read ${sourceName}: ${cause.message}`, {
      hint: cause.hint ?? defaultHint,
      cause,
    });
  }
}

async function* streamFile(path: string): AsyncGenerator<Uint8Array> {
  try {
    if ((await stat(path)).isDirectory()) throw new Error("it is a folder");
    yield* createReadStream(path, { highWaterMark: 1024 * 1024 }) as ByteStream;
  } catch (cause) {
    const reason = (cause as NodeJS.ErrnoException).code === "ENOENT" ? "there is no such file" : reasonOf(cause);
    throw new DavitError("invalid_input", reason, {
      hint: "name an archive written by docker save, or a local image",
      cause,
    });
  }
}
