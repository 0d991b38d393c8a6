// Tests the CLI commands for volume backups.

import { expect, test, vi } from "vitest";
import { DavitError } from "#core/base/errors.ts";
import { asId } from "#core/base/ids.ts";
import { recordBackup, recordRunFailure, recordWaitReason } from "#core/commands/backups/backup-results.ts";
import { deployStack } from "#core/commands/stacks/deploy-stack.ts";
import type { BackupSpec, StackSpec, VolumeSpec } from "#core/model/services/service-spec.ts";
import { PROTOCOL_VERSION } from "#core/protocol/frames.ts";
import { deploy, serve, type Serving } from "#test/api/serving.ts";
import { commandContext } from "#test/fakes/command-context.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { Harness } from "../../harness.ts";

async function shop(): Promise<Serving> {
  const serving = await serve();
  const { model } = serving.backend;
  const id = model.node("n1");
  const status = model.state.nodeStatus.get(id);
  if (status !== undefined) model.state.nodeStatus.set(id, { ...status, protocol: PROTOCOL_VERSION });
  await deploy(serving.client, stackOf("shop", [serviceOf("shop", "store", { replicas: 1, volume: "shop_data" })]));
  serving.backend.run(10_000);
  return serving;
}

/** Waits until a backup run is pending, and returns the fields that identify it. */
async function waitForPendingRun({ backend }: Serving): Promise<Parameters<typeof recordRunFailure>[0]> {
  return await vi.waitFor(() => {
    const [record] = backend.model.state.volumeBackup.values();
    const runId = record?.run?.id ?? expect.fail("nothing is to be done");
    return { id: record?.id ?? asId<"volume">(""), runId, nowMs: backend.model.nowMs };
  });
}

test("`volume backup` waits for the backup to end, and a failure appears in its output, in `volume ls` and in the metrics", async () => {
  const serving = await shop();
  const { backend, client } = serving;
  const nowhere = new Harness({ client });
  expect(await nowhere.run("volume", "backup", "shop_data")).not.toBe(0);
  expect(nowhere.stderr).toContain("davit volume backup shop_data --to NODE:/PATH");
  const first = new Harness({ client });
  const done = first.run("volume", "backup", "shop_data", "--to", "/mnt/nas");
  const description = "5 MiB of 5 MiB were new";
  const made = {
    usedSettings: { repository: "/mnt/nas", password: "x" },
    snapshot: "1a2b3c4d",
    bytes: 5_000_000,
    description,
  };
  const run = await waitForPendingRun(serving);
  await backend.mutate((state) => recordBackup({ ...run, ...made })(state));
  expect(await done, first.stderr).toBe(0);
  expect(first.stdout).toContain(`volume shop_data is backed up: ${description}`);
  const second = new Harness({ client });
  const failed = second.run("volume", "backup", "shop_data");
  const other = await waitForPendingRun(serving);
  await backend.mutate((state) => recordRunFailure(other, "no room on n1", true)(state));
  expect(await failed).toBe(1);
  expect(second.stderr).toContain("backup of shop_data: no room on n1");
  const list = new Harness({ client });
  expect(await list.run("volume", "ls")).toBe(0);
  expect(list.stdout).toMatch(/shop_store +\d+ m?s ago, backup failed: no room on n1\n/);
  const metrics = await (await fetch("http://davit/v1/metrics", { unix: serving.socketPath })).text();
  expect(metrics).toContain('davit_volume_backup_failed{volume="shop_data"} 1\n');
});

const MADE = { usedSettings: { repository: "/mnt/nas", password: "x" }, snapshot: "1a2b3c4d", bytes: 5 };

