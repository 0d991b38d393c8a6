// Loads an image that the coordinator sends into the engine.

import type { BulkContext } from "./context.ts";

/** Then the coordinator is gone, and the other nodes are asked. */
const SILENCE_MS = 30_000;

export async function loadImage(
  { images, core }: BulkContext,
  reference: string,
  compressed: AsyncIterable<Uint8Array>,
): Promise<void> {
  const { decompressed, unlessSilent } = await import("../../../src/images/streams.ts");
  await images.load(reference, decompressed(unlessSilent(compressed, core.clock, SILENCE_MS)));
}
