// Formats tables. Each column is as wide as its widest cell, with two spaces between columns. Pure.

import { toSingleLine } from "./sanitize.ts";

/** Renders the heading and the rows, without trailing spaces. */
export function renderTable(heading: readonly string[], rows: readonly (readonly string[])[]): string {
  const allRows = [heading, ...rows.map((row) => row.map(toSingleLine))];
  const widths = heading.map((_, column) => Math.max(...allRows.map((row) => Bun.stringWidth(row[column] ?? ""))));
  return allRows.map((row) => renderRow(row, widths)).join("\n");
}

function renderRow(row: readonly string[], widths: readonly number[]): string {
  return row
    .map((cell, column) => cell + " ".repeat(Math.max(0, (widths[column] ?? 0) - Bun.stringWidth(cell))))
    .join("  ")
    .trimEnd();
}

/**
 * Truncates a text to a number of columns, with an ellipsis. Closes open colour codes, and replaces line breaks with
 * spaces.
 */
export function truncate(text: string, columns: number): string {
  const line = toSingleLine(text);
  return Bun.stringWidth(line) <= columns ? line : Bun.sliceAnsi(line, 0, Math.max(1, columns), "…");
}
