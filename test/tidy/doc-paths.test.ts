// Checks that the paths which the documentation names exist.

import { describe, expect, test } from "vitest";
import { isDocument, missingPaths } from "./doc-paths.ts";
import { sources } from "./sources.ts";

describe("paths in the documentation", () => {
  test("every repository path that the documentation names exists", () => {
    const documents = sources(isDocument);
    expect(documents.length).toBeGreaterThan(20);
    expect(documents.flatMap(missingPaths)).toEqual([]);
  });

  test.each([
    ["See `src/core/gone.ts`.", "src/core/gone.ts"],
    ["It is in workers/gone.", "workers/gone"],
    ["[a link](../scripts/gone.ts)", "scripts/gone.ts"],
    ["`src/gone/<noun>.ts`", "src/gone"],
  ])("the documentation check reports a repository path that does not exist: %s", (text, missing) => {
    expect(missingPaths({ path: "docs/planted.md", text })).toEqual([`docs/planted.md: ${missing}`]);
  });

  test("the documentation check ignores placeholder paths and paths outside the repository", () => {
    const text = "`src/cli/<noun>.ts`, test/released/VERSION, /usr/src/app and ./src/index.ts";
    expect(missingPaths({ path: "docs/planted.md", text })).toEqual([]);
  });
});
