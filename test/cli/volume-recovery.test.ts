// Tests the commands that choose which data a volume's services use, and what davit says about second copies.

import { selectForPrune } from "../../src/cli/volume/prune-selection.ts";
import { expect, test, vi } from "vitest";
import { deployStack } from "../../src/core/commands/stacks/deploy-stack.ts";
import {
  completeTransfer,
  importVolume,
  nextTransferAction,
} from "../../src/core/commands/volumes/volume-transfers.ts";
import { clusterOf } from "../../src/core/facts/nodes.ts";
import { dataLossWarning } from "../../src/core/facts/volume-backups.ts";
import { nextLineage } from "../../src/core/model/data-history.ts";
import { DavitError } from "../../src/core/model/errors.ts";
import { asId, type VolumeId } from "../../src/core/model/ids.ts";
import { recoveryAdvice } from "../../src/core/problems/data-advice.ts";
import { PROTOCOL_VERSION } from "../../src/core/protocol/frames.ts";
import { deploy, serve, type Serving } from "../api/serving.ts";
import { commandContext } from "../fakes/command-context.ts";
import { serviceOf, stackOf, withPerReplicaVolumes } from "../fakes/stacks.ts";
import { Harness } from "./harness.ts";

const [N1, N2] = [asId<"node">("n1"), asId<"node">("n2")];
const SHOP = stackOf("shop", [serviceOf("shop", "store", { replicas: 1, volume: "shop_data" })]);

/** The volume is in use on n1, and n2 has a copy of it. */
async function serveShop(): Promise<Serving & { readonly id: VolumeId }> {
  const serving = await serve();
  const { model } = serving.backend;
  for (const name of ["n1", "n2"]) model.node(name);
  for (const [id, status] of model.state.nodeStatus)
    model.state.nodeStatus.set(id, { ...status, protocol: PROTOCOL_VERSION });
  await deploy(serving.client, SHOP);
  serving.backend.run(10_000);
  const [{ id } = expect.fail("no volume")] = model.state.volume.values();
  const staleUsedAtMs = { n2: model.nowMs - 7_200_000 };
  model.state.volumePin.set(id, {
    id,
    nodeIds: [N1],
    createdOnNodeIds: [N1],
    staleNodeIds: [N2],
    staleUsedAtMs,
  });
  return { ...serving, id };
}

test("`volume ls` shows the date of a volume's outdated copy, and `volume use` restarts the running service on that copy", async () => {
  const { backend, client } = await serveShop();
  const cli = new Harness({ client, nowMs: backend.model.nowMs });
  await cli.run("volume", "ls");
  expect(cli.stdout).toMatch(/n1, n2 \(old copy, used (2 h|120 min) ago\)/);
  const used = cli.run("volume", "use", "shop_data", "--node", "n2");
  await vi.waitFor(() => expect(cli.stderr).toContain("shop_store: converging"), { timeout: 20_000 });
  expect(cli.stdout).toContain("shop_data is used on n2 from now on; the data on n1 stays until davit volume prune");
  backend.run(20_000);
  expect(await used, cli.stderr).toBe(0);
  const tasks = [...backend.model.state.task.values()].filter(({ desired }) => desired === "running");
  expect(tasks.map(({ nodeId }) => nodeId)).toEqual([N2]);
});

test("moving a volume to a node that has outdated data of it reports that this data is kept, even with --delete-previous if there is enough space", async () => {
  const { client } = await serveShop();
  const cli = new Harness({ client });
  expect(await cli.run("volume", "move", "shop_data", "n2", "--detach", "--delete-previous"), cli.stderr).toBe(0);
  expect(cli.stderr).toMatch(/n2 has an old copy of shop_data.*keeps it as a volume shop_data.replaced-ID/);
  expect(await client("GET /v1/volume-deletions")).toEqual([]);
});

test("a volume move is refused if outdated data on the target node leaves too little space, unless --delete-previous deletes that data first", async () => {
  const { backend, client, id } = await serveShop();
  const { state } = backend.model;
  const n3 = backend.model.node("n3");
  state.volumePin.set(id, { id, nodeIds: [N1], createdOnNodeIds: [N1], staleNodeIds: [N2, n3] });
  backend.refuseMove = () => {
    throw new DavitError("conflict", "not enough disk space", { kind: "no_space_for_both" });
  };
  const cli = new Harness({ client });
  const move = (...args: string[]): Promise<number> => cli.run("volume", "move", "shop_data", "--detach", ...args);
  expect(await move("n2")).not.toBe(0);
  expect(cli.stderr).toMatch(/because the old copy on that node takes up space.*add --delete-previous/s);
  expect(await move("--delete-previous")).not.toBe(0);
  expect(cli.stderr).toContain("--delete-previous needs the name of the node");
  expect(await move("n2", "--delete-previous"), cli.stderr).toBe(0);
  expect(cli.stderr).toContain("davit deletes it to make space");
  expect(await client("GET /v1/volume-deletions")).toMatchObject([{ nodes: [{ node: "n2" }] }]);
  const stages = (): readonly string[] =>
    [...state.volumeTransfer.values()].map((transfer) => nextTransferAction(backend.world(), transfer).kind);
  expect(stages()).toEqual(["wait"]);
  state.volumeDeletion.clear();
  expect(stages()).toEqual(["copy"]);
});

