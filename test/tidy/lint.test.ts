// Checks that oxlint's configuration reports planted violations.

import { spawnSync } from "node:child_process";
import {
  closeSync,
  cpSync,
  mkdirSync,
  mkdtempSync,
  openSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { ROOT } from "./sources.ts";

const HEADER = "// A planted file.\n";

/** Violations planted for oxlint, each with its file and the rule that must report it. */
const PLANTED: readonly (readonly [what: string, path: string, text: string, rule: string])[] = [
  ["a clock in core", "src/core/b.ts", "export const b = (): number => Date.now();\n", "eslint(no-restricted-globals)"],
  [
    "a floating promise",
    "src/api/c.ts",
    "async function c(): Promise<void> {}\nexport function d(): void {\n  c();\n}\n",
    "typescript(no-floating-promises)",
  ],
  [
    "a switch that misses a member",
    "src/api/d.ts",
    'export function d(x: "a" | "b"): void {\n  switch (x) {\n    case "a":\n      return;\n  }\n}\n',
    "typescript(switch-exhaustiveness-check)",
  ],
  ["any", "src/api/e.ts", "export const e: any = 1;\n", "typescript(no-explicit-any)"],
  [
    "a non-null assertion",
    "src/api/f.ts",
    "export const f = (x: string | undefined): string => x!;\n",
    "typescript(no-non-null-assertion)",
  ],
  ["a default export", "src/api/g.ts", "export default 1;\n", "import(no-default-export)"],
  [
    "a function of 61 lines",
    "src/api/h.ts",
    `export function h(): number {\n  let sum = 0;\n${"  sum += 1;\n".repeat(60)}  return sum;\n}\n`,
    "eslint(max-lines-per-function)",
  ],
];

describe("oxlint", () => {
  const folder = mkdtempSync(join(tmpdir(), "davit-tidy-"));
  /**
   * "path rule" for each finding in the planted files. One oxlint run covers them all, because its startup takes longer
   * than the linting.
   */
  let found: readonly string[] = [];

  beforeAll(() => {
    found = lint(Object.fromEntries(PLANTED.map(([, path, text]) => [path, text])));
  });
  afterAll(() => rmSync(folder, { recursive: true, force: true }));

  /** Lints the planted files with the project's configuration. */
  function lint(planted: Readonly<Record<string, string>>): readonly string[] {
    for (const file of [".oxlintrc.json", "tsconfig.json", "package.json"])
      cpSync(join(ROOT, file), join(folder, file));
    symlinkSync(join(ROOT, "node_modules"), join(folder, "node_modules"));
    for (const [path, text] of Object.entries(planted)) {
      mkdirSync(dirname(join(folder, path)), { recursive: true });
      writeFileSync(join(folder, path), HEADER + text);
    }
    const argv = ["--format", "json", ...Object.keys(planted)];
    // Writes to a file, because oxlint may exit before a busy reader has drained a pipe.
    const output = openSync(join(folder, "report.json"), "w");
    spawnSync(join(ROOT, "node_modules", ".bin", "oxlint"), argv, {
      cwd: folder,
      stdio: ["ignore", output, "inherit"],
    });
    closeSync(output);
    const report = JSON.parse(readFileSync(join(folder, "report.json"), "utf8")) as {
      readonly diagnostics: readonly { readonly code?: string; readonly filename: string }[];
    };
    return report.diagnostics.map(({ code: rule = "", filename }) => `${filename} ${rule}`);
  }

  test.each(PLANTED)("oxlint reports a deliberate rule violation: %s", (_, path, _text, rule) => {
    expect(found).toContain(`${path} ${rule}`);
  });
});
