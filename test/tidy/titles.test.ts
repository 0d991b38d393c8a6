// Checks the titles of tests, and that each fault in test/faults.md has a test.

import { readFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { ROOT, sources } from "./sources.ts";
import { faultRows, faultTableFaults, titleFault, titlesIn } from "./titles.ts";

describe("test titles and the fault table", () => {
  const titles = sources((path) => path.endsWith(".test.ts")).flatMap(titlesIn);

  test("every test title is a sentence about behaviour", () => {
    const faults = titles.flatMap(({ path, title }) => {
      const fault = titleFault(title);
      return fault === undefined ? [] : [`${path}: "${title}": ${fault}`];
    });
    expect(faults).toEqual([]);
  });

  test("every fault in test/faults.md has a test that runs", () => {
    const rows = faultRows(readFileSync(join(ROOT, "test", "faults.md"), "utf8"));
    expect(rows.length).toBeGreaterThan(30);
    expect(faultTableFaults(rows, titles)).toEqual([]);
  });

  test("a row in test/faults.md is reported if its test is missing or skipped", () => {
    const rows = [
      { fault: "fire", titles: ["no such test"] },
      { fault: "water", titles: ["a skipped one"] },
    ];
    const planted = titlesIn({ path: "a.test.ts", text: 'test.skip("a skipped one", () => 1);' });
    expect(faultTableFaults(rows, planted)).toHaveLength(2);
  });
});