test("`volume use` fails if no node is given, or if the node has no copy of the volume or does not answer", async () => {
  const { backend, client, id } = await serveShop();
  const cli = new Harness({ client });
  await cli.run("volume", "use", "shop_data");
  expect(cli.stderr).toContain("name the node that has the copy to use");
  backend.goneVolumes = ["shop_data"];
  await cli.run("volume", "use", "shop_data", "--node", "n2", "--detach");
  expect(cli.stderr).toContain("that node has no such data");
  backend.model.lose(N2);
  await cli.run("volume", "use", "shop_data", "--node", "n2", "--detach");
  expect(cli.stderr).toContain("n2 does not answer");
  expect(backend.model.state.volumePin.get(id)?.nodeIds).toEqual([N1]);
});

test("without a terminal, `volume promote` promotes the volume replica without asking, and says that later writes exist only on the lost node", async () => {
  const { backend, client, id } = await serveShop();
  backend.model.state.volumeReplica.set(id, { id, volumeIds: [id], nodeId: N2, snapshotAtMs: backend.model.nowMs });
  backend.model.lose(N1);
  const cli = new Harness({ client });
  expect(await cli.run("volume", "promote", "shop_data")).toBe(0);
  expect(cli.stderr).toContain("what was written later is only on n1");
  expect(cli.stderr).toContain("so davit promotes the copy");
  expect(backend.model.state.volumePin.get(id)?.nodeIds).toEqual([N2]);
});

test("`node drain` and `node rm` list the volumes whose second copy is on the node", async () => {
  const { backend, client, id } = await serveShop();
  backend.model.state.volumeReplica.set(id, { id, volumeIds: [id], nodeId: N2, snapshotAtMs: backend.model.nowMs });
  for (const command of ["drain", "rm"]) {
    const cli = new Harness({ client, answers: ["n"] });
    await cli.run("node", command, "n2");
    expect(cli.stderr).toContain("n2 has the second copy of shop_data");
  }
});

test("`node drain` and `node rm` name the backups and the unused volumes on the node", async () => {
  const { backend, client, id } = await serveShop();
  const lastBackup = { atMs: backend.model.nowMs, snapshot: "a1", bytes: 5 };
  backend.model.state.volumeBackup.set(id, { id, repository: "n1:/srv/backups", lastBackup });
  await client("DELETE /v1/stacks/{name}", { name: "shop" });
  backend.run(20_000);
  for (const command of ["drain", "rm"]) {
    const cli = new Harness({ client, answers: ["n"] });
    await cli.run("node", command, "n1");
    expect(cli.stderr).toContain("n1 has the backups of shop_data");
    expect(cli.stderr).toContain("n1 has the only data of shop_data, which no service uses");
  }
});

test("`volume use` does not report an unrelated volume that changes its node at the same time", async () => {
  const { backend, client } = await serveShop();
  await deploy(client, stackOf("blog", [serviceOf("blog", "db", { replicas: 1, volume: "blog_data" })]));
  backend.run(10_000);
  const { volume, volumePin } = backend.model.state;
  const { id } = [...volume.values()].find(({ name }) => name === "blog_data") ?? expect.fail("no volume");
  volumePin.set(id, { id, nodeIds: [N1] });
  const racingClient = new Proxy(client, {
    apply: (target, _this, args: readonly unknown[]): unknown => {
      if (args[0] === "POST /v1/volumes/{ref}/use") volumePin.set(id, { id, nodeIds: [N2] });
      return Reflect.apply(target, undefined, args);
    },
  });
  const cli = new Harness({ client: racingClient });
  await cli.run("volume", "use", "shop_data", "--node", "n2", "--detach");
  expect(cli.stdout).toContain("shop_data is used on n2");
  expect(cli.stdout).not.toContain("blog_data");
});

