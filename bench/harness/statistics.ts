// Computes medians and percentiles, and renders the table of benchmark results. Does no I/O.

export type Row = {
  readonly what: string;
  /** The measured value with its unit. */
  readonly davit: string;
  /** The baseline that the value is compared with, if any. */
  readonly floor?: string;
  readonly target: string;
  readonly holds: boolean;
};

export function median(values: readonly number[]): number {
  return percentile(values, 50);
}

/** Returns the value that `percent` of the values do not exceed, or NaN for an empty list. */
export function percentile(values: readonly number[], percent: number): number {
  const sorted = [...values].sort((a, b) => a - b);
  if (percent === 50 && sorted.length % 2 === 0 && sorted.length > 0) {
    const upper = sorted.length / 2;
    return ((sorted[upper - 1] ?? Number.NaN) + (sorted[upper] ?? Number.NaN)) / 2;
  }
  return sorted[Math.max(0, Math.ceil((percent / 100) * sorted.length) - 1)] ?? Number.NaN;
}

export function seconds(milliseconds: number): string {
  return `${(milliseconds / 1000).toFixed(2)} s`;
}

/** Formats milliseconds as their median and range, in seconds. */
export function formatWithRange(times: readonly number[]): string {
  const [min, max] = [Math.min(...times), Math.max(...times)].map((ms) => (ms / 1000).toFixed(2));
  return `${seconds(median(times))} [${min}–${max}]`;
}

/** Formats samples as their median with its unit, and their range. */
export function formatSamples(samples: readonly number[], unit: string): string {
  return `${median(samples).toFixed(0)}${unit} [${Math.min(...samples).toFixed(0)}–${Math.max(...samples).toFixed(0)}]`;
}

/** Renders a Markdown table that is also aligned for a terminal. */
export function renderTable(rows: readonly Row[]): string {
  const cells = [
    ["what", "davit", "beside", "target", ""],
    ...rows.map((row) => [row.what, row.davit, row.floor ?? "", row.target, row.holds ? "holds" : "MISSED"]),
  ];
  const widths = cells[0]?.map((_, at) => Math.max(...cells.map((line) => line[at]?.length ?? 0))) ?? [];
  const lines = cells.map((line) => `| ${line.map((cell, at) => cell.padEnd(widths[at] ?? 0)).join(" | ")} |`);
  const rule = `| ${widths.map((width) => "-".repeat(width)).join(" | ")} |`;
  return [lines[0], rule, ...lines.slice(1)].join("\n");
}