test("a second `volume backup` does not share the active backup, which may lack the newest writes, and both commands wait for the new one", async () => {
  const serving = await shop();
  const { backend, client } = serving;
  const [first, second] = [new Harness({ client }), new Harness({ client })];
  const firstDone = first.run("volume", "backup", "shop_data", "--to", "/mnt/nas");
  const early = await waitForPendingRun(serving);
  backend.run(1_000);
  const secondDone = second.run("volume", "backup", "shop_data");
  await vi.waitFor(async () => expect((await waitForPendingRun(serving)).runId).not.toBe(early.runId));
  backend.run(1_000);
  await backend.mutate(recordBackup({ ...early, ...MADE, nowMs: backend.model.nowMs, description: "early" }));
  await backend.mutate(recordBackup({ ...(await waitForPendingRun(serving)), ...MADE, description: "late" }));
  expect([await firstDone, await secondDone]).toEqual([0, 0]);
  for (const { stdout } of [first, second]) expect(stdout).toContain("is backed up: late");
});

test.each([[[]], [["--verify"]]])(
  "`volume backup` %j fails if a restore takes its place, and does not print an earlier success",
  async (flags) => {
    const serving = await shop();
    const { backend, client } = serving;
    await client("POST /v1/volumes/{ref}/backup", { ref: "shop_data", body: { repository: "/mnt/nas" } });
    await backend.mutate(recordBackup({ ...(await waitForPendingRun(serving)), ...MADE, description: "earlier" }));
    backend.run(1_000);
    const cli = new Harness({ client });
    const done = cli.run("volume", "backup", "shop_data", ...flags);
    await waitForPendingRun(serving);
    await client("POST /v1/volumes/{ref}/restore", { ref: "shop_data", body: {} });
    expect([await done, cli.stdout]).toEqual([expect.toSatisfy((code) => code !== 0), ""]);
    expect(cli.stderr).toContain("another operation has ended it");
  },
);

test("`volume restore` fails if its run ends without a result", async () => {
  const serving = await shop();
  const { backend, client } = serving;
  const forgetRun = (): void => {
    for (const { id } of backend.model.state.volume.values())
      backend.model.state.volumeBackup.set(id, { id, repository: "/mnt/nas" });
  };
  forgetRun();
  const cli = new Harness({ client });
  const restored = cli.run("volume", "restore", "shop_data", "--yes");
  await waitForPendingRun(serving);
  forgetRun();
  expect(await restored).not.toBe(0);
  expect(cli.stderr).toContain("restore of shop_data: another operation has ended it");
});

test("when a restore with --delete-previous fails, davit does not claim that the data is unchanged", async () => {
  const serving = await shopWithRepository();
  const { backend, client } = serving;
  const cli = new Harness({ client });
  const restored = cli.run("volume", "restore", "shop_data", "--yes", "--delete-previous");
  const run = await waitForPendingRun(serving);
  for (let attempt = 0; attempt < 3; attempt++) await backend.mutate(recordRunFailure(run, "connection lost", false));
  expect(backend.model.state.volumeBackup.get(run.id)?.ownedRepositories).toEqual([]);
  expect(await restored).not.toBe(0);
  expect(cli.stderr).toContain("connection lost. If --delete-previous has already deleted the previous data");
  await cli.run("status");
  expect(cli.stdout).toContain("before you start the volume's services");
});

/** Returns a shop whose volume has a repository. */
async function shopWithRepository(): Promise<Serving> {
  const serving = await shop();
  const { volume, volumeBackup } = serving.backend.model.state;
  for (const { id } of volume.values())
    volumeBackup.set(id, { id, repository: "/mnt/nas", ownedRepositories: ["/mnt/nas"] });
  return serving;
}

test("`volume restore --delete-previous` may delete only the data that the node had at the last such command", async () => {
  const serving = await shopWithRepository();
  const { backend, client } = serving;
  const cli = new Harness({ client });
  for (const fingerprint of ["first", "second"]) {
    backend.volumeFingerprint = async () => fingerprint;
    expect(await cli.run("volume", "restore", "shop_data", "--yes", "--delete-previous", "--detach")).toBe(0);
    expect([...backend.model.state.volumeBackup.values()][0]?.run?.deletableFingerprint).toBe(fingerprint);
  }
  const run = await waitForPendingRun(serving);
  await backend.mutate(recordRunFailure(run, "connection lost", false));
  await backend.mutate(recordRunFailure(run, "the volume has been used", true, "data_changed"));
  await cli.run("status");
  expect(cli.stdout).toMatch(/the volume has been used.*This restore has not changed the data/s);
  expect(backend.model.state.volumeBackup.get(run.id)?.ownedRepositories).toEqual(["/mnt/nas"]);
});

