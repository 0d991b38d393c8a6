// Tests through the API who may see and change the backups of the whole cluster, that their login stays secret, and
// how a volume's backups among them are listed and restored.

import { describe, expect, test } from "vitest";
import type { DavitClient } from "#client/types.ts";
import { ENDPOINTS } from "#contract/api.ts";
import { DavitError } from "#core/base/errors.ts";
import { SSH_KEY_VARIABLE } from "#core/model/volumes/volume-backup.ts";
import { BackedUpCluster, composeStack, on } from "#test/fakes/backed-up-cluster.ts";
import { confinedTo } from "../confined/set-up.ts";
import { refusal, serve } from "../serving.ts";

const KEY = "a-very-private-key";
const SFTP = { repository: "sftp:ann@nas.example:/backups", login: { sshKey: KEY } };
const DB = { ref: "shop_db" };

async function serveBackedUp(declared: object = {}) {
  const model = new BackedUpCluster()
    .compose("shop", { db: on("n1", "db:/db") }, declared)
    .compose("wiki", { app: on("n2", "/srv/wiki:/wiki") });
  const serving = await serve({ model });
  const { client, backend } = serving;
  const backUp = async (): Promise<void> => {
    model.nowMs += 1_000;
    await client("POST /v1/cluster-backup/runs", { body: {} });
    backend.clusterRepository.work();
  };
  await client("PATCH /v1/cluster-backup", { body: SFTP });
  await backUp();
  return { ...serving, model, backUp };
}

test("only an admin changes the backups or sees a rebuild, and a confined token cannot even read them", async () => {
  const serving = await serveBackedUp();
  const endpoints = [...ENDPOINTS.values()].filter(({ path }) => /^\/v1\/(cluster-backup|rebuild)/.test(path));
  const allowedFor = async (token: string): Promise<readonly string[]> => {
    const allowed: string[] = [];
    for (const { route, method, path } of endpoints) {
      const response = await fetch(`${serving.url}${path}`, { method, headers: { authorization: `Bearer ${token}` } });
      if (response.status !== 403) allowed.push(route);
    }
    return allowed;
  };
  for (const role of ["viewer", "deployer"] as const)
    expect(await allowedFor(await serving.tokenOf(role))).toEqual(["GET /v1/cluster-backup"]);
  expect(await allowedFor((await confinedTo(serving, "ci")).token)).toEqual([]);
  expect(await allowedFor(await serving.tokenOf("admin"))).toHaveLength(7);
});

test("a token for one stack sees nothing of the other stacks' backups", async () => {
  const { client, clientOf } = await serveBackedUp();
  await client("PATCH /v1/cluster-backup", { body: { exclude: ["/srv/wiki"] } });
  await client("POST /v1/cluster-backup/runs", { body: {} });
  const view = await (await clientOf("deployer", "shop"))("GET /v1/cluster-backup");
  expect([view.stacks.map(({ stack }) => stack), view.run?.step]).toEqual([["shop"], undefined]);
  expect(JSON.stringify(view)).not.toContain("wiki");
});

test("the login is stored encrypted, and is in no answer, event or audit entry", async () => {
  const { client, backend, model, errors } = await serveBackedUp();
  const sealed = model.backup.login[SSH_KEY_VARIABLE] ?? expect.fail("no login");
  expect(backend.clusterRepository.opened.map(({ login }) => login)).toEqual([{ [SSH_KEY_VARIABLE]: sealed }]);
  expect(JSON.stringify(model.backup)).not.toMatch(new RegExp(`${KEY}|${btoa(KEY)}`));
  const shown = JSON.stringify([
    await client("POST /v1/cluster-backup/preview", { body: SFTP }),
    await client("PATCH /v1/cluster-backup", { body: { cron: "0 1 * * *" } }),
    await client("POST /v1/cluster-backup/runs", { body: {} }),
    await client("GET /v1/status"),
    await client("POST /v1/volumes/{ref}/restore", { ...DB, body: {} }),
    await client("GET /v1/volumes"),
    await client("DELETE /v1/cluster-backup"),
    await client("GET /v1/audit"),
    backend.history,
    errors,
  ]);
  expect(shown).toContain("cluster.set_backup");
  expect([KEY, btoa(KEY), sealed].filter((secret) => shown.includes(secret))).toEqual([]);
});

test("neither a preview nor a repository that cannot be opened changes the setting", async () => {
  const { client, backend, model } = await serveBackedUp();
  const [before, body] = [model.backup, { repository: "/mnt/other" }];
  backend.clusterRepository.error = "permission denied";
  await client("POST /v1/cluster-backup/preview", { body });
  expect((await refusal(client("PATCH /v1/cluster-backup", { body }))).message).toBe("permission denied");
  expect(model.backup).toEqual(before);
});

test("a deployment learns of the backups of a removed volume, and a restore finds them after the next run", async () => {
  const { client, model, backUp, backend } = await serveBackedUp();
  const services = { db: on("n1", "db:/db") };
  const look = () =>
    client("POST /v1/stacks/{name}/earlier-backups", {
      name: "shop",
      body: { volumes: composeStack("shop", services).volumes },
    });
  expect(await look()).toEqual([]);
  const { volume, volumePin } = model.state;
  const [volumes, pins] = [new Map(volume), new Map(volumePin)];
  volume.clear();
  volumePin.clear();
  await backUp();
  expect(await look()).toMatchObject([{ hint: expect.stringContaining("restore shop_db --snapshot cc000001") }]);
  backend.clusterRepository.error = "no answer";
  expect(await look()).toEqual([]);
  backend.clusterRepository.error = undefined;
  for (const [id, record] of volumes) volume.set(id, record);
  for (const [id, record] of pins) volumePin.set(id, record);
  await client("POST /v1/volumes/{ref}/restore", { ...DB, body: {} });
  expect([...model.state.volumeBackup.values()]).toMatchObject([{ run: { snapshot: "cc000001" } }]);
});

