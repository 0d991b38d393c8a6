// Tests with real files that a node makes the merge that the command line has chosen, and that a rollback undoes it.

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
import { chooseEdits, type ChosenEdits, pathsToCompare } from "#core/volumes/choose-edits.ts";
import { deployedFilesOf, type EditNotes, encodeNotes, NOTES_FILE } from "#core/volumes/edit-notes.ts";
import { digestOfFiles, DIRECTORY } from "#core/volumes/folder-changes.ts";
import { type Files, listed, localFolder, trees } from "#test/core/volumes/file-trees.ts";
import { journalPathOf } from "#workers/agent/volumes/sent-files/journal.ts";
import { SentFilesStore } from "#workers/agent/volumes/sent-files/sent-files-store.ts";
import { listAround } from "#workers/agent/volumes/transfer/list-files.ts";

type Version = { readonly files: Files; readonly notes?: EditNotes };

function write(root: string, files: Files): void {
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(text === "/" ? join(root, path) : dirname(join(root, path)), { recursive: true });
    if (text !== "/") writeFileSync(join(root, path), text);
  }
}

/** The volume got the `first` files, and has the `written` ones. Git ignores `vendor`, and tracks the rest. */
async function volumeWith(first: Files, written: Files) {
  const path = join(mkdtempSync(join(tmpdir(), "davit-merge-")), "_data");
  const volume = { name: "app", path, driver: "local", labels: {}, options: {} };
  const store = new SentFilesStore({ inspect: async () => volume }, { nowMs: () => 0 });
  const versions: Version[] = [{ files: first }];
  const digestOf = ({ files }: Version) => digestOfFiles(listed(files), hashBytes);
  const known = () => ({ digests: versions.map(digestOf), mountPoints: [] });
  mkdirSync(path);
  write(path, first);
  await store.check({ volume: "app", known: known() });
  for (const name of readdirSync(path)) rmSync(join(path, name), { recursive: true });
  write(path, written);
  const start = (index: number): Promise<void> => {
    const version = versions.at(index) ?? expect.fail();
    const wantedFiles = { ...known(), digest: digestOf(version) };
    const assignment: VolumeAssignment = { ...volume, driverOpts: {}, external: false, mustExist: true, wantedFiles };
    return store.putInPlace([assignment], async (_, staging) => {
      write(staging, version.files);
      if (version.notes) writeFileSync(join(staging, NOTES_FILE), encodeNotes(version.notes));
    });
  };
  const deploy = async (local: Files): Promise<ChosenEdits> => {
    const last = versions.at(-1) ?? expect.fail();
    const folder = {
      ...localFolder(local),
      deployed: deployedFilesOf({ files: localFolder(last.files).local, notes: last.notes }),
    };
    const chosen = chooseEdits(folder, [await Array.fromAsync(listAround(path, pathsToCompare(folder)))]);
    if (chosen.changes.length + chosen.conflicts.length === 0) return chosen;
    const sent = folder.local.filter((file) => chosen.sent.has(file.path));
    const files = sent.map((file) => [file.path, file.content === DIRECTORY ? "/" : (local[file.path] ?? "")] as const);
    versions.push({ files: Object.fromEntries(files), notes: chosen.notes });
    await start(-1);
    return chosen;
  };
  const read = (): Files =>
    Object.fromEntries(
      readdirSync(path, { recursive: true, encoding: "utf8" })
        .filter((name) => statSync(join(path, name)).isFile())
        .map((name) => [name, readFileSync(join(path, name), "utf8")]),
    );
  return { path, deploy, start, read };
}

test("the chosen changes arrive and no others, a second deployment changes nothing, and a rollback undoes them", async () => {
  const property = fc.property(trees(4), async ([first = {}, edited = {}, again = {}, other = {}]) => {
    const written = { ...other, cache: "task" };
    const { deploy, start, read } = await volumeWith(first, written);
    const states = [read()];
    for (const local of [edited, again]) {
      const { changes, conflicts } = await deploy(local);
      const expected = Object.entries({
        ...states.at(-1),
        ...Object.fromEntries(changes.map(({ path }) => [path, local[path]])),
      });
      expect(read()).toEqual(Object.fromEntries(expected.filter(([, text]) => text !== undefined)));
      expect(await deploy(local)).toMatchObject({ changes: [], conflicts: [] });
      if (changes.length + conflicts.length > 0) states.push(read());
    }
    await start(0);
    const sentTexts = (path: string) => [first, edited, again].map((files) => files[path]);
    for (const [path, text] of Object.entries(written))
      if (!sentTexts(path).includes(text)) expect(read()[path]).toBe(text);
  });
  await fc.assert(property, { numRuns: 25 });
});

