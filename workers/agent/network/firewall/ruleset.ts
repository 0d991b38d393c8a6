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

/** Returns "map" if the set's type includes a value type. */
function kindOf(set: NamedSet): "map" | "set" {
  return set.type.includes(" : ") ? "map" : "set";
}

function renderElements(elements: Iterable<readonly [string, string]>, separator: string): string {
  return [...elements].map(([key, value]) => (value === "" ? key : `${key} : ${value}`)).join(separator);
}

/** Renders the commands that create the table, replacing any existing table with the same name. */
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
 * Renders the commands that turn `oldRules` into `newRules`. Returns an empty string if they are equal, and undefined
 * if the table must be replaced in full.
 */
export function renderDifference(oldRules: Ruleset, newRules: Ruleset): string | undefined {
  if (oldRules.table !== newRules.table || !canUpdateInPlace(oldRules, newRules)) return undefined;
  const { table } = newRules;
  const lines: string[] = [];
  for (const [name, set] of newRules.sets) {
    if (!oldRules.sets.has(name)) lines.push(`add ${kindOf(set)} ${table} ${name} { type ${set.type}; }`);
  }
  for (const name of newRules.chains.keys()) if (!oldRules.chains.has(name)) lines.push(`add chain ${table} ${name}`);
  for (const [name, chain] of newRules.chains)
    lines.push(...chainChanges(table, name, oldRules.chains.get(name), chain));
  for (const [name, set] of newRules.sets) lines.push(...elementChanges(table, name, oldRules.sets.get(name), set));
  for (const [name, set] of oldRules.sets) {
    if (!newRules.sets.has(name) && set.elements.size > 0) lines.push(`flush ${kindOf(set)} ${table} ${name}`);
  }
  const removedChains = [...oldRules.chains.keys()].filter((name) => !newRules.chains.has(name));
  for (const name of removedChains) lines.push(`flush chain ${table} ${name}`);
  for (const name of removedChains) lines.push(`delete chain ${table} ${name}`);
  for (const [name, set] of oldRules.sets)
    if (!newRules.sets.has(name)) lines.push(`delete ${kindOf(set)} ${table} ${name}`);
  return lines.length === 0 ? "" : `${lines.join("\n")}\n`;
}

/** A chain's hook and a set's type are fixed at creation, so they must not differ. */
function canUpdateInPlace(oldRules: Ruleset, newRules: Ruleset): boolean {
  const baseChains = new Set(
    [...oldRules.chains, ...newRules.chains].flatMap(([name, chain]) => (chain.hook === undefined ? [] : [name])),
  );
  return (
    [...baseChains].every((name) => oldRules.chains.get(name)?.hook === newRules.chains.get(name)?.hook) &&
    [...newRules.sets].every(([name, set]) => (oldRules.sets.get(name)?.type ?? set.type) === set.type)
  );
}

function chainChanges(table: string, name: string, oldChain: Chain | undefined, newChain: Chain): readonly string[] {
  // Fast path: nearly all chains are unchanged.
  if (
    oldChain?.rules.length === newChain.rules.length &&
    oldChain.rules.every((rule, index) => rule === newChain.rules[index])
  )
    return [];
  const rules = newChain.rules.map((rule) => `add rule ${table} ${name} ${rule}`);
  return oldChain === undefined ? rules : [`flush chain ${table} ${name}`, ...rules];
}

function elementChanges(
  table: string,
  name: string,
  oldSet: NamedSet | undefined,
  newSet: NamedSet,
): readonly string[] {
  const oldElements = oldSet?.elements ?? new Map<string, string>();
  const removed = [...oldElements].filter(([key, value]) => newSet.elements.get(key) !== value);
  const added = [...newSet.elements].filter(([key, value]) => oldElements.get(key) !== value);
  const lines: string[] = [];
  if (removed.length > 0) lines.push(`delete element ${table} ${name} { ${removed.map(([key]) => key).join(", ")} }`);
  if (added.length > 0) lines.push(`add element ${table} ${name} { ${renderElements(added, ", ")} }`);
  return lines;
}
