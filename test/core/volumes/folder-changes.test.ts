// Tests when a deployment may replace a volume's files with those of a local folder.

import { expect, test } from "vitest";
import { hashBytes } from "#compose-disk/read-file.ts";
import { compareFolder, digestOfFiles, DIRECTORY, fileContent } from "#core/volumes/folder-changes.ts";

/** The text "/" stands for a directory. */
function listed(files: Readonly<Record<string, string>>) {
  return Object.entries(files).map(([path, text]) => ({
    path,
    content: text === "/" ? DIRECTORY : fileContent(0o644, hashBytes(Buffer.from(text))),
  }));
}

const SENT = { index: "1", old: "/", "old/page": "1" };
const WRITTEN = { kind: "written", paths: ["index"], riskyPaths: ["index"] };

test.each([
  ["is replaced if it is as it was sent", SENT, { kind: "replace" }],
  ["is replaced if Docker has only added mount points", { ...SENT, env: "", cache: "/" }, { kind: "replace" }],
  ["needs no import if an interrupted deployment has filled it", { index: "2" }, { kind: "same" }],
  ["is kept if a task has changed a file", { ...SENT, "old/page": "2" }, WRITTEN],
  ["is kept if a task has deleted a file", { index: "1" }, WRITTEN],
  ["is kept if a task has added an empty file", { ...SENT, lock: "" }, WRITTEN],
  ["is kept if a task has added a directory", { ...SENT, uploads: "/" }, WRITTEN],
  ["is kept if a mount point has data", { ...SENT, env: "1" }, WRITTEN],
])("the volume of an edited folder %s", (_, stored, verdict) => {
  const sentDigest = digestOfFiles(listed(SENT), hashBytes);
  const input = { local: listed({ index: "2" }), stored: listed(stored), sentDigest, mountPoints: ["env", "cache"] };
  expect(compareFolder(input, hashBytes)).toEqual(verdict);
});

test("a file that only a task has changed is not named, and one that both have changed is named as a risk", () => {
  const sent = listed({ log: "1", script: "1", db: "1" });
  const [local, stored] = [
    listed({ log: "1", script: "2", db: "2", page: "2" }),
    listed({ log: "3", script: "1", db: "3" }),
  ];
  expect(compareFolder({ local, stored, sent, sentDigest: undefined, mountPoints: [] }, hashBytes)).toEqual({
    kind: "written",
    paths: ["db", "page", "script"],
    riskyPaths: ["db"],
  });
});
