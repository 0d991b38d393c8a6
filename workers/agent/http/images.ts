// The coordinator's calls about stored images: it offers one, sends one, or says which are to be kept.

import type { IncomingMessage } from "node:http";
import type { ImageOffer, KeptImages } from "../../../src/core/protocol/image-calls.ts";
import type { BulkContext } from "./context.ts";

/** Then the coordinator is gone, and the other nodes are asked. */
const SILENCE_MS = 30_000;

export async function answerImages({ images, core }: BulkContext, url: URL, request: IncomingMessage): Promise<object> {
  if (url.pathname.endsWith("/load")) {
    const { decompressed, unlessSilent } = await import("../../../src/images/streams.ts");
    const archive = decompressed(unlessSilent(request, core.clock, SILENCE_MS));
    await images.load(url.searchParams.get("reference") ?? "", archive);
    return {};
  }
  const body: unknown = JSON.parse(Buffer.concat(await Array.fromAsync<Uint8Array>(request)).toString());
  return url.pathname.endsWith("/offer")
    ? await images.offer(body as ImageOffer)
    : await images.keep(body as KeptImages);
}
