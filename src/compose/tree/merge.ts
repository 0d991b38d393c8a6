// Merges Compose files (chapter 13 of the specification), and merges a service with the base service that it extends
// (chapter 5). Mappings are merged, lists are appended, commands are replaced, and in some lists an item overrides a
// matching earlier item. The key table, which describes all Compose keys, assigns a merge rule to each key. Pure.

import {
  type ComposeNode,
  get,
  type ListNode,
  type MapEntry,
  type MapNode,
  type Origin,
  canonicalForm,
  escapeDollars,
  textNode,
} from "./node.ts";
import { parsePortText } from "./port-text.ts";

type Rule =
  /** The later value replaces the earlier one. */
  | { readonly kind: "replace" }
  /** A mapping or a list of NAME=value. Both forms are merged by name. */
  | { readonly kind: "named"; readonly separator: RegExp }
  /** A string or a list of strings. Duplicates are removed. */
  | { readonly kind: "texts" }
  /** A list in which an item overrides an earlier item with the same identity (`keyOf`), such as a mount's target. */
  | { readonly kind: "keyed"; readonly keyOf: (item: ComposeNode) => string | undefined }
  /** A list from which structurally equal items are removed. */
  | { readonly kind: "unique" }
  /** A string is shorthand for a mapping with one key: `build: .` means `build: {context: .}`. */
  | { readonly kind: "short"; readonly key: string }
  /** A mapping that is merged only if its driver is unchanged, and replaced otherwise. */
  | { readonly kind: "driver" };

/** The merge rules, by the names used in the key table. */
const RULES = {
  replace: { kind: "replace" },
  named: { kind: "named", separator: /=/ },
  hosts: { kind: "named", separator: /[=:]/ },
  texts: { kind: "texts" },
  unique: { kind: "unique" },
  targets: { kind: "keyed", keyOf: targetOf },
  paths: { kind: "keyed", keyOf: (item) => (item.kind === "map" ? textOf(item, "path") : undefined) },
  envFiles: { kind: "keyed", keyOf: (item) => (item.kind === "map" ? textOf(item, "path") : scalarText(item)) },
  ports: { kind: "keyed", keyOf: portKey },
  configs: { kind: "keyed", keyOf: (item) => absoluteTarget(item, "/") },
  secrets: { kind: "keyed", keyOf: (item) => absoluteTarget(item, "/run/secrets/") },
  build: { kind: "short", key: "context" },
  driver: { kind: "driver" },
} as const satisfies Readonly<Record<string, Rule>>;
export type MergeRule = keyof typeof RULES;

/** The part of the key table that merging needs. */
export type MergeRuleTable = {
  definitionOf(path: string): { readonly merge?: MergeRule } | undefined;
  pathOf(parent: string, key: string): string;
};

/** Merges `override` onto `base`. `pattern` is their path in the key table, with * for names: "", "services.*". */
export function mergeNodes(keys: MergeRuleTable, base: ComposeNode, override: ComposeNode, pattern = ""): ComposeNode {
  if (override.tag === "override") return stripMergeTags(override);
  if (override.kind === "scalar" && override.value === null) return base;
  const name = keys.definitionOf(pattern)?.merge;
  const rule: Rule | undefined = name === undefined ? undefined : RULES[name];
  switch (rule?.kind) {
    case "replace":
      return override;
    case "named": {
      const [left, right] = [asMap(base, rule.separator), asMap(override, rule.separator)];
      return left === undefined || right === undefined ? override : mergeMaps(keys, left, right, pattern);
    }
    case "texts":
      return mergeLists(keys, asList(base), asList(override), scalarText, pattern);
    case "keyed":
      return mergeLists(keys, asList(base), asList(override), rule.keyOf, pattern);
    case "unique":
      return mergeLists(keys, asList(base), asList(override), canonicalForm, pattern);
    case "short":
      return mergeDefault(keys, expandShortSyntax(base, rule.key), expandShortSyntax(override, rule.key), pattern);
    case "driver":
      return isSameDriver(base, override) ? mergeDefault(keys, base, override, pattern) : override;
    default:
      return mergeDefault(keys, base, override, pattern);
  }
}

function mergeDefault(keys: MergeRuleTable, base: ComposeNode, override: ComposeNode, pattern: string): ComposeNode {
  if (base.kind === "map" && override.kind === "map") return mergeMaps(keys, base, override, pattern);
  if (base.kind === "list" && override.kind === "list")
    return { ...base, items: [...base.items, ...override.items.map(stripMergeTags)] };
  return override;
}

function mergeMaps(keys: MergeRuleTable, base: MapNode, override: MapNode, pattern: string): MapNode {
  const entries = new Map<string, MapEntry>(base.entries);
  for (const [key, entry] of override.entries) {
    const existing = entries.get(key);
    if (entry.node.tag === "reset") entries.delete(key);
    else if (existing === undefined) entries.set(key, { ...entry, node: stripMergeTags(entry.node) });
    else
      entries.set(key, {
        keyAt: entry.keyAt,
        node: mergeNodes(keys, existing.node, entry.node, keys.pathOf(pattern, key)),
      });
  }
  return { ...base, entries };
}

