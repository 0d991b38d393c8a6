// Decides how a table fits a terminal. Empty columns are left out. If it is still too wide, messages move below their
// rows, then dispensable columns are left out, and then further columns move below. No cell is cut. Pure.

import { printedWidth } from "../base/wrap.ts";

export type Column = { readonly name: string; readonly cells: readonly string[] };
type Layout = { readonly inRow: readonly Column[]; readonly notes: readonly Column[] };

/** These hold sentences, which need no label below a row. */
const MESSAGE_COLUMNS: ReadonlySet<string> = new Set([
  "MESSAGE",
  "REASON",
  "ERROR",
  "PROBLEM",
  "WAITING",
  "WHAT",
  "WHY",
]);
/** People scan these from top to bottom, so they move last. */
const KEY_COLUMNS: ReadonlySet<string> = new Set(["STATE", "HEALTHY", "NODE"]);
const GAP = 2;

export function fitColumns(columns: readonly Column[], width: number, dispensable: readonly string[]): Layout {
  const used = columns.filter(({ cells }, index) => index === 0 || cells.some(isFilled));
  const title = used.find(({ name }) => name === "NAME") ?? used[0];
  const rankOf = ({ name }: Column): number => {
    if (MESSAGE_COLUMNS.has(name)) return dispensable.length + 1;
    if (dispensable.includes(name)) return dispensable.length - dispensable.indexOf(name);
    return KEY_COLUMNS.has(name) ? -1 : 0;
  };
  const candidates = used
    .filter((column) => column !== title)
    .toSorted((a, b) => rankOf(a) - rankOf(b) || widthPerCell(a) - widthPerCell(b));
  const inRow = new Set([title]);
  let free = width - (title === undefined ? 0 : widthOf(title));
  for (const column of candidates) {
    const needed = GAP + widthOf(column);
    if (needed > free) continue;
    inRow.add(column);
    free -= needed;
  }
  return {
    inRow: used.filter((column) => inRow.has(column)),
    notes: used.filter((column) => !inRow.has(column) && !dispensable.includes(column.name)).map(asNotes),
  };
}

export function widthOf({ name, cells }: Column): number {
  return Math.max(...[name, ...cells].map((cell) => printedWidth(cell)));
}

/** The room that moving a column gains, for each line that it adds. */
function widthPerCell(column: Column): number {
  return widthOf(column) / column.cells.filter(isFilled).length;
}

function isFilled(cell: string): boolean {
  return cell !== "" && cell !== "-";
}

function asNotes({ name, cells }: Column): Column {
  const label = MESSAGE_COLUMNS.has(name) ? "" : `${name.toLowerCase()}: `;
  return { name, cells: cells.map((cell) => (isFilled(cell) ? label + cell : "")) };
}
