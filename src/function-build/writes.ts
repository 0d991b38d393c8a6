// Finds where a function's sources write to a file in the project's folder. Such a write needs a data volume, so the
// deployment reports it if there is none. A write that this search misses fails at run time, because the working
// directory is read-only. Pure.

import type { BundleMessage } from "#compose/x-davit/function-files.ts";
import { withoutCommentLines } from "./packages-rules.ts";
import { messageAt, type SourceText } from "./unsupported.ts";

/** Matches the text before the path, and captures the rest of the line. */
const WRITE =
  /(?:\b(?:(?:write|append)File(?:Sync)?|mkdir(?:Sync)?|createWriteStream|Bun\.write|JSONFile(?:Sync)?(?:Preset)?|new (?:sqlite3\.)?Database(?:Sync)?)\(|\bmulter\(\{\s*dest:|\bdestination:)\s*(?=(.*))/g;
/** Matches a string that is a relative path, and the expressions that start in the project's folder. */
const PROJECT_PATH =
  /^(?:(?:path\.)?(?:join|resolve)\(\s*|new URL\(\s*|`\$\{)?(?:__dirname|import\.meta\.dir|process\.cwd\(\)|["'`](?:\.\.?\/|[\w.-]+[/.]|[\w-]+["'`]))/;
/** Matches the folder `data` in a path, but not the event name in `stream.on("data")`. */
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
 * Whether the function may write outside its folder `data`, so that its working directory must be on the data volume
 * too. The working directory would then show up as an extra entry in `data`. To avoid that, returns false if the
 * sources use `data` and no write to another path was found.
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

/**
 * If the expression is a path in the project, returns its source text up to the end of the statement. A variable is
 * replaced with the value of its `const` declaration, at most `stepsLeft` times.
 */
function projectPathOf(expression: string, text: string, stepsLeft = 2): string | undefined {
  if (PROJECT_PATH.test(expression)) return expression.split(";")[0];
  const name = FIRST_NAME.exec(expression)?.[1];
  if (name === undefined || stepsLeft === 0) return undefined;
  const value = new RegExp(`\\bconst ${RegExp.escape(name)}\\s*=\\s*(.*)`).exec(text)?.[1];
  return value === undefined ? undefined : projectPathOf(value, text, stepsLeft - 1);
}
