// Tests that a walk of a volume stays inside it while a program changes its folders.

import { execFileSync } from "node:child_process";
import { mkdirSync, mkdtempSync, renameSync, rmSync, statSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { walk } from "#workers/agent/volumes/base/walk.ts";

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

test("a large folder is walked in order, and a subfolder that was swapped meanwhile shows its new time", async () => {
  const root = mkdtempSync(join(tmpdir(), "davit-walk-"));
  onTestFinished(() => rmSync(root, { recursive: true }));
  const names = ["a", "b", "b/new", ...Array.from({ length: 300 }, (_, index) => `file${1_000 + index}`)];
  for (const folder of ["volume/b", "other"]) mkdirSync(join(root, folder), { recursive: true });
  for (const name of names.filter((one) => !one.startsWith("b"))) writeFileSync(join(root, "volume", name), "");
  const entries = [];
  for await (const entry of walk(join(root, "volume"))) {
    entries.push(entry);
    if (entry.path !== "a") continue;
    writeFileSync(join(root, "other/new"), "");
    renameSync(join(root, "other"), join(root, "volume/b"));
  }
  expect(entries.map(({ path }) => path)).toEqual(names);
  expect(entries[2]?.latestParentCtimeMs).toBe(statSync(join(root, "volume/b")).ctimeMs);
});

test("a path of more than 4,096 bytes ends the walk with an error", async () => {
  const root = mkdtempSync(join(tmpdir(), "davit-walk-"));
  // Only rm can delete a path that is longer than the kernel takes.
  onTestFinished(() => void execFileSync("rm", ["-r", root]));
  const nest = (): void => {
    mkdirSync(join(root, "next"));
    renameSync(join(root, "volume"), join(root, "next", "d".repeat(255)));
    renameSync(join(root, "next"), join(root, "volume"));
  };
  mkdirSync(join(root, "volume"));
  for (let depth = 0; depth < 16; depth += 1) nest();
  expect(await Array.fromAsync(walk(join(root, "volume")))).toHaveLength(16);
  nest();
  await expect(Array.fromAsync(walk(join(root, "volume")))).rejects.toThrow("a path has more than 4096 bytes");
});
