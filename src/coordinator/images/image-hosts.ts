// The calls to agents that concern stored images, over the connection for large data.

import { type IncomingMessage, request } from "node:http";
import { pipeline } from "node:stream/promises";
import { DavitError } from "../../core/model/errors.ts";
import type { StoredImage } from "../../core/model/image.ts";
import type { Node } from "../../core/model/records.ts";
import type { ImageOffer, KeptAnswer, KeptImages, OfferAnswer } from "../../core/protocol/image-calls.ts";
import type { BlobSource } from "../../images/config.ts";
import { type Bytes, gzipped } from "../../images/streams.ts";
import { writeArchive } from "../../images/write-archive.ts";
import { type AgentCallsInput, headersOf, readText, refusal } from "../nodes/agent-calls.ts";

/** The coordinator compresses for each node, so it must be cheap. */
const GZIP_LEVEL = 2;

export type ImageHosts = {
  offer(node: Node, offer: ImageOffer): Promise<OfferAnswer>;
  /** Resolves with the bytes that were sent, once the engine has the image. */
  load(node: Node, image: StoredImage, knownLayers: number): Promise<number>;
  keep(node: Node, kept: KeptImages): Promise<KeptAnswer>;
};

export function createImageHosts(calls: AgentCallsInput, blobs: BlobSource): ImageHosts {
  const ask = (node: Node, what: string, body: object): Promise<unknown> =>
    post(calls, node, what, [Buffer.from(JSON.stringify(body))]);
  return {
    offer: (node, offer) => ask(node, "offer", offer) as Promise<OfferAnswer>,
    keep: (node, kept) => ask(node, "keep", kept) as Promise<KeptAnswer>,
    load: async (node, image, knownLayers) => {
      let sentBytes = 0;
      async function* counted(): AsyncGenerator<Uint8Array> {
        for await (const piece of gzipped(writeArchive(image.reference, image, blobs, knownLayers), GZIP_LEVEL)) {
          sentBytes += piece.length;
          yield piece;
        }
      }
      await post(calls, node, `load?reference=${encodeURIComponent(image.reference)}`, counted());
      return sentBytes;
    },
  };
}

/** It has no time limit of its own: the agent has one for its engine, and the connection ends when the agent or its host is gone. */
async function post(
  calls: AgentCallsInput,
  node: Node,
  what: string,
  body: Bytes | readonly Uint8Array[],
): Promise<unknown> {
  const headers = headersOf(node, await calls.token(node, "agent:host"));
  const socket = await calls.dial(node);
  const sent = request({ method: "POST", path: `/v1/images/${what}`, headers, createConnection: () => socket });
  try {
    const response = await new Promise<IncomingMessage>((resolve, reject) => {
      sent.on("response", resolve).on("error", reject);
      socket.on("close", () => reject(new DavitError("unavailable", `the connection to ${node.name} ended`)));
      pipeline(body, sent).catch(reject);
    });
    const text = await readText(node, response);
    if (response.statusCode !== 200) throw refusal(node, response.statusCode ?? 0, text);
    return JSON.parse(text);
  } finally {
    sent.destroy();
    socket.destroy();
  }
}
