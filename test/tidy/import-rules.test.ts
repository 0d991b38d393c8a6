// Checks the import rules, each also with a planted violation.

import { describe, expect, test } from "vitest";
import { importCycles } from "./cycles.ts";
import { IMPORT_RULES, violations } from "./import-rules.ts";
import { isCode, sources } from "./sources.ts";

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
