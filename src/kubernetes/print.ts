// Formats manifests as YAML. The notes (warnings about settings that were not converted exactly) become comments at
// the top. A string is quoted if it has unprintable characters, or if YAML 1.1 parsers would read it as a number, date
// or boolean. Pure.

import { Document, isScalar, type Pair, Scalar, visit } from "yaml";
import type { Manifest, Note } from "./base/manifest.ts";

/** The first line of every file that the export writes to a directory. */
export const HEADER_LINE = "# Made by davit export --kubernetes.";

/** Invisible characters that some YAML parsers treat as line breaks and others reject. */
const UNPRINTABLE = /[\u007f-\u009f\u2028\u2029\ufeff\ufffe\uffff]/g;
/** A multi-line string is printed as a block only if it does not start with whitespace. */
const STARTS_UNINDENTED = /^[^\s]/;

/** Returns one YAML document. */
export function formatManifest(manifest: Manifest): string {
  const document = new Document(manifest, { compat: "yaml-1.1", aliasDuplicateObjects: false });
  visit(document, {
    Scalar(_, node) {
      if (isScalar(node) && typeof node.value === "string" && needsQuotes(node.value)) node.type = Scalar.QUOTE_DOUBLE;
    },
    Pair: (_, pair) => addOctalComment(pair),
  });
  // Unprintable characters now occur only in double-quoted strings, where \u escapes are valid.
  return document.toString({ lineWidth: 0 }).replaceAll(UNPRINTABLE, unicodeEscape);
}

/** Adds the octal form as a comment, because permission bits are printed as a decimal number. */
function addOctalComment({ key, value }: Pair): void {
  if (isScalar(key) && key.value === "mode" && isScalar(value) && typeof value.value === "number")
    value.comment = ` ${value.value.toString(8).padStart(4, "0")}`;
}

function needsQuotes(text: string): boolean {
  return text.search(UNPRINTABLE) !== -1 || (text.includes("\n") && !STARTS_UNINDENTED.test(text));
}

function unicodeEscape(character: string): string {
  return `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`;
}

/** Returns all manifests as YAML, preceded by the notes as comments. */
export function formatManifests(manifests: readonly Manifest[], notes: readonly Note[]): string {
  const head = formatNotes(notes).map((line) => `${line}\n`);
  // Do not trim the documents: trailing blank lines can be part of the last value.
  return [...head, ...manifests.map((manifest) => `---\n${formatManifest(manifest)}`)].join("");
}

/** Formats the notes as YAML comment lines. */
export function formatNotes(notes: readonly Note[]): readonly string[] {
  if (notes.length === 0) return [HEADER_LINE, "# Everything was converted."];
  return [HEADER_LINE, "# Not converted, or converted differently:", ...notes.map((note) => `# - ${formatNote(note)}`)];
}

/** Formats a note as one line of printable characters. */
export function formatNote({ at, message, hint }: Note): string {
  return `${at}: ${message}; ${hint}`.replaceAll(/[\p{Cc}\p{Cs}\u2028\u2029\ufeff\ufffe\uffff]+/gu, " ");
}
