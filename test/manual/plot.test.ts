// Draws docs/performance.svg from the stored result of the benchmark `swarm`, and checks that the file is current.
// After a change, run: npx bun --bun run vitest run test/manual -u

import { join } from "node:path";
import { expect, test } from "vitest";
import { ROOT } from "#test/tidy/sources.ts";
import { readResults } from "../../bench/results.ts";

type Seconds = { readonly median: number; readonly min: number; readonly max: number };
type Row = { readonly operation: string; readonly davit: Seconds; readonly swarm: Seconds };

const WIDTH = 800;
const BARS_LEFT = 280;
const BARS_WIDTH = 470;
const ROWS_TOP = 44;
const ROW_HEIGHT = 52;
const BAR_HEIGHT = 18;
const COLORS = { davit: "#2f7ed8", swarm: "#b4bac1" };

test("docs/performance.svg shows the stored figures of davit and Swarm", async () => {
  const rows = (readResults().get("swarm")?.rows ?? []).map(({ what, davit, floor = "" }) => ({
    operation: what,
    davit: readSeconds(davit),
    swarm: readSeconds(floor),
  }));
  expect(rows.length).toBeGreaterThan(0);
  await expect(draw(rows)).toMatchFileSnapshot(join(ROOT, "docs/performance.svg"));
});

/** Reads the first figure of a cell, such as "1.70 s [1.60–2.20]". */
function readSeconds(cell: string): Seconds {
  const [, median, min, max] = /([\d.]+) s \[([\d.]+)–([\d.]+)\]/.exec(cell) ?? expect.fail(`no figure in '${cell}'`);
  return { median: Number(median), min: Number(min), max: Number(max) };
}

function draw(rows: readonly Row[]): string {
  const longest = Math.max(...rows.flatMap(({ davit, swarm }) => [davit.max, swarm.max]));
  const xOf = (seconds: number): number => BARS_LEFT + Math.round((seconds / longest) * BARS_WIDTH);
  const bar = ({ median, min, max }: Seconds, top: number, color: string): readonly string[] => [
    `<rect x="${BARS_LEFT}" y="${top}" width="${xOf(median) - BARS_LEFT}" height="${BAR_HEIGHT}" fill="${color}"/>`,
    `<path d="M${xOf(min)} ${top + BAR_HEIGHT / 2}H${xOf(max)}" stroke="#111"/>`,
    `<text x="${xOf(max) + 6}" y="${top + 14}">${median.toFixed(1)}</text>`,
  ];
  const height = ROWS_TOP + rows.length * ROW_HEIGHT;
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" width="${WIDTH}" height="${height}" font-family="sans-serif" font-size="13">`,
    `<rect width="${WIDTH}" height="${height}" fill="#fff"/>`,
    `<rect x="${BARS_LEFT}" y="12" width="14" height="14" fill="${COLORS.davit}"/><text x="${BARS_LEFT + 20}" y="24">davit</text>`,
    `<rect x="${BARS_LEFT + 70}" y="12" width="14" height="14" fill="${COLORS.swarm}"/><text x="${BARS_LEFT + 90}" y="24">Swarm</text>`,
    `<text x="${WIDTH - 12}" y="24" text-anchor="end">seconds, median and range; less is better</text>`,
    ...rows.flatMap(({ operation, davit, swarm }, at) => {
      const top = ROWS_TOP + at * ROW_HEIGHT;
      return [
        `<text x="${BARS_LEFT - 10}" y="${top + 24}" text-anchor="end">${operation}</text>`,
        ...bar(davit, top, COLORS.davit),
        ...bar(swarm, top + BAR_HEIGHT + 2, COLORS.swarm),
      ];
    }),
    "</svg>\n",
  ].join("\n");
}
