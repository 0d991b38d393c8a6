// Tests the promotion of a second copy, and the advice for a lost volume.

import { expect, test } from "vitest";
import { asId } from "#core/base/ids.ts";
import { autoPromote } from "#core/commands/volumes/promote-volume-replica.ts";
import { nextTransferAction } from "#core/commands/volumes/transfer-stages.ts";
import { importVolume } from "#core/commands/volumes/volume-transfers.ts";
import { volumeProblems } from "#core/problems/volumes.ts";
import { recoveryAdvice } from "#core/volumes/data-advice.ts";
import { deploy, serve } from "#test/api/serving.ts";
import { listsOf, pinFrom } from "#test/fakes/pins.ts";
import { Harness } from "../../harness.ts";
import { N1, N2, serveShop, serveShopWithReplacedData, SHOP } from "../../served-shop.ts";

test("without a terminal, `volume promote` promotes the volume replica without asking, and says that later writes exist only on the lost node", async () => {
  const { backend, client, id } = await serveShop();
  backend.model.state.volumeReplica.set(id, { id, volumeIds: [id], nodeId: N2, snapshotAtMs: backend.model.nowMs });
  backend.model.lose(N1);
  const cli = new Harness({ client });
  expect(await cli.run("volume", "promote", "shop_data")).toBe(0);
  expect(cli.stderr).toContain("what was written later is only on n1");
  expect(listsOf(backend.model.state.volumePin.get(id))?.nodeIds).toEqual([N2]);
});

test("a deploy warns if no second node can hold a volume's replica", async () => {
  const { backend, client } = await serve();
  const stack = { ...SHOP, volumes: SHOP.volumes.map((volume) => ({ ...volume, copy: {} })) };
  backend.model.node("n1");
  expect(JSON.stringify(await deploy(client, stack))).toContain("volume shop_data gets no second copy");
  backend.model.node("n2");
  expect(JSON.stringify(await deploy(client, stack))).not.toContain("second copy");
});

test.each(["shop_data", "shop_data.replaced-1"])(
  "new data that waits for a lost node is not put in place after the second copy was promoted (data for: %s)",
  async (ref) => {
    const { backend, client, id } = await serveShop();
    const { state, nowMs } = backend.model;
    state.volumeReplica.set(id, { id, volumeIds: [id], nodeId: N2, snapshotAtMs: nowMs });
    const [volume, replacedId] = [state.volume.get(id) ?? expect.fail("no volume"), asId<"volume">("replaced")];
    state.volume.set(replacedId, {
      ...volume,
      id: replacedId,
      name: "shop_data.replaced-1",
      originalName: "shop_data",
    });
    state.volumePin.set(replacedId, pinFrom({ id: replacedId, nodeIds: [N1] }));
    if (ref === "shop_data") await backend.mutate(importVolume({ ref, worldOf: () => backend.world() }));
    else await client("POST /v1/volumes/{ref}/use", { ref, body: {} });
    const [transfer = expect.fail("no transfer")] = state.volumeTransfer.values();
    backend.model.lose(N1);
    expect(nextTransferAction(backend.world(), transfer)).toEqual({ kind: "wait" });
    await client("POST /v1/volumes/{ref}/promote", { ref: id });
    expect(nextTransferAction(backend.world(), transfer)).toMatchObject({ kind: "cancel" });
  },
);

test("the recovery advice for a lost volume lists the newest data first, and says if the backups are also on the lost node", async () => {
  const { client } = await serveShop();
  const [early, late] = ["2030-01-01T00:00:00.000Z", "2030-01-02T00:00:00.000Z"];
  const lastUsed = [
    { node: "n2", at: early },
    { node: "n3", at: late },
  ];
  const volume = { ...(await client("GET /v1/volumes/{ref}", { ref: "shop_data" })), oldOn: ["n2", "n3"], lastUsed };
  const adviceFor = (repository: string) =>
    recoveryAdvice({ ...volume, backup: { repository, lastAt: early } }, () => 0);
  expect(adviceFor("n2:/srv")).toMatch(/--node n3` .*newer than the backup.* volume restore .*--node n2` /);
  expect(adviceFor("n1:/srv")).toMatch(/--node n3` .*--node n2` .* volume restore .*but it is on n1 too/);
  expect(adviceFor("/srv")).toContain("if /srv is a share that NODE has too");
});

