// Computes the list of changes that turns one state into another, in the form that commits use.

import type { Change } from "#core/model/records.ts";
import type { MutableState } from "#core/model/world.ts";

export function diffStates(before: MutableState, after: MutableState): readonly Change[] {
  const changes: Change[] = [];
  for (const kind of Object.keys(after) as (keyof MutableState)[]) {
    for (const [id, record] of after[kind])
      if (before[kind].get(id) !== record) changes.push({ op: "put", kind, record } as Change);
    for (const id of before[kind].keys()) if (!after[kind].has(id)) changes.push({ op: "delete", kind, id } as Change);
  }
  return changes;
}
