// Lays out one line for each service or host of a waiting command: a mark, the name, a status and the time. Pure.

import { sanitize, toSingleLine } from "../base/sanitize.ts";
import { wrapWords } from "../base/wrap.ts";
import type { Colorize } from "./color.ts";

export type StatusLine = {
  readonly tone: keyof typeof MARKS;
  readonly name: string;
  readonly status: string;
  /** A reason or a note. May be empty. */
  readonly detail: string;
  readonly tookMs?: number | undefined;
};

const MARKS = { good: "✓", busy: "…", bad: "✗" } as const;
/** Fits "2 of 2 healthy on n1, n2". In a pipe, a line is printed before the widths of the later ones are known. */
const STATUS_WIDTH = 24;
const DETAIL_INDENT = "      ";

export function formatElapsed(ms: number): string {
  return `${(Math.max(0, ms) / 1_000).toFixed(1)} s`;
}

/** Returns the line for a pipe, aligned with the lines of all `names`. */
export function pipedLine(line: StatusLine, names: readonly string[]): string {
  const head = `  ${MARKS[line.tone]} ${textOf(line, Math.max(...names.map(({ length }) => length)), STATUS_WIDTH)}`;
  return line.detail === "" ? head : `${head}  ${toSingleLine(sanitize(line.detail))}`;
}

/** Returns the lines for a terminal, with details below. If rows are scarce, the finished lines are only counted. */
export function terminalLines(
  lines: readonly StatusLine[],
  { columns, rows }: { readonly columns: number; readonly rows: number },
  colorize: Colorize,
): readonly string[] {
  const nameWidth = Math.max(...lines.map(({ name }) => name.length));
  const statusWidth = Math.max(...lines.map(({ status, tookMs }) => (tookMs === undefined ? 0 : status.length)));
  const render = (line: StatusLine): readonly string[] => {
    const mark = `  ${colorize(line.tone, MARKS[line.tone])} `;
    const below = (text: string): readonly string[] => wrapWords(sanitize(text), columns - 1, DETAIL_INDENT);
    const head = [mark + textOf(line, nameWidth, statusWidth), mark + textOf(line, 0, 0)].find(
      (text) => Bun.stringWidth(text) < columns,
    );
    const heads = head === undefined ? [mark + textOf({ ...line, status: "" }, 0, 0), ...below(line.status)] : [head];
    return [...heads, ...below(line.detail)];
  };
  const all = lines.flatMap(render);
  if (all.length < rows) return all;
  const open = lines.filter(({ tone }) => tone !== "good").toSorted((a, b) => urgencyOf(b) - urgencyOf(a));
  return [`  ${lines.length - open.length} of ${lines.length} are done`, ...open.flatMap(render)];
}

function urgencyOf({ tone, detail }: StatusLine): number {
  return Number(tone === "bad") + Number(detail !== "");
}

function textOf({ name, status, tookMs }: StatusLine, nameWidth: number, statusWidth: number): string {
  const rest = tookMs === undefined ? status : `${status.padEnd(statusWidth)}  ${formatElapsed(tookMs).padStart(6)}`;
  return toSingleLine(sanitize(`${name.padEnd(nameWidth)}  ${rest}`)).trimEnd();
}