test("`davit status` shows a waiting restore, and `volume restore --cancel` ends it", async () => {
  const serving = await shopWithRepository();
  const { backend, client } = serving;
  const [waiting, cli] = [new Harness({ client }), new Harness({ client })];
  const restored = waiting.run("volume", "restore", "shop_data", "--yes");
  const { id, runId } = await waitForPendingRun(serving);
  await backend.mutate(recordWaitReason(id, runId, "n2 does not answer"));
  await cli.run("status");
  expect(cli.stdout).toMatch(/unfinished restore.*n2 does not answer.*--cancel/s);
  expect(await cli.run("volume", "restore", "shop_data", "--cancel"), cli.stderr).toBe(0);
  expect(cli.stdout).toContain("is cancelled. It has not changed the data");
  expect(await restored).not.toBe(0);
  expect(await cli.run("volume", "restore", "shop_data", "--cancel")).not.toBe(0);
  expect(cli.stderr).toContain("none is under way");
});

test("when a failed volume import has deleted the previous data, the now empty volume no longer owns its backup repository", async () => {
  const { backend, client } = await shop();
  const [{ id } = expect.fail("no volume")] = backend.model.state.volume.values();
  backend.model.state.volumeBackup.set(id, { id, repository: "/mnt/nas", ownedRepositories: ["/mnt/nas"] });
  const ownedAfter = async (kind?: "previous_data_deleted"): Promise<unknown> => {
    const message = "the archive does not fit";
    backend.receiveVolume = () => Promise.reject(new DavitError("conflict", message, { kind }));
    const archive = (async function* () {})();
    await expect(client.importVolume("shop_data", { deletePrevious: true, size: 1 }, archive)).rejects.toThrow(message);
    return backend.model.state.volumeBackup.get(id)?.ownedRepositories;
  };
  expect(await ownedAfter()).toEqual(["/mnt/nas"]);
  expect(await ownedAfter("previous_data_deleted")).toEqual([]);
});

test("`volume snapshots` lists backups, and `volume restore` asks for confirmation before it replaces data", async () => {
  const { backend, client } = await shop();
  const [volume] = backend.model.state.volume.values();
  const id = volume?.id ?? asId<"volume">("");
  const last = { atMs: backend.model.nowMs, snapshot: "1a2b3c4d", bytes: 5 };
  backend.model.state.volumeBackup.set(id, { id, repository: "/mnt/nas", lastBackup: last });
  backend.snapshotsOf = () => [{ id: "1a2b3c4d", atMs: backend.model.nowMs - 7_200_000 }];
  for (const argv of [["shop_data"], []]) {
    const cli = new Harness({ client });
    expect(await cli.run("volume", "snapshots", ...argv), cli.stderr).toBe(0);
    expect(cli.stdout).toMatch(/shop_data +1a2b3c4d +\S+Z +/);
  }
  const cli = new Harness({ client, answers: ["n", "y"] });
  expect(await cli.run("volume", "restore", "shop_data")).toBe(4);
  expect(cli.stderr).toContain("nothing was changed");
  expect(await cli.run("volume", "restore", "shop_data", "--snapshot", "1a2b3c4d", "--detach"), cli.stderr).toBe(0);
  expect(backend.model.state.volumeBackup.get(id)?.run).toMatchObject({ kind: "restore", snapshot: "1a2b3c4d" });
});