test("each version can be restored beside a cache, also where files and folders swap places", async () => {
  const property = fc.property(trees(3, ["a", "b"]), async ([first = {}, ...later]) => {
    const { deploy, start, read } = await volumeWith(first, { ...first, cache: "task" });
    const versions = [first];
    for (const local of later) if ((await deploy(local)).changes.length > 0) versions.push(local);
    for (const [index, files] of [...versions.entries()].toReversed()) {
      await start(index);
      expect(read()).toEqual({ ...files, cache: "task" });
    }
  });
  await fc.assert(property, { numRuns: 15 });
});

test("a rollback to a version from a clone restores the ignored files that it had only kept", async () => {
  const first = { index: "1", "vendor/a": "1" };
  const { deploy, start, read } = await volumeWith(first, { ...first, cache: "task" });
  for (const local of [{ index: "2" }, { index: "3", "vendor/a": "1" }, { index: "3", "vendor/a": "2" }])
    await deploy(local);
  await start(1);
  expect(read()).toEqual({ index: "2", "vendor/a": "1", cache: "task" });
});

test("a rollback keeps a file that a task had made before it was added to Git", async () => {
  const { deploy, start, read } = await volumeWith({ index: "1" }, { index: "1", made: "task", cache: "task" });
  await deploy({ index: "2", made: "task" });
  await start(0);
  expect(read()).toEqual({ index: "1", made: "task", cache: "task" });
});

test("a restart does not repeat an edit that a task has undone", async () => {
  const { path, deploy, start, read } = await volumeWith({ index: "1" }, { index: "1", cache: "task" });
  await deploy({ index: "1", install: "1" });
  rmSync(join(path, "install"));
  await start(1);
  expect(read()).toEqual({ index: "1", cache: "task" });
});

test("data from an older backup, which has no journal, gets all edits since", async () => {
  const first = { a: "1", b: "1", c: "1" };
  const { path, deploy, start, read } = await volumeWith(first, { ...first, cache: "task" });
  for (const local of [
    { a: "2", b: "1" },
    { a: "2", b: "3" },
  ])
    await deploy(local);
  write(path, first);
  rmSync(journalPathOf(path));
  await start(2);
  expect(read()).toEqual({ a: "2", b: "3", cache: "task" });
});

test("a rollback does not put another SQLite file under the log that a task has written", async () => {
  const [older, newer] = ["SQLite format 3\0older", "SQLite format 3\0newer"];
  const { path, start, read } = await volumeWith(
    { index: "1", db: older },
    { index: "2", db: newer, "db-wal": "task" },
  );
  const journal = JSON.parse(readFileSync(journalPathOf(path), "utf8")) as object;
  writeFileSync(
    journalPathOf(path),
    JSON.stringify({ ...journal, digest: "2", files: listed({ index: "2", db: newer }) }),
  );
  await start(0);
  expect(read()).toEqual({ index: "1", db: newer, "db-wal": "task" });
});

test("a link in the place of a directory is a conflict, and is not followed", async () => {
  const outside = mkdtempSync(join(tmpdir(), "davit-outside-"));
  write(outside, { a: "1" });
  const { path, deploy } = await volumeWith({ index: "1", "lib/a": "1" }, { index: "1" });
  symlinkSync(outside, join(path, "lib"));
  expect((await deploy({ index: "2", "lib/a": "2", "lib/b": "2" })).conflicts).toEqual(["lib/a", "lib/b"]);
  expect([readdirSync(outside), readFileSync(join(outside, "a"), "utf8")]).toEqual([["a"], "1"]);
});
