// Lets a test give one of the cluster's lists its entries.

import { type ListEntries, type ListKind, replaceList } from "#core/model/lists.ts";
import { applyChanges, type MutableState } from "#core/model/world.ts";

export function setList<Kind extends ListKind>(state: MutableState, kind: Kind, entries: readonly ListEntries[Kind][]) {
  applyChanges(state, replaceList(state, kind, entries));
}
