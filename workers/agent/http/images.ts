// Loads an image from the coordinator into Docker.

import type { BulkContext } from "./context.ts";

/**
 * Timeout without new data. After it, the coordinator counts as disconnected, and the image is requested from other
 * nodes.
 */
const IDLE_TIMEOUT_MS = 30_000;

export async function loadImage(
  { images, core }: BulkContext,
  reference: string,
  compressed: AsyncIterable<Uint8Array>,
): Promise<void> {
  const { decompressed, withIdleTimeout } = await import("../../../src/images/streams.ts");
  await images.load(reference, decompressed(withIdleTimeout(compressed, core.clock, IDLE_TIMEOUT_MS)));
}
