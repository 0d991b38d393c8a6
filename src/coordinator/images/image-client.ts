// Sends requests to agents about stored images (images that were pushed to the coordinator instead of a registry). The
// requests use the SSH connection that is reserved for bulk data.

import type { StoredImage } from "../../core/model/image.ts";
import type { Node } from "../../core/model/records.ts";
import type {
  CheckImageRequest,
  PruneImagesResponse,
  PruneImagesRequest,
  CheckImageResponse,
} from "../../core/protocol/image-calls.ts";
import type { BlobSource } from "../../images/config.ts";
import { gzipped } from "../../images/streams.ts";
import { writeArchive } from "../../images/write-archive.ts";
import type { AgentClient } from "../agent-client/client.ts";

/** The gzip level. It is low because the coordinator compresses the image again for each node. */
const GZIP_LEVEL = 2;

export type ImageClient = {
  /** Asks whether the node has the image, and how many of its layers. */
  checkImage(node: Node, offer: CheckImageRequest): Promise<CheckImageResponse>;
  /** Sends the image to the node. Resolves after the engine has loaded it, and returns the number of bytes sent. */
  sendImage(node: Node, image: StoredImage, existingLayerCount: number): Promise<number>;
  /** Sends the list of images to keep. The node removes the other stored images. */
  pruneImages(node: Node, request: PruneImagesRequest): Promise<PruneImagesResponse>;
};

/**
 * The requests have no timeout. The agent has its own timeout for the engine, and the connection closes if the agent or
 * its host dies.
 */
export function createImageClient(client: AgentClient, blobs: BlobSource): ImageClient {
  return {
    checkImage: (node, offer) => client.requestJson(node, "checkImage", { json: offer }),
    pruneImages: (node, request) => client.requestJson(node, "pruneImages", { json: request }),
    sendImage: async (node, image, existingLayerCount) => {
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
