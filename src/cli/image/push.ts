// Pushes images to the cluster from this machine's Docker, a file or standard input. Chooses their names, warns about
// nodes with a different platform, and uploads them.

import { spawn } from "node:child_process";
import { createReadStream } from "node:fs";
import { stat } from "node:fs/promises";
import { resolve } from "node:path";
import type { NodeView } from "../../contract/nodes.ts";
import { pushedName } from "../../core/commands/images.ts";
import { DavitError, reasonOf } from "../../core/model/errors.ts";
import { isImageName } from "../../core/model/image-name.ts";
import { shortReference } from "../../core/model/image.ts";
import { type Archive, type ArchivedImage, readArchive } from "../../images/read-archive.ts";
import type { Bytes } from "../../images/streams.ts";
import { type CliContext, note } from "../context.ts";
import { bytes } from "../render/units.ts";
import { type Pushed, uploadImage } from "./upload.ts";

/** Not /tmp, which is often in memory and so unsuitable for large files. */
const LARGE_FILES = "/var/tmp";
const ARCHIVE_NAME = /^[./]|\.(tar|tgz|gz|zst)$/i;
const IMAGE_ID = /^(sha256:)?[0-9a-f]{12,64}$/;

export type PushOptions = { readonly name?: string; readonly stack?: string };

/** `source` is the name of a local image, a file path, or "-" for standard input. */
export async function pushImages(
  context: CliContext,
  source: string,
  options: PushOptions,
): Promise<readonly Pushed[]> {
  if (source === "-") {
    if (context.pipeIn !== undefined) return await push(context, "standard input", context.pipeIn(), options);
    throw new DavitError("invalid_input", "cannot read an image: standard input is a terminal", {
      wayOut: "pipe an archive in: docker save NAME | davit image push -",
    });
  }
  if (!ARCHIVE_NAME.test(source)) return await pushLocalImage(context, source, options);
  return await push(context, source, fileOf(resolve(context.cwd, source)), options);
}

export async function pushLocalImage(
  context: CliContext,
  image: string,
  options: PushOptions,
): Promise<readonly Pushed[]> {
  if (!isImageName(image))
    throw new DavitError("invalid_input", `'${image}' is not the name of an image`, {
      wayOut: `docker image ls lists the names. For a file, write ./${image}`,
    });
  if (IMAGE_ID.test(image) || image.includes("@")) return await push(context, image, saved(context, image), options);
  // Always pass a tag: without one, `docker save` exports all tags.
  const name = pushedName(image);
  return await push(context, image, saved(context, name), { name, ...options });
}

export function describePushed({ reference, sentBytes, sizeBytes }: Pushed): string {
  return `${shortReference(reference)} is in the cluster: ${bytes(sizeBytes)}, ${sentBytes === 0 ? "nothing to send" : `${bytes(sentBytes)} sent`}`;
}

/**
 * Returns the nodes grouped by platform. Throws `not_supported` if the coordinator cannot store images, so that the
 * command fails before it does any work.
 */
export async function clusterPlatforms(context: CliContext): Promise<ReadonlyMap<string, readonly NodeView[]>> {
  const client = await context.client();
  await client("GET /v1/images").catch((cause: unknown) => {
    if (!(cause instanceof DavitError) || cause.code !== "not_found") throw cause;
    throw new DavitError("not_supported", "the coordinator is too old to store images", {
      wayOut: "run davit upgrade",
    });
  });
  return await nodePlatforms(context);
}

/**
 * Returns the nodes grouped by platform, such as "linux/amd64". Also works with a coordinator that cannot store images.
 */
export async function nodePlatforms(context: CliContext): Promise<ReadonlyMap<string, readonly NodeView[]>> {
  const client = await context.client();
  const nodes = (await client("GET /v1/nodes")).filter(({ platform }) => platform.arch !== "");
  return Map.groupBy(nodes, ({ platform }) => `${platform.os}/${platform.arch}`);
}

