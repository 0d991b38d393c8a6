// Checks the order and size of the folders, and that ARCHITECTURE.md describes them. Each rule is also tested with a
// planted violation.

import { dirname, relative } from "node:path";
import { expect, test } from "vitest";
import { folderCycles } from "./cycles.ts";
import { crowdedFolders, unmirroredTestFolders } from "./folders.ts";
import { violations } from "./import-rules.ts";
import { folderIn, LAYERS, renderLayers } from "./layers.ts";
import { isCode, sources } from "./sources.ts";

const all = sources();
const code = all.filter(({ path }) => isCode(path));
const paths = all.map(({ path }) => path).filter((path) => /^(src|workers)\//.test(path) || isCode(path));
const map = all.find(({ path }) => path === "ARCHITECTURE.md")?.text ?? "";

/** Returns two files that import the target: by a relative path, and by its module's name. */
function importers(path: string, target: string) {
  return [`./${relative(dirname(path), target)}`, `#${target.replace(/^src\//, "")}`].map((specifier) => ({
    path,
    text: `import type { A } from "${specifier}";`,
  }));
}

function foldersOf(parent: string) {
  const folders = paths.filter((path) => path.startsWith(`${parent}/`)).map((path) => folderIn(parent, path));
  return [...new Set(folders)].filter((folder) => folder !== "").toSorted();
}

test.each(Object.entries(LAYERS))("every folder of %s is in exactly one layer", (module, layers) => {
  expect(layers.flat().toSorted()).toEqual(foldersOf(module));
});

test.each([
  ["workers/agent/os/a.ts", "workers/agent/tasks/b.ts"],
  ["workers/agent/http/a.ts", "workers/agent/main.ts"],
  ["src/cli/operations/deploy/a.ts", "src/cli/commands/stacks/b.ts"],
  ["src/cli/commands/nodes/a.ts", "src/cli/commands/volumes/b.ts"],
  ["src/api/views/services/a.ts", "src/api/handlers/services/b.ts"],
  ["src/coordinator/sessions/a.ts", "src/coordinator/control/b.ts"],
  ["src/api/a.ts", "src/cli/app.ts"],
])("an import that does not point downwards is reported in both spellings: %s imports %s", (path, target) => {
  const reported = [expect.stringMatching(/is not below|may not know/)];
  expect(importers(path, target).map(violations)).toEqual([reported, reported]);
});

test("another module is imported by its name, and a file's own module by a relative path", () => {
  expect(importers("src/api/a.ts", "src/core/plan/b.ts").map(violations)).toEqual([
    [expect.stringContaining("write #core/plan/b.ts")],
    [],
  ]);
  expect(importers("src/core/plan/a.ts", "src/core/model/b.ts").map(violations)).toEqual([
    [],
    [expect.stringContaining("relative path")],
  ]);
});

test("no folders import each other in a cycle, at any depth", () => {
  expect(folderCycles(code)).toEqual([]);
});

test.each([
  ["src/ssh/base/a.ts", "src/ssh/install/b.ts"],
  ["src/core/facts/nodes/a.ts", "src/core/facts/volumes/b.ts"],
  ["src/core/plan/rollout/a.ts", "src/core/plan/b.ts"],
  ["workers/agent/network/base/a.ts", "workers/agent/network/ingress/config/b.ts"],
])("a planted cycle between folders is reported in both spellings: %s imports %s", (path, target) => {
  for (const planted of importers(path, target))
    expect(folderCycles([...code, planted])).toContainEqual(expect.stringContaining(`${path} imports ${target}`));
});

test("no folder has too many files, and a planted one is reported", () => {
  const planted = Array.from({ length: 29 }, (_, index) => `src/planted/${index}.ts`);
  expect(crowdedFolders([...paths, ...planted])).toEqual(["src/planted has 29 files: divide it by subject"]);
});

test("the folders of a module's tests exist in the module, and a planted one is reported", () => {
  expect(unmirroredTestFolders([...paths, "test/agent/planted/a.test.ts"])).toEqual(["test/agent/planted"]);
});

test("ARCHITECTURE.md shows the layers that are enforced", () => {
  for (const line of renderLayers()) expect(map.replaceAll(/\s+/g, " ")).toContain(line);
});

test("ARCHITECTURE.md names every module", () => {
  const modules = ["src", "workers"].flatMap((top) => foldersOf(top).map((name) => `${top}/${name}`));
  expect(modules.filter((module) => !map.includes(`\`${module}\``))).toEqual([]);
});
