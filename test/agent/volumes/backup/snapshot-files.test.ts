// Tests the archive that an agent makes of a snapshot's files. A folder stands in for the snapshot, and `find` and
// `tar` print it as restic does.

import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { SNAPSHOT_FOLDER } from "#core/model/functions/function-files.ts";
import type { Restic } from "#workers/agent/volumes/backup/restic.ts";
import { readSnapshotFiles } from "#workers/agent/volumes/backup/snapshot-files.ts";

const TYPES: Readonly<Record<string, string>> = { f: "file", d: "dir", l: "symlink" };
/** Neither a header nor a line ends with a chunk of this size. */
const CHUNK_BYTES = 77;

/** `onDump` changes what `restic dump` prints. */
function snapshotOf(script: string, { onDump = (bytes: Buffer): Buffer => bytes, dumpExitCode = 0 } = {}) {
  const cwd = mkdtempSync(join(tmpdir(), "davit-snapshot-"));
  onTestFinished(() => rmSync(cwd, { recursive: true }));
  const sh = (line: string, input?: Buffer): Buffer => execFileSync("sh", ["-c", line], { cwd, input });
  sh(`mkdir _data; cd _data; ${script}`);
  const nodes = String(sh("find _data -printf '/%p %y %m %s\\n'"))
    .trim()
    .split("\n")
    .map((line) => line.split(" "))
    .map(([path = "", type = "", mode = "", size]) => ({
      path,
      type: TYPES[type],
      mode: parseInt(mode, 8),
      size: Number(size),
    }));
  const list = (args: readonly string[]): Buffer => {
    const isBelow = (path: string, folder: string): boolean =>
      args.includes("--recursive") ? path.startsWith(folder) : [path, join(path, "..")].includes(folder);
    const listed = nodes.filter(({ path }) => args.some((folder) => isBelow(path, folder)));
    return Buffer.from([{ paths: [] }, ...listed].map((node) => `${JSON.stringify(node)}\n`).join(""));
  };
  const dump = (path: string): Buffer =>
    onDump(
      sh(
        `[ -f .${path} ] && cat .${path} || find ${path.slice(1)} -mindepth 1 | tar -c --format=posix --no-recursion -T -`,
      ),
    );
  const run: Restic["run"] = async (args, { output } = {}) => {
    const bytes = args[0] === "ls" ? list(args) : dump(args.at(-1) ?? "");
    if (typeof output !== "function") expect.fail("the output is not streamed");
    for (let offset = 0; offset < bytes.length; offset += CHUNK_BYTES)
      await output(bytes.subarray(offset, offset + CHUNK_BYTES));
    return { exitCode: args[0] === "ls" ? 0 : dumpExitCode, stdout: "", stderrTail: "a pack is damaged" };
  };
  const chunks: Uint8Array[] = [];
  const read = (path: string) =>
    readSnapshotFiles({ run } as Restic, { snapshot: "a1", path, name: "copy" }, async (one) => void chunks.push(one));
  /** Returns the lines that `command` prints about the unpacked files. */
  const unpack = async (path: string, command: string): Promise<readonly string[]> => {
    await read(path);
    const archive = Buffer.concat(chunks.splice(0));
    return sh(`rm -rf copy; tar -xp && ${command}`, archive).toString("latin1").trim().split("\n").sort();
  };
  return { read, unpack, chunks };
}

test("a folder of a snapshot keeps long and unusual names, modes and links, under the requested name", async () => {
  const long = "n".repeat(200);
  const { unpack } = snapshotOf(`umask 022; mkdir -p d/empty; cd d; echo a >${long}; touch $(printf 'x\\377')
    chmod 600 x*; ln -s /${long} link; chmod 750 .`);
  expect(await unpack("/d", "find copy -printf '%p %m%l\\n'; cat copy/n*")).toEqual([
    "a",
    "copy 750",
    "copy/empty 755",
    `copy/link 777/${long}`,
    `copy/${long} 644`,
    "copy/x\u00FF 600",
  ]);
});

test("a missing file, a link and a path through a link give no archive", async () => {
  const { read, chunks } = snapshotOf("ln -s /etc link");
  expect([await read("/gone"), await read("/link"), await read("/link/passwd")]).toEqual([
    "missing",
    "special",
    "missing",
  ]);
  expect(chunks).toEqual([]);
});

test("the consistent copy of a SQLite file takes its place with its mode, and its journals are left out", async () => {
  const { unpack, read } = snapshotOf(`mkdir -p db ${SNAPSHOT_FOLDER}/db; ln -s /etc/passwd db/link
    for file in a a-wal b b-wal; do echo live >db/$file; done; chmod 660 db/a
    for file in a link; do echo consistent >${SNAPSHOT_FOLDER}/db/$file; done`);
  expect(await unpack("/db/a", "cat copy; stat -c %a copy")).toEqual(["660", "consistent"]);
  expect(await read("/db/a-wal")).toBe("missing");
  expect(await unpack("/", "cd copy; grep -r .; stat -c %a db/a; readlink db/link")).toEqual([
    "/etc/passwd",
    "660",
    "db/a:consistent",
    "db/b-wal:live",
    "db/b:live",
  ]);
});

const replacing = (old: string, text: string) => (bytes: Buffer) =>
  Buffer.from(bytes.toString("latin1").replaceAll(old, text), "latin1");

test.each([
  ["restic fails at the end", "/d", { dumpExitCode: 1 }, "a pack is damaged"],
  ["a file is cut off", "/d/file", { onDump: (bytes: Buffer) => bytes.subarray(0, 2) }, "has read 2 bytes"],
  ["a folder is cut off", "/d", { onDump: (bytes: Buffer) => bytes.subarray(0, 2_048) }, "only a part"],
  ["a name leads upwards", "/d", { onDump: replacing("d/file", "d/../x") }, "leads out of its folder"],
  ["a name is in another folder", "/d", { onDump: replacing("d/file", "e/file") }, "leads out of its folder"],
  ["a header is garbled", "/d", { onDump: replacing("00000000005", "0000000000z") }, "damaged tar archive"],
])("the archive of a snapshot's files gets no end if %s", async (_case, path, faults, message) => {
  const { read, chunks } = snapshotOf("mkdir d; echo text >d/file", faults);
  await expect(read(path)).rejects.toThrow(message);
  expect(Buffer.concat(chunks).includes(Buffer.alloc(1_024))).toBe(false);
});
