// Checks that the generated table of keys in docs/compose.md matches the code.

import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { renderComposePage } from "../../scripts/compose-docs.ts";

test("the table of keys in docs/compose.md is up to date (regenerate it with bun scripts/compose-docs.ts)", () => {
  const page = readFileSync(join(import.meta.dirname, "../../docs/compose.md"), "utf8");
  expect(page).toBe(renderComposePage(page));
});
