// Tests restoring a snapshot to its own place in a rebuild: nothing is overwritten, and a repeat ends what was begun.

import { existsSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeEach, expect, test } from "vitest";
import type { InPlaceRestore } from "#core/protocol/cluster-backup-calls.ts";
import { localContext } from "#test/coordinator/volumes/clients/local-restic.ts";
import { LocalNode } from "#test/coordinator/volumes/local-hosts.ts";
import { runCaptured } from "#workers/agent/volumes/backup/backup-host.ts";
import { inspectData, restoreInPlace } from "#workers/agent/volumes/backup/in-place.ts";
import { withRestic } from "#workers/agent/volumes/backup/restic.ts";

const host = new LocalNode("n1");
const PLACE = join(host.root, "srv/place");
const FILES = [".hidden", "a", "a/file", "z", "z/file"];
const PATH = `${host.root}/bin:${process.env["PATH"] ?? ""}`;

/** The fake restic ends with the script `after-download`. */
beforeEach(() => {
  host.reset();
  host.program(
    "restic",
    `#!/bin/sh\n[ $1 != version ] || exit 0\nfor last; do :; done\ncd ${host.root}; printf x >>downloads
    cp -a snapshot/. $last; . ./after-download\n`,
  );
  host.sh(`touch downloads after-download; mkdir -p snapshot/top/{a,z}; cd snapshot/top
    chmod 750 .; touch .hidden; echo a >a/file; echo z >z/file`);
});
afterAll(() => host.remove());

/** The call is aborted once restic has ended, if the file `abort` exists then. */
function restore(changes: Partial<InPlaceRestore> = {}): Promise<string> {
  const abort = new AbortController();
  const run: typeof runCaptured = async (argv, options) => {
    const result = await runCaptured(argv, { ...options, untrustedFolders: [], env: { PATH } });
    if (existsSync(join(host.root, "abort"))) abort.abort(new Error("the connection is lost"));
    return result;
  };
  const context = { ...localContext(host, []), run, signal: abort.signal };
  const access = { volumeId: "v1", label: "data", secrets: {}, location: { kind: "direct", url: "repo" } } as const;
  return withRestic(context, { access, signal: context.signal }, (restic) =>
    restoreInPlace(restic, { source: PLACE, snapshot: "1a2b", labels: {}, ...changes }),
  );
}

function filesIn(folder: string): readonly string[] {
  return host.sh(`find ${folder} -mindepth 1 -printf '%P\\n'`).split("\n").filter(Boolean).sort();
}

const downloadCount = (): number => host.sh("cat downloads").length;

test("a folder returns with its permissions, and a repeat leaves what its service has written since", async () => {
  expect([await restore(), filesIn(PLACE), host.sh(`stat -c %a ${PLACE}`)]).toEqual(["restored", FILES, "750"]);
  host.sh(`echo new >${PLACE}/a/file`);
  expect([await restore(), host.sh(`cat ${PLACE}/a/file`), downloadCount()]).toEqual(["restored", "new", 1]);
});

test("a repeat restores the files again if their place was removed meanwhile", async () => {
  await restore();
  host.sh(`rm -r ${PLACE}`);
  expect([await restore(), filesIn(PLACE)]).toEqual(["restored", FILES]);
});

test("a volume is created for its files", async () => {
  expect([await restore({ source: "db" }), filesIn("volumes/db/_data")]).toEqual(["restored", FILES]);
});

test("a place with a file stays as it is, but lost+found does not count", async () => {
  host.sh(`mkdir -p ${PLACE}/lost+found; touch ${PLACE}/.mine`);
  expect([await restore(), filesIn(PLACE), downloadCount()]).toEqual(["occupied", [".mine", "lost+found"], 0]);
  host.sh(`rm ${PLACE}/.mine; mkdir snapshot/top/lost+found; touch ${PLACE}/lost+found/1`);
  expect([await restore(), filesIn(PLACE)]).toEqual(["restored", [...FILES, "lost+found", "lost+found/1"].sort()]);
});

test("a single file returns beside other files, but never replaces one", async () => {
  host.sh(`rm -r snapshot/top; echo saved >snapshot/top; mkdir srv; touch srv/other; echo mine >${PLACE}`);
  expect([await restore({ isFile: true }), host.sh(`cat ${PLACE}`)]).toEqual(["occupied", "mine"]);
  host.sh(`rm ${PLACE}`);
  expect([await restore({ isFile: true }), host.sh(`cat ${PLACE}`)]).toEqual(["restored", "saved"]);
  expect(filesIn("srv")).toEqual(["other", "place"]);
});

test.each([
  ["restic fails", "exit 1", 2],
  ["restic skips a file", "echo ignoring error for a/file >&2", 2],
  ["the call is aborted before the files are on disk", "touch abort", 2],
  ["only some files have moved to their place", `mkdir -p ${PLACE}/z/in-the-way`, 1],
])("if %s, the restore fails, and a repeat completes it", async (_point, script, downloads) => {
  host.sh(`echo '${script}' >after-download`);
  await expect(restore()).rejects.toThrow(/./);
  host.sh(`: >after-download; rm -rf abort ${PLACE}/z/in-the-way`);
  expect([await restore(), filesIn(PLACE), downloadCount()]).toEqual(["restored", FILES, downloads]);
  expect(host.sh(`stat -c %a ${PLACE}`)).toBe("750");
});

test("a repeat removes the rest of the folder in which the files had arrived", async () => {
  host.sh(`echo 'dirname $last >arrival' >after-download`);
  await restore();
  host.sh("mkdir -p $(cat arrival)/snapshot");
  expect([await restore(), filesIn(PLACE), downloadCount()]).toEqual(["restored", FILES, 1]);
});

test.each([
  ["two folders", "mkdir snapshot/other"],
  ["a link instead of a folder", "mv snapshot/top outside; ln -s $PWD/outside snapshot/top"],
])("a snapshot with %s is refused, and leaves nothing", async (_content, script) => {
  host.sh(script);
  await expect(restore()).rejects.toThrow("davit did not make backup 1a2b");
  expect(filesIn(PLACE)).toEqual([]);
});

test("a look at a place tells missing data, folders, files and other things apart", async () => {
  host.sh("mkdir -p empty/lost+found; touch file; mkfifo pipe");
  const sources = ["no_volume", ...["none", "empty", "snapshot", "file", "pipe"].map((name) => join(host.root, name))];
  expect(
    await Promise.all(sources.map(async (source) => inspectData(localContext(host, []), { source }))),
  ).toMatchObject([
    { kind: "missing" },
    { kind: "missing" },
    { kind: "folder", isEmpty: true },
    { kind: "folder", isEmpty: false },
    { kind: "file", isEmpty: false },
    { kind: "other" },
  ]);
});
