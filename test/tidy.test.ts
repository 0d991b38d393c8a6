// Checks the repository's conventions: import rules, style, test titles, the fault table, paths in documents and
// dependencies. Each rule is tested with a planted violation, which the checks in test/tidy or oxlint must catch.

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
import { importCycles } from "./tidy/cycles.ts";
import { isDocument, missingPaths } from "./tidy/doc-paths.ts";
import { IMPORT_RULES, violations } from "./tidy/import-rules.ts";
import { ownSentenceMatches } from "./tidy/own-sentences.ts";
import { isCode, ROOT, sources } from "./tidy/sources.ts";
import { styleFaults } from "./tidy/style.ts";
import { faultRows, faultTableFaults, titleFault, titlesIn } from "./tidy/titles.ts";

const HEADER = "// A planted file.\n";
const code = sources(isCode);

/** Returns the path of a planted file in a module. */
function plantedIn(module: string): string {
  if (module === "main") return "src/main.ts";
  return module.startsWith("workers/") ? `${module}/planted.ts` : `src/${module}/planted.ts`;
}
function importOf(from: string, module: string): string {
  const up = "../".repeat(from.split("/").length - 1);
  const target = plantedIn(module).replace("planted", module === "auth" ? "signer" : "open");
  return `import { value } from "${up}${target}";\nexport const used = value;\n`;
}

const modules = Object.keys(IMPORT_RULES);
const forbidden = modules
  .filter((module) => module !== "main")
  .flatMap((module) =>
    modules
      .filter((other) => other !== module && !(IMPORT_RULES[module] ?? []).includes(other))
      .map((other) => [module, other] as const),
  );

describe("import rules", () => {
  test("every import in the repository follows the import rules", () => {
    expect(code.flatMap(violations)).toEqual([]);
  });

  test.each(forbidden)("a forbidden import from %s to %s is reported", (module, other) => {
    const path = plantedIn(module);
    expect(violations({ path, text: HEADER + importOf(path, other) })).toEqual([
      expect.not.stringContaining("write #"),
    ]);
  });

  test.each([
    ["facts", "commands", 1],
    ["place", "confinement", 1],
    ["plan/rollout", "commands/volumes", 1],
    ["routes", "assignments", 1],
    ["commands", "unlisted", 1],
    ["unlisted", "facts", 1],
    ["commands", "facts", 0],
    ["commands/stacks", "commands", 0],
  ])("a folder of the core may import only itself and lower layers: %s imports %s", (from, to, count) => {
    const path = plantedIn(`core/${from}`);
    expect(violations({ path, text: HEADER + importOf(path, `core/${to}`) })).toHaveLength(count);
  });

  test("no source files import each other in a cycle", () => {
    expect(importCycles(code)).toEqual([]);
  });

  test.each([
    'import { a } from "./a.ts";',
    'import type { A } from "./a.ts";',
    'export * from "../api/a.ts";',
    'const a = await import("./a.ts");',
  ])("the import check reports a cycle that is closed by %s", (text) => {
    const files = [
      { path: "src/api/a.ts", text: 'import { b } from "./b.ts";' },
      { path: "src/api/b.ts", text: 'import { c } from "./c.ts";' },
      { path: "src/api/c.ts", text },
    ];
    expect(importCycles(files)).toEqual(["src/api/a.ts -> src/api/b.ts -> src/api/c.ts -> src/api/a.ts"]);
  });

  test("the import check reports a package import in src/core", () => {
    const text = `${HEADER}import { readFileSync } from "node:fs";\nimport { z } from "zod";\n`;
    expect(violations({ path: "src/core/planted.ts", text })).toHaveLength(2);
    expect(violations({ path: "src/core/model/planted.ts", text })).toHaveLength(2);
  });

  test("the import check reports an adapter that is imported outside the entry points that wire the program together", () => {
    const system = `${HEADER}import { createSystemClock } from "#system/clock.ts";\n`;
    const store = `${HEADER}import { openStore } from "#store/open.ts";\n`;
    expect(violations({ path: "src/coordinator/planted.ts", text: system })).toHaveLength(1);
    expect(violations({ path: "src/coordinator/planted.ts", text: store })).toHaveLength(1);
    expect(violations({ path: "src/coordinator/main.ts", text: system + store })).toEqual([]);
  });

  test("the import check reports agent code that imports the token signer", () => {
    const text = `${HEADER}import { createSigner } from "#auth/signer.ts";\n`;
    expect(violations({ path: "workers/agent/planted.ts", text })).toHaveLength(1);
  });

  test("a schema import in the agent or the CLI is reported, but imports of types and plain constants are allowed", () => {
    const schema = `${HEADER}import { type TaskView, taskSchema } from "#contract/tasks.ts";\n`;
    const types = `${HEADER}import type {\n  TaskView,\n} from "#contract/tasks.ts";\nexport type * from "#contract/nodes.ts";\n`;
    const words = `${HEADER}import { TASK_STATES } from "#contract/base/constants.ts";\n`;
    expect(violations({ path: "src/cli/planted.ts", text: schema })).toHaveLength(1);
    expect(violations({ path: "workers/agent/planted.ts", text: schema })).toHaveLength(1);
    expect(violations({ path: "src/cli/planted.ts", text: types + words })).toEqual([]);
    expect(
      violations({ path: "src/contract/base/constants.ts", text: `${HEADER}import { z } from "zod";\n` }),
    ).toHaveLength(1);
  });

  test("the import check reports a module that is missing from the import rules", () => {
    expect(violations({ path: "src/helpers/planted.ts", text: HEADER })).toHaveLength(1);
  });
});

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

