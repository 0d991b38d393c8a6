// Tests the checks and warnings of imports and restores, and which commands end a waiting one.

import { expect, test } from "vitest";
import { asId } from "#core/base/ids.ts";
import { autoPromote } from "#core/commands/volumes/promote-volume-replica.ts";
import { importVolume } from "#core/commands/volumes/volume-transfers.ts";
import { nextLineage } from "#core/model/volumes/data-history.ts";
import { volumeProblems } from "#core/problems/volumes.ts";
import { recoveryAdvice } from "#core/volumes/data-advice.ts";
import { listsOf, pinFrom } from "#test/fakes/pins.ts";
import { Harness } from "../../harness.ts";
import { mountLogsToo, N1, N2, serveShop, serveShopWithReplacedData } from "../../served-shop.ts";

test("a volume import that may delete the previous data is refused on a node that has only an outdated copy of the volume", async () => {
  const { backend, client, id } = await serveShop();
  backend.model.state.volumePin.set(id, pinFrom({ id, nodeIds: [], staleNodeIds: [N1, N2], hasReplacedData: true }));
  const query = { node: "n2", deletePrevious: true, size: 1 };
  await expect(client.importVolume("shop_data", query, (async function* () {})())).rejects.toThrow(
    "would delete old data on n2",
  );
});

test("restoring a volume to another node warns that the volume's second copy is newer, and that the service's other volume stays behind", async () => {
  const { backend, client, id } = await serveShop();
  const { state, nowMs } = backend.model;
  await mountLogsToo(client);
  backend.run(60_000);
  state.volumeReplica.set(id, {
    id,
    volumeIds: [...state.volume.values()].map((one) => one.id),
    nodeId: N2,
    snapshotAtMs: nowMs,
  });
  const cli = new Harness({ client, answers: ["n", "n"] });
  await cli.run("volume", "restore", "shop_data", "--node", "n1");
  expect(cli.stderr).not.toContain("warning");
  await cli.run("volume", "restore", "shop_data", "--node", "n2");
  expect(cli.stderr).toContain("warning: the second copy on n2 is newer than the last backup");
  expect(cli.stderr).toContain("warning: shop_store also mounts shop_logs, which stays on n1");
  expect(cli.stderr).toContain("Its second copy on n2 becomes old data");
});

test("`volume restore` warns if an old copy is newer than the last backup", async () => {
  const { backend, client, id } = await serveShop();
  backend.model.lose(N1);
  for (const ageHours of [1, 3]) {
    const lastBackup = { atMs: backend.model.nowMs - ageHours * 3_600_000, snapshot: "a", bytes: 1 };
    backend.model.state.volumeBackup.set(id, { id, repository: "n2:/b", lastBackup });
    const cli = new Harness({ client, answers: ["n"] });
    await cli.run("volume", "restore", "shop_data", "--node", "n2");
    expect(cli.stderr.includes("the old data on n2 is newer than the last backup")).toBe(ageHours === 3);
  }
});

test("an import fails if the volume has changed to another node during the upload", async () => {
  const { backend, client, id } = await serveShop();
  const { state } = backend.model;
  const receiveVolume = backend.receiveVolume.bind(backend);
  backend.receiveVolume = (...upload) => {
    state.volumePin.set(id, pinFrom({ id, nodeIds: [N2], createdOnNodeIds: [N2], staleNodeIds: [N1] }));
    return receiveVolume(...upload);
  };
  const archive = (async function* () {
    yield new Uint8Array(1_024);
  })();
  await expect(client.importVolume("shop_data", { allowEmpty: true }, archive)).rejects.toThrow("its data is on n2");
  expect(state.volumeTransfer.size).toBe(0);
});

