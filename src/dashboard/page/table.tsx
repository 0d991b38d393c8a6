// The table of all lists. On a phone each row becomes a card.

import type { ComponentChildren, VNode } from "preact";
import { useFilter, useFirst } from "./parts.tsx";

const FIRST_ROWS = 50;
/** Fewer rows are read faster than filtered. */
const FILTER_FROM_ROWS = 9;

type TableProps<Row> = {
  /** What the rows are: "tasks". */
  readonly of: string;
  readonly rows: readonly Row[];
  readonly keyOf: (row: Row) => string | number;
  /** What the filter searches. Default: the key. */
  readonly textOf?: (row: Row) => string;
  readonly columns: Readonly<Record<string, (row: Row) => ComponentChildren>>;
  readonly hint?: string;
};

export function Table<Row>({ of, rows, keyOf, textOf, columns, hint }: TableProps<Row>): VNode {
  const [field, fits] = useFilter(`Filter ${of}`);
  const fitting = rows.filter((row) => fits(String((textOf ?? keyOf)(row))));
  const [shown, more] = useFirst(fitting, FIRST_ROWS);
  const cells = Object.entries(columns);
  if (rows.length === 0)
    return (
      <p class="empty">
        There are no {of}. {hint}
      </p>
    );
  return (
    <>
      {(rows.length >= FILTER_FROM_ROWS || fitting.length < rows.length) && (
        <div class="row tools">
          {field}
          <span class="dim">
            {fitting.length} of {rows.length}
          </span>
        </div>
      )}
      <table class="list" aria-label={of}>
        <thead>
          <tr>
            {cells.map(([title]) => (
              <th>{title}</th>
            ))}
          </tr>
        </thead>
        <tbody>
          {shown.map((row) => (
            <tr key={keyOf(row)}>
              {cells.map(([title, cell]) => (
                <td data-title={title}>{cell(row)}</td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
      {more}
    </>
  );
}
