// Loads an image from the coordinator into Docker.

import type { BulkContext } from "./context.ts";

/** If no data arrives for this long, the coordinator counts as gone, and the image is requested from other nodes. */
const IDLE_TIMEOUT_MS = 30_000;

export async function loadImage(
  { images, core }: BulkContext,
  reference: string,
  compressed: AsyncIterable<Uint8Array>,
): Promise<void> {
  const { decompressed, withIdleTimeout: unlessSilent } = await import("../../../src/images/streams.ts");
  await images.load(reference, decompressed(unlessSilent(compressed, core.clock, IDLE_TIMEOUT_MS)));
}
