// Tests the prompts and output of davit restore, with real files and a real database but no nodes.

import { existsSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { newRecoveryKey, encryptStateBackup } from "#auth/recovery-key.ts";
import { createRestorer } from "#coordinator/restore/restorer.ts";
import { asId } from "#core/base/ids.ts";
import { openStore, replaceStoreData } from "#store/open.ts";
import { packBackup } from "#store/pack-backup.ts";
import { createNextRunCalculator } from "#system/calendar.ts";
import { createHasher } from "#system/hasher.ts";
import { createSystemRandom } from "#system/random.ts";
import { serve } from "#test/api/serving.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import { Harness, type HarnessOptions } from "../../harness.ts";

const clock = new FakeClock();
const restorer = createRestorer({
  clock,
  random: createSystemRandom(),
  nextRunTime: createNextRunCalculator(),
  hasher: createHasher(),
  files: { open: (dataDir) => openStore({ dataDir, clock }), replace: replaceStoreData },
  openNodeConnections: () => ({
    close: () => undefined,
    dialer: { openControlStream: () => Promise.reject(new Error("no answer")) },
  }),
});

function folder(): string {
  const made = mkdtempSync(join(tmpdir(), "davit-cli-restore-"));
  onTestFinished(() => rmSync(made, { recursive: true, force: true }));
  return made;
}

let backup: Uint8Array;
beforeAll(async () => {
  const dataDir = mkdtempSync(join(tmpdir(), "davit-cli-restore-"));
  const { store, snapshot } = await openStore({ dataDir, clock });
  await store.beginEpoch({ epoch: 1, nonce: "a" });
  const record = { id: asId<"cluster">("c".repeat(25)), name: "default", createdAtMs: 0, addressPool: "10.210.0.0/16" };
  const changes = [{ op: "put", kind: "cluster", record }] as const;
  await store.commit({ epoch: 1, atMs: 0, changes, preconditions: [], events: [], audit: [] });
  const { bytes, revision } = await snapshot();
  await store.close();
  rmSync(dataDir, { recursive: true });
  const options = { "--acme-email": "ops@example.com", "--address-pool": "10.210.0.0/16" };
  const createdAt = "2026-01-31T00:00:00Z";
  const about = { davitVersion: "1", createdAt, clusterId: record.id, epoch: 1, revision, options };
  backup = (await packBackup(about, { "davit.db": bytes, "secret.key": new Uint8Array(32) })).bytes;
});

/** Creates a folder that contains the backup, and returns a data directory that does not exist yet. */
function prepareRestore(options: HarnessOptions = {}): { harness: Harness; dataDir: string; cwd: string } {
  const cwd = folder();
  writeFileSync(join(cwd, "b.tar.gz"), backup);
  return { cwd, dataDir: join(cwd, "data"), harness: new Harness({ restorer, cwd, ...options }) };
}

describe("davit restore", () => {
  test("davit restore describes the backup, asks once for confirmation, and prints the command that starts the coordinator with its old options", async () => {
    const { harness, dataDir } = prepareRestore({ answers: ["y"] });
    expect(await harness.run("restore", "b.tar.gz", "--data-dir", "data")).toBe(0);
    expect(harness.asked).toHaveLength(1);
    expect(harness.stdout).toContain("state of 2026-01-31T00:00:00Z, revision 1");
    expect(harness.stdout).toContain(
      `start the coordinator: davit up --data-dir ${dataDir} --acme-email ops@example.com\n`,
    );
    expect(existsSync(join(dataDir, "davit.db"))).toBe(true);
  });

  test("davit restore changes nothing when the user declines or when it cannot prompt", async () => {
    const refused = prepareRestore({ answers: ["n"] });
    expect(await refused.harness.run("restore", "b.tar.gz", "--data-dir", "data")).toBe(4);
    expect(refused.harness.stderr).toContain("nothing was changed");
    const alone = prepareRestore();
    expect(await alone.harness.run("restore", "b.tar.gz", "--data-dir", "data")).toBe(4);
    expect(alone.harness.stderr).toContain("--yes");
    for (const { dataDir } of [refused, alone]) expect(existsSync(join(dataDir, "davit.db"))).toBe(false);
  });

  test("davit restore reports a file that is missing, truncated or not a backup", async () => {
    const { harness, cwd } = prepareRestore();
    writeFileSync(join(cwd, "cut"), backup.slice(0, -20));
    writeFileSync(join(cwd, "text"), "hello");
    for (const [file, problem] of Object.entries({
      none: "cannot read none",
      cut: "incomplete",
      text: "cannot read",
    })) {
      expect(await harness.run("restore", file, "--data-dir", "data", "--yes")).toBe(2);
      expect(harness.stderr).toContain(problem);
    }
    expect(existsSync(join(cwd, "data"))).toBe(false);
  });

  test("a state backup from a node can be decrypted only with its cluster's recovery key", () => {
    const key = newRecoveryKey(createSystemRandom());
    const header = { format: 1, clusterId: "c", createdAt: "", davitVersion: "1", epoch: 1, revision: 1 } as const;
    const snapshot = encryptStateBackup(key, header, backup);
    expect(new Uint8Array(restorer.decryptStateBackup(snapshot, key))).toEqual(new Uint8Array(backup));
    expect(() => restorer.decryptStateBackup(snapshot, newRecoveryKey(createSystemRandom()))).toThrow(
      "another recovery key",
    );
  });
});

test("davit status shows what a restore left missing until an admin runs davit restore --dismiss", async () => {
  const { client, clientOf, backend } = await serve();
  const missing = [
    { kind: "service", name: "shop_seed", stack: "shop", description: "the job shop_seed is missing" },
  ] as const;
  for (const [id, cluster] of backend.model.state.cluster)
    backend.model.state.cluster.set(id, {
      ...cluster,
      restore: { missing, uncheckedServices: [], uncheckedNodes: [] },
    });
  const harness = new Harness({ client });
  expect(await harness.run("status")).toBe(0);
  expect(harness.stdout).toContain("lacks changes to the stack shop\n  reason: the job shop_seed is missing");
  expect(await new Harness({ client: await clientOf("deployer") }).run("restore", "--dismiss")).toBe(1);
  expect(await harness.run("restore", "b.tar.gz", "--dismiss")).toBe(2);
  expect(await harness.run("restore", "--dismiss")).toBe(0);
  expect(harness.stderr).toContain("still lacks changes to the stack shop");
  expect((await client("GET /v1/status")).problems).toEqual([]);
  expect(await harness.run("restore", "--dismiss")).not.toBe(0);
  expect(harness.stderr).toContain("no warnings of a restore");
});

test("davit recovery-key prints only the key on standard output, and requires the admin role", async () => {
  const { client, clientOf, backend } = await serve();
  const harness = new Harness({ client });
  expect(await harness.run("recovery-key")).toBe(0);
  expect(harness.stdout).toMatch(/^(\w{5}-){4}\w{5}\n$/);
  expect(harness.stderr).toContain("not sent yet");
  expect(backend.entries.at(-1)).toMatchObject({ action: "getRecovery", outcome: "ok" });
  expect(await new Harness({ client: await clientOf("deployer") }).run("recovery-key")).toBe(1);
});