test("both the hint for a lost volume and `volume promote` say when the backup is newer than the volume replica", async () => {
  const { backend, client, id } = await serveShop();
  const { state, nowMs } = backend.model;
  state.volumeReplica.set(id, { id, volumeIds: [id], nodeId: N2, snapshotAtMs: nowMs - 60_000 });
  const cli = new Harness({ client, answers: ["n", "n"] });
  for (const [ageMs, first] of [
    [90_000, "promote"],
    [30_000, "restore"],
  ] as const) {
    const lastBackup = { atMs: nowMs - ageMs, snapshot: "abc", bytes: 1 };
    state.volumeBackup.set(id, { id, repository: "n2:/srv", lastBackup });
    backend.run(1_000);
    const volume = await client("GET /v1/volumes/{ref}", { ref: "shop_data" });
    expect(recoveryAdvice(volume, () => 0)).toContain(`run \`davit volume ${first} shop_data`);
    await cli.run("volume", "promote", "shop_data");
    expect(cli.stderr.includes("To use it instead: davit volume restore shop_data")).toBe(first === "restore");
  }
});

test("if the second copy's node is the lost one, `volume promote` recommends no command for that node", async () => {
  const { backend, client, id } = await serveShop();
  const { state, nowMs } = backend.model;
  state.volumeReplica.set(id, { id, volumeIds: [id], nodeId: N2, snapshotAtMs: nowMs - 60_000 });
  state.volumeBackup.set(id, { id, repository: "n1:/srv", lastBackup: { atMs: nowMs, snapshot: "abc", bytes: 1 } });
  backend.model.lose(N2);
  const cli = new Harness({ client });
  expect(await cli.run("volume", "promote", "shop_data", "--yes")).toBe(4);
  expect(cli.stderr).toContain("nothing needs to be promoted");
  expect(cli.stderr).not.toMatch(/davit volume (move|restore) .*n2/);
});

