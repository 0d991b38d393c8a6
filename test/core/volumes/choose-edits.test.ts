// Tests which changes of a local folder a deployment sends to its volume.

import * as fc from "fast-check";
import { expect, test } from "vitest";
import { chooseEdits, chooseReplacement, type ChosenEdits, type LocalFolder } from "#core/volumes/choose-edits.ts";
import { decodeNotes } from "#core/volumes/edit-notes.ts";
import { type Files, listed, localFolder, trees } from "./file-trees.ts";

const SQLITE = "SQLite format 3\0";
const CODE = { index: "1", "vendor/lib": "1", "uploads/seed": "1" };

function folderOf(deployed: Files, local: Files, more: Partial<LocalFolder> = {}): LocalFolder {
  return { ...localFolder(local), deployed: { files: localFolder(deployed).local, earlier: [] }, ...more };
}

function outcomesOf({ changes, conflicts, leftOut }: ChosenEdits): Readonly<Record<string, string>> {
  return Object.fromEntries([
    ...changes.map(({ path }) => [path, "sent"] as const),
    ...conflicts.map((path) => [path, "conflict"] as const),
    ...leftOut.map(({ path, reason }) => [path, reason] as const),
  ]);
}

/** Returns `CODE` with changes. The empty text removes a file. */
function changed(changes: Files): Files {
  return Object.fromEntries(Object.entries({ ...CODE, ...changes }).filter(([, text]) => text !== ""));
}

test.each<[string, Files, Files, Files]>([
  [
    "a changed file is sent",
    { index: "2", "vendor/lib": "2" },
    { cache: "t" },
    { index: "sent", "vendor/lib": "sent" },
  ],
  ["a file that only a task has changed stays", {}, { index: "t" }, {}],
  ["a file that both have changed is a conflict", { index: "2" }, { index: "t" }, { index: "conflict" }],
  ["a changed file that a task has deleted is a conflict", { index: "2" }, { index: "" }, { index: "conflict" }],
  ["a removed file that a task has changed is a conflict", { index: "" }, { index: "t" }, { index: "conflict" }],
  ["a new file that a task has made too is a conflict", { page: "2" }, { page: "t" }, { page: "conflict" }],
  ["the same change on both sides is no conflict", { index: "2" }, { index: "2" }, { index: "sent" }],
  ["an ignored file is no conflict", { "vendor/lib": "2" }, { "vendor/lib": "t" }, { "vendor/lib": "changedOnNode" }],
  ["a new tracked file is sent beside a cache", { page: "2" }, { cache: "t" }, { page: "sent" }],
  ["a new untracked one is not", { draft: "2" }, { cache: "t" }, { draft: "writtenDirectory" }],
  ["a new directory is sent beside a cache", { "drafts/a": "2" }, { "cache/a": "t" }, { "drafts/a": "sent" }],
  [
    "new libraries are sent, and new uploads are not",
    { "vendor/new": "2", "uploads/new": "2" },
    { "uploads/photo": "t" },
    { "vendor/new": "sent", "uploads/new": "writtenDirectory" },
  ],
  ["uploads that were fetched from the node stay its own", { "uploads/photo": "t" }, { "uploads/photo": "t" }, {}],
  [
    "only a tracked file is deleted",
    { index: "", "vendor/lib": "" },
    { cache: "t" },
    { index: "sent", "vendor/lib": "untrackedRemoval" },
  ],
  ["SQLite files are not sent", { db: SQLITE, "db-wal": "2" }, {}, { db: "database", "db-wal": "database" }],
  ["another file that ends with .db is sent", { "zone.db": "2" }, {}, { "zone.db": "sent" }],
  [
    "a database's directory is not sent",
    { "pg/PG_VERSION": "2", "pg/global/a": "2" },
    {},
    { "pg/PG_VERSION": "database", "pg/global/a": "database" },
  ],
  [
    "the settings beside the data of Redis are sent",
    { "r/dump.rdb": "2", "r/redis.conf": "2" },
    {},
    { "r/dump.rdb": "database", "r/redis.conf": "sent" },
  ],
])("in a folder with writes, %s", (_, edits, writes, outcomes) => {
  expect(outcomesOf(chooseEdits(folderOf(CODE, changed(edits)), [listed(changed(writes))]))).toEqual(outcomes);
});

test("a folder that was deployed empty gets no new directory of the developer's data", () => {
  const folder = folderOf({}, { "draft.lock": "2", "drafts-2027/a": "2" });
  expect(outcomesOf(chooseEdits(folder, [listed({ "drafts-2026/a": "t" })]))).toEqual({
    "draft.lock": "writtenDirectory",
    "drafts-2027/a": "writtenDirectory",
  });
});

test("of a mounted folder that Git ignores, only tracked files are sent", () => {
  const folder = folderOf(CODE, changed({ index: "2", "vendor/lib": "2" }), { ignoredMounts: [""] });
  expect(outcomesOf(chooseEdits(folder, [listed(CODE)]))).toEqual({ index: "sent", "vendor/lib": "ignoredFolder" });
});

test("a file that Git has tracked and now ignores is not deleted", () => {
  const files = listed(CODE).map((file) => ({ ...file, isTracked: true as const }));
  const folder = folderOf(CODE, changed({ "uploads/seed": "" }), { deployed: { files, earlier: [] } });
  expect(outcomesOf(chooseEdits(folder, [listed(CODE)]))).toEqual({ "uploads/seed": "untrackedRemoval" });
});

test("mount points are no writes, and a change on one of several nodes is a conflict", () => {
  const folder = folderOf(CODE, changed({ index: "2", draft: "2" }), { mountPoints: ["env", "var/cache"] });
  const stored = listed({ ...CODE, env: "", "var/cache": "/" });
  expect(outcomesOf(chooseEdits(folder, [stored]))).toEqual({ index: "sent", draft: "sent" });
  expect(chooseEdits(folder, [stored, listed(changed({ index: "t" }))]).conflicts).toEqual(["index"]);
});

test("a volume without writes loses old build output, but no ignored folder that the checkout lacks", () => {
  const folder = folderOf(CODE, { "vendor/next": "2", "uploads/.gitkeep": "1" });
  expect(outcomesOf(chooseReplacement(folder))).toMatchObject({
    index: "sent",
    "vendor/lib": "sent",
    "uploads/seed": "untrackedRemoval",
  });
});

test("each local change is sent or named, and none destroys what a task has written", async () => {
  const property = fc.property(trees(3), ([deployed = {}, local = {}, stored = {}]) => {
    const outcomes = outcomesOf(chooseEdits(folderOf(deployed, local), [listed(stored)]));
    const paths = Object.keys({ ...deployed, ...local, ...stored });
    const edited = paths.filter((path) => local[path] !== deployed[path]);
    const sent = paths.filter((path) => outcomes[path] === "sent");
    expect({
      invented: Object.keys(outcomes).filter((path) => !edited.includes(path)),
      silent: edited.filter((path) => stored[path] !== local[path] && outcomes[path] === undefined),
      destroyed: sent.filter((path) => stored[path] !== deployed[path] && stored[path] !== local[path]),
    }).toEqual({ invented: [], silent: [], destroyed: [] });
  });
  await fc.assert(property, { numRuns: 500 });
});

test.each(["{", "null", '{"kept":[{"path":"../a","content":""}],"found":[],"earlier":[]}'])(
  "the notes %s are refused",
  (text) => {
    expect(() => decodeNotes(Buffer.from(text))).toThrow(".davit-edit.json is damaged");
  },
);
