// Finds where a function's sources write to a file of their project. Without a data volume that cannot work, and the
// deployment says so. The runtime catches what this misses, because its working directory is read-only. Pure.

import type { BundleMessage } from "../../compose/x-davit/function.ts";
import { withoutCommentLines } from "./packages-rules.ts";
import { messageAt, type SourceText } from "./unsupported.ts";

/** Matches the text before the path, and captures the rest of the line. */
const WRITE =
  /(?:\b(?:(?:write|append)File(?:Sync)?|mkdir(?:Sync)?|createWriteStream|Bun\.write|JSONFile(?:Sync)?(?:Preset)?|new (?:sqlite3\.)?Database(?:Sync)?)\(|\bmulter\(\{\s*dest:|\bdestination:)\s*(?=(.*))/g;
/** Matches a string that is a relative path, and the expressions that start in the project's folder. */
const PROJECT_PATH =
  /^(?:(?:path\.)?(?:join|resolve)\(\s*|new URL\(\s*|`\$\{)?(?:__dirname|import\.meta\.dir|process\.cwd\(\)|["'`](?:\.\.?\/|[\w.-]+[/.]|[\w-]+["'`]))/;
/** Matches the folder `data` in a path, but not the event of streams. */
const NAMES_DATA = /\bDATA_DIR\b|(?<!\bon(?:ce)?\()(?:["'`](?:\.*\/)*|\}\/)data["'`/]/;
const FIRST_NAME = /^(?:(?:path\.)?(?:join|resolve)\(\s*|`\$\{)?([\w$]+)\s*[,)}+]/;

export function findProjectWrites(source: SourceText): readonly BundleMessage[] {
  const message =
    "the function writes to a file of its folder, which does not outlast its task. Add --data (x-davit.function.data) to keep such files, or write temporary ones to /tmp";
  return projectWritesOf(source.text)
    .slice(0, 1)
    .map(({ code }) => messageAt(source, code, message));
}

/**
 * Whether the working directory must be on the data volume. It would be one more entry in the folder `data`, so a
 * program that uses that folder, and is not seen to write elsewhere, does without.
 */
export function writesOutsideData(sources: readonly SourceText[]): boolean {
  const texts = sources.map(({ text }) => withoutCommentLines(text));
  return (
    !texts.some((text) => NAMES_DATA.test(text)) ||
    texts.flatMap(projectWritesOf).some(({ path }) => !NAMES_DATA.test(path))
  );
}

function projectWritesOf(source: string): readonly { readonly code: string; readonly path: string }[] {
  const text = withoutCommentLines(source);
  return [...text.matchAll(WRITE)].flatMap(([start, rest = ""]) => {
    const isWrite = !/read_?only/i.test(rest) && (!start.startsWith("destination") || text.includes("diskStorage"));
    const path = isWrite ? projectPathOf(rest, text) : undefined;
    return path === undefined ? [] : [{ code: `${start}${rest}`, path }];
  });
}

/** Follows a name to its constant, and that one to the next. Returns the code of the path, with what follows it. */
function projectPathOf(expression: string, text: string, stepsLeft = 2): string | undefined {
  if (PROJECT_PATH.test(expression)) return expression.split(";")[0];
  const name = FIRST_NAME.exec(expression)?.[1];
  if (name === undefined || stepsLeft === 0) return undefined;
  const value = new RegExp(`\\bconst ${RegExp.escape(name)}\\s*=\\s*(.*)`).exec(text)?.[1];
  return value === undefined ? undefined : projectPathOf(value, text, stepsLeft - 1);
}
