// Breaks text into lines between words. A terminal would break it inside of them. A command stays on one line, even if
// it is too wide, because a shell would run the first half of a copy with a line break. Pure.

import { replaceCommands, withBareDavitCommands } from "#core/base/commands-in-text.ts";
import { withShortReferences } from "#core/model/services/image.ts";

/** A quoted text or a word, together with the spaces before it. */
const UNBROKEN = /\s*(?:\(?'[^']+'(?!\w)\S*|\S+)/g;

/**
 * Returns the text as it is printed: each line that is too wide is wrapped, and its rest is indented. A pipe has no
 * `columns`, and gets whole lines.
 */
export function wrapLines(text: string, columns: number | undefined): string {
  if (columns === undefined) return withBareDavitCommands(text);
  const wrap = (line: string): readonly string[] =>
    printedWidth(line) <= columns ? [line] : breakLine(line, columns, `${/^ */.exec(line)?.[0]}  `);
  return withBareDavitCommands(withShortReferences(text).split("\n").flatMap(wrap).join("\n"));
}

/** Returns the text as one paragraph whose lines all begin with `indent`. Its commands keep their backticks. */
export function wrapWords(text: string, columns: number, indent: string): readonly string[] {
  return breakLine(indent + withShortReferences(text).trim().replaceAll(/\s+/g, " "), columns, indent);
}

export function printedWidth(text: string): number {
  return Bun.stringWidth(withBareDavitCommands(text));
}

function breakLine(line: string, columns: number, indent: string): readonly string[] {
  const withCommandsAsWords = replaceCommands(line.trimEnd(), (command) => "x".repeat(command.length + 2));
  const lines: string[] = [];
  for (const { 0: word, index } of withCommandsAsWords.matchAll(UNBROKEN)) {
    const part = line.slice(index, index + word.length);
    const last = lines.pop();
    if (last === undefined) lines.push(part);
    else if (printedWidth(last + part) <= columns) lines.push(last + part);
    else lines.push(last, indent + part.trimStart());
  }
  return lines;
}
