// Tests moves to a node that has an old copy or is lost.

import { expect, test } from "vitest";
import { progressView } from "#api/views/services/progress.ts";
import { DavitError } from "#core/base/errors.ts";
import { asId } from "#core/base/ids.ts";
import { nextTransferAction } from "#core/commands/volumes/transfer-stages.ts";
import { PROTOCOL_VERSION } from "#core/protocol/frames.ts";
import { deploy } from "#test/api/serving.ts";
import { pinFrom } from "#test/fakes/pins.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { Harness } from "../../harness.ts";
import { N1, N2, serveShop } from "../../served-shop.ts";

test("moving a volume to a node that has outdated data of it reports that this data is kept, even with --delete-previous if there is enough space", async () => {
  const { client } = await serveShop();
  const cli = new Harness({ client });
  expect(await cli.run("volume", "move", "shop_data", "n2", "--detach", "--delete-previous"), cli.stderr).toBe(0);
  expect(cli.stderr).toMatch(/n2 has old data of shop_data.*keeps it as a volume shop_data.replaced-ID/);
  expect(await client("GET /v1/volume-deletions")).toEqual([]);
});

test("a volume move is refused if outdated data on the target node leaves too little space, unless --delete-previous deletes that data first", async () => {
  const { backend, client, id } = await serveShop();
  const { state } = backend.model;
  const n3 = backend.model.node("n3");
  state.volumePin.set(id, pinFrom({ id, nodeIds: [N1], createdOnNodeIds: [N1], staleNodeIds: [N2, n3] }));
  backend.refuseMove = () => {
    throw new DavitError("conflict", "not enough disk space", { kind: "no_space_for_both" });
  };
  const cli = new Harness({ client });
  const move = (...args: string[]): Promise<number> => cli.run("volume", "move", "shop_data", "--detach", ...args);
  expect(await move("n2")).not.toBe(0);
  expect(cli.stderr).toMatch(/because the old data on that node takes up space.*add --delete-previous/s);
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

test("`volume move --delete-previous` does not delete the old copy of another volume that moves along", async () => {
  const { backend, client } = await serveShop();
  const { state } = backend.model;
  const withVolume = (volume: string) => serviceOf("shop", "store", { replicas: 1, volume });
  const [store, other] = [withVolume("shop_data"), withVolume("shop_db")];
  const mounts = [
    ...store.template.container.mounts,
    ...other.template.container.mounts.map((mount) => ({ ...mount, target: "/db" })),
  ];
  const template = { ...store.template, container: { ...store.template.container, mounts } };
  await deploy(client, stackOf("shop", [{ ...store, template }]));
  backend.run(60_000);
  for (const { id } of state.volume.values())
    state.volumePin.set(id, pinFrom({ id, nodeIds: [N1], createdOnNodeIds: [N1], staleNodeIds: [N2] }));
  backend.refuseMove = () => {
    throw new DavitError("conflict", "not enough disk space", { kind: "no_space_for_both" });
  };
  const cli = new Harness({ client });
  expect(await cli.run("volume", "move", "shop_data", "n2", "--detach", "--delete-previous")).not.toBe(0);
  expect(cli.stderr).toContain("volume prune shop_data shop_db. --delete-previous does not delete that of shop_db");
  expect(await client("GET /v1/volume-deletions")).toEqual([]);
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
    for (const { id, name } of volume.values()) if (name === "shop_logs") volumePin.set(id, pinFrom({ id, ...logs }));
    backend.run(20_000);
    expect((await client("GET /v1/services/{ref}", { ref: "shop_store" })).problem?.hint).toContain(command);
  },
);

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
    state.volumePin.set(id, pinFrom({ id, nodeIds: [N1], createdOnNodeIds: [N1] }));
    state.volumeBackup.set(id, { id, repository: `${repositoryNode}:/srv` });
    expect((await client("POST /v1/volumes/{ref}/move", { ref: id, body: {} })).transfer?.to).toBe(target);
  },
);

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

test.each([
  ["move shop_data n2 --detach", true],
  ["use shop_data --node n2 --detach", true],
  ["move shop_data n1", false],
])("`volume %s` takes only an untied service away from its host folders, and names them", async (command, isNamed) => {
  const { backend, client } = await serveShop();
  const store = serviceOf("shop", "store", { replicas: 1, volume: "shop_data" });
  const bind = { kind: "bind", source: "/srv/files", target: "/files", readOnly: false, createSource: true } as const;
  const container = { ...store.template.container, mounts: [...store.template.container.mounts, bind] };
  await deploy(client, stackOf("shop", [{ ...store, template: { ...store.template, container } }]));
  backend.run(10_000);
  const cli = new Harness({ client });
  expect(await cli.run("volume", ...command.split(" ")), cli.stderr).toBe(isNamed ? 4 : 0);
  // A service from before davit 0.4.0 is not tied to its folders.
  const { service } = backend.model.state;
  for (const [id, { keepsHostTies: _ties, ...untied }] of service) service.set(id, untied);
  expect(await cli.run("volume", ...command.split(" ")), cli.stderr).toBe(isNamed ? 4 : 0);
  expect(cli.stderr.includes("shop_store would start without the data that it has in /srv/files on n1")).toBe(isNamed);
  if (isNamed) expect(await cli.run("volume", ...command.split(" "), "--yes"), cli.stderr).toBe(0);
});

test("a move that is refused because of an import does not advise to cancel a move", async () => {
  const { backend, client, id } = await serveShop();
  const transfer = { id: asId<"volumeTransfer">("import"), volumeIds: [id], to: N1, startedAtMs: 0 };
  backend.model.state.volumeTransfer.set(transfer.id, transfer);
  const cli = new Harness({ client });
  expect(await cli.run("volume", "move", "shop_data", "n2")).not.toBe(0);
  expect(cli.stderr).toMatch(/a transfer of its data is in progress\s+hint: see davit volume ls\s*$/);
});

test("a deployment goes on waiting while the last step of a move holds its volume, and until the next plan", async () => {
  const { backend, client, id } = await serveShop();
  const { state } = backend.model;
  const move = { id: asId<"volumeTransfer">("move"), volumeIds: [id], from: N1, to: N2, startedAtMs: 0 };
  state.volumeTransfer.set(move.id, { ...move, isLocked: true });
  const store = serviceOf("shop", "store", { replicas: 1, volume: "shop_data" });
  await deploy(client, stackOf("shop", [store, serviceOf("shop", "reader", { replicas: 1, volume: "shop_data" })]));
  backend.run(5_000);
  const reader = await client("GET /v1/services/{ref}", { ref: "shop_reader" });
  const progress = () => progressView(backend.world(), reader.id, false);
  expect(progress()).toMatchObject({ done: false, message: "shop_reader.1: volume shop_data moves to n2" });
  state.volumeTransfer.clear();
  expect(progress().done).toBe(false);
  backend.run(20_000);
  expect(progress()).toMatchObject({ done: true, ok: true });
});
