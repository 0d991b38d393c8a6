// Defines the tree of a parsed Compose file, and helpers for it. Each node has a source location, so that problems can
// name file, line and column. Pure.

import { compareText } from "#core/base/compare.ts";

export type SourceLocation = { readonly file: string; readonly line: number; readonly column: number };

/** When files are merged, `!reset` removes a value and `!override` replaces it instead of merging. */
export type MergeTag = "reset" | "override";

/** The source text of an interpolated value, and the origin of each variable in it. */
export type Origin = {
  readonly sourceText: string;
  readonly variables: Readonly<Record<string, string>>;
  /** The variables that are not set and have no default. */
  readonly missing: readonly string[];
  /** Set if merging has changed the value: the text with variables that gives the new one. */
  readonly template?: string;
  /** Set if the value was the list item NAME=value, and its name has a variable. Keys are not interpolated. */
  readonly needsList?: true;
};

export type ScalarNode = {
  readonly kind: "scalar";
  readonly at: SourceLocation;
  readonly tag?: MergeTag;
  readonly value: string | number | boolean | null;
  /** The value as text. It preserves spellings such as 012 or 1.10 where a string is expected. */
  readonly text: string;
  readonly origin?: Origin;
};
export type ListNode = {
  readonly kind: "list";
  readonly at: SourceLocation;
  readonly tag?: MergeTag;
  readonly items: readonly ComposeNode[];
};
export type MapEntry = { readonly keyAt: SourceLocation; readonly node: ComposeNode };
export type MapNode = {
  readonly kind: "map";
  readonly at: SourceLocation;
  readonly tag?: MergeTag;
  readonly entries: ReadonlyMap<string, MapEntry>;
};
export type ComposeNode = ScalarNode | ListNode | MapNode;

export type Problem = {
  readonly at: SourceLocation;
  readonly path: string;
  readonly kind?: "files_not_sent";
  /** Set on the warning about a writable folder without files: its path. */
  readonly emptyFolder?: string;
  readonly message: string;
};

/** Formats a location as "file:line:column", also for use as a map key. */
export function locationKey({ file, line, column }: SourceLocation): string {
  return `${file}:${line}:${column}`;
}

/** Formats a problem: "compose.yaml:14:7 services.web.ports[1]: '99999:80' is not a port range (1–65535)". */
export function renderProblem({ at, path, message }: Problem): string {
  return `${locationKey(at)} ${path === "" ? "" : `${path}: `}${message}`;
}

/** Sorts by file, line, column and text, and removes duplicates. */
export function sortProblems(problems: readonly Problem[]): readonly Problem[] {
  const unique = new Map(problems.map((problem) => [renderProblem(problem), problem]));
  return [...unique.values()].sort(
    (a, b) =>
      compareText(a.at.file, b.at.file) ||
      a.at.line - b.at.line ||
      a.at.column - b.at.column ||
      compareText(a.path, b.path) ||
      compareText(a.message, b.message),
  );
}

/** Creates a string node at the given location. */
export function textNode(text: string, at: SourceLocation): ScalarNode {
  return { kind: "scalar", at, value: text, text };
}

/** Doubles each dollar sign, so that loading does not interpolate it. */
export function escapeDollars(text: string): string {
  return text.replaceAll("$", "$$$$");
}

/** Returns the value of a key in a mapping. */
export function get(map: MapNode | undefined, key: string): ComposeNode | undefined {
  return map?.entries.get(key)?.node;
}

/** Returns the value of a key if it is a map. */
export function mapAt(map: MapNode | undefined, key: string): MapNode | undefined {
  const node = get(map, key);
  return node?.kind === "map" ? node : undefined;
}

/** Returns undefined for a null value, so that `key:` without a value counts as an absent key. */
export function nonNull(node: ComposeNode | undefined): ComposeNode | undefined {
  return node?.kind === "scalar" && node.value === null ? undefined : node;
}

/** Returns a copy of the mapping with the key set. */
export function withEntry(map: MapNode, key: string, node: ComposeNode): MapNode {
  const keyAt = map.entries.get(key)?.keyAt ?? node.at;
  return { ...map, entries: new Map([...map.entries, [key, { keyAt, node }]]) };
}

/** Returns the mapping with the key removed, without changing the original. */
export function withoutEntry(map: MapNode, key: string): MapNode {
  if (!map.entries.has(key)) return map;
  return { ...map, entries: new Map([...map.entries].filter(([name]) => name !== key)) };
}

export function scalarsOf(node: ComposeNode): readonly ScalarNode[] {
  if (node.kind === "scalar") return [node];
  return (node.kind === "list" ? node.items : [...node.entries.values()].map((entry) => entry.node)).flatMap(scalarsOf);
}

/** Serializes a tree for comparison. The result does not depend on key order or source locations. */
export function canonicalForm(node: ComposeNode): string {
  switch (node.kind) {
    case "scalar":
      return JSON.stringify(node.text);
    case "list":
      return `[${node.items.map(canonicalForm).join(",")}]`;
    case "map":
      return `{${[...node.entries]
        .map(([key, entry]) => `${JSON.stringify(key)}:${canonicalForm(entry.node)}`)
        .sort()
        .join(",")}}`;
  }
}