test("`node rm` mentions that the node has the second copy of an unused volume", async () => {
  const { backend, client, id } = await serveShop();
  backend.model.state.volumeReplica.set(id, { id, volumeIds: [id], nodeId: N2, snapshotAtMs: backend.model.nowMs });
  await client("DELETE /v1/stacks/{name}", { name: "shop" });
  backend.run(20_000);
  const cli = new Harness({ client, answers: ["n"] });
  await cli.run("node", "rm", "n1");
  expect(cli.stderr).toContain("davit volume promote shop_data uses the second copy on n2");
  expect(cli.stderr).not.toContain("has the only data");
});

test.each(["on different nodes", "both in dispute"])(
  "`volume use` brings both volumes of a service to a node with their copies, also if they are %s",
  async (situation) => {
    const { backend, client, id } = await serveShop();
    const { state } = backend.model;
    const n3 = backend.model.node("n3");
    const store = serviceOf("shop", "store", { replicas: 1, volume: "shop_data" });
    const { container } = store.template;
    const mounts = container.mounts.flatMap((mount) => [mount, { ...mount, volume: "shop_logs", target: "/logs" }]);
    const template = { ...store.template, container: { ...container, mounts } };
    await deploy(client, stackOf("shop", [{ ...store, template }]));
    const logs = [...state.volume.values()].find(({ name }) => name === "shop_logs")?.id ?? expect.fail("no volume");
    state.volumePin.set(logs, { id: logs, nodeIds: [n3], createdOnNodeIds: [n3], staleNodeIds: [N2] });
    if (situation === "both in dispute")
      for (const volume of [id, logs])
        state.volumePin.set(volume, {
          id: volume,
          nodeIds: [],
          staleNodeIds: [N1, N2],
          conflict: { kind: "diverged", nodes: ["n1", "n2"], lineages: [] },
        });
    backend.model.lose(n3);
    const cli = new Harness({ client });
    expect(await cli.run("volume", "use", "shop_data", "--node", "n2", "--detach"), cli.stderr).toBe(0);
    expect([id, logs].map((volume) => state.volumePin.get(volume)?.nodeIds)).toEqual([[N2], [N2]]);
  },
);

test("a deploy warns if no second node can hold a volume's replica", async () => {
  const { backend, client } = await serve();
  const stack = { ...SHOP, volumes: SHOP.volumes.map((volume) => ({ ...volume, copy: {} })) };
  backend.model.node("n1");
  expect(JSON.stringify(await deploy(client, stack))).toContain("volume shop_data gets no second copy");
  backend.model.node("n2");
  expect(JSON.stringify(await deploy(client, stack))).not.toContain("second copy");
});

test.each([
  { logs: { nodeIds: [N2], createdOnNodeIds: [N2] }, command: "davit volume move shop_logs n1" },
  { logs: { nodeIds: [], staleNodeIds: [N1] }, command: "davit volume use shop_logs --node n1" },
])(
  "when a service cannot run on any node because of its volumes, the hint suggests $command",
  async ({ logs, command }) => {
    const { backend, client } = await serveShop();
    const service = serviceOf("shop", "store", { replicas: 1, volume: "shop_data" });
    const { container } = service.template;
    const mounts = container.mounts.flatMap((mount) => [mount, { ...mount, volume: "shop_logs", target: "/logs" }]);
    const template = { ...service.template, container: { ...container, mounts } };
    await deploy(client, stackOf("shop", [{ ...service, template }]));
    const { volume, volumePin } = backend.model.state;
    for (const { id, name } of volume.values()) if (name === "shop_logs") volumePin.set(id, { id, ...logs });
    backend.run(20_000);
    expect((await client("GET /v1/services/{ref}", { ref: "shop_store" })).problem?.hint).toContain(command);
  },
);

test("when new volumes are waiting for a host that a restored coordinator does not know, `node confirm-dead` ends their wait", async () => {
  const { backend, client } = await serveShop();
  const { state } = backend.model;
  const cluster = clusterOf(state);
  state.cluster.set(cluster.id, {
    ...cluster,
    unreportedHosts: [{ name: "n9", host: "10.0.0.9", hasJoinedAfterBackup: true }],
  });
  await deploy(client, stackOf("blog", [serviceOf("blog", "db", { replicas: 1, volume: "blog_data" })]));
  const cli = new Harness({ client });
  await cli.run("status");
  expect(cli.stdout).toMatch(/its data may be on n9.*davit node confirm-dead n9/s);
  expect(await cli.run("node", "confirm-dead", "n8")).not.toBe(0);
  expect(await cli.run("node", "confirm-dead", "n9"), cli.stderr).toBe(0);
  expect((await client("GET /v1/volumes")).filter(({ hold }) => hold !== undefined)).toEqual([]);
});

