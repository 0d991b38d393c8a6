// Sends requests to agents about stored images (images that were pushed to the coordinator instead of a registry). The
// requests use the SSH connection that is reserved for bulk data.

import type { StoredImage } from "../../core/model/image.ts";
import type { Node } from "../../core/model/records.ts";
import type {
  ImageOffer,
  KeepImagesResponse,
  KeepImagesRequest,
  ImageOfferResponse,
} from "../../core/protocol/image-calls.ts";
import type { BlobSource } from "../../images/config.ts";
import { gzipped } from "../../images/streams.ts";
import { writeArchive } from "../../images/write-archive.ts";
import type { AgentClient } from "../agent-client/client.ts";

/** The gzip level. It is low because the coordinator compresses the image again for each node. */
const GZIP_LEVEL = 2;

export type ImageClient = {
  /** Offers an image to the node. The response says whether the node has the image, and how many of its layers. */
  offer(node: Node, offer: ImageOffer): Promise<ImageOfferResponse>;
  /** Sends the image to the node. Resolves after the engine has loaded it, and returns the number of bytes sent. */
  load(node: Node, image: StoredImage, knownLayers: number): Promise<number>;
  /** Sends the list of images to keep. The node removes the other stored images. */
  keep(node: Node, request: KeepImagesRequest): Promise<KeepImagesResponse>;
};

/**
 * The requests have no timeout. The agent has its own timeout for the engine, and the connection closes if the agent or
 * its host dies.
 */
export function createImageClient(client: AgentClient, blobs: BlobSource): ImageClient {
  return {
    offer: (node, offer) => client.json(node, "offerImage", { json: offer }),
    keep: (node, request) => client.json(node, "keepImages", { json: request }),
    load: async (node, image, knownLayers) => {
      let sentBytes = 0;
      async function* countedChunks(): AsyncGenerator<Uint8Array> {
        for await (const chunk of gzipped(writeArchive(image.reference, image, blobs, knownLayers), GZIP_LEVEL)) {
          sentBytes += chunk.length;
          yield chunk;
        }
      }
      await client.json(node, "loadImage", { query: { reference: image.reference }, bytes: countedChunks() });
      return sentBytes;
    },
  };
}
