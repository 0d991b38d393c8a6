// Tests how `davit cp` reads and writes a container's files. A folder plays the container's root.

import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Readable } from "node:stream";
import { expect, onTestFinished, test } from "vitest";
import { ContainerFile } from "#workers/agent/copy/container-files.ts";
import { decompressed } from "#workers/agent/copy/decompress.ts";
import { permissionsOf } from "#workers/agent/copy/owners.ts";
import { pack } from "#workers/agent/copy/pack.ts";
import { unpack } from "#workers/agent/copy/unpack.ts";

const [ROOT, NODE, GIT] = [
  { uid: 0, gid: 0 },
  { uid: 1_000, gid: 1_000 },
  { uid: 33, gid: 34 },
];

function setUp(script: string, mounts: readonly string[] = ["/data"]) {
  const cwd = mkdtempSync(join(tmpdir(), "davit-copy-"));
  const sh = (command: string, input?: Buffer): Buffer => execFileSync("sh", ["-ec", command], { cwd, input });
  sh(`mkdir -p root/data local back; ${script}`);
  const root = new ContainerFile(join(cwd, "root"), "/");
  onTestFinished(() => {
    root[Symbol.dispose]();
    rmSync(cwd, { recursive: true });
  });
  return {
    run: (command: string, input?: Buffer): string => sh(command, input).toString("latin1"),
    upload: (tar: string, path = "/data") =>
      unpack({ root, mounts, program: ROOT }, path, decompressed(Readable.from([sh(tar)]))),
    download: (path: string): Buffer => Buffer.concat([...pack(root, path)]),
  };
}

test.each([
  ["an overwritten file keeps its owner", { existing: { ...NODE, mode: 0o644 } }, { ...NODE, mode: 0o600 }],
  [
    "the program keeps its access to root's file",
    { existing: { ...ROOT, mode: 0o666 }, program: NODE },
    { ...ROOT, mode: 0o666 },
  ],
  ["a new file in a volume is the program's", { program: NODE, folder: GIT }, NODE],
  ["a new file is its folder's under a supervisor", { folder: GIT }, GIT],
  ["the archive's owner stays if all is root's", {}, { uid: 501 }],
  ["the archive's owner stays outside volumes", { program: NODE, isInVolume: false }, { uid: 501 }],
])("in a copy into a container, %s", (_, destination, expected) => {
  const usual = { existing: undefined, isInVolume: true, program: ROOT, folder: ROOT };
  expect(permissionsOf({ uid: 501, gid: 20, mode: 0o600 }, { ...usual, ...destination })).toMatchObject(expected);
});

test.each([
  ["--format=gnu", String.raw`\351`],
  ["--format=pax --gzip", "é"],
])("all kinds of files and names come back as they were sent (tar %s)", async (flags, letter) => {
  const long = "ü".repeat(110);
  const { run, upload, download } = setUp(
    `cd local; mkdir -m 750 ${long}; seq 100000 >${long}/a; ln ${long}/a hard; ln -s ${long}/a soft; mkfifo pipe
     touch -d 2020-01-01 hard "$(printf 'caf${letter}')"; chmod 751 hard`,
  );
  await upload(`tar -c ${flags} -C local .`);
  run("tar -xp -C back", download("/data/."));
  const list = String.raw`find . -printf '%p %y %m %n %l\n' -type f -printf '%p %TY\n' -exec cksum {} + | sort`;
  expect(run(`cd back; ${list}`)).toBe(run(`cd local; ${list}`));
});

test("links in a container lead to its own files, and never to the host's", async () => {
  const { run, upload, download } = setUp(
    "touch local/a; ln -s /data root/absolute; ln -s ../back root/up; ln -s loop root/loop",
  );
  await upload("tar -c -C local a", "/absolute");
  expect(run("tar -t", download("/absolute/"))).toBe("absolute/\nabsolute/a\n");
  expect(run("tar -t", download("/absolute"))).toBe("absolute\n");
  await expect(upload("tar -c -C local a", "/up")).rejects.toThrow("there is no directory /up");
  await expect(upload("tar -cP -C back ../local/a")).rejects.toThrow("leads out of /data");
  expect(() => download("/loop/")).toThrow("form a loop");
  expect(() => download("/data/a/.")).toThrow("/data/a is not a directory");
});

test("a mounted file is written in place, and an existing folder keeps its mode", async () => {
  const { run, upload } = setUp("echo longer >back/a; ln back/a root/data/a; echo new >local/a; chmod 700 root/data", [
    "/data/a",
  ]);
  await upload("tar -c -C local .");
  expect(run("cat back/a; stat -c %a root/data")).toBe("new\n700\n");
});

test.each(["tar -c local | head -c 5000", "tar -cz local | head -c 5000", "seq 1000"])(
  "the broken archive of `%s` is an error",
  async (tar) => {
    await expect(setUp("seq 10000 >local/a").upload(tar)).rejects.toThrow(/end of data|cannot unpack|Invalid tar/);
  },
);
