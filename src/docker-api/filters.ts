// Reads the `filters` parameter of Docker's list requests, and applies it. Pure.

import { invalidField, isRecord, quote } from "./shapes.ts";
import type { SwarmLabels } from "./swarm-types.ts";

/** The values of each filter, by its name. */
export type Filters = ReadonlyMap<string, readonly string[]>;
export type FilterRules<Item> = Readonly<Record<string, (item: Item, value: string) => boolean>>;

/** Clients write the values as a list, or as the keys of an object. Throws for a filter that is not in `names`. */
export function parseFilters(query: URLSearchParams, names: readonly string[]): Filters {
  const parsed = parseJson(query.get("filters") || "{}", "filters");
  if (!isRecord(parsed)) throw invalidField("filters", "must be an object");
  const entries = Object.entries(parsed).map(([name, given]) => {
    if (!names.includes(name)) throw invalidField("filters", `has ${quote(name)}; use ${names.join(", ")}`);
    const values: unknown = isRecord(given) ? Object.keys(given) : given;
    if (!Array.isArray(values) || values.some((value) => typeof value !== "string"))
      throw invalidField(`the filter ${name}`, "must be a list of strings");
    return [name, values as readonly string[]] as const;
  });
  return new Map(entries.filter(([, values]) => values.length > 0));
}

export function parseJson(text: string, path: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    throw invalidField(path, "is not JSON");
  }
}

/**
 * An item must match one value of each filter that has a rule. A label filter is stricter: the item must match all of
 * its values.
 */
export function applyFilters<Item>(items: readonly Item[], filters: Filters, rules: FilterRules<Item>): Item[] {
  return items.filter((item) =>
    [...filters].every(([name, values]) => {
      const matches = (value: string): boolean => rules[name]?.(item, value) ?? true;
      return name.endsWith("label") ? values.every(matches) : values.some(matches);
    }),
  );
}

export function filterList<Item>(items: readonly Item[], query: URLSearchParams, rules: FilterRules<Item>): Item[] {
  return applyFilters(items, parseFilters(query, Object.keys(rules)), rules);
}

/** `filter` is `key` or `key=value`. */
export function hasLabel(labels: SwarmLabels | null | undefined, filter: string): boolean {
  const [key = "", value] = filter.split(/=(.*)/s, 2);
  return Object.entries(labels ?? {}).some(([name, actual]) => name === key && actual === (value ?? actual));
}
