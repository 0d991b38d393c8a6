// Checks that the generated lists and tables of keys in docs/compose.md match the code.

import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { TOP_LEVEL_KEYS } from "#compose/keys/top-level.ts";
import { X_DAVIT_KEYS } from "#compose/x-davit/service.ts";
import { renderComposePage } from "../../scripts/compose-docs.ts";

const page = readFileSync(join(import.meta.dirname, "../../docs/compose.md"), "utf8");

test("the table of keys in docs/compose.md is up to date (regenerate it with bun scripts/compose-docs.ts)", () => {
  expect(page).toBe(renderComposePage(page));
});

test("every x-davit key has a note, or stands below a key that has one, so that docs/compose.md shows it", () => {
  const keys = Object.entries({ ...X_DAVIT_KEYS, ...TOP_LEVEL_KEYS }).filter(([path]) => path.includes("x-davit."));
  const isExplained = (path: string): boolean =>
    keys.some(([above, { note }]) => note !== "" && `${path}.`.startsWith(`${above}.`));
  expect(keys.map(([path]) => path).filter((path) => !isExplained(path))).toEqual([]);
});