test("the question of a volume restore gives the backup's age, and says if the data has been replaced since", async () => {
  const { backend, client, id } = await serveShop();
  const { state, nowMs } = backend.model;
  state.volumePin.set(id, pinFrom({ id, nodeIds: [N1], createdOnNodeIds: [N1], lineage: nextLineage("imported") }));
  for (const generation of ["earlier", "imported"]) {
    const lastBackup = { atMs: nowMs, snapshot: "a1", bytes: 1, origin: { nodeId: N1, generation } };
    state.volumeBackup.set(id, { id, repository: "n2:/b", lastBackup });
    const cli = new Harness({ client, answers: ["n"] });
    await cli.run("volume", "restore", "shop_data");
    const [question = ""] = cli.asked;
    expect(question).toMatch(/with its newest backup, which is .+ old/);
    expect(question.includes("of old data")).toBe(generation === "earlier");
  }
});

test("a restore of the newest backup names the last backup with the data if the volume had been emptied", async () => {
  const { backend, client, id } = await serveShop();
  const { state, nowMs } = backend.model;
  const lastBackupBeforeDataLoss = { snapshot: "a1", bytes: 900 };
  const lastBackup = { atMs: nowMs, snapshot: "b2", bytes: 1, retentionPauses: ["data_loss" as const] };
  state.volumeBackup.set(id, { id, repository: "n2:/b", lastBackup, lastBackupBeforeDataLoss });
  const restore = async (...flags: readonly string[]): Promise<Harness> => {
    const cli = new Harness({ client, answers: ["n"] });
    await cli.run("volume", "restore", "shop_data", ...flags);
    return cli;
  };
  expect((await restore()).asked.join()).toContain("lacks much of the data of an older backup");
  expect((await restore("--snapshot", "a1")).stderr).not.toContain("warning");
  expect((await restore("--yes", "--detach")).stderr).toContain("davit volume restore shop_data --snapshot a1");
});

test("`volume forget` does not take a waiting import for its own", async () => {
  const { backend, client } = await serveShop();
  backend.model.node("n3");
  await backend.mutate(importVolume({ ref: "shop_data", worldOf: () => backend.world() }));
  backend.model.lose(N1);
  const cli = new Harness({ client });
  expect(await cli.run("volume", "forget", "shop_data"), cli.stderr).toBe(0);
  expect(cli.stderr).not.toContain("every suitable node");
});

test.each([
  ["promote", "shop_data"],
  ["adopt", "shop_data"],
  ["use", "shop_data"],
  ["use", "replaced"],
])("`volume %s %s` ends a restore that waits to put a backup on the same node", async (verb, ref) => {
  const { backend, client } = await serveShopWithReplacedData();
  const { state, nowMs } = backend.model;
  const [{ id } = expect.fail("no volume")] = state.volume.values();
  state.volumeReplica.set(id, { id, volumeIds: [id], nodeId: N2, snapshotAtMs: nowMs });
  state.volumeBackup.set(id, { id, repository: "n1:/b" });
  backend.model.lose(N1);
  await client("POST /v1/volumes/{ref}/restore", { ref: id, body: { node: "n2" } });
  expect(state.volumeBackup.get(id)?.run?.kind).toBe("restore");
  if (verb === "promote") await client("POST /v1/volumes/{ref}/promote", { ref });
  else if (verb === "adopt") await client("POST /v1/volumes/{ref}/forget", { ref, body: { node: "n2" } });
  else await client("POST /v1/volumes/{ref}/use", { ref, body: { node: "n2" } });
  expect(state.volumeBackup.get(id)?.run).toBeUndefined();
});

test("a running service on a paused node is not stopped for an import, a restore or for replaced data", async () => {
  const { backend, client } = await serveShopWithReplacedData();
  const { state } = backend.model;
  for (const { id } of state.volume.values()) {
    state.volumePin.set(id, pinFrom({ id, nodeIds: [N1], createdOnNodeIds: [N1] }));
    state.volumeBackup.set(id, { id, repository: "/b" });
  }
  expect(await new Harness({ client }).run("node", "pause", "n1")).toBe(0);
  await expect(client("POST /v1/volumes/{ref}/restore", { ref: "shop_data", body: {} })).rejects.toThrow(
    "n1 is paused",
  );
  await expect(client("POST /v1/volumes/{ref}/use", { ref: "replaced", body: {} })).rejects.toThrow("n1 is paused");
  const archive = (async function* () {
    yield new Uint8Array(1_024);
  })();
  await expect(client.importVolume("shop_data", { allowEmpty: true }, archive)).rejects.toThrow("n1 is paused");
});