test("`volume ls` lists partial data that waits for its deletion on a node that is down", async () => {
  const { backend, client } = await serveShop();
  const { state } = backend.model;
  const cluster = clusterOf(state);
  const stagingLeftovers = [{ nodeId: N2, name: "davit-incoming-v1", sinceMs: 0 }];
  state.cluster.set(cluster.id, { ...cluster, stagingLeftovers });
  const cli = new Harness({ client });
  await cli.run("volume", "ls");
  expect(cli.stderr).not.toContain("partial data");
  backend.model.lose(N2);
  await cli.run("volume", "ls");
  expect(cli.stderr).toContain("partial data (Docker volume davit-incoming-v1) may still be on n2: the node is down");
});

test("when a volume has no current data, `volume prune` deletes the volume's outdated copies only with --force", async () => {
  const { backend, client, id } = await serveShop();
  backend.model.state.volumePin.set(id, {
    id,
    nodeIds: [],
    staleNodeIds: [N1, asId("removed")],
    hasReplacedData: true,
  });
  const cli = new Harness({ client, answers: ["n"] });
  await cli.run("volume", "prune", "--yes", "--detach");
  expect(cli.stderr).toContain("it has no current data, so the old data may be all that is left");
  expect(await client("GET /v1/volume-deletions")).toEqual([]);
  await cli.run("volume", "prune", "--force");
  expect(cli.stdout.match(/the node is down/g)).toHaveLength(1);
});

test("`volume prune` warns if a volume's outdated copy is much larger than the current data, and keeps the copy if the current data is gone", async () => {
  const { backend, client } = await serveShop();
  const cli = new Harness({ client, answers: ["n"] });
  backend.sizeOf = (node) => (node === "n1" ? 4_096 : 90_000);
  await cli.run("volume", "prune", "--force");
  expect(cli.stdout).toContain("warning: the current data of shop_data has only 4.0 KiB");
  backend.volumeSizes = async () => new Map();
  backend.goneVolumes = ["shop_data"];
  await cli.run("volume", "prune", "--yes", "--force", "--detach");
  expect(cli.stderr).toContain("its current data is gone from n1");
  expect(await client("GET /v1/volume-deletions")).toEqual([]);
});

test("if the only other node has an outdated copy, `volume forget` starts the service there with an empty volume, and `volume prune` keeps the outdated data", async () => {
  const { backend, client, id } = await serveShop();
  const { state } = backend.model;
  backend.model.lose(N1);
  const cli = new Harness({ client });
  const forgotten = cli.run("volume", "forget", "shop_data");
  await vi.waitFor(() => expect(cli.stderr).toContain("takes the place of the copy on n2"), { timeout: 20_000 });
  const [transfer = ""] = state.volumeTransfer.keys();
  await backend.mutate(completeTransfer(asId(transfer), new Map([[id, "shop_data.replaced-1"]])));
  backend.run(20_000);
  expect(await forgotten, cli.stderr).toBe(0);
  expect([...state.task.values()].filter(({ desired }) => desired === "running")).toMatchObject([{ nodeId: N2 }]);
  await cli.run("volume", "prune", "--yes", "--detach");
  expect(cli.stderr).toContain("it may have started empty after davit volume forget");
  expect(state.volumeDeletion.size).toBe(0);
  await cli.run("volume", "prune", "--yes", "--detach", "--force");
  expect([state.volumeDeletion.size, state.volumePin.get(id)?.wasResetToEmpty]).toEqual([2, undefined]);
});

test("`volume prune` deletes nothing if the volume's current data became outdated while the command waited for confirmation", async () => {
  const { backend, client, id } = await serveShop();
  const cli = new Harness({ client, answers: ["y"] });
  const { state } = backend.model;
  vi.spyOn(cli.asked, "push").mockImplementation(() => {
    state.task.clear();
    return state.volumePin.set(id, { id, nodeIds: [N2], createdOnNodeIds: [N2], staleNodeIds: [N1] }).size;
  });
  expect(await cli.run("volume", "prune", "shop_data", "--detach")).not.toBe(0);
  expect(cli.stderr).toContain("the volumes have changed since they were listed");
  expect(state.volumeDeletion.size).toBe(0);
});

