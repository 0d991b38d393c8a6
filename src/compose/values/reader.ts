// Reads typed values from a Compose tree and collects problems and warnings with their locations. It never throws: it
// records the problem and returns a fallback, so that all problems of a file are reported together.

import { closestMatch } from "#core/base/closest-match.ts";
import {
  type ComposeNode,
  type MapEntry,
  type MapNode,
  type SourceLocation,
  type Problem,
  nonNull,
} from "../tree/node.ts";
import type { KnownKeys } from "./key-support.ts";
import { parseBytes, parseDuration } from "./values.ts";

const EXTENSION = "x-davit";
/** The mappings in which the x-davit key is allowed. */
const EXTENSION_PARENTS: ReadonlySet<string> = new Set(["", "services.*", "volumes.*", "secrets.*"]);
/**
 * Maximum number of problems that get "did you mean" suggestions. The search is slow, and a file with more problems has
 * worse errors than typos.
 */
const MAX_PROBLEMS_WITH_SUGGESTIONS = 1_000;
/** A message lists all valid keys if there are at most this many. Otherwise it lists only the first few. */
const MAX_LISTED_KEYS = 32;
const TRUNCATED_KEY_COUNT = 12;
/** Maximum number of nested paths to suggest for a misplaced key. With more matches, a suggestion is useless. */
const MAX_SUGGESTED_PATHS = 3;

export class ComposeReader {
  readonly problems: Problem[] = [];
  readonly warnings: Problem[] = [];
  readonly #knownKeys: KnownKeys;

  constructor(known: KnownKeys) {
    this.#knownKeys = known;
  }

  /**
   * Records a problem. Returns undefined, so that a caller can write `return reader.reportProblem(…)`.
   */
  reportProblem(at: SourceLocation, path: string, message: string): undefined {
    this.problems.push({ at, path, message });
    return undefined;
  }

  reportWarning(at: SourceLocation, path: string, message: string): void {
    this.warnings.push({ at, path, message });
  }

  /** Reads a mapping. Returns undefined for an empty value. */
  map(node: ComposeNode | undefined, path: string): MapNode | undefined {
    if (node === undefined || nonNull(node) === undefined) return undefined;
    return node.kind === "map"
      ? node
      : this.reportProblem(node.at, path, `must be a mapping (key: value), not ${describeNode(node)}`);
  }

  list(node: ComposeNode | undefined, path: string): readonly ComposeNode[] {
    if (node === undefined || nonNull(node) === undefined) return [];
    if (node.kind === "list") return node.items;
    this.reportProblem(node.at, path, `must be a list (- item), not ${describeNode(node)}`);
    return [];
  }

  /** Reads a string. Numbers and booleans are returned as text. */
  text(node: ComposeNode | undefined, path: string): string | undefined {
    if (node === undefined || nonNull(node) === undefined) return undefined;
    return node.kind === "scalar"
      ? node.text
      : this.reportProblem(node.at, path, `must be a string, not ${describeNode(node)}`);
  }

  bool(node: ComposeNode | undefined, path: string): boolean | undefined {
    const text = this.text(node, path);
    if (text === undefined || node === undefined) return undefined;
    if (/^(true|yes|on|1)$/i.test(text)) return true;
    if (/^(false|no|off|0)$/i.test(text)) return false;
    return this.reportProblem(node.at, path, `'${text}' is not true or false`);
  }

  number(
    node: ComposeNode | undefined,
    path: string,
    range: { readonly min: number; readonly max: number; readonly integerOnly: boolean },
  ): number | undefined {
    const text = this.text(node, path);
    if (text === undefined || node === undefined) return undefined;
    if (/^-?0\d/.test(text))
      return this.reportProblem(
        node.at,
        path,
        `'${text}' is octal for some YAML parsers and decimal for others: remove the leading 0`,
      );
    const value = /^-?(\d+(\.\d*)?|\.\d+)$/.test(text) ? Number(text) : Number.NaN;
    if (
      Number.isNaN(value) ||
      (range.integerOnly && !Number.isInteger(value)) ||
      value < range.min ||
      value > range.max
    ) {
      return this.reportProblem(
        node.at,
        path,
        `'${text}' is not a ${range.integerOnly ? "whole number" : "number"} from ${range.min} to ${range.max}`,
      );
    }
    return value;
  }

  /** Reads permission bits in octal: 0444, 0o444. */
  fileMode(node: ComposeNode | undefined, path: string): number | undefined {
    const text = this.text(node, path);
    if (text === undefined || node === undefined) return undefined;
    if (text === "0") return 0;
    const digits = /^0o?([0-7]{1,4})$/.exec(text)?.[1];
    if (digits !== undefined) return Number.parseInt(digits, 8);
    // JSON has no octal numbers, so generated files have 256 for 0400.
    const spellings = [
      ...(/^[0-7]{3,4}$/.test(text) ? [`0${text}`] : []),
      ...(/^\d+$/.test(text) && Number(text) <= 0o777 ? [`0${Number(text).toString(8)} if the number is decimal`] : []),
    ];
    const hint = spellings.length === 0 ? "" : `: write ${spellings.join(", or ")}`;
    return this.reportProblem(node.at, path, `'${text}' is not a mode in octal, such as 0444${hint}`);
  }