test("`auto_promote` ends a restore that waits to put a backup on the node of the second copy", async () => {
  const { backend, client, id } = await serveShop();
  const { state, nowMs } = backend.model;
  const [volume = expect.fail("no volume"), node = expect.fail("no node")] = [state.volume.get(id), state.node.get(N1)];
  state.volume.set(id, { ...volume, copy: { everyMs: 60_000, promoteMs: 3_600_000 } });
  state.volumeReplica.set(id, { id, volumeIds: [id], nodeId: N2, snapshotAtMs: nowMs });
  state.volumeBackup.set(id, { id, repository: "n1:/b" });
  backend.model.lose(N1);
  state.node.set(N1, { ...node, confirmedDeadAtMs: nowMs });
  await client("POST /v1/volumes/{ref}/restore", { ref: id, body: { node: "n2" } });
  await backend.mutate(autoPromote(id, () => backend.world(), nowMs));
  expect([listsOf(state.volumePin.get(id))?.nodeIds, state.volumeBackup.get(id)?.run]).toEqual([[N2], undefined]);
});

test("after a restore of the coordinator, a newer backup in the same repository counts as the last one", async () => {
  const { backend, client, id } = await serveShop();
  const lastBackup = { atMs: 1_000, snapshot: "old", bytes: 1 };
  for (const [repository, snapshot] of [
    ["n2:/b", "new"],
    ["n2:/other", "old"],
  ] as const) {
    const newerBackup = { repository, snapshot: "new", atMs: 2_000 };
    backend.model.state.volumeBackup.set(id, { id, repository: "n2:/b", lastBackup, newerBackup });
    expect((await client("GET /v1/volumes/{ref}", { ref: id })).backup).toMatchObject({ snapshot });
  }
});

test("replaced data whose service has another volume of the same moment comes back only while the service is stopped", async () => {
  const { backend, client } = await serveShopWithReplacedData();
  await mountLogsToo(client);
  const { volume } = backend.model.state;
  const replaced = volume.get("replaced") ?? expect.fail("no replaced data");
  volume.set("logs", { ...replaced, id: asId("logs"), name: "shop_logs.replaced-1", originalName: "shop_logs" });
  const cli = new Harness({ client });
  await cli.run("volume", "use", replaced.name, "--detach");
  expect(cli.stderr).toMatch(/cannot use .* shop_logs.replaced-1 is from the same moment\n.*davit stop shop_store/);
  await cli.run("stop", "shop_store", "--detach");
  await cli.run("volume", "use", replaced.name, "--detach");
  expect(cli.stderr).toContain("warning: shop_logs.replaced-1 is from the same moment");
});