test("a confined token can neither list nor restore its volume's backups among the cluster's", async () => {
  const serving = await serveBackedUp();
  const { ci } = await confinedTo(serving, "shop");
  const [{ id } = expect.fail("no snapshot")] = await serving.client("GET /v1/volumes/{ref}/snapshots", DB);
  expect(await ci("GET /v1/volumes/{ref}/snapshots", DB).catch(() => [])).toEqual([]);
  for (const body of [{}, { snapshot: id }]) await refusal(ci("POST /v1/volumes/{ref}/restore", { ...DB, body }));
  expect(JSON.stringify([await ci("GET /v1/status"), await ci("GET /v1/volumes")])).not.toMatch(/nas\.example|cc0000/);
  expect([serving.model.state.volumeBackup.size, serving.errors]).toEqual([0, []]);
});

describe("a volume's backups", () => {
  const listed = async (client: DavitClient): Promise<readonly string[]> =>
    (await client("GET /v1/volumes/{ref}/snapshots", DB)).map(({ id, isOfCluster }) => (isOfCluster ? "cluster" : id));

  /** The volume's own backup is newer than that of the cluster. */
  async function serveWithBoth() {
    const serving = await serveBackedUp({ db: { "x-davit": { backup: { repository: "/mnt/own" } } } });
    const { model, backend, client } = serving;
    await client("POST /v1/volumes/{ref}/backup", { ...DB, body: {} });
    const [{ run: _run, ...record } = expect.fail("no record")] = model.state.volumeBackup.values();
    const lastBackup = { atMs: (model.nowMs += 1_000), snapshot: "aaaa0001", bytes: 1 };
    const usedSettings = { repository: "/mnt/own", password: "volume_backup_password" };
    const reset = (): void => void model.state.volumeBackup.set(record.id, { ...record, usedSettings, lastBackup });
    reset();
    backend.snapshotsOf = () => [{ id: lastBackup.snapshot, atMs: lastBackup.atMs }];
    const sourceOf = async (body: { readonly snapshot?: string }): Promise<string | undefined> => {
      await client("POST /v1/volumes/{ref}/restore", { ...DB, body });
      const { run } = model.state.volumeBackup.get(record.id) ?? {};
      reset();
      return run?.source?.isOfCluster === true ? run.snapshot : "own";
    };
    return { ...serving, sourceOf };
  }

  test("are those of the cluster if it has none of its own, and a failure to list them is reported", async () => {
    const { client, backend, model } = await serveBackedUp();
    expect(await listed(client)).toEqual(["cluster"]);
    backend.clusterRepository.error = "no answer";
    expect((await refusal(listed(client))).message).toBe("no answer");
    await client("POST /v1/volumes/{ref}/restore", { ...DB, body: {} });
    expect([...model.state.volumeBackup.values()]).toMatchObject([
      { run: { snapshot: "cc000001", source: { isOfCluster: true } } },
    ]);
  });

  test("are listed together by age, and its own also while the cluster's repository is down", async () => {
    const { client, backend, backUp } = await serveWithBoth();
    await backUp();
    expect(await listed(client)).toEqual(["cluster", "aaaa0001", "cluster"]);
    backend.clusterRepository.error = "no answer";
    expect(await listed(client)).toEqual(["aaaa0001"]);
  });

  test("of the cluster are listed while its own repository is down, which the answer names", async () => {
    const { client, backend } = await serveWithBoth();
    backend.snapshotsOf = () => {
      throw new DavitError("unavailable", "no answer");
    };
    expect(await client("GET /v1/volumes/{ref}/backups", DB)).toMatchObject({
      snapshots: [{ id: "cc000001" }],
      unreadable: [{ repository: "/mnt/own", message: "no answer" }],
    });
  });

  test("do not include a mistyped ID, which starts no restore", async () => {
    for (const { client, model } of [await serveBackedUp(), await serveWithBoth()]) {
      const error = await refusal(client("POST /v1/volumes/{ref}/restore", { ...DB, body: { snapshot: "cc000002" } }));
      expect([error.message, error.hint]).toEqual([
        "shop_db has no backup cc000002",
        expect.stringContaining("cc000001"),
      ]);
      expect([...model.state.volumeBackup.values()].filter(({ run }) => run)).toEqual([]);
    }
  });

  test("get a trial restore from the cluster's repository, but not for a confined token", async () => {
    const serving = await serveBackedUp();
    const { ci } = await confinedTo(serving, "shop");
    expect((await refusal(ci("POST /v1/volumes/{ref}/backup/verify", DB))).message).toContain("no backup yet");
    await serving.client("POST /v1/volumes/{ref}/backup/verify", DB);
    expect([...serving.model.state.volumeBackup.values()]).toMatchObject([
      { run: { kind: "verify", snapshot: "cc000001", source: { isOfCluster: true } } },
    ]);
  });

  test("are restored from the repository that has the newest one, or the named one", async () => {
    const { sourceOf, backUp } = await serveWithBoth();
    expect([await sourceOf({}), await sourceOf({ snapshot: "cc000001" })]).toEqual(["own", "cc000001"]);
    await backUp();
    expect([await sourceOf({}), await sourceOf({ snapshot: "aaaa0001" })]).toEqual(["cc000003", "own"]);
  });
});
