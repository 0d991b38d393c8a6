// Sends requests to agents about stored images (images that were pushed to the coordinator instead of a registry). The
// requests use the SSH connection that is reserved for bulk data.

import { DavitError } from "#core/base/errors.ts";
import { isEdgeNode } from "#core/facts/nodes/sites.ts";
import type { Node } from "#core/model/records.ts";
import { blobsOf, type StoredImage } from "#core/model/services/image.ts";
import type {
  CheckImageRequest,
  PruneImagesResponse,
  PruneImagesRequest,
  CheckImageResponse,
} from "#core/protocol/image-calls.ts";
import type { BlobStore } from "#images/blob-store.ts";
import { type ByteStream, forEachConcurrently, gzipped } from "#images/streams.ts";
import { writeArchive } from "#images/write-archive.ts";
import type { AgentClient } from "../agent-client/client.ts";
import { blobsAtOnce, sendBlob } from "./send-blob.ts";

/** The gzip level. It is low because the coordinator compresses the image again for each node. */
const GZIP_LEVEL = 2;

export type ImageClient = {
  /** Asks whether the node has the image, and how many of its layers. */
  checkImage(node: Node, offer: CheckImageRequest): Promise<CheckImageResponse>;
  /** Sends the image to the node. Resolves after the engine has loaded it, and returns the number of bytes sent. */
  sendImage(node: Node, image: StoredImage, existingLayerCount: number, isNeeded: () => boolean): Promise<number>;
  /** Sends the list of images to keep. The node removes the other stored images. */
  pruneImages(node: Node, request: PruneImagesRequest): Promise<PruneImagesResponse>;
};

/**
 * The requests have no timeout. The agent has its own timeout for the engine, and the connection closes if the agent or
 * its host dies.
 */
export function createImageClient(client: AgentClient, blobs: BlobStore): ImageClient {
  return {
    checkImage: (node, offer) => client.requestJson(node, "checkImage", { json: offer }),
    pruneImages: (node, request) => client.requestJson(node, "pruneImages", { json: request }),
    sendImage: async (node, image, existingLayerCount, isNeeded) => {
      if (isEdgeNode(node))
        return await sendAsBlobs(client, blobs, image, { node, knownLayers: existingLayerCount, isNeeded });
      let sentBytes = 0;
      async function* countedChunks(): AsyncGenerator<Uint8Array> {
        for await (const chunk of gzipped(
          writeArchive(image.reference, image, blobs, existingLayerCount),
          GZIP_LEVEL,
        )) {
          sentBytes += chunk.length;
          yield chunk;
        }
      }
      await client.requestJson(node, "loadImage", { query: { reference: image.reference }, bytes: countedChunks() });
      return sentBytes;
    },
  };
}

/** Sends the layers one by one, from where the node's copy ends. Returns their size before compression. */
async function sendAsBlobs(
  client: AgentClient,
  blobs: BlobStore,
  { reference, config, layers, platform }: StoredImage,
  {
    node,
    knownLayers,
    isNeeded,
  }: { readonly node: Node; readonly knownLayers: number; readonly isNeeded: () => boolean },
): Promise<number> {
  const content = { config, layers, platform };
  let sentBytes = 0;
  // The second offer loads the image. A third is needed if another image has used up a layer that both have.
  for (let offersLeft = 3; offersLeft > 0; offersLeft--) {
    const { missing } = await client.requestJson(node, "offerImage", { json: { reference, content, knownLayers } });
    if (missing.length === 0) return sentBytes;
    await forEachConcurrently(missing, blobsAtOnce(node), async ({ digest, offset }) => {
      const blob = blobsOf(content).find((candidate) => candidate.digest === digest);
      if (blob === undefined) return;
      await blobs.verify(blob);
      const read = (start: number, end: number): ByteStream => blobs.readPart(blob, start, end);
      await sendBlob(client, node, { blob, offset, owner: { image: reference }, read, isNeeded });
      sentBytes += blob.sizeBytes - offset;
    });
  }
  throw new DavitError("unavailable", `${node.name} still lacks layers that it was sent`);
}