test("`volume snapshots` says that a backup is dated in the future", async () => {
  const { backend, client } = await shop();
  const { nowMs } = backend.model;
  backend.snapshotsOf = () => [
    { id: "1a2b3c4d", atMs: nowMs + 5_000 },
    { id: "5e6f7a8b", atMs: nowMs + 7_200_000 },
  ];
  const cli = new Harness({ client, nowMs });
  await cli.run("volume", "snapshots", "old_data", "--from", "/mnt/nas");
  expect(cli.stdout).toMatch(/1a2b3c4d .* ago +not known .*\n.*5e6f7a8b .* in the future/);
});

test("before a volume's first backup, `volume snapshots` says how to make one instead of quoting restic", async () => {
  const { backend, client } = await shop();
  const { volume, volumeBackup } = backend.model.state;
  for (const { id } of volume.values()) volumeBackup.set(id, { id, repository: "/mnt/nas" });
  backend.snapshotsOf = () => {
    throw new DavitError("unavailable", "unable to open config file: file does not exist");
  };
  const cli = new Harness({ client });
  expect(await cli.run("volume", "snapshots", "shop_data")).toBe(3);
  expect(cli.stderr).toMatch(/has no backups of shop_data yet\n.*davit volume backup shop_data/);
  backend.snapshotsOf = () => {
    throw new DavitError("unavailable", "unable to open config file: The Access Key Id you provided does not exist");
  };
  expect(await cli.run("volume", "snapshots", "shop_data")).not.toBe(3);
  expect(cli.stderr).toContain("Access Key Id");
});

