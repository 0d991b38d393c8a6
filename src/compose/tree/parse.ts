// Parses YAML into a tree with source locations. It limits file size, nesting depth, and the node count and text size
// after alias expansion, so that hostile input gives a problem instead of a crash. Pure.

import { isAlias, isMap, isScalar, isSeq, LineCounter, type Node, parseAllDocuments, type Pair } from "yaml";
import { MAX_BODY_BYTES } from "#core/protocol/limits.ts";
import type { ComposeNode, MapEntry, MergeTag, SourceLocation, Problem, ScalarNode } from "./node.ts";
import { findUnicodeSpaces } from "./unicode-spaces.ts";

/** Maximum size of a file. Hand-written files are much smaller: the largest published examples are under 100 KB. */
export const MAX_FILE_BYTES = 2 * 1024 * 1024;
/**
 * The maximum number of YAML nodes after aliases and merge keys (`<<`) are expanded. It is enough for a few hundred
 * services. It rejects alias bombs: small files whose aliases expand to a huge tree.
 */
export const MAX_NODES = 200_000;
const MAX_DEPTH = 64;
/** The maximum length of all keys and values after aliases are expanded. No larger stack fits into a request. */
export const MAX_TEXT_CHARS = MAX_BODY_BYTES;

export type ParsedFile = {
  readonly root: ComposeNode | undefined;
  readonly problems: readonly Problem[];
  /** The number of values in the tree. A value that YAML aliases refer to is counted again for each alias. */
  readonly nodeCount: number;
  /** Messages about Unicode spaces that YAML does not treat as whitespace, by line number. */
  readonly unicodeSpaces: ReadonlyMap<number, string>;
};

