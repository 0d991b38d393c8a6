// Tests folders that are uploaded with a stack: reading them from the user's disk and writing them to the node's. Both
// use the real file system.

import {
  chmodSync,
  lstatSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join, posix } from "node:path";
import { array, assert as check, constantFrom, nat, property, record } from "fast-check";
import { afterEach, beforeEach, expect, test } from "vitest";
import { readFolder } from "#compose-disk/read-folder.ts";
import { DavitError } from "#core/base/errors.ts";
import { decodeFolder, encodeFolder, type FolderEntry } from "#core/model/volumes/folder-contents.ts";
import { writeFolder } from "#workers/agent/os/write-folder.ts";

let here: string;
let there: string;
beforeEach(() => {
  const directory = mkdtempSync(join(tmpdir(), "davit-folder-"));
  here = join(directory, "here");
  there = join(directory, "there");
  for (const path of [here, there]) mkdirSync(path);
});
afterEach(() => rmSync(join(here, ".."), { recursive: true, force: true }));

function entries(): readonly FolderEntry[] {
  const found = readFolder(here);
  if (found.kind !== "ok") throw new Error(`${found.kind}: ${found.reason}`);
  return found.entries;
}

test("an uploaded folder is written with its contents, permissions and symlinks, and writing it again changes nothing", async () => {
  chmodSync(here, 0o751);
  mkdirSync(join(here, "bin", "empty"), { recursive: true });
  writeFileSync(join(here, "bin", "start.sh"), "#!/bin/sh\n");
  chmodSync(join(here, "bin", "start.sh"), 0o750);
  writeFileSync(join(here, "ä b\n.bin"), Uint8Array.from([0, 255, 10]));
  symlinkSync("bin/start.sh", join(here, "start"));
  symlinkSync("loop", join(here, "loop"));
  symlinkSync("/etc/passwd", join(here, "outside"));
  const sent = decodeFolder(encodeFolder(entries()));
  await writeFolder(there, sent);
  const before = readdirSync(there).map((name) => lstatSync(join(there, name)).ino);
  await writeFolder(there, sent);
  expect(readdirSync(there).map((name) => lstatSync(join(there, name)).ino)).toEqual(before);
  expect(lstatSync(there).mode & 0o777).toBe(0o751);
  expect(readdirSync(there).sort()).toEqual(["bin", "loop", "outside", "start", "ä b\n.bin"].sort());
  expect(lstatSync(join(there, "bin", "start.sh")).mode & 0o777).toBe(0o750);
  expect([...readFileSync(join(there, "ä b\n.bin"))]).toEqual([0, 255, 10]);
  expect(["start", "loop", "outside"].map((name) => readlinkSync(join(there, name)))).toEqual([
    "bin/start.sh",
    "loop",
    "/etc/passwd",
  ]);
});

test("writing a folder replaces the leftovers of an interrupted attempt and never follows a symlink", async () => {
  writeFileSync(join(here, "a"), "new");
  const elsewhere = join(here, "..", "elsewhere");
  writeFileSync(elsewhere, "untouched");
  for (const name of ["a", "a.davit-new"]) symlinkSync(elsewhere, join(there, name));
  await writeFolder(there, entries());
  expect(readdirSync(there)).toEqual(["a"]);
  expect([join(there, "a"), elsewhere].map((path) => readFileSync(path, "utf8"))).toEqual(["new", "untouched"]);
});

test("reading a local folder for upload skips .git, and a folder with only a .gitkeep counts as empty", () => {
  mkdirSync(join(here, ".git"));
  writeFileSync(join(here, ".git", "HEAD"), "");
  writeFileSync(join(here, ".gitkeep"), "");
  expect(readFolder(here)).toEqual({ kind: "ok", entries: [], skippedPaths: [".git"] });
});

test("a local folder counts as small enough to upload if it has at most 200 files and 1 MiB", () => {
  for (let at = 0; at < 200; at++) writeFileSync(join(here, `${at}`), "");
  expect(entries()).toHaveLength(201);
  writeFileSync(join(here, "0"), new Uint8Array(1_048_576));
  expect(entries()).toHaveLength(201);
  writeFileSync(join(here, "1"), "x");
  expect(readFolder(here)).toMatchObject({ kind: "tooLarge", reason: "more than 1 MiB" });
  writeFileSync(join(here, "0"), "");
  writeFileSync(join(here, "more"), "");
  expect(readFolder(here)).toMatchObject({ kind: "tooLarge", reason: "more than 200 files" });
});

test.each([
  ["a path out of it", [{ kind: "file", path: "../a", mode: 0, data: "" }]],
  ["a file in place of the folder itself", [{ kind: "file", path: ".", mode: 0, data: "" }]],
  ["an absolute path", [{ kind: "file", path: "/a", mode: 0, data: "" }]],
  [
    "a file below a link",
    [
      { kind: "link", path: "a", to: "/etc" },
      { kind: "file", path: "a/b", mode: 0, data: "" },
    ],
  ],
  [
    "a path twice",
    [
      { kind: "link", path: "a", to: "b" },
      { kind: "directory", path: "a", mode: 0 },
    ],
  ],
  ["permissions that no file has", [{ kind: "file", path: "a", mode: 0o4755, data: "" }]],
  ["no list", {}],
])("decoding a folder fails when the data has %s", (_, value) => {
  expect(() => decodeFolder(new TextEncoder().encode(JSON.stringify(value)))).toThrow("read a folder's files");
});

test("whatever paths an uploaded folder contains, they are either refused or written inside the target folder", async () => {
  const path = constantFrom("a", "b", "c", "a/b", "a/c", "a/b/c", ".", "..", "a/../b", "/a");
  const owned = { path, mode: nat(0o1000), data: constantFrom("", "YQ==") };
  const entry = record({ kind: constantFrom("file", "directory", "directory", "link"), to: path, ...owned });
  await check(
    property(array(entry, { maxLength: 4 }), (value) => {
      let found: readonly FolderEntry[];
      try {
        found = decodeFolder(new TextEncoder().encode(JSON.stringify(value)));
      } catch (error) {
        expect(error).toBeInstanceOf(DavitError);
        return;
      }
      expect(decodeFolder(encodeFolder(found))).toEqual(found);
      const folders = new Set([".", ...found.flatMap((one) => (one.kind === "directory" ? one.path : []))]);
      for (const one of found) {
        expect(posix.normalize(one.path)).toBe(one.path);
        expect(folders).toContain(posix.dirname(one.path));
      }
    }),
    { numRuns: 1_000 },
  );
});

test("the limit on the entries of a folder counts files and folders together", () => {
  for (let index = 0; index < 900; index++) mkdirSync(join(here, `folder-${index}`));
  for (let index = 0; index < 150; index++) writeFileSync(join(here, `file-${index}`), "");
  expect(readFolder(here)).toMatchObject({ kind: "tooLarge", reason: "more than 1000 files and folders" });
});
