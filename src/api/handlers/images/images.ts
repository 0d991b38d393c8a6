// Handles the API endpoints for images that are stored in the cluster, and builds their views. Uploaded layers are
// streamed to disk to keep memory use low.

import { confinementOfScopes, isAllowed } from "#auth/roles.ts";
import type { ImageView } from "#contract/services/images.ts";
import type * as contract from "#contract/services/images.ts";
import { DavitError, DiskFullError, reasonOf } from "#core/base/errors.ts";
import { optionalField } from "#core/base/optional-field.ts";
import { validateStackName } from "#core/commands/checks/check-spec.ts";
import { throwIfInvalid } from "#core/commands/checks/validation-error.ts";
import { addImage, imageUserFinder, removeImage } from "#core/commands/images/images.ts";
import { blobsOf, type ImageBlob, MAX_IMAGE_BYTES, type StoredImage, totalBytes } from "#core/model/services/image.ts";
import { hasAllBlobs, readImageContent } from "#images/config.ts";
import { type ByteStream, decompressed, withIdleTimeout } from "#images/streams.ts";
import type { Backend } from "../../backend/backend.ts";
import { type Handlers, mutate, requireStackAccess } from "../../server/bind.ts";
import type { Actor } from "../../server/context.ts";
import type { ApiDependencies } from "../../server/dependencies.ts";
import { toIsoTime } from "../../views/base/view-helpers.ts";
import { checkImages } from "./image-digests.ts";
import { unmountedVolumes } from "./image-volumes.ts";

/** An upload that sends no data for this long is aborted, so that a retry can resume it. */
const UPLOAD_IDLE_TIMEOUT_MS = 30_000;

export function imageHandlers(deps: ApiDependencies): Handlers<typeof contract> {
  const { backend, uploads, uploadSpace, nodeQueries } = deps;
  const { blobs } = backend;
  const sortedViews = (images: readonly StoredImage[]): Promise<readonly ImageView[]> => {
    const usersOf = imageUserFinder(backend.world().state);
    const sorted = images.toSorted((a, b) =>
      a.name === b.name ? b.pushedAtMs - a.pushedAtMs : a.name < b.name ? -1 : 1,
    );
    return Promise.all(sorted.map((image) => imageView(backend, image, usersOf)));
  };
  return {
    "GET /v1/images": () => sortedViews([...backend.world().state.image.values()]),
    "GET /v1/image-checks": ({ query: { stack }, actor }) =>
      nodeQueries.run(actor, "image checks", stack ?? "", () => checkImages(backend, stack)),
    "GET /v1/stacks/{name}/unmounted-volumes": ({ params, actor }) => {
      if ([...backend.world().state.service.values()].some(({ stack }) => stack === params.name))
        return nodeQueries.run(actor, "image volumes", params.name, () => unmountedVolumes(backend, params.name));
      throw new DavitError("not_found", `there is no stack '${params.name}'`, {
        hint: "list the stacks: `davit stack ls`",
      });
    },
    "POST /v1/image-uploads": async ({ body, actor }) => {
      requirePushAccess(deps, actor, body.stack);
      await uploads.countReusedLayers(actor, body.digests);
      return await blobs.findMissing(body.digests, backend.nowMs(), actor.id);
    },
    "PUT /v1/image-uploads/{digest}": async ({ params: { digest }, query: { size, offset = 0 }, actor, c }) => {
      if (size > MAX_IMAGE_BYTES)
        throw new DavitError("too_large", `the layer is larger than ${MAX_IMAGE_BYTES / 1024 ** 3} GiB`);
      const blob = { digest, sizeBytes: size };
      const bytes = deps.streams.whileAuthorized(actor, readUploadBody(deps, c.req.raw));
      await uploads.run(actor, blob, () => receiveBlob(deps, actor, blob, offset, bytes));
      // Copy the layer to the standby coordinator now, not when the image is added. Copying can be slow, and clients
      // set a timeout on the request that adds an image, but none on uploads.
      if ((await blobs.sizeOf(digest)) === size) await uploadSpace.copyToStandby(actor, [blob]);
      return undefined;
    },
    "POST /v1/images": async ({ body, actor }) => {
      requirePushAccess(deps, actor, body.stack);
      const content = await readImageContent(blobs, body.config);
      await uploadSpace.copyToStandby(actor, blobsOf(content));
      const { result } = await mutate(deps, actor, "image.push", addImage(body, content));
      await uploads.finishPush(actor, blobsOf(content));
      const view = await imageView(backend, result, imageUserFinder(backend.world().state));
      const notes = uploadSpace.takeNotes(actor);
      return notes.length === 0 ? view : { ...view, notes };
    },
    "DELETE /v1/images/{name}": async ({ params, query, actor }) => {
      requireStackAccess(deps, actor, "image.remove", query.stack, imageStackHint);
      return await sortedViews(
        (await mutate(deps, actor, "image.remove", removeImage({ ...params, ...query }))).result,
      );
    },
  };
}