test("`node rm --volumes` lists the unused volume data that it would delete, and refuses to delete what may be a volume's last copy", async () => {
  const { backend, client } = await serveShop();
  await client("DELETE /v1/stacks/{name}", { name: "shop" });
  backend.run(60_000);
  const cli = new Harness({ client, answers: ["n", "n"] });
  for (const node of ["n1", "n2"]) await cli.run("node", "rm", node, "--volumes");
  expect(cli.stderr).toContain("the data of volume shop_data on n1 is deleted");
  expect(cli.stderr).toContain("the old copy of shop_data on n2 is deleted");
  backend.model.lose(N1);
  backend.notifyChange();
  expect(await cli.run("node", "rm", "n2", "--volumes", "--yes")).not.toBe(0);
  expect(cli.stderr).toContain("it has a copy of shop_data: its current data is on n1, which does not answer");
  expect(backend.model.state.node.size).toBe(2);
});

test("`node rm --volumes` is refused while a restored coordinator does not know which node has a volume's newest data", async () => {
  const { backend, client, id } = await serveShop();
  const { cluster, volumePin, node } = backend.model.state;
  volumePin.set(id, { id, nodeIds: [N1] });
  for (const record of cluster.values()) cluster.set(record.id, { ...record, nodesUnreportedSinceRestore: ["n1"] });
  const cli = new Harness({ client });
  expect(await cli.run("node", "rm", "n2", "--volumes", "--yes")).not.toBe(0);
  expect([node.size, cli.stderr]).toEqual([2, expect.stringContaining("it may have a copy of shop_data")]);
});

test("without a terminal, `node rm --volumes` needs --yes for current data and old copies, except those that a move has left", async () => {
  const { backend, client, id } = await serveShop();
  const cli = new Harness({ client });
  expect(await cli.run("node", "rm", "n1", "--volumes")).not.toBe(0);
  expect([backend.model.state.node.size, cli.stderr]).toEqual([
    2,
    expect.stringContaining("the only data of shop_data"),
  ]);
  expect(await cli.run("node", "rm", "n2", "--volumes")).not.toBe(0);
  const [lineage, movedFrom] = [nextLineage("move"), { generation: "move", nodeIds: [N2] }];
  backend.model.state.volumePin.set(id, { id, nodeIds: [N1], staleNodeIds: [N2], lineage, movedFrom });
  expect(await cli.run("node", "rm", "n2", "--volumes"), cli.stderr).toBe(0);
  expect(await cli.run("node", "rm", "n1", "--volumes", "--yes"), cli.stderr).toBe(0);
});

test("without a terminal, `node rm --volumes` needs --yes for current data even if it has a second copy and a backup", async () => {
  const { backend, client, id } = await serveShop();
  const { state, nowMs } = backend.model;
  state.volumeReplica.set(id, { id, volumeIds: [id], nodeId: N2, snapshotAtMs: nowMs });
  state.volumeBackup.set(id, { id, repository: "n2:/b", lastBackup: { atMs: nowMs, snapshot: "a1", bytes: 1 } });
  const cli = new Harness({ client });
  expect(await cli.run("node", "rm", "n1", "--volumes")).not.toBe(0);
  expect(cli.stderr).toContain("the only data of shop_data");
});

test("without a terminal, `node rm --volumes` needs --yes for the old copy of a volume that has started empty", async () => {
  const { backend, client, id } = await serveShop();
  backend.model.state.volumePin.set(id, { id, nodeIds: [N1], staleNodeIds: [N2], wasResetToEmpty: true });
  const cli = new Harness({ client });
  expect(await cli.run("node", "rm", "n2", "--volumes")).not.toBe(0);
  expect(cli.stderr).toContain("the only data of shop_data");
});

test("`volume ls` says that a failed deletion of volume data will be retried", async () => {
  const { backend, client } = await serveShop();
  const targets = [{ nodeId: N2, isKnownToHaveData: true, failure: "container db uses it" } as const];
  backend.model.state.volumeDeletion.set("shop_data", { id: "shop_data", targets, requestedAtMs: backend.model.nowMs });
  const cli = new Harness({ client });
  await cli.run("volume", "ls");
  expect(cli.stderr).toContain("is still on n2: container db uses it; davit tries again by itself");
});

test("`node drain` names the writable host folders that a service leaves behind", async () => {
  const { backend, client } = await serveShop();
  const service = serviceOf("blog", "db", { replicas: 2 });
  const bind = (source: string, readOnly: boolean) =>
    ({ kind: "bind", source, target: source, readOnly, createSource: true }) as const;
  const mounts = [bind("/srv/blog", false), bind("/srv/fonts", true), bind("/var/run/docker.sock", false)];
  const template = { ...service.template, container: { ...service.template.container, mounts } };
  await deploy(client, stackOf("blog", [{ ...service, template }]));
  backend.run(10_000);
  const cli = new Harness({ client });
  await cli.run("node", "drain", "n2", "--detach");
  expect(cli.stderr).toContain("write to folders of n2, which davit does not move: blog_db (/srv/blog). ");
});

