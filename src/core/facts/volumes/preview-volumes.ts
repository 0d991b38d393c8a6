// Tells whether the expiry of a preview deletes a volume. Data from before the preview stays. Pure.

import type { Volume } from "../../model/records.ts";

export function expiresWithPreview(volume: Volume): volume is Volume & { readonly expiresAtMs: number } {
  return volume.expiresAtMs !== undefined && volume.predatesPreview !== true;
}
