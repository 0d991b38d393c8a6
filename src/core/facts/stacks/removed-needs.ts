// Finds what an earlier version of a service needs and has been removed since. No rollback returns to such a
// version. Pure.

import { secretUses } from "../../model/access/secret.ts";
import type { ServiceVersion } from "../../model/records.ts";
import { shortReference } from "../../model/services/image.ts";
import type { State } from "../../model/world.ts";
import { removedVolumeOf } from "../volumes/removed-volumes.ts";

export type RemovedNeed = { readonly kind: "volume" | "secret" | "image"; readonly name: string };

/** A secret that only a deployment has dropped keeps its value, so that this deployment can be rolled back. */
export function removedNeedOf(state: State, version: ServiceVersion | undefined): RemovedNeed | undefined {
  if (version === undefined) return undefined;
  const volume = removedVolumeOf(state, version);
  if (volume !== undefined) return { kind: "volume", name: volume };
  const [image] = droppedImagesOf(state, version);
  if (image !== undefined) return { kind: "image", name: shortReference(image) };
  const use = secretUses(version.spec.template.container).find(
    ({ value }) => value !== undefined && !state.secretValue.has(value),
  );
  return use && { kind: "secret", name: use.secret };
}

/** Returns the version's images that were removed for lack of space, and have not been pushed again. */
export function droppedImagesOf(state: State, { droppedImages = [] }: ServiceVersion): readonly string[] {
  return droppedImages.filter((dropped) => !state.image.values().some(({ reference }) => reference === dropped));
}