  /** Returns milliseconds. */
  duration(node: ComposeNode | undefined, path: string): number | undefined {
    const text = this.text(node, path);
    if (text === undefined || node === undefined) return undefined;
    return (
      parseDuration(text) ??
      this.reportProblem(node.at, path, `'${text}' is not a duration: write 500ms, 10s, 1m30s or 720h`)
    );
  }

  bytes(node: ComposeNode | undefined, path: string): number | undefined {
    const text = this.text(node, path);
    if (text === undefined || node === undefined) return undefined;
    return (
      parseBytes(text) ??
      this.reportProblem(node.at, path, `'${text}' is not a size: write 512m, 1g or a number of bytes`)
    );
  }

  /** Reads a string that must be one of `choices`. */
  oneOf<Word extends string>(node: ComposeNode | undefined, path: string, choices: readonly Word[]): Word | undefined {
    const text = this.text(node, path);
    // An empty string, which an unset variable produces, counts as absent.
    if (text === undefined || text === "" || node === undefined) return undefined;
    return (
      choices.find((choice) => choice === text) ??
      this.reportProblem(node.at, path, `'${text}' is not one of ${choices.join(", ")}`)
    );
  }

  /** Reads a list of strings. A single string counts as a list of one. */
  textList(node: ComposeNode | undefined, path: string): readonly string[] {
    const items = node?.kind === "scalar" && node.value !== null ? [node] : this.list(node, path);
    return items.flatMap((item, index) => this.text(item, `${path}[${index}]`) ?? []);
  }

  /** Reads a mapping of strings or a list of NAME=value. A name without a value maps to null. */
  pairs(node: ComposeNode | undefined, path: string, separator = "="): ReadonlyMap<string, string | null> {
    const pairs = new Map<string, string | null>();
    if (node === undefined || nonNull(node) === undefined) return pairs;
    if (node.kind === "map") {
      for (const [key, entry] of node.entries) pairs.set(key, this.text(entry.node, `${path}.${key}`) ?? null);
      return pairs;
    }
    if (node.kind === "scalar") {
      this.reportProblem(
        node.at,
        path,
        `must be a mapping (name: value) or a list (- name${separator}value), not ${describeNode(node)}`,
      );
      return pairs;
    }
    for (const [index, item] of this.list(node, path).entries()) {
      const text = this.text(item, `${path}[${index}]`) ?? "";
      const splitIndex = text.indexOf(separator);
      pairs.set(
        splitIndex === -1 ? text : text.slice(0, splitIndex),
        splitIndex === -1 ? null : text.slice(splitIndex + separator.length),
      );
    }
    return pairs;
  }

  /** Like `pairs`, but returns a plain object. A name without a value maps to an empty string. */
  textMap(node: ComposeNode | undefined, path: string): Readonly<Record<string, string>> {
    return Object.fromEntries([...this.pairs(node, path)].map(([name, value]) => [name, value ?? ""]));
  }

  /** Reads a mapping and checks its keys against the table of known keys. `pattern` is a path such as `services.*`. */
  section(node: ComposeNode | undefined, path: string, pattern: string): MapNode | undefined {
    const map = this.map(node, path);
    if (map !== undefined) this.checkKeys(map, path, pattern);
    return map;
  }

  /** Reports keys that are unknown, unsupported or ignored. Keys that start with x- are extension fields. */
  checkKeys(map: MapNode, path: string, pattern: string): void {
    const rowsByKey = this.#knownKeys.childrenOf(pattern);
    for (const [key, { keyAt }] of map.entries) {
      if (key.startsWith("x-")) {
        this.#checkExtensionKey(keyAt, path, key, EXTENSION_PARENTS.has(pattern));
        continue;
      }
      const keyPath = path === "" ? key : `${path}.${key}`;
      const row = rowsByKey.get(key);
      const note = row === undefined || row.note === "" ? "" : `: ${row.note}`;
      if (row === undefined) this.reportUnknownKey(keyAt, keyPath, key, [...rowsByKey.keys()], pattern);
      else if (row.support === "not yet") this.reportProblem(keyAt, keyPath, `is not supported yet${note}`);
      else if (row.support === "refused") this.reportProblem(keyAt, keyPath, `is not supported${note}`);
      else if (row.support === "ignored") this.reportWarning(keyAt, keyPath, `has no effect${note}`);
    }
  }