test("a volume import that may delete the previous data is refused on a node that has only an outdated copy of the volume", async () => {
  const { backend, client, id } = await serveShop();
  backend.model.state.volumePin.set(id, { id, nodeIds: [], staleNodeIds: [N1, N2], hasReplacedData: true });
  const query = { node: "n2", deletePrevious: true, size: 1 };
  await expect(client.importVolume("shop_data", query, (async function* () {})())).rejects.toThrow(
    "would delete an old copy on n2",
  );
});

test("when a volume has started empty and its second copy is then promoted, `volume prune` still keeps the volume's outdated data", async () => {
  const { backend, client, id } = await serveShop();
  const { state, nowMs } = backend.model;
  state.volumePin.set(id, { id, nodeIds: [N1], createdOnNodeIds: [N1], staleNodeIds: [N2], wasResetToEmpty: true });
  state.volumeReplica.set(id, { id, volumeIds: [id], nodeId: N2, snapshotAtMs: nowMs });
  backend.model.lose(N1);
  const cli = new Harness({ client });
  expect(await cli.run("volume", "promote", "shop_data"), cli.stderr).toBe(0);
  await cli.run("volume", "prune", "--yes", "--detach");
  expect(cli.stderr).toContain("it may have started empty");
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
    state.volumePin.set(replacedId, { id: replacedId, nodeIds: [N1] });
    if (ref === "shop_data") await backend.mutate(importVolume({ ref, worldOf: () => backend.world() }));
    else await client("POST /v1/volumes/{ref}/use", { ref, body: {} });
    const [transfer = expect.fail("no transfer")] = state.volumeTransfer.values();
    backend.model.lose(N1);
    expect(nextTransferAction(backend.world(), transfer)).toEqual({ kind: "wait" });
    await client("POST /v1/volumes/{ref}/promote", { ref: id });
    expect(nextTransferAction(backend.world(), transfer)).toMatchObject({ kind: "cancel" });
  },
);

test("a volume's replaced data can be made current again even if the current data is on a different node", async () => {
  const { backend, client, id } = await serveShop();
  const { state } = backend.model;
  const [volume, replacedId] = [state.volume.get(id) ?? expect.fail("no volume"), asId<"volume">("replaced")];
  state.volume.set(replacedId, { ...volume, id: replacedId, name: "shop_data.replaced-1", originalName: "shop_data" });
  state.volumePin.set(replacedId, { id: replacedId, nodeIds: [N2] });
  await client("POST /v1/volumes/{ref}/use", { ref: replacedId, body: {} });
  const [transfer = expect.fail("no transfer")] = state.volumeTransfer.values();
  expect(nextTransferAction(backend.world(), transfer)).toEqual({ kind: "activate" });
});

test("`volume prune` keeps old data that is more than twice as large as the current data, unless it gets --force", async () => {
  const { backend, client } = await serveShop();
  backend.volumeSizes = async (node, names) => new Map(names.map((name) => [name, node === N1 ? 4_096 : 40_000_000]));
  const cli = new Harness({ client });
  await cli.run("volume", "prune", "--yes", "--detach");
  expect(cli.stderr).toContain("keeping the old data of shop_data: the current data of shop_data has only 4");
  expect(backend.model.state.volumeDeletion.size).toBe(0);
  await cli.run("volume", "prune", "--yes", "--detach", "--force");
  expect(backend.model.state.volumeDeletion.size).toBe(1);
});

test("scaling up and deploying both warn about a replica's data that `volume rm --keep-data` left behind", async () => {
  const { backend, client } = await serveShop();
  const stack = (replicas: number) =>
    stackOf("ring", [withPerReplicaVolumes(serviceOf("ring", "db", { replicas, volume: "ring_data" }))]);
  const cli = new Harness({ client });
  const warning = "an earlier volume ring_data.2 was removed without its data";
  for (const replicas of [2, 1]) {
    await deploy(client, stack(replicas));
    backend.run(60_000);
  }
  expect(await cli.run("volume", "rm", "ring_data.2", "--keep-data"), cli.stderr).toBe(0);
  const warningsOf = (replicas: number) =>
    deployStack(stack(replicas))(backend.model.state, commandContext(backend.model.nowMs)).result.warnings.join();
  expect([warningsOf(1).includes(warning), warningsOf(2).includes(warning)]).toEqual([false, true]);
  expect(await cli.run("scale", "ring_db=2", "--detach"), cli.stderr).toBe(0);
  expect(cli.stderr).toContain(`warning: ${warning}`);
});

