// Tests davit backup: it writes a complete, verified archive that only its owner can read, and overwrites a file only
// with --force.

import { chmodSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, onTestFinished, test } from "vitest";
import { verifyBackup } from "#cli/commands/cluster/backup-file.ts";
import type { DavitClient } from "#client/types.ts";
import { packBackup } from "#store/pack-backup.ts";
import { refusal, serve } from "#test/api/serving.ts";
import { Harness } from "../../harness.ts";

function folder(): string {
  const made = mkdtempSync(join(tmpdir(), "davit-backup-"));
  onTestFinished(() => rmSync(made, { recursive: true, force: true }));
  return made;
}

const METADATA = { davitVersion: "1.2.3", createdAt: "2026-01-02T03:04:05Z", clusterId: "c", epoch: 1, revision: 2 };
const FILES = { "davit.db": new Uint8Array(10_000).fill(7), "secret.key": new Uint8Array(32) };

describe("davit backup", () => {
  test("davit backup writes a complete archive with mode 0600, prints a summary, and leaves no other files", async () => {
    const { client, backend } = await serve();
    const cwd = folder();
    const harness = new Harness({ client, cwd });
    expect(await harness.run("backup", "c.tar.gz")).toBe(0);
    expect(harness.stderr).toContain("none of its data");
    expect(harness.stdout).toMatch(
      /^wrote c\.tar\.gz: \d+ kB, cluster cluster, revision \d+, davit \d+\.\d+\.\d+\S*\n$/,
    );
    expect(readdirSync(cwd)).toEqual(["c.tar.gz"]);
    expect(statSync(join(cwd, "c.tar.gz")).mode & 0o777).toBe(0o600);
    const manifest = await verifyBackup(readFileSync(join(cwd, "c.tar.gz")));
    expect(Object.keys(manifest.files)).toEqual(["davit.db", "davit.db-wal", "secret.key"]);
    expect(backend.entries.at(-1)).toMatchObject({ actor: "socket", action: "getBackup", outcome: "ok" });
  });

  test("davit backup overwrites a file only with --force", async () => {
    const { client } = await serve();
    const cwd = folder();
    writeFileSync(join(cwd, "old"), "precious");
    const harness = new Harness({ client, cwd });
    expect(await harness.run("backup", "old")).toBe(4);
    expect(harness.stderr).toContain("--force");
    expect(readFileSync(join(cwd, "old"), "utf8")).toBe("precious");
    expect(await harness.run("backup", "./old", "--force")).toBe(0);
    expect((await verifyBackup(readFileSync(join(cwd, "old")))).clusterId).toBe("cluster");
  });

  test("davit backup writes nothing when the received archive is truncated", async () => {
    const whole = await packBackup(METADATA, FILES);
    const cwd = folder();
    const broken = { backup: async () => whole.bytes.slice(0, -20) } as Partial<DavitClient> as DavitClient;
    const harness = new Harness({ client: broken, cwd });
    expect(await harness.run("backup", "c.tar.gz")).toBe(2);
    expect(harness.stderr).toContain("the archive is incomplete or damaged");
    expect(readdirSync(cwd)).toEqual([]);
  });

  test("davit backup reports a path that it cannot write to, and leaves no files", async () => {
    const { client } = await serve();
    const cwd = folder();
    const harness = new Harness({ client, cwd });
    expect(await harness.run("backup", "missing/c.tar.gz")).toBe(1);
    expect(harness.stderr).toContain("write");
    chmodSync(cwd, 0o700);
    expect(readdirSync(cwd)).toEqual([]);
  });

  test("`davit backup -` writes the archive to standard output, unless that is a terminal", async () => {
    const { client } = await serve();
    const piped = new Harness({ client });
    expect(await piped.run("backup", "-")).toBe(0);
    expect((await verifyBackup(piped.piped[0] ?? new Uint8Array())).clusterId).toBe("cluster");
    expect(piped.stdout).toBe("");
    const terminal = new Harness({ client, isTerminal: true });
    expect(await terminal.run("backup", "-")).toBe(2);
    expect(terminal.stderr).toContain("cannot write the backup to a terminal");
  });

  test("only admins can download a backup", async () => {
    const { clientOf } = await serve();
    for (const role of ["viewer", "deployer"] as const)
      expect(await refusal((await clientOf(role)).backup())).toMatchObject({ code: "forbidden" });
    expect((await (await clientOf("admin")).backup()).length).toBeGreaterThan(100);
  });
});

describe("invalid backups", () => {
  const archiveOf = async (files: Readonly<Record<string, string | Uint8Array<ArrayBuffer>>>): Promise<Uint8Array> =>
    await new Bun.Archive(files).bytes();
  const manifestOf = async (change: object = {}): Promise<string> =>
    JSON.stringify({ ...(await packBackup(METADATA, FILES)).manifest, ...change });

  test("a backup is rejected when its manifest or key is missing, or when a file was modified", async () => {
    const manifest = await manifestOf();
    expect(await refusal(verifyBackup(await archiveOf(FILES)))).toMatchObject({ message: /no backup\.json/ });
    const noKey = { "backup.json": manifest, "davit.db": FILES["davit.db"] };
    expect(await refusal(verifyBackup(await archiveOf(noKey)))).toMatchObject({ message: /it lacks secret\.key/ });
    const changed = { "backup.json": manifest, ...FILES, "davit.db": new Uint8Array(10_000).fill(8) };
    expect(await refusal(verifyBackup(await archiveOf(changed)))).toMatchObject({ message: /davit\.db differs/ });
  });

  test("a backup in the format of a newer davit is rejected", async () => {
    const newer = { "backup.json": await manifestOf({ format: 2, davitVersion: "9.0.0" }), ...FILES };
    expect(await refusal(verifyBackup(await archiveOf(newer)))).toMatchObject({
      code: "not_supported",
      message: /9\.0\.0/,
    });
  });

  test("a file that is not a davit backup is rejected", async () => {
    for (const other of [new Uint8Array(0), new TextEncoder().encode("hello".repeat(500))])
      expect(await refusal(verifyBackup(other))).toMatchObject({ code: "invalid_input" });
    const odd = { "backup.json": "[]", ...FILES };
    expect(await refusal(verifyBackup(await archiveOf(odd)))).toMatchObject({ message: /does not come from davit/ });
  });
});
