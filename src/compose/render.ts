// Renders the merged Compose file as YAML for `davit stack config`. All variables are interpolated, and loading the
// output gives the same stack. `renderComposeWithOrigins` also shows where each value came from. Pure.

import { Document, type Node, Pair, Scalar, stringify, YAMLMap, YAMLSeq } from "yaml";
import {
  type ComposeNode,
  escapeDollars,
  get,
  type MapNode,
  type Origin,
  type SourceLocation,
  textNode,
  withEntry,
  withoutEntry,
  nonNull,
} from "./tree/node.ts";

const MAX_SOURCE_CHARS = 60;
/** Quotes strings that YAML 1.1 parsers would read as a date, a number or a boolean: 2024-01-01, 22:22, off. */
const YAML_1_1_COMPAT = { compat: "yaml-1.1" } as const;

/** Renders a merged file as YAML. The stack name `name` is added if the file has none. */
export function renderCompose(merged: MapNode, name: string): string {
  return renderYaml(toPlainValue(withName(merged, name)));
}

/** Like `renderCompose`, with the variables as they were written. The stack's name replaces that of the file. */
export function renderComposeTemplate(merged: MapNode, name: string): string {
  return renderYaml({ name, ...(toTemplateValue(withoutEntry(merged, "name")) as object) });
}

/** Renders plain data whose dollar signs are already as they must be. */
export function renderYaml(value: unknown): string {
  return escapeControlCharacters(stringify(value, { ...YAML_1_1_COMPAT, lineWidth: 0, aliasDuplicateObjects: false }));
}

function toTemplateValue(node: ComposeNode, key = ""): unknown {
  if (node.kind === "list") return node.items.map((item) => toTemplateValue(item));
  if (node.kind === "scalar") {
    const { origin, value, text } = node;
    return origin === undefined || value === null ? toYamlScalar(value, text) : (origin.template ?? origin.sourceText);
  }
  const entries = [...node.entries].map(([name, entry]) => [name, entry.node] as const);
  const scalars = entries.flatMap(([name, one]) => (one.kind === "scalar" ? { name, ...one } : []));
  if (scalars.length === entries.length && scalars.some(({ origin }) => origin?.needsList))
    return scalars.map(({ name, ...one }) =>
      one.origin?.needsList
        ? one.origin.sourceText
        : escapeDollars(name) + (one.value === null ? "" : `=${String(toTemplateValue(one))}`),
    );
  // Merging makes a mapping of a list, and Docker Compose accepts none without conditions.
  const empty = key === "depends_on" ? { condition: "service_started" } : null;
  return Object.fromEntries(entries.map(([name, one]) => [name, toTemplateValue(one, name) ?? empty]));
}

/** Renders plain data as a Compose file. Loading the file gives each text unchanged. */
export function renderComposeValue(value: unknown): string {
  const escape = (_key: unknown, item: unknown): unknown =>
    typeof item === "string" ? toYamlScalar(item, item) : item;
  const oneLineTexts = { lineWidth: 0, blockQuote: false, doubleQuotedAsJSON: true };
  return escapeControlCharacters(
    stringify(value, escape, { ...YAML_1_1_COMPAT, ...oneLineTexts, aliasDuplicateObjects: false }),
  );
}

/** Like `renderCompose`, with a comment after each value: "compose.yaml:4 ${TAG:-v1} (TAG from .env)". */
export function renderComposeWithOrigins(merged: MapNode, name: string): string {
  const document = new Document(undefined, YAML_1_1_COMPAT);
  document.contents = toCommentedNode(withName(merged, name)) as typeof document.contents;
  return escapeControlCharacters(document.toString({ lineWidth: 0 }));
}

/**
 * Escapes control characters, which a terminal could interpret. They only occur in double-quoted strings, where \u
 * escapes are valid.
 */
function escapeControlCharacters(yaml: string): string {
  return yaml.replaceAll(
    /[\u007f-\u009f]/g,
    (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`,
  );
}

function withName(merged: MapNode, name: string): MapNode {
  return nonNull(get(merged, "name")) === undefined ? withEntry(merged, "name", textNode(name, merged.at)) : merged;
}

function toPlainValue(node: ComposeNode): unknown {
  switch (node.kind) {
    case "scalar":
      return toYamlScalar(node.value, node.text);
    case "list":
      return node.items.map(toPlainValue);
    case "map":
      return Object.fromEntries([...node.entries].map(([key, { node: value }]) => [key, toPlainValue(value)]));
  }
}

/** Numbers such as 1.10 and 012 become strings to keep their spelling. */
function toYamlScalar(value: string | number | boolean | null, text: string): string | number | boolean | null {
  if (typeof value === "string") return escapeDollars(value);
  return value === null || String(value) === text ? value : text;
}

function toCommentedNode(node: ComposeNode): Node {
  switch (node.kind) {
    case "scalar": {
      const scalar = new Scalar(toYamlScalar(node.value, node.text));
      scalar.comment = ` ${describeOrigin(node.at, node.origin)}`;
      return scalar;
    }
    case "list": {
      const list = new YAMLSeq();
      list.items = node.items.map(toCommentedNode);
      if (list.items.length === 0) list.comment = ` ${describeOrigin(node.at)}`;
      return list;
    }
    case "map": {
      const map = new YAMLMap();
      for (const [key, entry] of node.entries) map.items.push(new Pair(new Scalar(key), toCommentedNode(entry.node)));
      if (map.items.length === 0) map.comment = ` ${describeOrigin(node.at)}`;
      return map;
    }
  }
}

function describeOrigin(at: SourceLocation, origin?: Origin): string {
  const location = `${at.file}:${at.line}`;
  if (origin === undefined) return location;
  const text = origin.sourceText.replaceAll(/\s+/g, " ");
  const truncated = text.length > MAX_SOURCE_CHARS ? `${text.slice(0, MAX_SOURCE_CHARS)}…` : text;
  const variables = Object.entries(origin.variables).map(
    ([name, from]) => `${name} ${from === "not set" ? from : `from ${from}`}`,
  );
  return `${location} ${truncated}${variables.length === 0 ? "" : ` (${variables.join(", ")})`}`;
}