test("`volume promote` warns if the second copy is empty, and the advice names it after an older backup", async () => {
  const { backend, client, id } = await serveShop();
  const { state, nowMs } = backend.model;
  state.volumePin.set(
    id,
    pinFrom({ id, nodeIds: [N1], createdOnNodeIds: [N1], staleNodeIds: [N2], emptyNodeIds: [N2] }),
  );
  state.volumeReplica.set(id, { id, volumeIds: [id], nodeId: N2, snapshotAtMs: nowMs });
  state.volumeBackup.set(id, { id, repository: "n2:/b", lastBackup: { atMs: nowMs - 9_000, snapshot: "a", bytes: 1 } });
  backend.model.lose(N1);
  const cli = new Harness({ client, answers: ["n"] });
  await cli.run("volume", "promote", "shop_data");
  expect(cli.stderr).toContain("danger: the copy of shop_data on n2 is EMPTY");
  const volume = await client("GET /v1/volumes/{ref}", { ref: id });
  expect(recoveryAdvice(volume, () => 0)).toMatch(/^run `davit volume restore .*volume promote .*but it is empty/);
});

test("the advice for a lost volume names its replaced data before an empty volume, unless that data's node is down", async () => {
  const { backend, client } = await serveShopWithReplacedData();
  const advice = async () => recoveryAdvice(await client("GET /v1/volumes/{ref}", { ref: "shop_data" }), () => 0);
  expect(await advice()).toMatch(/volume use shop_data.replaced-1` \(old data on n2.*volume forget/);
  const { nodeStatus } = backend.model.state;
  nodeStatus.set(N2, { ...(nodeStatus.get(N2) ?? expect.fail("no status")), lastSeenAtMs: backend.model.nowMs });
  expect(await advice()).not.toContain("replaced");
});

test.each([
  ["names a backup that is newer than the copy", 1_000, true],
  ["does not name a backup that is older than the copy", 120_000, false],
])("after `auto_promote`, `davit status` %s", async (_, backupAgeMs, isNamed) => {
  const { backend, client, id } = await serveShop();
  const { state, nowMs } = backend.model;
  const [volume = expect.fail("no volume"), node = expect.fail("no node")] = [state.volume.get(id), state.node.get(N1)];
  state.volume.set(id, { ...volume, copy: { everyMs: 60_000, promoteMs: 3_600_000 } });
  state.volumeReplica.set(id, { id, volumeIds: [id], nodeId: N2, snapshotAtMs: nowMs - 60_000 });
  const lastBackup = { atMs: nowMs - backupAgeMs, snapshot: "0a1b2c3d", bytes: 1 };
  state.volumeBackup.set(id, { id, repository: "n2:/b", lastBackup });
  backend.model.lose(N1);
  state.node.set(N1, { ...node, confirmedDeadAtMs: nowMs });
  await backend.mutate(autoPromote(id, () => backend.world(), nowMs));
  backend.run(10_000);
  const cli = new Harness({ client });
  await cli.run("status");
  expect([listsOf(state.volumePin.get(id))?.nodeIds, cli.stdout.includes("0a1b2c3d")]).toEqual([[N2], isNamed]);
});

test("`davit status` and `volume promote` say beforehand that an intact volume goes back to its second copy too", async () => {
  const { backend, client, id } = await serveShop();
  const { state, nowMs } = backend.model;
  const [volume = expect.fail("no volume"), pin = expect.fail("no pin")] = [
    state.volume.get(id),
    listsOf(state.volumePin.get(id)),
  ];
  const logsId = asId<"volume">("logs");
  state.volume.set(logsId, { ...volume, id: logsId, name: "shop_logs" });
  state.volumePin.set(logsId, pinFrom({ ...pin, id: logsId }));
  state.volumePin.set(id, pinFrom({ ...pin, isMissing: true }));
  state.volumeReplica.set(id, { id, volumeIds: [id, logsId], nodeId: N2, snapshotAtMs: nowMs });
  const cli = new Harness({ client, answers: ["n"] });
  expect(await cli.run("volume", "promote", "shop_data")).toBe(4);
  expect(cli.stderr).toMatch(/shop_logs would go back.*export shop_logs --node n1.*nothing was changed/s);
  expect(recoveryAdvice(await client("GET /v1/volumes/{ref}", { ref: id }), () => 0)).toContain("intact volumes");
});

test("`volume promote` names the volumes that it has promoted, and not one that somebody promotes at the same time", async () => {
  const { backend, client, id } = await serveShop();
  const { state, nowMs } = backend.model;
  const [volume = expect.fail("no volume")] = state.volume.values();
  const [logsId, blogId] = [asId<"volume">("shop_logs"), asId<"volume">("blog_data")];
  for (const other of [logsId, blogId]) {
    state.volume.set(other, { ...volume, id: other, name: other });
    state.volumePin.set(other, pinFrom({ id: other, nodeIds: [N1], createdOnNodeIds: [N1] }));
  }
  state.volumeReplica.set(id, { id, volumeIds: [id, logsId], nodeId: N2, snapshotAtMs: nowMs });
  state.volumeReplica.set(blogId, { id: blogId, volumeIds: [blogId], nodeId: N2, snapshotAtMs: nowMs - 1_000 });
  backend.model.lose(N1);
  backend.onChange(() => state.volumePin.set(blogId, pinFrom({ id: blogId, nodeIds: [N2] })));
  const cli = new Harness({ client });
  expect(await cli.run("volume", "promote", "shop_data")).toBe(0);
  expect(cli.stdout).toBe("shop_data is used on n2 from now on\nshop_logs is used on n2 from now on\n");
});

test("the advice for an old copy is an import if its node lacks another volume of the service", async () => {
  const { client, id } = await serveShop();
  const volume = { ...(await client("GET /v1/volumes/{ref}", { ref: id })), oldCopyWrites: [{ node: "n2" }] };
  const remedyWith = (oldOn: readonly string[]) =>
    volumeProblems(volume, () => 0, [volume, { ...volume, id: asId("logs"), oldOn }])[0]?.remedy;
  expect(remedyWith(["n2"])).toContain("To go back to it, run `davit volume use shop_data --node n2`");
  expect(remedyWith([])).toContain("To go back to it, run `davit volume import shop_data");
});

test.each([
  ["within auto_promote", { promoteMs: 3_600_000 }, 1_800_000, 0],
  ["beyond auto_promote", { promoteMs: 60_000 }, 120_000, 4],
  ["one sync behind", { everyMs: 3_600_000 }, 5_400_000, 0],
  ["many syncs behind", {}, 5_400_000, 4],
])("in a script, the promotion of a copy that is %s ends with its exit code", async (_title, copy, lagMs, code) => {
  const { backend, client, id } = await serveShop();
  const { state, nowMs } = backend.model;
  state.volume.set(id, { ...(state.volume.get(id) ?? expect.fail("no volume")), copy });
  state.volumeReplica.set(id, { id, volumeIds: [id], nodeId: N2, snapshotAtMs: nowMs - lagMs });
  backend.model.lose(N1);
  expect(await new Harness({ client }).run("volume", "promote", "shop_data")).toBe(code);
  expect(listsOf(state.volumePin.get(id))?.nodeIds).toEqual([code === 0 ? N2 : N1]);
});