async function push(context: CliContext, what: string, input: Bytes, options: PushOptions): Promise<readonly Pushed[]> {
  const given = options.name === undefined ? undefined : pushedName(options.name);
  const platforms = await clusterPlatforms(context);
  note(context, `reading ${what}`);
  await using archive = await read(context, what, input);
  const pushed: Pushed[] = [];
  for (const [name, image] of chooseImages(what, archive.images, given, platforms)) {
    const others = [...platforms].flatMap(([platform, nodes]) => (platform === image.platform ? [] : nodes));
    if (others.length > 0)
      note(
        context,
        `warning: ${name} is for ${image.platform}, unlike ${others.map((node) => node.name).join(", ")}. Build it with --platform, or keep its services away from there with a constraint on node.platform.arch`,
      );
    pushed.push(await uploadImage(context, archive, image, { ...options, name }));
  }
  return pushed;
}

/**
 * Chooses one image for each name. If there are images for several platforms, it picks the platform with the most
 * nodes.
 */
function chooseImages(
  what: string,
  images: readonly ArchivedImage[],
  given: string | undefined,
  platforms: ReadonlyMap<string, readonly unknown[]>,
): ReadonlyMap<string, ArchivedImage> {
  if (given === undefined && images.some(({ names }) => names.length === 0))
    throw new DavitError("invalid_input", `cannot push ${what}: an image in it has no name`, {
      wayOut: "give it one: --name app:1.2",
    });
  const different = (of: (image: ArchivedImage) => string): number => new Set(images.map(of)).size;
  if (given !== undefined && different(({ config }) => config.digest) > different(({ platform }) => platform))
    throw new DavitError("invalid_input", `cannot push ${what} as ${given}: it contains several images`, {
      wayOut: "leave out --name, or save one image at a time",
    });
  const nodesFor = ({ platform }: ArchivedImage): number => platforms.get(platform)?.length ?? 0;
  return new Map(
    images
      .toSorted((a, b) => nodesFor(a) - nodesFor(b))
      .flatMap((image) => (given === undefined ? image.names.map(pushedName) : [given]).map((name) => [name, image])),
  );
}

async function read(context: CliContext, what: string, input: Bytes): Promise<Archive> {
  try {
    return await readArchive(input, context.env["TMPDIR"] ?? LARGE_FILES);
  } catch (cause) {
    if (!(cause instanceof DavitError)) throw cause;
    const usual =
      cause.code === "storage_failed"
        ? "set TMPDIR to a folder with room for the uncompressed image"
        : "write the archive with docker save -o FILE.tar NAME; docker export and PowerShell's > write something else";
    throw new DavitError(cause.code, `cannot read ${what}: ${cause.message}`, { wayOut: cause.wayOut ?? usual, cause });
  }
}

async function* fileOf(path: string): AsyncGenerator<Uint8Array> {
  try {
    if ((await stat(path)).isDirectory()) throw new Error("it is a folder");
    yield* createReadStream(path, { highWaterMark: 1024 * 1024 }) as Bytes;
  } catch (cause) {
    const reason = (cause as NodeJS.ErrnoException).code === "ENOENT" ? "there is no such file" : reasonOf(cause);
    throw new DavitError("invalid_input", reason, {
      wayOut: "name an archive of docker save, or a local image",
      cause,
    });
  }
}

async function* saved({ cwd, env }: CliContext, image: string): AsyncGenerator<Uint8Array> {
  const child = spawn("docker", ["save", "--", image], { cwd, env: { ...env }, stdio: ["ignore", "pipe", "pipe"] });
  let said = "";
  child.stderr.setEncoding("utf8").on("data", (text: string) => (said = (said + text).slice(-1_000)));
  const failure = new Promise<string | undefined>((done) => {
    child.on("error", (error: NodeJS.ErrnoException) =>
      done(error.code === "ENOENT" ? "the docker command is not installed on this machine" : reasonOf(error)),
    );
    child.on("close", (code) => done(code === 0 ? undefined : `docker save failed: ${said.trim()}`));
  });
  try {
    if (child.pid !== undefined) yield* child.stdout as Bytes;
    const reason = await failure;
    if (reason !== undefined)
      throw new DavitError("engine_failed", reason, {
        wayOut: "check the name with docker image ls, or push an archive: davit image push FILE.tar",
      });
  } finally {
    child.kill();
  }
}
