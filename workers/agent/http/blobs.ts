// Serves the coordinator's requests that bring blobs to this node: large configs, the layers of stored folders
// (uploaded folders that tasks mount), and on edge nodes those of images. The coordinator first offers the blobs, and
// then sends those that the node lacks.

import { DavitError } from "#core/base/errors.ts";
import { digestHex } from "#core/model/services/image.ts";
import { MAX_CONFIG_BYTES } from "#core/model/services/mounts.ts";
import type { QueryReader } from "#core/protocol/agent-api.ts";
import type { OfferBlobsRequest, OfferBlobsResponse } from "#core/protocol/image-calls.ts";
import type { HttpHandlerContext } from "./context.ts";
import { IDLE_TIMEOUT_MS } from "./images.ts";

export async function offerBlobs(
  { core, folders }: HttpHandlerContext,
  { folder, blobs }: OfferBlobsRequest,
): Promise<OfferBlobsResponse> {
  if (folder !== undefined) return await folders.offer(folder, blobs);
  const missing = (blobs ?? []).filter(({ digest }) => !core.hasConfig(digestHex(digest)));
  return { missing: missing.map(({ digest }) => ({ digest, offset: 0 })) };
}

export async function receiveBlob(
  { core, folders, stagedImages }: HttpHandlerContext,
  query: QueryReader<"putBlob">,
  compressed: AsyncIterable<Uint8Array>,
): Promise<void> {
  const { decompressed, limited, withIdleTimeout } = await import("#images/streams.ts");
  const bytes = decompressed(withIdleTimeout(compressed, core.clock, IDLE_TIMEOUT_MS));
  const blob = { digest: query.get("digest") ?? "", sizeBytes: Number(query.get("size")) };
  const [folder, image] = [query.get("folder"), query.get("image")];
  if (image !== null) return await stagedImages.receive(image, blob, Number(query.get("offset")), bytes);
  if (folder !== null) return await folders.receive(folder, blob, Number(query.get("offset")), bytes);
  const tooLarge = (): Error => new DavitError("too_large", `${blob.digest} is too large for a config`);
  const chunks = await Array.fromAsync(limited(bytes, MAX_CONFIG_BYTES, tooLarge));
  await core.receiveConfig(digestHex(blob.digest), Buffer.concat(chunks));
}
