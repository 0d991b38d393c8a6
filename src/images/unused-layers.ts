// Deletes the layers that belong to no stored image from a coordinator's disk.

import { blobsOf } from "#core/model/services/image.ts";
import type { State } from "#core/model/world.ts";
import type { BlobStore } from "./blob-store.ts";

export async function deleteUnusedLayers(
  blobs: BlobStore,
  state: () => Pick<State, "image">,
  nowMs: number,
): Promise<void> {
  const neededDigests = (): ReadonlySet<string> =>
    new Set([...state().image.values()].flatMap(blobsOf).map(({ digest }) => digest));
  const neededAtStart = neededDigests();
  // Check the current state too, because a push may finish while `deleteUnused` runs.
  await blobs.deleteUnused((digest) => neededAtStart.has(digest) || neededDigests().has(digest), nowMs);
}