test("`service rollback` warns if the earlier version mounts another volume", async () => {
  const { backend, client } = await serveShop();
  await deploy(client, stackOf("shop", [serviceOf("shop", "store", { replicas: 1, volume: "shop_v2" })]));
  backend.run(60_000);
  const cli = new Harness({ client });
  expect(await cli.run("service", "rollback", "shop_store", "--detach"), cli.stderr).toBe(0);
  expect(cli.stderr).toContain("warning: shop_store uses the volume shop_data again instead of shop_v2");
});

test("restoring a volume to another node warns that the volume's second copy is newer, and that the service's other volume stays behind", async () => {
  const { backend, client, id } = await serveShop();
  const { state, nowMs } = backend.model;
  const store = serviceOf("shop", "store", { replicas: 1, volume: "shop_data" });
  const { container } = store.template;
  const mounts = container.mounts.flatMap((mount) => [mount, { ...mount, volume: "shop_logs", target: "/logs" }]);
  await deploy(
    client,
    stackOf("shop", [{ ...store, template: { ...store.template, container: { ...container, mounts } } }]),
  );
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
  expect(cli.stderr).toContain("Its second copy on n2 becomes an old copy");
});

test("`volume prune` keeps the old copies of all volumes of a service if one of them may be all that is left", async () => {
  const { client } = await serveShop();
  const [[data = expect.fail("no volume")], nodes] = await Promise.all([
    client("GET /v1/volumes"),
    client("GET /v1/nodes"),
  ]);
  const logs = { ...data, name: "shop_logs", isMissing: true as const };
  const other = { ...data, name: "blog_data", services: ["blog_db"] };
  const selection = selectForPrune(
    { volumes: [data, logs, other], sizes: [], nodes, nowMs: 0 },
    { all: false, force: true, names: [] },
  );
  expect(selection.withStaleData).toEqual([other]);
  expect(selection.notes.join()).toContain("shop_data: shop_store needs it to use the old copy of shop_logs");
});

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
  expect(adviceFor("n2:/srv")).toMatch(/--node n3 .*newer than the backup.* volume restore .*--node n2 /);
  expect(adviceFor("n1:/srv")).toContain("but it is on n1 too");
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
    expect(recoveryAdvice(volume, () => 0)).toContain(`run davit volume ${first} shop_data`);
    await cli.run("volume", "promote", "shop_data");
    expect(cli.stderr.includes("To use it instead: davit volume restore shop_data")).toBe(first === "restore");
  }
});

test("`node drain` says that the node still stores volume backups, and `status` reports those backups after the node is removed", async () => {
  const { backend, client, id } = await serveShop();
  const { state, nowMs } = backend.model;
  const backup = { repository: "n2:/srv/backups" };
  state.volume.set(id, { ...(state.volume.get(id) ?? expect.fail("no volume")), backup });
  const lastBackup = { atMs: nowMs, snapshot: "1a2b", bytes: 1 };
  state.volumeBackup.set(id, { id, usedSettings: { ...backup, password: "x" }, lastBackup });
  const cli = new Harness({ client });
  expect(await cli.run("node", "drain", "n2"), cli.stderr).toBe(0);
  expect(cli.stdout).toContain("n2 has no tasks left, but it still has the backups of shop_data");
  state.node.delete(N2);
  backend.notifyChange();
  await cli.run("status");
  expect(cli.stdout).toContain("the existing backups are only in /srv/backups on the host that was n2");
});

test.each([
  ["n2", "n3"],
  ["n3", "n2"],
])(
  "a volume move without a target node does not choose %s, which stores the volume's backups",
  async (repositoryNode, target) => {
    const { backend, client, id } = await serveShop();
    const { state } = backend.model;
    const n3 = backend.model.node("n3");
    state.nodeStatus.set(n3, { ...(state.nodeStatus.get(n3) ?? expect.fail("no status")), protocol: PROTOCOL_VERSION });
    state.volumePin.set(id, { id, nodeIds: [N1], createdOnNodeIds: [N1] });
    state.volumeBackup.set(id, { id, repository: `${repositoryNode}:/srv` });
    expect((await client("POST /v1/volumes/{ref}/move", { ref: id, body: {} })).transfer?.to).toBe(target);
  },
);

