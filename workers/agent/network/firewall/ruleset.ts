// Models one nftables table as data: named sets, maps and chains. Renders it either in full, to create or replace the
// table, or as the difference to the loaded table. Both forms load as one transaction. Pure.

/** A set or a map. `elements` maps keys to values; in a plain set every value is "". */
export type NamedSet = { readonly type: string; readonly elements: ReadonlyMap<string, string> };
/** Only base chains have a `hook`, such as `type filter hook forward priority -10; policy accept;`. */
export type Chain = { readonly hook?: string; readonly rules: readonly string[] };
export type Ruleset = {
  /** Family and name, such as `ip davit`. */
  readonly table: string;
  readonly sets: ReadonlyMap<string, NamedSet>;
  readonly chains: ReadonlyMap<string, Chain>;
};

/** It is a map if its type includes a value type. */
function kindOf(set: NamedSet): "map" | "set" {
  return set.type.includes(" : ") ? "map" : "set";
}

function renderElements(elements: Iterable<readonly [string, string]>, separator: string): string {
  return [...elements].map(([key, value]) => (value === "" ? key : `${key} : ${value}`)).join(separator);
}

/** Renders the commands that replace any existing table of this name with exactly this one. */
export function renderRuleset(ruleset: Ruleset): string {
  const lines = [`table ${ruleset.table}`, `delete table ${ruleset.table}`, `table ${ruleset.table} {`];
  for (const [name, set] of ruleset.sets) {
    const elements = set.elements.size === 0 ? "" : `\n    elements = { ${renderElements(set.elements, ",\n      ")} }`;
    lines.push(`  ${kindOf(set)} ${name} {\n    type ${set.type}${elements}\n  }`);
  }
  for (const [name, chain] of ruleset.chains) {
    const body = [...(chain.hook === undefined ? [] : [chain.hook]), ...chain.rules];
    lines.push(`  chain ${name} {${body.map((line) => `\n    ${line}`).join("")}\n  }`);
  }
  return `${lines.join("\n")}\n}\n`;
}

/**
 * Renders the commands that turn `old` into `next`. Returns an empty string if they are equal, and undefined if the
 * table must be replaced in full.
 */
export function renderDifference(old: Ruleset, next: Ruleset): string | undefined {
  if (old.table !== next.table || !canUpdateInPlace(old, next)) return undefined;
  const { table } = next;
  const lines: string[] = [];
  for (const [name, set] of next.sets) {
    if (!old.sets.has(name)) lines.push(`add ${kindOf(set)} ${table} ${name} { type ${set.type}; }`);
  }
  for (const name of next.chains.keys()) if (!old.chains.has(name)) lines.push(`add chain ${table} ${name}`);
  for (const [name, chain] of next.chains) lines.push(...chainChanges(table, name, old.chains.get(name), chain));
  for (const [name, set] of next.sets) lines.push(...elementChanges(table, name, old.sets.get(name), set));
  for (const [name, set] of old.sets) {
    if (!next.sets.has(name) && set.elements.size > 0) lines.push(`flush ${kindOf(set)} ${table} ${name}`);
  }
  const removedChains = [...old.chains.keys()].filter((name) => !next.chains.has(name));
  for (const name of removedChains) lines.push(`flush chain ${table} ${name}`);
  for (const name of removedChains) lines.push(`delete chain ${table} ${name}`);
  for (const [name, set] of old.sets) if (!next.sets.has(name)) lines.push(`delete ${kindOf(set)} ${table} ${name}`);
  return lines.length === 0 ? "" : `${lines.join("\n")}\n`;
}

/** A chain's hook and a set's type are fixed at creation, so they must not differ. */
function canUpdateInPlace(old: Ruleset, next: Ruleset): boolean {
  const baseChains = new Set(
    [...old.chains, ...next.chains].flatMap(([name, chain]) => (chain.hook === undefined ? [] : [name])),
  );
  return (
    [...baseChains].every((name) => old.chains.get(name)?.hook === next.chains.get(name)?.hook) &&
    [...next.sets].every(([name, set]) => (old.sets.get(name)?.type ?? set.type) === set.type)
  );
}

function chainChanges(table: string, name: string, old: Chain | undefined, next: Chain): readonly string[] {
  // Fast path: nearly all chains are unchanged.
  if (old?.rules.length === next.rules.length && old.rules.every((rule, index) => rule === next.rules[index]))
    return [];
  const rules = next.rules.map((rule) => `add rule ${table} ${name} ${rule}`);
  return old === undefined ? rules : [`flush chain ${table} ${name}`, ...rules];
}

function elementChanges(table: string, name: string, old: NamedSet | undefined, next: NamedSet): readonly string[] {
  const before = old?.elements ?? new Map<string, string>();
  const removed = [...before].filter(([key, value]) => next.elements.get(key) !== value);
  const added = [...next.elements].filter(([key, value]) => before.get(key) !== value);
  const lines: string[] = [];
  if (removed.length > 0) lines.push(`delete element ${table} ${name} { ${removed.map(([key]) => key).join(", ")} }`);
  if (added.length > 0) lines.push(`add element ${table} ${name} { ${renderElements(added, ", ")} }`);
  return lines;
}