/** Parses one Compose file. `file` is the name used in problems. */
export function parseFile(file: string, rawText: string): ParsedFile {
  const start: SourceLocation = { file, line: 1, column: 1 };
  const failure = (message: string): ParsedFile => ({
    root: undefined,
    problems: [{ at: start, path: "", message }],
    nodeCount: 0,
    unicodeSpaces: new Map(),
  });
  // The YAML library does not treat a bare CR as a line ending.
  const text = rawText.replaceAll(/\r(?!\n)/g, "\n");
  if (text.length > MAX_FILE_BYTES) return failure(`the file is larger than ${MAX_FILE_BYTES / 1_048_576} MiB`);
  if (text.includes("\0")) return failure("the file contains a NUL byte: it is not a text file");
  if (/^\s*(```|~~~)/.test(text))
    return failure(
      "the file starts with a code fence, as in Markdown: remove the first and the last line of the block",
    );
  const unicodeSpaces = findUnicodeSpaces(text);
  const lines = new LineCounter();
  const documents = parseAllDocuments(text, {
    lineCounter: lines,
    // TreeReader handles duplicate keys and merge keys itself, because the library's check takes quadratic time.
    uniqueKeys: false,
    merge: false,
    version: "1.2",
    logLevel: "silent",
    prettyErrors: false,
    keepSourceTokens: false,
  });
  if (!Array.isArray(documents) || documents.length === 0)
    return { root: undefined, problems: [], nodeCount: 0, unicodeSpaces };
  if (documents.length > 1)
    return failure(
      "the file contains several YAML documents (---): put each in its own file, and pass them all with -f",
    );
  const [document] = documents;
  const locationOf = (offset: number | undefined): SourceLocation => {
    const { line, col } = lines.linePos(offset ?? 0);
    return { file, line, column: col };
  };
  const problems: Problem[] = (document?.errors ?? []).map((error) => ({
    at: locationOf(error.pos[0]),
    path: "",
    message: describeYamlError(error.code, error.message),
  }));
  if (problems.length > 0 || document === undefined) return { root: undefined, problems, nodeCount: 0, unicodeSpaces };
  const reader = new TreeReader(locationOf, problems);
  const root = reader.read(document.contents, 0);
  return { root: reader.isLimitExceeded ? undefined : root, problems, nodeCount: reader.nodeCount, unicodeSpaces };
}

function describeYamlError(code: string, message: string): string {
  if (code === "TAB_AS_INDENT") return "a tab is used for indentation: YAML allows only spaces";
  return `not valid YAML: ${message.split("\n")[0]?.replace(/ at line.*$/, "") ?? message}`;
}

class TreeReader {
  readonly #locationOf: (offset: number | undefined) => SourceLocation;
  readonly #problems: Problem[];
  readonly #anchors = new Map<string, Node>();
  readonly #ancestors = new Set<Node>();
  #textChars = 0;
  nodeCount = 0;
  isLimitExceeded = false;

  constructor(locationOf: (offset: number | undefined) => SourceLocation, problems: Problem[]) {
    this.#locationOf = locationOf;
    this.#problems = problems;
  }

  read(node: Node | null, depth: number): ComposeNode {
    const at = this.#locationOf(node?.range?.[0]);
    if (node === null) return { kind: "scalar", at, value: null, text: "" };
    this.nodeCount += 1;
    if (this.nodeCount > MAX_NODES || depth > MAX_DEPTH)
      return this.#stopAtLimit(at, `${MAX_NODES} values, or nests deeper than ${MAX_DEPTH},`);
    if (isScalar(node)) this.#textChars += node.source?.length ?? 0;
    if (this.#textChars > MAX_TEXT_CHARS) return this.#stopAtLimit(at, `${MAX_TEXT_CHARS / 1_048_576} MiB`);
    if (isAlias(node)) return this.#readAlias(node.source, at, depth);
    const { anchor } = node as { anchor?: string };
    if (anchor !== undefined) this.#anchors.set(anchor, node);
    this.#ancestors.add(node);
    const result = this.#readValue(node, at, depth);
    this.#ancestors.delete(node);
    return result;
  }

  #readValue(node: Node, at: SourceLocation, depth: number): ComposeNode {
    const tag = this.#tagOf(node, at);
    const tagged = tag === undefined ? {} : { tag };
    if (isMap(node))
      return { kind: "map", at, entries: this.#readEntries(node.items as Pair<Node, Node | null>[], depth), ...tagged };
    if (isSeq(node))
      return {
        kind: "list",
        at,
        items: node.items.map((item) => this.read(item as Node | null, depth + 1)),
        ...tagged,
      };
    if (isScalar(node)) return { ...toScalarNode(node.value, node.source, at), ...tagged };
    return { kind: "scalar", at, value: null, text: "" };
  }

  #tagOf(node: Node, at: SourceLocation): MergeTag | undefined {
    const { tag } = node as { tag?: string };
    if (tag === "!reset") return "reset";
    if (tag === "!override") return "override";
    if (tag !== undefined && !/^tag:yaml\.org,2002:(str|int|float|bool|null|map|seq)$/.test(tag))
      this.#addProblem(at, `tag ${tag.replace("tag:yaml.org,2002:", "!!")} is not supported: use !reset or !override`);
    return undefined;
  }

  #readAlias(name: string, at: SourceLocation, depth: number): ComposeNode {
    const target = this.#anchors.get(name);
    if (target === undefined) return this.#addProblem(at, `there is no anchor &${name} before this alias`);
    if (this.#ancestors.has(target)) return this.#addProblem(at, `alias *${name} is inside its own anchor`);
    return this.read(target, depth + 1);
  }

  #readEntries(pairs: readonly Pair<Node, Node | null>[], depth: number): ReadonlyMap<string, MapEntry> {
    const explicitEntries = new Map<string, MapEntry>();
    const mergedEntries = new Map<string, MapEntry>();
    for (const pair of pairs) {
      const keyAt = this.#locationOf(pair.key?.range?.[0]);
      const key = isScalar(pair.key)
        ? typeof pair.key.value === "string"
          ? pair.key.value
          : (pair.key.source ?? String(pair.key.value))
        : undefined;
      this.#textChars += key?.length ?? 0;
      if (key === undefined) {
        this.#addProblem(keyAt, "a key must be a plain string");
      } else if (key === "<<") {
        for (const [name, entry] of this.#readMerge(pair.value, depth))
          if (!mergedEntries.has(name)) mergedEntries.set(name, entry);
      } else if (explicitEntries.has(key)) {
        this.#addProblem(keyAt, `key '${key}' appears twice in the same mapping`);
      } else {
        explicitEntries.set(key, { keyAt, node: this.read(pair.value, depth + 1) });
      }
      if (this.isLimitExceeded) break;
    }
    // The mapping's own keys override the keys from `<<`. In the result, the keys from `<<` come first.
    return new Map([...mergedEntries, ...explicitEntries]);
  }

  #readMerge(value: Node | null, depth: number): ReadonlyMap<string, MapEntry> {
    const problemCount = this.#problems.length;
    const node = this.read(value, depth + 1);
    if (node.kind === "map") return node.entries;
    if (node.kind === "list") {
      const entries = new Map<string, MapEntry>();
      for (const item of node.items) {
        if (item.kind === "map")
          for (const [name, entry] of item.entries) if (!entries.has(name)) entries.set(name, entry);
      }
      return entries;
    }
    // An alias without an anchor has already been reported.
    if (this.#problems.length === problemCount) this.#addProblem(node.at, "<< needs a mapping, or a list of mappings");
    return new Map();
  }

  #addProblem(at: SourceLocation, message: string): ComposeNode {
    this.#problems.push({ at, path: "", message });
    return { kind: "scalar", at, value: null, text: "" };
  }

  #stopAtLimit(at: SourceLocation, limit: string): ComposeNode {
    if (!this.isLimitExceeded)
      this.#addProblem(at, `the file grows to more than ${limit} after its aliases are resolved`);
    this.isLimitExceeded = true;
    return { kind: "scalar", at, value: null, text: "" };
  }
}

function toScalarNode(value: unknown, source: string | undefined, at: SourceLocation): ScalarNode {
  if (typeof value === "string") return { kind: "scalar", at, value, text: value };
  // Normalize False and TRUE to false and true for programs that receive them as text. Numbers keep their spelling.
  if (typeof value === "boolean") return { kind: "scalar", at, value, text: String(value) };
  if (typeof value === "number") return { kind: "scalar", at, value, text: source ?? String(value) };
  if (value === null || value === undefined) return { kind: "scalar", at, value: null, text: "" };
  // Timestamps and other types keep their source text as the value.
  return { kind: "scalar", at, value: source ?? "", text: source ?? "" };
}
