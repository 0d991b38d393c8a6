// Tests exchanging a host's folder for its backup: no file is lost, and a repeat ends what was begun.

import { join } from "node:path";
import { afterAll, beforeEach, expect, test } from "vitest";
import { localContext } from "#test/coordinator/volumes/clients/local-restic.ts";
import { LocalNode } from "#test/coordinator/volumes/local-hosts.ts";
import { clearIncomingFolder, swapFolder } from "#workers/agent/volumes/backup/swap-folder.ts";

const host = new LocalNode("n1");
const [source, keepAs] = [join(host.root, "srv/place"), join(host.root, "srv/kept")];
const SWAPPED = ["kept/file:newer", "place/file:backup"];

const inSrv = (script: string): string => host.sh(`cd srv; ${script}`);
const files = (): readonly string[] =>
  inSrv("grep -r . .").replaceAll(/^\.\//gm, "").split("\n").filter(Boolean).sort();
const swap = () => swapFolder(localContext(host, []), { source, keepAs });
const clear = () => clearIncomingFolder(localContext(host, []), { source });

beforeEach(() => {
  host.reset();
  host.sh("mkdir -p srv/place srv/place.davit-incoming");
  inSrv("echo newer >place/file; echo backup >place.davit-incoming/file");
});
afterAll(() => host.remove());

test.each([
  ["before it began", ":"],
  ["after the first rename", "mv place kept"],
  ["after the first rename, and Docker has made the folder again", "mv place kept; mkdir place"],
  ["after the second rename", "mv place kept; mv place.davit-incoming place"],
])(
  "an exchange that was interrupted %s ends with the backup in place, however often it is repeated",
  async (_, script) => {
    inSrv(script);
    expect([await swap(), files()]).toEqual([{ keptAs: keepAs }, SWAPPED]);
    expect([await swap(), files()]).toEqual([{ keptAs: keepAs }, SWAPPED]);
  },
);

test("files that were written between the two renames are not overwritten", async () => {
  inSrv("mv place kept; mkdir place; echo between >place/file");
  await expect(swap()).rejects.toThrow("ENOTEMPTY");
  expect(files()).toEqual(["kept/file:newer", "place.davit-incoming/file:backup", "place/file:between"]);
});

test("a folder that was deleted returns, and nothing is kept for it", async () => {
  inSrv("rm -r place");
  expect([await swap(), files()]).toEqual([{}, ["place/file:backup"]]);
});

test.each([
  ["in its place", ":", "place/file:newer"],
  ["set aside", "mv place kept", "kept/file:newer"],
])("a backup that has vanished is asked for again, and the newer files stay %s", async (_, script, file) => {
  inSrv(`rm -r place.davit-incoming; ${script}`);
  await expect(swap()).rejects.toMatchObject({ kind: "staged_data_missing" });
  expect(files()).toEqual([file]);
});

test("what an earlier attempt has fetched is deleted, and the folder itself stays", async () => {
  expect([await clear(), await clear(), files()]).toEqual([{}, {}, ["place/file:newer"]]);
});

test.each([
  ["a link", "mv place real; ln -s real place", { obstacle: "it is a symbolic link" }],
  ["a file", "rm -r place; touch place", { obstacle: "it is no folder" }],
  ["nothing", "rm -r place", {}],
])("only a folder or nothing can be exchanged, and the place has %s", async (_, script, answer) => {
  inSrv(script);
  expect(await clear()).toEqual(answer);
});