async function receiveBlob(
  { backend, uploadSpace }: ApiDependencies,
  actor: Actor,
  blob: ImageBlob,
  offset: number,
  bytes: ByteStream,
): Promise<void> {
  try {
    await backend.blobs.receive(blob, offset, bytes, actor.id, (needed) => uploadSpace.makeRoom(actor, needed));
  } catch (cause) {
    if (!(cause instanceof DiskFullError)) throw cause;
    // Images may have gone for the earlier layers of this push.
    const message = [cause.message, ...uploadSpace.takeNotes(actor)].join("; ");
    const isLimited = !isAllowed(actor.scopes, "api:deploy");
    const hint = isLimited
      ? "this token cannot displace the old images of other stacks. Ask an admin to push the image, or to free space on that disk"
      : cause.hint;
    throw new DiskFullError(message, { ...optionalField("hint", hint), cause });
  }
}

function requirePushAccess(deps: ApiDependencies, actor: Actor, stack: string | undefined): void {
  const pattern = confinementOfScopes(actor.scopes);
  if (pattern !== undefined && stack?.includes("*") === true)
    throw new DavitError("invalid_input", `cannot push an image for ${stack}: an image belongs to one stack`, {
      hint: imageStackHint(pattern),
    });
  requireStackAccess(deps, actor, "image.push", stack, imageStackHint);
  throwIfInvalid("push the image", validateStackName(stack));
}

function imageStackHint(pattern: string): string {
  return pattern.endsWith("*")
    ? `add --stack with the name of one stack, such as ${pattern.replace("*", "1")}`
    : `add --stack ${pattern}`;
}

async function* readUploadBody({ options }: ApiDependencies, { body, headers }: Request): AsyncGenerator<Uint8Array> {
  if (body === null) return;
  const bytes = withIdleTimeout(body, options.clock, UPLOAD_IDLE_TIMEOUT_MS);
  try {
    yield* headers.has("content-encoding") ? decompressed(bytes) : bytes;
  } catch (cause) {
    throw new DavitError("unavailable", `the upload was cut off: ${reasonOf(cause)}`, {
      hint: "push the image again: the upload continues where it stopped",
      cause,
    });
  }
}

async function imageView(
  { blobs }: Backend,
  image: StoredImage,
  usersOf: ReturnType<typeof imageUserFinder>,
): Promise<ImageView> {
  const { name, stack, reference, digest, platform, isTagged, pushedAtMs } = image;
  return {
    name,
    ...optionalField("stack", stack),
    reference,
    digest,
    platform,
    sizeBytes: totalBytes(blobsOf(image)),
    isCurrent: isTagged,
    isComplete: await hasAllBlobs(blobs, image),
    pushedAt: toIsoTime(pushedAtMs),
    ...optionalField("build", image.build),
    services: usersOf(image),
  };
}