test("the advice for one of several volumes of a service promotes them all before it restores a backup", async () => {
  const { backend, client, id } = await serveShop();
  await mountLogsToo(client);
  const { state, nowMs } = backend.model;
  const volumeIds = [...state.volume.values()].map((one) => one.id);
  state.volumeReplica.set(id, { id, volumeIds, nodeId: N2, snapshotAtMs: nowMs - 1 });
  state.volumeBackup.set(id, { id, repository: "n2:/b", lastBackup: { atMs: nowMs, snapshot: "a", bytes: 1 } });
  expect(recoveryAdvice(await client("GET /v1/volumes/{ref}", { ref: id }), () => 0)).toMatch(
    /^run `davit volume promote shop_data` and then `davit volume restore shop_data` \(/,
  );
});

test("the advice and `volume restore` say if the last backup is of data that the volume has left", async () => {
  const { backend, client, id } = await serveShop();
  const lastBackup = { atMs: 1, snapshot: "a", bytes: 1, origin: { nodeId: N2 } };
  backend.model.state.volumeBackup.set(id, { id, repository: "n2:/b", lastBackup });
  const cli = new Harness({ client, answers: ["n"] });
  await cli.run("volume", "restore", "shop_data");
  for (const text of [cli.stderr, recoveryAdvice(await client("GET /v1/volumes/{ref}", { ref: id }), () => 0)])
    expect(text).toContain("before the volume's data was last replaced");
});

test("the advice for a missing second copy names the service's other volume if that has the old copy", async () => {
  const { client } = await serveShop();
  await mountLogsToo(client);
  const logs = { ...(await client("GET /v1/volumes/{ref}", { ref: "shop_logs" })), noCopyReason: "old data" };
  const [problem] = volumeProblems(logs, () => 0, await client("GET /v1/volumes"));
  expect(problem?.remedy).toContain("`davit volume prune shop_data`,");
});

test("a move to the node that has the volume's backups warns", async () => {
  const { backend, client, id } = await serveShop();
  backend.model.state.volumeBackup.set(id, { id, repository: "n2:/b" });
  const cli = new Harness({ client });
  await cli.run("volume", "move", "shop_data", "n2", "--detach");
  expect(cli.stderr).toContain("warning: the backups of shop_data are on n2 too");
});

test("an external volume with replaced data stays listed when its stack is removed with its volumes", async () => {
  const { backend, client } = await serveShopWithReplacedData();
  const { volume } = backend.model.state;
  for (const one of volume.values()) if (one.name === "shop_data") volume.set(one.id, { ...one, external: true });
  await client("DELETE /v1/stacks/{name}", { name: "shop", volumes: true });
  expect([...volume.values()].map(({ name }) => name)).toEqual(["shop_data", "shop_data.replaced-1"]);
});

test.each([true, false])("a rejected task does not block `volume adopt` if its volume is gone (%s)", async (isGone) => {
  const { backend, client, id } = await serveShop();
  const { model } = backend;
  model.state.volumePin.set(
    id,
    pinFrom({ id, nodeIds: [N1], createdOnNodeIds: [N1], ...(isGone && { isMissing: true }) }),
  );
  for (const task of model.state.task.values()) model.status(task.id, { state: "rejected" });
  const code = await new Harness({ client }).run("volume", "adopt", "shop_data", "--node", "n2");
  const isStillOnN1 = model.state.task.values().some(({ nodeId, desired }) => nodeId === N1 && desired === "running");
  expect([code === 0, isStillOnN1]).toEqual([isGone, !isGone]);
});

test.each([
  ["is refused while their current data is available", {}, false, "move_needed"],
  ["is a danger if the user names only the node", { node: "n2" }, false, "other_volumes_go_back"],
  ["is accepted if the user names them too", { node: "n2", otherVolumes: ["shop_logs"] }, false, "n2"],
  ["is refused while their node is lost", {}, true, "conflict"],
])("a use of replaced data that takes other volumes back to old copies %s", async (_, body, isLost, outcome) => {
  const { backend, client } = await serveShopWithReplacedData();
  await mountLogsToo(client);
  backend.run(20_000);
  if (isLost) backend.model.lose(N1);
  const result = await client("POST /v1/volumes/{ref}/use", { ref: "replaced", body }).then(
    ({ transfer }) => transfer?.to,
    (error: { kind?: string; code: string }) => error.kind ?? error.code,
  );
  expect(result).toBe(outcome);
});

test("a volume that goes back to an old copy along with the named one gets a warning, and its writes are recorded as given up", async () => {
  const { backend, client } = await serveShop();
  await mountLogsToo(client);
  backend.run(20_000);
  const cli = new Harness({ client });
  await cli.run("volume", "use", "shop_logs", "--node", "n2", "--detach", "--yes");
  expect(cli.stderr).toMatch(/warning: shop_data has gone back to its old data too.*export shop_data --node n1/);
  const { volume, volumePin } = backend.model.state;
  const givenUp = [...volume.values()].filter(({ id }) => listsOf(volumePin.get(id))?.givenUpOn !== undefined);
  expect(givenUp.map(({ name }) => name)).toEqual(["shop_data"]);
});