  /** Returns a suffix for a message about an unknown name: "; did you mean web?", or an empty string. */
  didYouMean(name: string, knownNames: Iterable<string>): string {
    const lower = name.toLowerCase();
    const names = [...knownNames];
    const caseVariant = names.find((candidate) => candidate.toLowerCase() === lower);
    const match = caseVariant ?? (this.#shouldSuggest ? closestMatch(name, names) : undefined);
    return match === undefined ? "" : `; did you mean ${match}?`;
  }

  /** davit ignores user-defined x- keys, but reports a misplaced or misspelled x-davit. */
  #checkExtensionKey(at: SourceLocation, path: string, key: string, isAllowedHere: boolean): void {
    const keyPath = path === "" ? key : `${path}.${key}`;
    if (key === EXTENSION) {
      if (!isAllowedHere)
        this.reportProblem(
          at,
          keyPath,
          "is not allowed here: use it in a service, a volume or a secret, or at the top level of the file",
        );
    } else if (key.startsWith(`${EXTENSION}.`)) {
      const nested = `${EXTENSION}: { ${key.split(".")[1]}: … }`;
      this.reportWarning(at, keyPath, `is an extension field that davit ignores; write it as a mapping: ${nested}`);
    } else if (closestMatch(key, [EXTENSION]) !== undefined) {
      this.reportWarning(at, keyPath, `is an extension field that davit ignores; did you mean ${EXTENSION}?`);
    }
  }

  get #shouldSuggest(): boolean {
    return this.problems.length <= MAX_PROBLEMS_WITH_SUGGESTIONS;
  }

  /**
   * Reports an unknown key. `pattern` is the mapping's path in the key table; with it, keys at the wrong nesting level
   * are detected too.
   */
  reportUnknownKey(
    at: SourceLocation,
    path: string,
    key: string,
    validKeys: readonly string[],
    pattern?: string,
  ): undefined {
    if (pattern?.endsWith(`.${EXTENSION}`) === true && this.#knownKeys.childrenOf(EXTENSION).has(key))
      return this.reportProblem(at, path, `applies to the whole stack: write it in ${EXTENSION} at the top level`);
    const suggestion = this.#shouldSuggest ? suggestKey(key, validKeys, pattern, this.#knownKeys) : undefined;
    const correctPath =
      suggestion === undefined && pattern !== undefined ? pathInParent(path, key, pattern, this.#knownKeys) : undefined;
    if (correctPath !== undefined) return this.reportProblem(at, path, `unknown key; write it as ${correctPath}`);
    const hint = suggestion === undefined ? `known: ${formatKeyList(validKeys)}` : `did you mean ${suggestion}?`;
    this.reportProblem(at, path, `unknown key; ${hint}`);
  }
}

/**
 * Guesses the intended key. It first looks for a valid key that differs by one letter, then for the same key in a
 * nested mapping, then for a valid key that differs by two letters.
 */
function suggestKey(
  key: string,
  validKeys: readonly string[],
  pattern: string | undefined,
  knownKeys: KnownKeys,
): string | undefined {
  const typoMatch = closestMatch(key, validKeys, 1);
  if (typoMatch !== undefined) return typoMatch;
  const nestedPaths = pattern === undefined ? [] : knownKeys.findNested(pattern, key);
  return nestedPaths.length > 0 && nestedPaths.length <= MAX_SUGGESTED_PATHS
    ? joinWithOr(nestedPaths)
    : closestMatch(key, validKeys);
}

/**
 * Returns the correct path for a key that is nested one level too deep: `services.web.ports` for
 * `services.web.deploy.ports`.
 */
function pathInParent(path: string, key: string, pattern: string, knownKeys: KnownKeys): string | undefined {
  const splitIndex = pattern.lastIndexOf(".");
  const suffix = `${pattern.slice(Math.max(0, splitIndex))}.${key}`;
  const isValidInParent =
    splitIndex !== -1 && path.endsWith(suffix) && knownKeys.childrenOf(pattern.slice(0, splitIndex)).has(key);
  return isValidInParent ? `${path.slice(0, -suffix.length)}.${key}` : undefined;
}

/** Formats names as "a, b or c". */
function joinWithOr(names: readonly string[]): string {
  const last = names.at(-1) ?? "";
  return names.length < 2 ? last : `${names.slice(0, -1).join(", ")} or ${last}`;
}

function formatKeyList(names: readonly string[]): string {
  return names.length > MAX_LISTED_KEYS ? `${names.slice(0, TRUNCATED_KEY_COUNT).join(", ")}, …` : names.join(", ");
}

/** Returns the entries of a mapping without the extension fields (x-…). */
export function nonExtensionEntries(map: MapNode | undefined): readonly (readonly [string, MapEntry])[] {
  return [...(map?.entries ?? [])].filter(([key]) => !key.startsWith("x-"));
}

function describeNode(node: ComposeNode): string {
  return node.kind === "scalar" ? `'${node.text.slice(0, 40)}'` : node.kind === "list" ? "a list" : "a mapping";
}
