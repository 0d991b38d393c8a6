// Lists what is missing since the coordinator was restored from a backup. Pure.

import type { MissingImage, MissingItem } from "../model/restore.ts";
import type { State } from "../model/world.ts";

export function itemsMissingAfterRestore(state: State): readonly MissingItem[] {
  const [cluster] = state.cluster.values();
  return cluster?.restore?.missing ?? [];
}

export function missingImages(state: State): readonly MissingImage[] {
  return itemsMissingAfterRestore(state).filter((item) => item.kind === "image");
}