describe("style", () => {
  test("every file follows the repository's style rules", () => {
    expect(sources().flatMap(styleFaults)).toEqual([]);
  });

  test.each([
    ["no header", "src/api/planted.ts", "export const a = 1;\n"],
    ["a camelCase name", "src/api/plantedFile.ts", HEADER],
    ["something left to do", "src/api/planted.ts", `${HEADER}// TODO: more\n`],
    ...[
      "Doors",
      "planDoors",
      "Seat",
      "Desk",
      "Obedience",
      "Chores",
      "DoomedCopy",
      "homeOf",
      "PATIENCE_MS",
      "unseal",
      "EpochChain",
      "PairRow",
      "wayOut",
    ].map((name) => [`the retired name ${name}`, "src/api/planted.ts", `${HEADER}export const ${name} = 1;\n`]),
    ["a shell script in a template", "src/ssh/planted.ts", `${HEADER}const a = \`set -eu\nrm -f x\`;\n`],
    ["a shell script in a string", "workers/agent/planted.ts", `${HEADER}const a = "cd /\\nls 2>/dev/null";\n`],
    ["a write with flush", "src/cli/planted.ts", `${HEADER}writeFile(path, text, { flush: true });\n`],
    ["a default protocol version", "src/api/planted.ts", `${HEADER}const a = status?.protocol ?? 1;\n`],
    ["a comparison of protocol versions", "src/cli/planted.ts", `${HEADER}const a = version.protocol >= 9;\n`],
    ["a retired word for data in a message", "src/api/planted.ts", `${HEADER}const a = "n1 has an old copy";\n`],
    ["a retired word for data in the manual", "docs/planted.md", "The volume is on hold.\n"],
    ["another writer of a volume's copies", "src/api/planted.ts", `${HEADER}const a = { ...pin, copies: [] };\n`],
    ["a formula for a delay that doubles", "src/api/planted.ts", `${HEADER}const a = FIRST_MS * 2 ** failures;\n`],
    ["a delay that doubles itself", "src/api/planted.ts", `${HEADER}retryMs = Math.min(retryMs * 2, MAX_MS);\n`],
    ["a file that is replaced by hand", "src/api/planted.ts", `${HEADER}await rename(\`\${path}.new\`, path);\n`],
    ...[
      ["three optional fields written by hand", "f({ ...(a.b === undefined ? {} : { c: a.b }) });\n".repeat(3)],
      ["two orders written by hand", "list.sort((a, b) => (a.id < b.id ? -1 : 1));\n".repeat(2)],
      ["a search for a volume's name", "[...state.volume.values()].find((one) => one.name === name);\n"],
      ["another way to read the cluster record", "const [cluster] = state.cluster.values();\n"],
    ].map(([what = "", text = ""]) => [what, "src/api/planted.ts", HEADER + text]),
    ["an enum", "src/api/planted.ts", `${HEADER}export enum Kind {}\n`],
    ["any in a signature", "src/api/planted.ts", `${HEADER}export function f(x: any): void {}\n`],
    ["a default export", "src/api/planted.ts", `${HEADER}export default 1;\n`],
    ["an import without its ending", "src/api/planted.ts", `${HEADER}import { a } from "./a";\n`],
    ["a clock in core", "src/core/planted.ts", `${HEADER}const a = Date.now();\n`],
    ["the process in core", "src/core/planted.ts", `${HEADER}const a = process.env;\n`],
    ["a timer in a control loop", "src/coordinator/planted.ts", `${HEADER}setTimeout(() => 1, 1);\n`],
    ["chance in the agent's plan", "workers/agent/plan/planted.ts", `${HEADER}const a = Math.random();\n`],
    ["a skipped test", "test/api/planted.test.ts", `${HEADER}test.skip("a b c", () => 1);\n`],
    ["a path of a workplace", "docs/planted.md", "see /workspace/davit/readme\n"],
  ])("the style check reports %s", (_, path, text) => {
    expect(styleFaults({ path, text })).not.toEqual([]);
  });
});

describe("davit's own sentences", () => {
  const writer = { path: "src/api/a.ts", text: 'export const GONE = "the data is gone";' };
  const matchesIn = (text: string): readonly string[] => ownSentenceMatches([writer, { path: "src/api/b.ts", text }]);

  test("no code decides by the wording of one of davit's own messages", () => {
    expect(ownSentenceMatches(code.filter(({ path }) => /^(src|workers)\//.test(path)))).toEqual([]);
  });

  test.each([
    'message.includes("data is gone")',
    "reason.startsWith(GONE)",
    'error.message === "the data is gone"',
    "const isGone = /^the data is gone$/.test(text);",
  ])("the sentence check reports a match of a message that davit writes: %s", (text) => {
    expect(matchesIn(text)).toHaveLength(1);
  });

  test("the sentence check allows a match of another program's message", () => {
    expect(matchesIn('stderr.includes("repository is locked")')).toEqual([]);
  });
});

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
