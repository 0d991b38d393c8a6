// Tests with real files how a node finds writes to the files that a deployment has sent, and how it replaces them.

import {
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { hashBytes } from "#compose-disk/read-file.ts";
import type { VolumeAssignment } from "#core/model/assignments.ts";
import { digestOfFiles, fileContent } from "#core/volumes/folder-changes.ts";
import { journalPathOf } from "#workers/agent/volumes/sent-files/journal.ts";
import { SentFilesStore } from "#workers/agent/volumes/sent-files/sent-files-store.ts";

type Files = Readonly<Record<string, string>>;

const FIRST = { index: "1", "old/page": "1", same: "1" };
const SECOND = { index: "22", "new/page": "2", same: "1" };

function write(root: string, files: Files): void {
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(join(root, path)), { recursive: true });
    writeFileSync(join(root, path), text);
  }
}

function listed(files: Files) {
  return Object.entries(files).map(([path, text]) => ({
    path,
    content: fileContent(0o644, hashBytes(Buffer.from(text))),
  }));
}

/** The volume has the first of the versions. */
function volumeWith(versions: readonly Files[], mountPoints: readonly string[] = []) {
  const path = join(mkdtempSync(join(tmpdir(), "davit-sent-")), "_data");
  write(path, versions[0] ?? {});
  const volume = { name: "conf", path, driver: "local", labels: {}, options: {} };
  const store = new SentFilesStore({ inspect: async () => volume }, { nowMs: () => 0 });
  const known = { digests: versions.map((files) => digestOfFiles(listed(files), hashBytes)), mountPoints };
  const start = (files: Files, meanwhile = () => {}) => {
    const wantedFiles = { ...known, digest: digestOfFiles(listed(files), hashBytes) };
    const assignment: VolumeAssignment = { ...volume, driverOpts: {}, external: false, mustExist: true, wantedFiles };
    return store.putInPlace([assignment], async (_, staging) => {
      write(staging, files);
      meanwhile();
    });
  };
  const read = (): Files =>
    Object.fromEntries(
      readdirSync(path, { recursive: true, encoding: "utf8" })
        .filter((name) => statSync(join(path, name)).isFile())
        .map((name) => [name, readFileSync(join(path, name), "utf8")]),
    );
  return { path, start, read, check: async () => (await store.check({ volume: "conf", known })).content };
}

test("each start leaves exactly the files of its version, also where files and folders swap places", async () => {
  const paths = fc.array(fc.constantFrom("a", "b"), { minLength: 1, maxLength: 3 }).map((names) => names.join("/"));
  const trees = fc
    .dictionary(paths, fc.constantFrom("", "1", "22"), { minKeys: 1 })
    .map((files) =>
      Object.fromEntries(
        Object.entries(files).filter(([path]) => !Object.keys(files).some((other) => other.startsWith(`${path}/`))),
      ),
    );
  const property = fc.property(fc.array(trees, { minLength: 2, maxLength: 3 }), async (versions) => {
    const { start, read, check } = volumeWith(versions);
    for (const files of versions.toReversed()) {
      await start(files);
      expect([read(), await check()]).toEqual([files, "sent"]);
    }
  });
  await fc.assert(property, { numRuns: 25 });
});

test.each<[string, (root: string) => void]>([
  ["changed a file", (root) => write(root, { same: "changed" })],
  ["added an empty file", (root) => write(root, { lock: "" })],
  ["deleted a file", (root) => rmSync(join(root, "same"))],
  ["added a link", (root) => symlinkSync("same", join(root, "link"))],
])("a volume is data once a task has %s, and gets an edit and its rollback beside that", async (_, act) => {
  const { path, start, read, check } = volumeWith([FIRST, SECOND]);
  expect(await check()).toBe("sent");
  act(path);
  const before = read();
  await start(SECOND);
  const { "old/page": _removed, ...staying } = before;
  expect([read(), await check()]).toEqual([{ ...staying, index: "22", "new/page": "2" }, "written"]);
  await start(FIRST);
  expect([read(), await check()]).toEqual([before, "written"]);
});

test("a write while the new files are unpacked keeps them out", async () => {
  const { path, start, read } = volumeWith([FIRST, SECOND]);
  await start(SECOND, () => write(path, { index: "written" }));
  expect(read()).toEqual({ ...FIRST, index: "written" });
});

test("new files that cannot be written change nothing", async () => {
  const { path, start, read } = volumeWith([FIRST, SECOND]);
  await expect(start(SECOND, () => expect.fail("disk full"))).rejects.toThrow("disk full");
  expect([read(), readdirSync(dirname(path))]).toEqual([FIRST, ["_data"]]);
});

test("running containers keep the files that they mount, their mount points and the unchanged files", async () => {
  const { path, start, read } = volumeWith([SECOND, FIRST], ["index", "stub", "new"]);
  write(path, { stub: "" });
  const inodes = () => [".", "index", "stub", "new", "same"].map((name) => statSync(join(path, name)).ino);
  const before = inodes();
  await start(FIRST);
  expect([read(), inodes()]).toEqual([{ ...FIRST, stub: "" }, before]);
});

test.each([FIRST, SECOND])("an interrupted replacement is no write, and the next start ends it: %j", async (files) => {
  const { path, start, read, check } = volumeWith([FIRST, SECOND]);
  const journal = {
    subject: `${statSync(path).ino} ${digestOfFiles(listed(FIRST), hashBytes)}`,
    paths: ["index", "new/page"],
    before: listed({ index: "1" }),
  };
  writeFileSync(journalPathOf(path), JSON.stringify(journal));
  write(path, { index: "2", "new/page": "2" });
  expect(await check()).toBe("sent");
  await start(files);
  expect([read(), await check()]).toEqual([files, "sent"]);
});

test("folders with only placeholders are no configuration", async () => {
  expect(await volumeWith([{ "db/.gitkeep": "", "logs/.gitignore": "*" }]).check()).toBeUndefined();
});

test("a write counts even if it makes the files equal to those of an earlier version", async () => {
  const { path, start, read, check } = volumeWith([{ mode: "on" }, { mode: "off" }]);
  await start({ mode: "off" });
  write(path, { mode: "on" });
  await start({ mode: "off" });
  expect([read(), await check()]).toEqual([{ mode: "on" }, "written"]);
});
