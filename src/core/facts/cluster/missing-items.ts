// Lists what is missing since the coordinator was restored from a backup. Pure.

import type { MissingImage, MissingItem } from "../../model/cluster/restore.ts";
import { findCluster, type State } from "../../model/world.ts";

export function itemsMissingAfterRestore(state: State): readonly MissingItem[] {
  return findCluster(state)?.restore?.missing ?? [];
}

export function missingImages(state: State): readonly MissingImage[] {
  return itemsMissingAfterRestore(state).filter((item) => item.kind === "image");
}