function mergeLists(
  keys: MergeRuleTable,
  base: ListNode,
  override: ListNode,
  keyOf: (item: ComposeNode) => string | undefined,
  pattern: string,
): ListNode {
  const items = new Map<string, ComposeNode>();
  for (const [index, item] of [...base.items, ...override.items.map(stripMergeTags)].entries()) {
    const key = keyOf(item) ?? `#${index}`;
    const existing = items.get(key);
    items.set(key, existing?.kind === "map" && item.kind === "map" ? mergeMaps(keys, existing, item, pattern) : item);
  }
  return { ...base, items: [...items.values()] };
}

/**
 * Removes merge tags and `!reset` entries from a tree that has no base to merge with. Subtrees without tags are
 * returned unchanged.
 */
export function stripMergeTags(node: ComposeNode): ComposeNode {
  switch (node.kind) {
    case "scalar":
      return untagged(node);
    case "list": {
      const items = node.items.map(stripMergeTags);
      return untagged(items.every((item, index) => item === node.items[index]) ? node : { ...node, items });
    }
    case "map": {
      const entries = new Map<string, MapEntry>();
      let isChanged = false;
      for (const [key, entry] of node.entries) {
        if (entry.node.tag !== "reset") {
          const child = stripMergeTags(entry.node);
          entries.set(key, child === entry.node ? entry : { ...entry, node: child });
          if (child === entry.node) continue;
        }
        isChanged = true;
      }
      return untagged(isChanged ? { ...node, entries } : node);
    }
  }
}

function untagged<Node extends ComposeNode>(node: Node): Node {
  if (node.tag === undefined) return node;
  const { tag: _tag, ...rest } = node;
  return rest as Node;
}

function expandShortSyntax(node: ComposeNode, key: string): ComposeNode {
  if (node.kind !== "scalar" || node.value === null) return node;
  return { kind: "map", at: node.at, entries: new Map([[key, { keyAt: node.at, node }]]) };
}

function asList(node: ComposeNode): ListNode {
  if (node.kind === "list") return node;
  const items = node.kind === "scalar" && node.value === null ? [] : [node];
  return { kind: "list", at: node.at, items };
}

/**
 * Converts ["A=1", "B"] to {A: 1, B: null}. Returns undefined if the node is neither a mapping nor a list of scalars.
 */
function asMap(node: ComposeNode, separator: RegExp): MapNode | undefined {
  if (node.kind === "map") return node;
  if (node.kind !== "list") return undefined;
  const entries = new Map<string, MapEntry>();
  for (const item of node.items) {
    if (item.kind !== "scalar") return undefined;
    const splitIndex = item.text.search(separator);
    const key = splitIndex === -1 ? item.text : item.text.slice(0, splitIndex);
    const value =
      splitIndex === -1
        ? ({ kind: "scalar", at: item.at, value: null, text: "" } as const)
        : textNode(item.text.slice(splitIndex + 1), item.at);
    const origin =
      item.origin &&
      originOfValue(item.origin, splitIndex === -1 ? key : item.text.slice(0, splitIndex + 1), value.text);
    entries.set(key, { keyAt: item.at, node: origin === undefined ? value : { ...value, origin } });
  }
  return { kind: "map", at: node.at, entries };
}

/** `start` is the item's name with its separator. */
function originOfValue(origin: Origin, start: string, value: string): Origin {
  return /^[^$]+[=:]$/.test(start) && origin.sourceText.startsWith(start)
    ? { ...origin, template: origin.sourceText.slice(start.length) }
    : { ...origin, template: escapeDollars(value), needsList: true };
}

function isSameDriver(base: ComposeNode, override: ComposeNode): boolean {
  if (base.kind !== "map" || override.kind !== "map") return false;
  const driver = textOf(override, "driver");
  return driver === undefined || driver === textOf(base, "driver");
}

/** Returns the path in the container of a mount or device, or its source if it has no target. */
function targetOf(item: ComposeNode): string | undefined {
  if (item.kind === "map") return textOf(item, "target") ?? textOf(item, "source");
  const parts = scalarText(item)?.split(":");
  return parts?.[1] ?? parts?.[0];
}

function absoluteTarget(item: ComposeNode, folder: string): string | undefined {
  const target = item.kind === "map" ? (textOf(item, "target") ?? textOf(item, "source")) : scalarText(item);
  return target === undefined || target.startsWith("/") ? target : `${folder}${target}`;
}

function portKey(item: ComposeNode): string | undefined {
  if (item.kind === "map")
    return [
      textOf(item, "host_ip") ?? "",
      textOf(item, "published") ?? "",
      textOf(item, "target"),
      textOf(item, "protocol") ?? "tcp",
    ].join("|");
  const parsed = parsePortText(scalarText(item) ?? "");
  return parsed === undefined
    ? scalarText(item)
    : [parsed.hostIp ?? "", parsed.published, parsed.target, parsed.protocol].join("|");
}

function scalarText(item: ComposeNode): string | undefined {
  return item.kind === "scalar" ? item.text : undefined;
}

function textOf(map: MapNode, key: string): string | undefined {
  const node = get(map, key);
  return node?.kind === "scalar" && node.value !== null ? node.text : undefined;
}