test("if a repository has lost its backups, `volume snapshots` names it and asks for its disk", async () => {
  const { backend, client } = await shop();
  const { volume, volumeBackup } = backend.model.state;
  const lastBackup = { atMs: 1, snapshot: "a", bytes: 1 };
  for (const { id } of volume.values()) volumeBackup.set(id, { id, repository: "/mnt/nas", lastBackup });
  backend.snapshotsOf = () => {
    throw new DavitError("unavailable", "unable to open config file: file does not exist");
  };
  const cli = new Harness({ client });
  await cli.run("volume", "snapshots", "shop_data");
  expect(cli.stderr).toMatch(/\/mnt\/nas does not have this volume's backups.*disk is mounted/);
});

test("when one volume's backup repository cannot be read, `volume snapshots` names that volume and still lists the backups of the others", async () => {
  const { backend, client } = await shop();
  const { volume, volumeBackup } = backend.model.state;
  const [data = expect.fail("no volume")] = volume.values();
  const id = asId<"volume">("a");
  volume.set(id, { ...data, id, name: "a_data" });
  const last = { atMs: backend.model.nowMs, snapshot: "1a2b3c4d", bytes: 5 };
  for (const one of volume.values()) volumeBackup.set(one.id, { id: one.id, repository: "/mnt/nas", lastBackup: last });
  let calls = 0;
  backend.snapshotsOf = () => {
    if (calls++ === 0) throw new DavitError("unavailable", "unable to open config file");
    return [{ id: "1a2b3c4d", atMs: 0 }];
  };
  const cli = new Harness({ client });
  expect(await cli.run("volume", "snapshots")).toBe(5);
  expect(cli.stdout).toMatch(/shop_data +1a2b3c4d/);
  expect(cli.stderr).toContain("cannot list the backups of a_data: unable to open config file");
});

test("the question of a restore from a repository gives the age of its newest complete backup", async () => {
  const { backend, client } = await shop();
  const cli = new Harness({ client, answers: ["n"] });
  const hoursAgo = (hours: number): number => cli.nowMs - hours * 3_600_000;
  backend.snapshotsOf = () => [
    { id: "aa", atMs: hoursAgo(9) },
    { id: "bb", atMs: hoursAgo(5) },
    { id: "cc", atMs: hoursAgo(2), isIncomplete: true },
  ];
  await cli.run("volume", "restore", "old_data", "--from", "/mnt/nas");
  expect(cli.asked.join()).toContain(
    "the newest backup of old_data in /mnt/nas, which is 5 h old (1969-12-31 19:16 UTC)?",
  );
  const named = new Harness({ client, answers: ["n"] });
  backend.snapshotsOf = () => [{ id: "aaaa", atMs: hoursAgo(9) }];
  await named.run("volume", "restore", "old_data", "--from", "/mnt/nas", "--snapshot", "bbbb");
  expect([named.asked, named.stderr]).toEqual([[], expect.stringContaining("old_data has no backup bbbb")]);
  await named.run("volume", "restore", "old_data", "--from", "/mnt/nas", "--snapshot", "aaaa");
  expect(named.asked.join()).toContain("the backup aaaa, which is 9 h old (1969-12-31 15:16 UTC)?");
});

test("a removed volume's backups can be listed with their sizes, and restored into a new volume before the new volume's stack is deployed", async () => {
  const { backend, client } = await shop();
  backend.snapshotsOf = (name) => (name === "old_data" ? [{ id: "1a2b3c4d", atMs: 0, bytes: 3 * 1_048_576 }] : []);
  const cli = new Harness({ client });
  expect(await cli.run("volume", "restore", "old_data", "--yes")).not.toBe(0);
  expect(cli.stderr).toContain("davit volume restore old_data --from PLACE");
  expect(await cli.run("volume", "snapshots", "old_data", "--from", "/mnt/nas"), cli.stderr).toBe(0);
  expect(cli.stdout).toMatch(/old_data +1a2b3c4d +\S+Z +3(\.0)? MiB/);
  const restore = ["volume", "restore", "new_data", "--from", "/mnt/nas", "--yes", "--detach"];
  expect(await cli.run(...restore)).not.toBe(0);
  expect([cli.stderr, backend.model.state.volume.size]).toEqual([
    expect.stringContaining("there are no backups of new_data"),
    1,
  ]);
  expect(await cli.run(...restore, "--from-volume", "old_data", "--secret-env", "A=b"), cli.stderr).toBe(0);
  await deploy(client, stackOf("new", [serviceOf("new", "db", { replicas: 1, volume: "new_data" })]));
  const { id, stack } = await client("GET /v1/volumes/{ref}", { ref: "new_data" });
  const source = { repository: "/mnt/nas", volume: "old_data", secretEnv: { A: "b" } };
  expect([stack, backend.model.state.volumeBackup.get(asId(id))?.run]).toMatchObject(["new", { source }]);
});

test("a token for one stack cannot read the backups of other volumes", async () => {
  const client = await (await shop()).clientOf("deployer", "shop");
  const request = { ref: "shop_data", body: { from: { repository: "/mnt/nas", volume: "bank_data" } } };
  await expect(client("POST /v1/volumes/{ref}/restore", request)).rejects.toThrow("permission denied");
  await expect(client("POST /v1/volumes/{ref}/snapshots/search", request)).rejects.toThrow("permission denied");
});

function shopWith(backup: BackupSpec, changes: Partial<VolumeSpec> = {}): StackSpec {
  const stack = stackOf("shop", [
    serviceOf("shop", "store", { replicas: 1, volume: "shop_data" }),
    serviceOf("shop", "web"),
  ]);
  return { ...stack, volumes: stack.volumes.map((volume) => ({ ...volume, backup, ...changes })) };
}

test.each([
  [{ repository: "n9:/srv" }, "there is no node n9"],
  [{ repository: "/mnt", password: "typo" }, "the secret typo does not exist"],
  [{ repository: "sftp:ann@nas:/srv" }, "an SFTP server needs a key"],
  [{ repository: "n1:/run/backups" }, "/run/backups is in memory"],
  [{ repository: "/var/lib/docker/volumes/shop_data/_data" }, "/var/lib/docker/volumes/shop_data/_data is inside"],
])(
  "the unusable backup settings %j are reported by the deployment, by `volume ls` and by `status`",
  async (backup, reason) => {
    const { backend, client } = await shop();
    const { result } = deployStack(shopWith(backup))(backend.model.state, commandContext(backend.model.nowMs));
    expect(result.warnings.join()).toContain(`shop_data cannot be backed up: ${reason}`);
    await deploy(client, shopWith(backup));
    for (const argv of [["volume", "ls"], ["status"]]) {
      const cli = new Harness({ client });
      await cli.run(...argv);
      expect(cli.stdout).toContain(reason);
    }
  },
);

test("a deploy is rejected if it sets backups for a bind-backed volume, or backup hooks for a service that does not mount the volume", async () => {
  const { client } = await shop();
  const bind = { driverOpts: { type: "none", o: "bind", device: "/srv/big" } };
  await expect(deploy(client, shopWith({ repository: "/mnt" }, bind))).rejects.toThrow("it is backed by /srv/big");
  const hooks = { repository: "/mnt", service: "shop_web", before: ["true"] };
  await expect(deploy(client, shopWith(hooks))).rejects.toThrow("shop_web does not mount the volume");
});

test("a warning of the last backup appears in its result, in `volume ls` and in `status`", async () => {
  const serving = await shop();
  const cli = new Harness({ client: serving.client });
  const done = cli.run("volume", "backup", "shop_data", "--to", "/mnt");
  const usedSettings = { repository: "/mnt", password: "x" };
  const made = { usedSettings, snapshot: "aa", bytes: 5, description: "", warnings: ["before did not run"] };
  await serving.backend.mutate(recordBackup({ ...(await waitForPendingRun(serving)), ...made }));
  await done;
  await cli.run("volume", "ls");
  await cli.run("status");
  expect(cli.stdout.match(/before did not run/g)).toHaveLength(3);
});

test("if a constraint keeps the volume's service off the target node, `volume restore --node` warns before it asks for confirmation, and `volume adopt` warns too", async () => {
  const { backend, client } = await shop();
  for (const name of ["n2", "n3"]) backend.model.node(name);
  const constraints = [{ attribute: "node.hostname", operator: "!=", value: "n3" }] as const;
  const placement = { constraints, spreadOver: [], maxPerNode: 0, platforms: [] };
  await deploy(
    client,
    stackOf("shop", [serviceOf("shop", "store", { replicas: 1, volume: "shop_data", template: { placement } })]),
  );
  const messagesFor = async (node: string): Promise<string> => {
    const cli = new Harness({ client });
    await cli.run("volume", "restore", "shop_data", "--node", node);
    return cli.stderr;
  };
  expect(await messagesFor("n3")).toMatch(/warning: shop_store cannot run on n3, .* node.hostname != n3.*--yes/s);
  expect(await messagesFor("n2")).not.toContain("warning");
  const cli = new Harness({ client });
  await cli.run("service", "scale", "shop_store=0", "--detach");
  backend.run(60_000);
  await cli.run("volume", "adopt", "shop_data", "--node", "n3");
  expect(cli.stderr).toContain("shop_store would stay down with its data on n3");
});

test.each([
  ["only a global service", false, 1],
  ["a replicated service too", true, 0],
])("the first deployment says whether scheduled backups can work for a volume of %s", async (_, isShared, count) => {
  const { model } = (await serve()).backend;
  const { services, ...stack } = shopWith({ repository: "/mnt", schedule: { cron: "0 3 * * *", timezone: "UTC" } });
  const shipper = serviceOf("shop", "shipper", { mode: { kind: "global" }, volume: "shop_data" });
  const command = deployStack({ ...stack, services: [shipper, ...(isShared ? services : [])] });
  const { warnings } = command(model.state, commandContext(model.nowMs)).result;
  expect(warnings.filter((warning) => warning.includes("cannot be backed up"))).toHaveLength(count);
});

test.each([[[]], [["--from", "/mnt/nas"]]])(
  "`volume restore` %j names a newer incomplete backup before it asks",
  async (flags) => {
    const serving = await shop();
    const { backend, client } = serving;
    const request = { ref: "shop_data", body: { repository: "/mnt/nas" } };
    await client("POST /v1/volumes/{ref}/backup", request);
    await backend.mutate(recordBackup({ ...(await waitForPendingRun(serving)), ...MADE, description: "" }));
    await client("POST /v1/volumes/{ref}/backup", request);
    await backend.mutate(recordRunFailure(await waitForPendingRun(serving), "the after command failed", true));
    const warningsWith = async (incompleteId: string): Promise<string> => {
      backend.snapshotsOf = () =>
        ["aa", "bb"].map((id, atMs) => ({ id, atMs, ...(id === incompleteId && { isIncomplete: true }) }));
      const cli = new Harness({ client });
      await cli.run("volume", "restore", "shop_data", ...flags);
      return cli.stderr;
    };
    expect(await warningsWith("bb")).toMatch(/skips the newer backup bb .* --snapshot bb/);
    expect(await warningsWith("aa")).not.toContain("skips");
  },
);

test("`volume snapshots` marks a backup without its `before`, and `volume restore` names the last one that had it", async () => {
  const { backend, client } = await shop();
  backend.snapshotsOf = () => [
    { id: "aa", atMs: 1 },
    { id: "bb", atMs: 2, isBeforeSkipped: true },
  ];
  const cli = new Harness({ client });
  for (const verb of ["snapshots", "restore"]) await cli.run("volume", verb, "shop_data", "--from", "/mnt/nas");
  expect(cli.stdout).toMatch(/aa .* ago +not known .*\n.* bb .*'before' did not run/);
  expect(cli.stderr).toContain("--snapshot aa");
});

test.each([
  [["--to", "sftp:ann@nas.test:/b", "--ssh-key", "./id_ed25519"], "there is no secret './id_ed25519'"],
  [["--to", "/mnt/nas", "--ssh-key", "key"], "/mnt/nas is no SFTP server"],
  [["--to", "/mnt/nas", "--secret-env", "RESTIC_PASSWORD=key"], "davit sets RESTIC_PASSWORD itself"],
  [["--to", "s3:https://s3.test/b", "--secret-env", "A B=key"], "'A B' is not a variable name"],
  [["--ssh-key", "key"], "it has no backup repository"],
  [["--verify", "--ssh-key", "key"], "--verify uses the login of the last backup"],
])("`volume backup %j` is refused before anything is stored", async (flags, reason) => {
  const { client, backend } = await shop();
  await client("PUT /v1/secrets/{name}", { name: "key", body: { data: btoa("key") } });
  const cli = new Harness({ client });
  expect(await cli.run("volume", "backup", "shop_data", ...flags)).not.toBe(0);
  expect([cli.stderr, backend.model.state.volumeBackup.size]).toEqual([expect.stringContaining(reason), 0]);
});

test.each([true, false])("`volume backup` shows how much it has read (terminal: %s)", async (isTerminal) => {
  const serving = await shop();
  const cli = new Harness({ client: serving.client, isTerminal });
  const startedMs = cli.nowMs;
  const done = cli.run("volume", "backup", "shop_data", "--to", "/mnt/nas");
  const run = await waitForPendingRun(serving);
  serving.backend.progressOfBackups = { doneBytes: 2 ** 30, totalBytes: 3 * 2 ** 30 };
  await vi.waitFor(() => expect(cli.stderr).toMatch(/shop_data: backing up, 1(\.0)? GiB of 3(\.0)? GiB read/), 20_000);
  await serving.backend.mutate((state) => recordBackup({ ...run, ...MADE, description: "all is new" })(state));
  expect(await done).toBe(0);
  if (isTerminal) expect(cli.stderr.endsWith("\u001b[0J\r")).toBe(true);
  else expect(cli.stderr.split("backing up").length - 1).toBeLessThanOrEqual(1 + (cli.nowMs - startedMs) / 10_000);
});
