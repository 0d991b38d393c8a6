// Tests that a walk of a volume stays inside it while a program changes its folders.

import { mkdirSync, mkdtempSync, renameSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { walk } from "../../../workers/agent/volumes/backup/walk.ts";

test.each([
  ["a", ["a"]],
  ["a/b", ["a", "a/b", "a/b/own"]],
])("a folder that becomes a link after %s was listed does not lead outside", async (moment, expected) => {
  const root = mkdtempSync(join(tmpdir(), "davit-walk-"));
  onTestFinished(() => rmSync(root, { recursive: true }));
  for (const file of ["volume/a/b/own", "outside/b/foreign"]) {
    mkdirSync(join(root, file, ".."), { recursive: true });
    writeFileSync(join(root, file), "");
  }
  const paths = [];
  for await (const { path } of walk(join(root, "volume"))) {
    paths.push(path);
    if (path !== moment) continue;
    renameSync(join(root, "volume/a"), join(root, "moved"));
    symlinkSync(join(root, "outside"), join(root, "volume/a"));
  }
  expect(paths).toEqual(expected);
});
