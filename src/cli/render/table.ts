// Formats tables. Each column is as wide as its widest cell, with two spaces between columns. A pipe gets all columns,
// and one line for each row. On a terminal, the table is fitted to the width (fit-table.ts). Pure.

import { withBareDavitCommands } from "#core/base/commands-in-text.ts";
import { withShortReferences } from "#core/model/services/image.ts";
import { type CliContext, columnsOf } from "../base/context.ts";
import { toSingleLine } from "../base/sanitize.ts";
import { printedWidth, wrapWords } from "../base/wrap.ts";
import { type Column, fitColumns, widthOf } from "./fit-table.ts";

/** A text, or one text for a pipe and another for a terminal. `narrow` replaces the latter if its column does not fit. */
export type Cell = string | { readonly pipe: string; readonly terminal: string; readonly narrow?: string };

type Output = "pipe" | "terminal" | "narrow";

const NOTE_INDENT = "    ";

/** Returns the width for a table on standard output, or undefined for a pipe. */
export function tableWidth({ terminal }: Pick<CliContext, "terminal">): number | undefined {
  return columnsOf(terminal, "stdout");
}

/**
 * Renders the heading and the rows, without trailing spaces. `dispensable` names the columns that a narrow terminal does
 * without, the least useful first.
 */
export function renderTable(
  heading: readonly string[],
  rows: readonly (readonly Cell[])[],
  width?: number,
  dispensable: readonly string[] = [],
): string {
  const columnsFor = (output: Output): readonly Column[] =>
    heading.map((name, index) => ({ name, cells: rows.map((row) => textOf(row[index] ?? "", output)) }));
  if (width === undefined || rows.length === 0) return renderLines(columnsFor("pipe")).join("\n");
  const usual = fitColumns(columnsFor("terminal"), width, dispensable);
  const isTooWide = (name: string, index: number): boolean =>
    rows.some((row) => hasNarrowText(row[index] ?? "")) && !usual.inRow.some((column) => column.name === name);
  const { inRow, notes } = heading.some(isTooWide) ? fitColumns(columnsFor("narrow"), width, dispensable) : usual;
  const [first, ...lines] = renderLines(inRow);
  const notesOf = (row: number): readonly string[] =>
    notes.flatMap(({ cells }) => wrapWords(cells[row] ?? "", width, NOTE_INDENT));
  return [first, ...lines.flatMap((line, row) => [line, ...notesOf(row)])].join("\n");
}

function hasNarrowText(cell: Cell): boolean {
  return typeof cell !== "string" && cell.narrow !== undefined;
}

function textOf(cell: Cell, output: Output): string {
  const text = typeof cell === "string" ? cell : (cell[output] ?? cell.terminal);
  return toSingleLine(output === "pipe" ? text : withShortReferences(text));
}

function renderLines(columns: readonly Column[]): readonly string[] {
  const padded = columns.map((column) => {
    const width = widthOf(column);
    return [column.name, ...column.cells].map((cell) => cell + " ".repeat(width - printedWidth(cell)));
  });
  return (padded[0] ?? []).map((_, row) =>
    padded
      .map((cells) => cells[row])
      .join("  ")
      .trimEnd(),
  );
}

/** A terminal shows all of a long text, below its row. */
export function truncatedInPipe(text: string, columns: number): Cell {
  return { pipe: truncate(text, columns), terminal: text };
}

/**
 * Truncates a text to a number of columns, with an ellipsis. Closes open colour codes, and replaces line breaks with
 * spaces.
 */
export function truncate(text: string, columns: number): string {
  const line = withBareDavitCommands(toSingleLine(text));
  return Bun.stringWidth(line) <= columns ? line : Bun.sliceAnsi(line, 0, Math.max(1, columns), "…");
}
