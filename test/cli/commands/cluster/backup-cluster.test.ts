// Tests `davit backup` for the whole cluster: its flags, its logins, what it prints, and its exit codes.

import { execFileSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { EXIT } from "#cli/base/exit-codes.ts";
import { readRepositoryLogin } from "#cli/operations/volumes/repository-login.ts";
import { endBackups } from "#core/commands/backups/cluster-settings.ts";
import { clusterOf } from "#core/facts/nodes/nodes.ts";
import { serve } from "#test/api/serving.ts";
import { Harness, type HarnessOptions } from "#test/cli/harness.ts";
import { BackedUpCluster, on } from "#test/fakes/backed-up-cluster.ts";

const SET_UP = "backup --to /mnt/nas --yes";
const SFTP = "sftp:ann@nas.example:/backups";
const S3 = "s3:https://s3.example/bucket";
const S3_KEYS = { AWS_ACCESS_KEY_ID: "id", AWS_SECRET_ACCESS_KEY: "secret\n" };

/** `work` runs whenever a command waits. */
async function serveShop() {
  const model = new BackedUpCluster()
    .compose("shop", { db: on("n1", "db:/db", "/mnt/films:/films") })
    .compose("wiki", { app: on("n2", "/srv/wiki:/wiki") });
  model.repository.bytes.set("/mnt/films", 3 * 1024 ** 4);
  const { client } = await serve({ model });
  const davit = async (line: string, options: HarnessOptions = {}, work = model.repository.work) => {
    model.nowMs += 1_000;
    const passes = (delayMs: number): boolean => delayMs <= 1_000 && (work(), true);
    const cli = new Harness({ client, nowMs: model.nowMs, passes, ...options });
    const code = await cli.run(...(line.match(/'.*'|\S+/g) ?? []).map((word) => word.replaceAll("'", "")));
    return { code, stdout: cli.stdout, stderr: cli.stderr, asked: cli.asked };
  };
  return { model, davit };
}

test("--to lists what is saved and left out, asks, makes a backup, and says how to rebuild", async () => {
  const { davit } = await serveShop();
  const { code, stdout, asked } = await davit("backup --to /mnt/nas", { answers: ["y"] });
  expect([code, asked]).toEqual([0, [expect.stringContaining("Back up now, and every night at 03:00 UTC?")]]);
  expect(stdout).toMatchInlineSnapshot(`
    "shop  shop_db 4.0 KiB
    wiki  /srv/wiki on n2 4.0 KiB
    also  settings and secrets
    left out: /mnt/films on n1 3.0 TiB: it is larger than 10 GiB (add it with --include /mnt/films)
    shop  shop_db 4.0 KiB
    wiki  /srv/wiki on n2 4.0 KiB
    the cluster is backed up to /mnt/nas
    Keep the recovery key (davit recovery-key) and the repository's login outside of the cluster. With them, this rebuilds everything on new hosts: davit init --from /mnt/nas HOST...
    "
  `);
  expect((await davit("status")).stdout).toMatchInlineSnapshot(`
    "no problems

    backed up 1 s ago, to /mnt/nas
    data without a backup: /mnt/films on n1
      davit backup saves what is new. Add what was left out with davit backup --include NAME
    "
  `);
});

test("--to changes nothing if the user declines, or if nobody can be asked", async () => {
  const { davit, model } = await serveShop();
  expect((await davit("backup --to /mnt/nas", { answers: ["n"] })).stderr).toContain("nothing was changed");
  expect(await davit("backup --to /mnt/nas")).toMatchObject({
    code: EXIT.conflict,
    stderr: expect.stringContaining("--yes"),
  });
  expect([clusterOf(model.state).backup, model.repository.opened]).toEqual([undefined, []]);
});

test("--include, --exclude and --schedule change the setting without a backup, and --off ends it", async () => {
  const { davit, model } = await serveShop();
  await davit(SET_UP);
  const { lastRun } = model.backup;
  const changed = await davit("backup --include /mnt/films --exclude wiki --exclude shop_db --schedule '0 1 * * *'");
  expect([changed.code, changed.stdout]).toEqual([0, expect.stringContaining("from the next backup on")]);
  const setting = { included: ["/mnt/films"], excluded: ["shop_db", "wiki"], schedule: { cron: "0 1 * * *" } };
  expect(model.backup).toMatchObject({ ...setting, lastRun });
  expect((await davit("backup --off")).stdout).toContain("/mnt/nas keeps the backups that it has");
  expect(await davit("backup")).toMatchObject({
    code: EXIT.notFound,
    stderr: expect.stringContaining("--to REPOSITORY"),
  });
});

test("with --json, standard output has only JSON", async () => {
  const { davit } = await serveShop();
  for (const line of [SET_UP, "backup", "backup --exclude wiki", "backup --off"])
    expect(JSON.parse((await davit(`${line} --json`)).stdout)).toMatchObject({ repository: "/mnt/nas" });
});

test("data that has shrunk is noted after each backup, until one is forced", async () => {
  const { davit, model } = await serveShop();
  await davit(SET_UP);
  model.repository.bytes.set("shop_db", 0);
  expect(await davit("backup")).toMatchObject({ code: 0, stderr: expect.stringContaining("note: shop_db has shrunk") });
  expect((await davit("backup --force")).stderr).not.toContain("has shrunk");
});

test("the exit code is not 0 if a stack fails, if the repository does, or if the run is cancelled", async () => {
  const { davit, model } = await serveShop();
  await davit(SET_UP);
  const failureOf = async (...args: Parameters<typeof davit>): Promise<string> => {
    const { code, stdout, stderr } = await davit(...args);
    expect([code === 0, stdout.includes("is backed up")]).toEqual([false, false]);
    return stderr;
  };
  model.repository.failures.set("wiki", "no space");
  for (const line of ["backup", "backup --json"])
    expect(await failureOf(line)).toMatch(/lacks the current data of wiki.*no space; its backup of \S+ stays/s);
  model.repository.error = "no answer";
  expect(await failureOf("backup")).toContain("the cluster is not backed up: no answer");
  expect(await failureOf("backup", {}, () => void model.apply(endBackups()))).toContain("was cancelled");
});

test.each([
  ["backup --off --to /mnt/nas", "takes no other setting"],
  ["backup --off --force", "takes no other setting"],
  ["backup --exclude wiki --force", "takes no --force"],
  ["backup state.tgz --to /mnt/nas", "takes no setting"],
  ["backup state.tgz --off", "takes no setting"],
  ["backup --to /mnt/nas --key-file key", "is no SFTP server"],
  [`backup --to ${SFTP}`, "--key-file FILE"],
  [`backup --to ${S3}`, "AWS_ACCESS_KEY_ID"],
  ["backup --to /mnt/nas --exclude wiky", "did you mean wiki?"],
  ["backup --to /mnt/nas --schedule nightly", "is not a schedule"],
])("davit %s is refused as a mistake", async (line, reason) => {
  const { davit } = await serveShop();
  expect(await davit(line)).toMatchObject({ code: EXIT.usage, stderr: expect.stringContaining(reason) });
});

describe("the repository's login", () => {
  const folder = mkdtempSync(join(tmpdir(), "davit-keys-"));
  const textOf = (name: string): string => readFileSync(join(folder, name), "utf8");
  const read = (repository: string, keyFile?: string, env = {}): ReturnType<typeof readRepositoryLogin> =>
    readRepositoryLogin(new Harness({ cwd: folder, env }).context(), repository, keyFile);

  beforeAll(() => {
    const keygen = (...args: string[]): unknown => execFileSync("ssh-keygen", ["-q", ...args], { cwd: folder });
    keygen("-t", "ed25519", "-N", "", "-f", "key");
    keygen("-t", "ed25519", "-N", "a passphrase", "-a", "1", "-f", "locked");
    for (const format of ["PEM", "PKCS8"]) keygen("-t", "ecdsa", "-N", "a passphrase", "-m", format, "-f", format);
    writeFileSync(join(folder, "windows"), `\uFEFF${textOf("key").replaceAll("\n", "\r\n")}`);
    writeFileSync(join(folder, "utf16"), `\uFEFF${textOf("key")}`, "utf16le");
    writeFileSync(join(folder, "large"), textOf("key").repeat(1_000));
  });
  afterAll(() => rmSync(folder, { recursive: true }));

  test("is the same for a key that Windows has saved, and for a path with ~", async () => {
    for (const file of ["key", "windows", "~/key"])
      expect(await read(SFTP, file, { HOME: folder })).toEqual({ sshKey: textOf("key").trim() });
  });

  test.each([
    ["key.pub", "is not a private SSH key"],
    ["utf16", "is not saved as UTF-8"],
    ["locked", "has a passphrase"],
    ["PEM", "has a passphrase"],
    ["PKCS8", "has a passphrase"],
    ["large", "too large for a key"],
    ["missing", "cannot read missing"],
    [".", "cannot read ."],
  ])("cannot come from the file '%s'", async (file, reason) => {
    await expect(read(SFTP, file)).rejects.toThrow(reason);
  });

  test("comes from the usual variables only for S3, and not from those of a temporary login", async () => {
    const login = { accessKeyId: "id", secretAccessKey: "secret", region: "eu" };
    expect(await read(S3, undefined, { ...S3_KEYS, AWS_REGION: "eu" })).toEqual(login);
    expect(await read("/mnt/nas", undefined, S3_KEYS)).toBeUndefined();
    await expect(read(S3, undefined, { ...S3_KEYS, AWS_SESSION_TOKEN: "t" })).rejects.toThrow("would stop");
  });

  test("names the variable from which it takes a region, because a store refuses a wrong one without a reason", async () => {
    const cli = new Harness({ env: { ...S3_KEYS, AWS_REGION: "eu" } });
    await readRepositoryLogin(cli.context(), S3, undefined);
    expect(cli.stderr).toContain("using the region eu from AWS_REGION");
  });

  test("is tried and replaced by --key-file alone", async () => {
    const { davit, model } = await serveShop();
    expect((await davit(`backup --to ${SFTP} --key-file key -y`, { cwd: folder })).code).toBe(0);
    expect((await davit("backup --key-file windows", { cwd: folder })).code).toBe(0);
    expect(model.repository.opened.map(({ repository }) => repository)).toEqual([SFTP, SFTP]);
  });
});