test("`volume promote` warns if the second copy is empty, and the advice names it after an older backup", async () => {
  const { backend, client, id } = await serveShop();
  const { state, nowMs } = backend.model;
  state.volumePin.set(id, { id, nodeIds: [N1], createdOnNodeIds: [N1], staleNodeIds: [N2], emptyNodeIds: [N2] });
  state.volumeReplica.set(id, { id, volumeIds: [id], nodeId: N2, snapshotAtMs: nowMs });
  state.volumeBackup.set(id, { id, repository: "n2:/b", lastBackup: { atMs: nowMs - 9_000, snapshot: "a", bytes: 1 } });
  backend.model.lose(N1);
  const cli = new Harness({ client, answers: ["n"] });
  await cli.run("volume", "promote", "shop_data");
  expect(cli.stderr).toContain("warning: that copy is EMPTY");
  const volume = await client("GET /v1/volumes/{ref}", { ref: id });
  expect(recoveryAdvice(volume, () => 0)).toMatch(/^run davit volume restore .*volume promote .*but it is empty/);
});

test("`volume restore` warns if an old copy is newer than the last backup", async () => {
  const { backend, client, id } = await serveShop();
  backend.model.lose(N1);
  for (const ageHours of [1, 3]) {
    const lastBackup = { atMs: backend.model.nowMs - ageHours * 3_600_000, snapshot: "a", bytes: 1 };
    backend.model.state.volumeBackup.set(id, { id, repository: "n2:/b", lastBackup });
    const cli = new Harness({ client, answers: ["n"] });
    await cli.run("volume", "restore", "shop_data", "--node", "n2");
    expect(cli.stderr.includes("the old copy on n2 is newer than the last backup")).toBe(ageHours === 3);
  }
});

test("while a volume is on hold, `volume ls` lists the copy that was used last first, and calls none old", async () => {
  const { backend, client, id } = await serveShop();
  const { state, nowMs } = backend.model;
  state.task.clear();
  state.volumePin.set(id, {
    id,
    nodeIds: [N1],
    staleNodeIds: [N2],
    staleUsedAtMs: { n1: nowMs - 600_000, n2: nowMs - 180_000 },
    conflict: { kind: "diverged", nodes: ["n1", "n2"], lineages: [] },
  });
  backend.sizeOf = (node) => (node === "n1" ? 4_096 : 8_192);
  const cli = new Harness({ client, nowMs });
  await cli.run("volume", "ls");
  expect(cli.stdout).toMatch(/n2 \(used 3 min ago\), n1 \(used 10 min ago\) +8.0 KiB, 4.0 KiB/);
});

test("`davit status` says how to cancel a move that waits for a lost node", async () => {
  const { backend, client, id } = await serveShop();
  await client("POST /v1/volumes/{ref}/move", { ref: id, body: { node: "n2" } });
  const { nodeStatus } = backend.model.state;
  nodeStatus.set(N2, { ...(nodeStatus.get(N2) ?? expect.fail("no status")), lastSeenAtMs: backend.model.nowMs });
  backend.notifyChange();
  const cli = new Harness({ client });
  await cli.run("status");
  expect(cli.stdout).toMatch(/n2 does not answer.*davit volume move shop_data n1/s);
});

test("an import fails if the volume has changed to another node during the upload", async () => {
  const { backend, client, id } = await serveShop();
  const { state } = backend.model;
  const receiveVolume = backend.receiveVolume.bind(backend);
  backend.receiveVolume = (...upload) => {
    state.volumePin.set(id, { id, nodeIds: [N2], createdOnNodeIds: [N2], staleNodeIds: [N1] });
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
  state.volumePin.set(id, { id, nodeIds: [N1], createdOnNodeIds: [N1], lineage: nextLineage("imported") });
  for (const generation of ["earlier", "imported"]) {
    const lastBackup = { atMs: nowMs, snapshot: "a1", bytes: 1, origin: { nodeId: N1, generation } };
    state.volumeBackup.set(id, { id, repository: "n2:/b", lastBackup });
    const cli = new Harness({ client, answers: ["n"] });
    await cli.run("volume", "restore", "shop_data");
    const [question = ""] = cli.asked;
    expect(question).toMatch(/with its newest backup, which is .+ old/);
    expect(question.includes("of earlier data")).toBe(generation === "earlier");
  }
});

test("a restore of the newest backup names the last backup with the data if the volume had been emptied", async () => {
  const { backend, client, id } = await serveShop();
  const { state, nowMs } = backend.model;
  const lastBackupBeforeDataLoss = { snapshot: "a1", bytes: 900 };
  const warnings = [dataLossWarning("shop_data", lastBackupBeforeDataLoss)];
  const lastBackup = { atMs: nowMs, snapshot: "b2", bytes: 1, warnings };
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

test("`node rm` names the old copies that stay on the node's host", async () => {
  const { client } = await serveShop();
  const cli = new Harness({ client, answers: ["n"] });
  await cli.run("node", "rm", "n2");
  expect(cli.stderr).toContain("the host of n2 keeps old copies of shop_data");
});
