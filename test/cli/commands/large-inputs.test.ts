// Tests that the command line stops reading an input at its limit, and `davit limits`.

import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { unpackBackup } from "#cli/commands/cluster/backup-file.ts";
import { serve } from "#test/api/serving.ts";
import { Harness } from "../harness.ts";

const LARGE = "x".repeat(100_000);

function folderWith(files: Readonly<Record<string, string>>): string {
  const folder = mkdtempSync(join(tmpdir(), "davit-large-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  for (const [name, text] of Object.entries(files)) writeFileSync(join(folder, name), text);
  return folder;
}

function lines(count: number, lineAt: (index: number) => string): string {
  return Array.from({ length: count }, (_, index) => `${lineAt(index)}\n`).join("");
}

test.each([
  [
    "aliases",
    { "compose.yaml": `name: a\nx-v: &v ${LARGE}\nx-list:\n${lines(200, () => "  - *v")}` },
    "more than 16 MiB after its aliases are resolved",
  ],
  [
    "extends",
    {
      "compose.yaml": `name: a\nservices:\n  s: {image: web, user: ${LARGE}}\n${lines(200, (at) => `  s${at}: {extends: s}`)}`,
    },
    "more than 16 MiB after its files are merged",
  ],
  [
    "variables in an env file",
    {
      "compose.yaml": "name: a\nservices:\n  s: {image: web, env_file: e}",
      e: `V=${LARGE}\n${lines(90, (at) => `V${at}=$V`)}`,
    },
    "larger than 8 MiB after interpolation",
  ],
])("a small Compose project that expands to an excessive size through %s is refused", async (_, files, message) => {
  const cli = new Harness({ cwd: folderWith(files) });
  expect(await cli.run("stack", "config")).not.toBe(0);
  expect(cli.stderr).toContain(message);
  expect(cli.stdout).toBe("");
});

test("a program that supplies a secret is stopped if its output never ends", async () => {
  const { client } = await serve();
  const file =
    "name: a\nservices:\n  s: {image: web, secrets: [key]}\nsecrets:\n  key: {x-davit: {command: [cat, /dev/zero]}}";
  const cli = new Harness({
    client,
    cwd: folderWith({ "compose.yaml": file }),
    env: { PATH: process.env["PATH"] ?? "" },
  });
  expect(await cli.run("deploy", "--detach")).not.toBe(0);
  expect(cli.stderr).toContain("cat was stopped after 1000 KB of output");
});

test("the CLI refuses standard input that never ends", () => {
  const main = join(import.meta.dirname, "../../../src/main.ts");
  const child = Bun.spawnSync([process.execPath, main, "secret", "create", "big", "-"], {
    cwd: folderWith({}),
    stdin: Bun.file("/dev/zero"),
  });
  expect(child.stderr.toString()).toContain("cannot read standard input: it is larger than 2 MiB");
}, 120_000);

test("a backup that unpacks to more than the limit is refused, and so is one that never ends", async () => {
  const archive = await new Bun.Archive({ "davit.db": new Uint8Array(2_000_000) }, { compress: "gzip" }).bytes();
  function* zeros(): Generator<Uint8Array> {
    for (;;) yield new Uint8Array(65_536);
  }
  for (const input of [[archive], zeros()])
    await expect(unpackBackup(input, 1024 * 1024)).rejects.toMatchObject({
      code: "too_large",
      message: "cannot read the backup: it unpacks to more than 1.0 MiB",
    });
});

test("`davit limits` changes and shows limits, and refuses a size without a unit", async () => {
  const { client } = await serve();
  const cli = new Harness({ client });
  expect(await cli.run("limits", "--stack", "shop", "--tasks", "4000", "--images", "100GiB")).toBe(0);
  expect(cli.stdout).toMatch(/^tasks +4000 +0 +-$/m);
  expect(cli.stdout).toContain("set for shop: images 100 GiB");
  await cli.run("limits", "--stack", "shop", "--tasks", "default");
  expect((await client("GET /v1/limits")).settings).toEqual([
    { stack: "shop", name: "images", limit: 100 * 1024 ** 3 },
  ]);
  expect(await cli.run("limits", "--images", "100")).toBe(2);
});
