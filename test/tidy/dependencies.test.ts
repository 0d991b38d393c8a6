// Checks that dependencies are pinned and explained.

import { readFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { ROOT } from "./sources.ts";

describe("the repository", () => {
  test("the lockfile contains no download URLs", () => {
    expect(readFileSync(join(ROOT, "package-lock.json"), "utf8")).not.toMatch(/"resolved"|https?:\/\/[^"]*\.tgz/);
  });

  test("every dependency is pinned to an exact version and explained in docs/dependencies.md", () => {
    const manifest = JSON.parse(readFileSync(join(ROOT, "package.json"), "utf8")) as {
      readonly devDependencies: Readonly<Record<string, string>>;
    };
    // Runtime dependencies would be installed with the npm package, which needs none, and would break its global
    // installation from a git URL.
    expect(manifest).not.toHaveProperty("dependencies");
    const reasons = readFileSync(join(ROOT, "docs", "dependencies.md"), "utf8");
    for (const [name, version] of Object.entries(manifest.devDependencies)) {
      expect(version, name).toMatch(/^\d+\.\d+\.\d+$/);
      expect(reasons, name).toContain(`\`${name}\``);
    }
  });
});
