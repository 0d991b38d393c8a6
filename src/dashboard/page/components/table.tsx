// Renders the filterable table that all lists use. On a phone, each row becomes a card.

import type { ComponentChildren, VNode } from "preact";
import { useFilter, useShowMore } from "./components.tsx";

const INITIAL_ROW_COUNT = 50;
/** The minimum number of rows for showing a filter. Shorter tables are faster to read than to filter. */
const MIN_ROWS_FOR_FILTER = 9;

type TableProps<Row> = {
  /** The plural noun for the rows, such as "tasks". */
  readonly pluralNoun: string;
  readonly rows: readonly Row[];
  readonly keyOf: (row: Row) => string | number;
  /** Returns the text that the filter searches (default: the row's key). */
  readonly filterTextOf?: (row: Row) => string;
  readonly columns: Readonly<Record<string, (row: Row) => ComponentChildren>>;
  /** Shown if there are no rows. */
  readonly emptyHint?: string;
  /** Set this if the table is one of many small tables on a page. */
  readonly hideFilter?: boolean;
};

export function Table<Row>({
  pluralNoun,
  rows,
  keyOf,
  filterTextOf,
  columns,
  emptyHint,
  hideFilter,
}: TableProps<Row>): VNode {
  const [filterInput, matchesFilter] = useFilter(`Filter ${pluralNoun}`);
  const matchingRows = rows.filter((row) => matchesFilter(String((filterTextOf ?? keyOf)(row))));
  const [visibleRows, showMoreButton] = useShowMore(matchingRows, INITIAL_ROW_COUNT);
  const columnEntries = Object.entries(columns);
  if (rows.length === 0)
    return (
      <p class="empty">
        There are no {pluralNoun}. {emptyHint}
      </p>
    );
  return (
    <>
      {!hideFilter && (rows.length >= MIN_ROWS_FOR_FILTER || matchingRows.length < rows.length) && (
        <div class="row tools">
          {filterInput}
          <span class="dim">
            {matchingRows.length} of {rows.length}
          </span>
        </div>
      )}
      <table class="list" aria-label={pluralNoun}>
        <thead>
          <tr>
            {columnEntries.map(([title]) => (
              <th data-title={title}>{title}</th>
            ))}
          </tr>
        </thead>
        <tbody>
          {visibleRows.map((row) => (
            <tr key={keyOf(row)}>
              {columnEntries.map(([title, cell]) => (
                <td data-title={title}>{cell(row)}</td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
      {showMoreButton}
    </>
  );
}
