// Checks that docs/performance.md shows the stored results of the benchmarks.
// After a run of them, update the page and its plot: npx bun --bun run vitest run test/manual -u

import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { ROOT } from "#test/tidy/sources.ts";
import { BENCHMARKS } from "../../bench/benchmarks.ts";
import { renderPage, SECTIONS } from "../../bench/page.ts";
import { readResults } from "../../bench/results.ts";

const PATH = join(ROOT, "docs/performance.md");
const page = readFileSync(PATH, "utf8");
const row = { what: "start", davit: "2 s", target: "≤ 1 s", holds: false };
const result = { commit: "aaaa", machine: "a machine", runs: 3, rows: [row] };

test("docs/performance.md shows the stored results of the benchmarks", async () => {
  await expect(renderPage(page, readResults())).toMatchFileSnapshot(PATH);
});

test("the page of figures has a place for every benchmark", () => {
  expect(SECTIONS.flatMap(({ benchmarks }) => benchmarks).toSorted()).toEqual(Object.keys(BENCHMARKS).toSorted());
});

test("the page of figures counts the missed goals, and names the benchmarks that have no result", () => {
  const text = renderPage(page, new Map([["takeover", result]]));
  expect(text).toContain("Measured at commit aaaa, on a machine.");
  expect(text).toContain("npm run bench -- takeover --runs 3\n");
  expect(text).toContain("| start | 2 s | |\n\nNot measured: `standby`.");
  expect(text).toContain("misses 1 of the 1 goals");
});

test("if results are from different commits, the page of figures says which are from which", () => {
  const text = renderPage(page, new Map(Object.entries({ swarm: result, api: { ...result, commit: "bbbb" } })));
  expect(text).toContain("| commit aaaa, on a machine | swarm |\n| commit bbbb, on a machine | api |");
});

test("a page of figures without its markers is refused", () => {
  expect(() => renderPage("# Performance\n", new Map())).toThrow("the page must have the lines");
});

test("of the inputs near the limits, the page of figures shows the number, and each one that misses its target", () => {
  const text = renderPage(page, new Map([["limits", { ...result, rows: [{ ...row, holds: true }, row] }]]));
  expect(text).toContain("| 1 of 2 | |\n| start | 2 s | |\n\n");
});

test("the README's figures are those of the stored results", () => {
  const figure = (name: string, what: string, cell: "davit" | "floor", digits: number) => {
    const text =
      readResults()
        .get(name)
        ?.rows.find((one) => one.what.includes(what))?.[cell] ?? "";
    const options = { minimumFractionDigits: digits, maximumFractionDigits: digits };
    return Number(/[\d.]+/.exec(text)?.[0]).toLocaleString("en-US", options);
  };
  const readme = readFileSync(join(ROOT, "README.md"), "utf8");
  for (const what of ["start-first", "lost host"])
    expect(readme).toContain(
      `| ${figure("swarm", what, "davit", 1)} s | Swarm: ${figure("swarm", what, "floor", 1)} s |`,
    );
  for (const what of ["GET", "POST"])
    expect(readme).toContain(
      `${what} requests a second | ${figure("ingress", what, "davit", 0)} | Traefik: ${figure("ingress", what, "floor", 0)} |`,
    );
});
