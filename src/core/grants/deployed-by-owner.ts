// Divides what is deployed, such as ports or routes, into a stack's own and everybody else's. A stack may keep what it
// has already deployed, so that a later change by somebody else cannot block it. Pure.

import type { ServiceSpec } from "../model/services/service-spec.ts";
import { type State, versionKey } from "../model/world.ts";

export type ByOwner<Item> = { readonly own: readonly Item[]; readonly others: readonly Item[] };

/** Collects items from the current specification of every service. Stopped services count too. */
export function deployedByOwner<Item>(
  state: State,
  stack: string,
  itemsOf: (spec: ServiceSpec) => readonly Item[],
): ByOwner<Item> {
  const own: Item[] = [];
  const others: Item[] = [];
  for (const service of state.service.values()) {
    const spec = state.serviceVersion.get(versionKey(service.id, service.version))?.spec;
    if (spec !== undefined) (service.stack === stack ? own : others).push(...itemsOf(spec));
  }
  return { own, others };
}
