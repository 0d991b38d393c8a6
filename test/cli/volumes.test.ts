// Tests the davit volume commands.

import { gzipSync } from "node:zlib";
import { expect, test, vi } from "vitest";
import { createOneOff, removeOneOffs } from "../../src/core/commands/one-off.ts";
import { deployStack } from "../../src/core/commands/stacks/deploy-stack.ts";
import { removeExpiredPreview, withLifetime } from "../../src/core/commands/stacks/previews.ts";
import {
  beginCutover,
  completeTransfer,
  cancelTransfer,
  recordTransferFailure,
} from "../../src/core/commands/volumes/transfer-stages.ts";
import { DavitError } from "../../src/core/model/errors.ts";
import { asId, type NodeId } from "../../src/core/model/ids.ts";
import { PROTOCOL_VERSION } from "../../src/core/protocol/frames.ts";
import { confinedTo } from "../api/confined/set-up.ts";
import { deploy, serve, type Serving } from "../api/serving.ts";
import { FakeClock } from "../fakes/fake-clock.ts";
import { serviceOf, stackOf } from "../fakes/stacks.ts";
import { tarOf } from "../tar-archive.ts";
import { Harness } from "./harness.ts";
import { allLists, listsOf, pinFrom } from "../fakes/pins.ts";

/** Adds a node whose agent is new enough to delete data. */
function join({ model }: Serving["backend"], name: string): NodeId {
  const id = model.node(name);
  const status = model.state.nodeStatus.get(id);
  if (status !== undefined) model.state.nodeStatus.set(id, { ...status, protocol: PROTOCOL_VERSION });
  return id;
}

test("`volume inspect` shows a volume's nodes and the services that mount it, and fails for an unknown volume", async () => {
  const { backend, client } = await serve();
  backend.model.node("n1");
  await deploy(client, stackOf("shop", [serviceOf("shop", "store", { replicas: 1, volume: "shop_data" })]));
  backend.run(10_000);
  const cli = new Harness({ client });
  expect(await cli.run("volume", "inspect", "shop_data")).toBe(0);
  expect(JSON.parse(cli.stdout)).toMatchObject({
    name: "shop_data",
    nodes: ["n1"],
    services: ["shop_store"],
    index: 1,
  });
  expect(await cli.run("volume", "inspect", "shop_date")).not.toBe(0);
  expect(cli.stderr).toContain("shop_date");
});

test("`volume ls` shows a volume's size on each node, and `volume prune` deletes outdated copies of its data after confirmation", async () => {
  const { backend, client } = await serve();
  const [home, other] = [join(backend, "n1"), join(backend, "n2")];
  await deploy(client, stackOf("shop", [serviceOf("shop", "store", { replicas: 1, volume: "shop_data" })]));
  backend.run(10_000);
  const [volume] = backend.model.state.volume.values();
  const id = volume?.id ?? asId<"volume">("");
  backend.model.state.volumePin.set(id, pinFrom({ id, nodeIds: [home], staleNodeIds: [other] }));
  backend.sizeOf = (node) => {
    if (node === "n2") throw new Error("n2 does not answer");
    return 3 * 1_024 * 1_024;
  };
  const cli = new Harness({ client, answers: ["n", "y"] });
  expect(await cli.run("volume", "ls")).toBe(0);
  expect(cli.stdout).toMatch(/shop_data +local +n1, n2 \(old data\) +3.0 MiB, \? +shop_store\n/);
  expect(await cli.run("volume", "prune", "shop_data", "--force")).toBe(0);
  expect(cli.stderr).toContain("nothing was changed");
  expect(await cli.run("volume", "prune", "shop_data", "--force", "--detach")).toBe(0);
  expect(cli.stdout).toContain("old data of shop_data on n2: ?\n");
  expect(backend.model.state.volumeDeletion.get("shop_data")?.targets).toEqual([
    { nodeId: other, isKnownToHaveData: true },
  ]);
  expect(await cli.run("volume", "ls")).toBe(0);
  expect(cli.stderr).toContain("old data of volume shop_data is still on n2: it is being deleted\n");
  expect(await cli.run("volume", "prune")).toBe(0);
  expect(cli.stdout).toContain("there is nothing to delete");
});

test("`volume rm` rejects a volume in use, and removes it with its data once its stack is gone", async () => {
  const { backend, client } = await serve();
  join(backend, "n1");
  await deploy(client, stackOf("shop", [serviceOf("shop", "store", { replicas: 1, volume: "shop_data" })]));
  backend.run(10_000);
  const cli = new Harness({ client });
  expect(await cli.run("volume", "rm", "shop_data")).not.toBe(0);
  expect(cli.stderr).toContain("shop_store mounts it");
  await client("DELETE /v1/stacks/{name}", { name: "shop" });
  backend.run(60_000);
  expect(await cli.run("volume", "prune", "--all")).not.toBe(0);
  expect(cli.stdout).toContain("volume shop_data: 4.0 KiB on n1\n");
  expect(cli.stderr).toContain("run the command again with --yes");
  expect(await cli.run("volume", "rm", "shop_data", "--detach")).toBe(0);
  expect(cli.stdout).toContain("removed volume shop_data\n");
  expect([...backend.model.state.volumeDeletion.keys()]).toEqual(["shop_data"]);
});

test("volume data can be imported from plain or gzipped standard input, exported to standard output, and moved to another node", async () => {
  const { backend, client } = await serve();
  for (const name of ["n1", "n2"]) join(backend, name);
  await deploy(client, stackOf("shop", [serviceOf("shop", "store", { replicas: 1, volume: "shop_data" })]));
  backend.run(10_000);
  const archive = tarOf("echo 1 > one; head -c 3000 /dev/zero > two");
  const [home = ""] = (await client("GET /v1/volumes/{ref}", { ref: "shop_data" })).nodes;
  for (const stdin of [archive, gzipSync(archive)]) {
    const cli = new Harness({ client, stdin: stdin.toString("latin1") });
    expect(await cli.run("volume", "import", "shop_data", "--detach"), cli.stderr).toBe(0);
    expect(backend.archives.get(`${home}/shop_data`)).toEqual(archive);
    const [transfer] = backend.model.state.volumeTransfer.keys();
    await backend.mutate(completeTransfer(asId(transfer ?? "")));
    backend.run(10_000);
  }
  const cut = new Harness({ client, stdin: archive.subarray(0, 2_000).toString("latin1") });
  expect(await cut.run("volume", "import", "shop_data")).not.toBe(0);
  expect(cut.stderr).toContain("cannot import shop_data: the tar archive is cut off");
  const out = new Harness({ client });
  expect(await out.run("volume", "export", "shop_data")).toBe(0);
  expect(Buffer.concat(out.piped).length).toBeGreaterThan(0);
  const other = home === "n1" ? "n2" : "n1";
  const mover = new Harness({ client });
  const moved = mover.run("volume", "move", "shop_data", other);
  await vi.waitFor(
    () => expect(mover.stderr).toContain(`shop_data: copying from ${home} to ${other} while shop_store runs`),
    { timeout: 20_000 },
  );
  const [transfer] = backend.model.state.volumeTransfer.keys();
  await backend.mutate(completeTransfer(asId(transfer ?? "")));
  backend.run(20_000);
  expect(await moved, mover.stderr).toBe(0);
  expect(mover.stdout).toContain(`volume shop_data moved from ${home} to ${other}`);
});

async function serveShop(): Promise<Serving> {
  const serving = await serve();
  join(serving.backend, "n1");
  await deploy(serving.client, stackOf("shop", [serviceOf("shop", "store", { replicas: 1, volume: "shop_data" })]));
  serving.backend.run(10_000);
  return serving;
}

test.each([
  ["the archive of a mistyped path", () => tarOf("", "typo"), "the archive has no files"],
  ["the archive of empty folders", () => tarOf("mkdir -p a/b"), "the archive has no files"],
  ["empty input", () => Buffer.alloc(0), "the input is empty"],
  ["a dump", () => Buffer.from("SELECT 1;\n".repeat(100)), "the input is not a tar archive"],
  ["a short compressed dump", () => gzipSync("SELECT 1;\n"), "the input is not a tar archive"],
  ["a zip file", () => Buffer.from("PK\u0003\u0004"), "the input is not a tar archive: it is a zip file"],
  [
    "an xz file",
    () => Buffer.from("\u00FD7zXZ\0", "latin1"),
    "the input is not a tar archive: it is compressed with xz",
  ],
])("`volume import` rejects %s and changes nothing", async (_, input, why) => {
  const { backend, client } = await serveShop();
  const cli = new Harness({ client, stdin: input().toString("latin1") });
  expect(await cli.run("volume", "import", "shop_data", "--detach")).not.toBe(0);
  expect(cli.stderr).toContain(`cannot import shop_data: ${why}`);
  expect(backend.model.state.volumeTransfer.size).toBe(0);
});

test.each([
  [() => tarOf("mkdir d; touch a d/b"), [], "replacing 50 files with 2 files from the archive\n$"],
  [() => tarOf(""), ["--allow-empty"], "replacing 50 files with 0 files from the archive\n$"],
  [() => tarOf("mkdir data; touch data/a", "data"), [], "1 file .*\nwarning: all files .* in the folder data,"],
])(
  "`volume import` prints the old and new file counts, and warns when all files are in one top-level folder: %#",
  async (input, flags, said) => {
    const { client } = await serveShop();
    const cli = new Harness({ client, stdin: input().toString("latin1") });
    expect(await cli.run("volume", "import", "shop_data", "--detach", ...flags)).toBe(0);
    expect(cli.stderr).toMatch(new RegExp(said));
  },
);

test("a volume export warns of files that are in a VOLUME of the image below the volume", async () => {
  const { backend, client } = await serveShop();
  backend.archives.set("n1/shop_data", tarOf("touch one"));
  const { volumePin } = backend.model.state;
  for (const pin of allLists(volumePin)) volumePin.set(pin.id, pinFrom({ ...pin, outsidePaths: ["/data/db"] }));
  const cli = new Harness({ client });
  expect(await cli.run("volume", "export", "shop_data")).toBe(0);
  expect(cli.stderr).toMatch(/the files in \/data\/db are not in the volume.*the archive lacks them/);
});

test("an import rejects two archives that were compressed separately and then joined", async () => {
  const { client } = await serveShop();
  const stdin = Buffer.concat(["a", "b"].map((name) => gzipSync(tarOf(`touch ${name}`))));
  const cli = new Harness({ client, stdin: stdin.toString("latin1") });
  expect(await cli.run("volume", "import", "shop_data", "--detach")).not.toBe(0);
  expect(cli.stderr).toContain("the input has several tar archives");
});

test("only the export that does not show one moment warns, even if the user's clock is ahead", async () => {
  const { backend, client } = await serveShop();
  const warnings = async (): Promise<string> => {
    const cli = new Harness({ client, nowMs: backend.model.nowMs + 60_000 });
    expect(await cli.run("volume", "export", "shop_data")).toBe(0);
    return cli.stderr;
  };
  backend.liveReason = "a file changed";
  expect(await warnings()).toContain("the archive of shop_data may not show one moment: a file changed");
  backend.liveReason = undefined;
  expect(await warnings()).toBe("");
});

test("a volume export that fails midway reports the reason", async () => {
  const { backend, client } = await serveShop();
  backend.archives.set("n1/shop_data", tarOf("seq 9000 > one").subarray(0, 5_000));
  backend.readFailure = new DavitError("unavailable", "tar: ./one: Read error");
  const cli = new Harness({ client, nowMs: 0 });
  expect(await cli.run("volume", "export", "shop_data")).not.toBe(0);
  expect(cli.stderr).toContain("cannot export shop_data: tar: ./one: Read error");
});

test("when a node rejects a volume move, the move does not start, even with --detach", async () => {
  const { backend, client } = await serve();
  for (const name of ["n1", "n2"]) join(backend, name);
  await deploy(client, stackOf("shop", [serviceOf("shop", "store", { replicas: 1, volume: "shop_data" })]));
  backend.run(10_000);
  backend.refuseMove = () => {
    throw new DavitError("conflict", "the target has other data");
  };
  const cli = new Harness({ client });
  expect(await cli.run("volume", "move", "shop_data", "--detach")).not.toBe(0);
  expect(cli.stderr).toContain("the target has other data");
  expect(backend.model.state.volumeTransfer.size).toBe(0);
});

test("`node drain --move-volumes` moves nothing for a token that may not drain", async () => {
  const serving = await serve();
  const { backend, client } = serving;
  for (const name of ["n1", "n2"]) join(backend, name);
  await deploy(client, stackOf("shop", [serviceOf("shop", "store", { replicas: 1, volume: "shop_data" })]));
  backend.run(10_000);
  const [home = ""] = (await client("GET /v1/volumes/{ref}", { ref: "shop_data" })).nodes;
  const cli = new Harness({ client: (await confinedTo(serving, "shop")).ci });
  expect(await cli.run("node", "drain", home, "--move-volumes")).not.toBe(0);
  expect(cli.stderr).toContain("permission denied");
  expect(backend.model.state.volumeTransfer.size).toBe(0);
});

test("`node drain` lists the services that will stop because their data is on the node; with --move-volumes it moves their volumes first", async () => {
  const { backend, client } = await serve();
  for (const name of ["n1", "n2"]) join(backend, name);
  await deploy(client, stackOf("shop", [serviceOf("shop", "store", { replicas: 1, volume: "shop_data" })]));
  backend.run(10_000);
  const [home = ""] = (await client("GET /v1/volumes/{ref}", { ref: "shop_data" })).nodes;
  const cli = new Harness({ client, answers: ["n"] });
  expect(await cli.run("node", "drain", home)).toBe(0);
  expect(cli.stderr).toContain(
    `because their data is there: shop_store (shop_data)\n  to move the data first: davit node drain ${home} --move-volumes`,
  );
  expect(cli.stderr).toContain("nothing was changed");
  const mover = new Harness({ client });
  const drained = mover.run("node", "drain", home, "--move-volumes", "--timeout", "24h");
  await vi.waitFor(() => expect(backend.model.state.volumeTransfer.size).toBe(1), { timeout: 20_000 });
  const [transfer] = backend.model.state.volumeTransfer.keys();
  await backend.mutate(completeTransfer(asId(transfer ?? "")));
  backend.run(20_000);
  await vi.waitFor(() => expect(backend.model.state.node.get(home)?.availability).toBe("drain"), { timeout: 20_000 });
  backend.run(20_000);
  expect(await drained, mover.stderr).toBe(0);
  expect(mover.stdout).toContain(`volume shop_data moved from ${home}`);
  expect(mover.stdout).toContain(`${home} is empty`);
  const back = new Harness({ client });
  const other = home === "n1" ? "n2" : "n1";
  expect(await back.run("node", "drain", other, "--move-volumes")).not.toBe(0);
  expect(back.stderr).toMatch(/no other node is suitable: .*draining/);
  expect(back.stderr).toContain(`cannot drain ${other}: the data of shop_data did not move`);
  for (let turn = 0; turn < 2; turn++) {
    const forced = new Harness({ client });
    expect(await forced.run("node", "drain", other, "--move-volumes", "--yes", "--detach")).toBe(4);
    expect(forced.stderr).toMatch(/no other node is suitable.*shop_data did not move, and is still only on/s);
    expect(forced.stderr).not.toContain("to move the data first");
    backend.run(20_000);
  }
});

test("`volume ls` shows a volume replica's age, and after the primary node is lost, `volume promote` switches to the replica on confirmation", async () => {
  const { backend, client } = await serve();
  const [home, other] = [join(backend, "n1"), join(backend, "n2")];
  await deploy(client, stackOf("shop", [serviceOf("shop", "store", { replicas: 1, volume: "shop_data" })]));
  backend.run(10_000);
  const { volume, volumePin, volumeReplica } = backend.model.state;
  const [id = asId<"volume">("")] = [...volume.values()].map((one) => one.id);
  const [from = home] = listsOf(volumePin.get(id))?.nodeIds ?? [];
  const to = from === home ? other : home;
  const cli = new Harness({ client, answers: ["n", "y"], nowMs: backend.model.nowMs });
  expect(await cli.run("volume", "promote", "shop_data")).not.toBe(0);
  expect(cli.stderr).toContain("there is no complete copy");
  volumeReplica.set(id, {
    id,
    volumeIds: [id],
    nodeId: to,
    snapshotAtMs: backend.model.nowMs - 180_000,
    lastError: "disk full",
  });
  // A global service that mounts the volume is also placed on the node of the copy.
  for (const nodeIds of [[from, to], [from]]) {
    volumePin.set(id, pinFrom({ id, nodeIds, createdOnNodeIds: [from], staleNodeIds: [to] }));
    expect(await cli.run("volume", "ls")).toBe(0);
    expect(cli.stdout).toContain(`  ${from}, ${to} (second copy, 3 min old)`);
  }
  expect(cli.stderr).toContain(`the copy of shop_data on ${to} is not being updated: disk full`);
  expect(await cli.run("volume", "prune")).toBe(0);
  expect(cli.stdout).toContain("there is nothing to delete");
  backend.model.lose(from);
  expect(await cli.run("volume", "promote", "shop_data")).toBe(0);
  expect(cli.stderr).toContain(
    `the copy of shop_data on ${to} is 3 min old: what was written later is only on ${from}`,
  );
  expect(listsOf(volumePin.get(id))?.nodeIds).toEqual([from]);
  expect(await cli.run("volume", "promote", "shop_data")).toBe(0);
  expect(listsOf(volumePin.get(id))).toMatchObject({ nodeIds: [to], staleNodeIds: [from] });
  expect(cli.stdout).toContain(`shop_data is used on ${to} from now on`);
});

test("after the node with a volume's data is removed, `status` and `volume promote` guide the user to the volume's second copy", async () => {
  const { backend, client } = await serveShop();
  const to = join(backend, "n2");
  const { volume, volumePin, volumeReplica } = backend.model.state;
  const [id = asId<"volume">("")] = [...volume.values()].map((one) => one.id);
  const nodeIds = listsOf(volumePin.get(id))?.nodeIds ?? [];
  volumeReplica.set(id, { id, volumeIds: [id], nodeId: to, snapshotAtMs: backend.model.nowMs });
  volumePin.set(id, pinFrom({ id, nodeIds, createdOnNodeIds: nodeIds, staleNodeIds: [to] }));
  backend.model.lose(asId<"node">("n1"));
  const cli = new Harness({ client, answers: ["y", "n", "y"], nowMs: backend.model.nowMs });
  expect(await cli.run("node", "rm", "--force", "n1"), cli.stderr).toBe(0);
  backend.run(20_000);
  await cli.run("status");
  expect(cli.stdout).toContain("run davit volume promote shop_data (the second copy on n2, 20 s old)");
  await cli.run("volume", "promote", "shop_data");
  expect(cli.stderr).toContain("what was written later is only on n1");
  await client("PATCH /v1/nodes/{ref}", { ref: "n2", body: { availability: "pause" } });
  expect(await cli.run("volume", "forget", "shop_data")).toBe(0);
  expect(cli.stderr).toContain("shop_data has a second copy on n2");
  await client("PATCH /v1/nodes/{ref}", { ref: "n2", body: { availability: "active" } });
  backend.run(20_000);
  expect((await client("GET /v1/services/{ref}", { ref: "shop_store" })).problem?.hint).toContain(
    "davit volume promote shop_data",
  );
  expect(await cli.run("volume", "promote", "shop_data"), cli.stderr).toBe(0);
  expect(listsOf(volumePin.get(id))?.nodeIds).toEqual([to]);
});

/** Starts a move from n1 to n2 that makes no progress by itself. `failTry` records one failed try. */
async function serveMove(): Promise<Serving & { readonly failTry: (reason: string) => Promise<unknown> }> {
  const serving = await serveShop();
  const { backend, client } = serving;
  join(backend, "n2");
  await client("POST /v1/volumes/{ref}/move", { ref: "shop_data", body: { node: "n2" } });
  const [id = ""] = backend.model.state.volumeTransfer.keys();
  return { ...serving, failTry: (reason) => backend.mutate(recordTransferFailure(asId(id), reason)) };
}

test.each([
  ["volume", "move", "shop_data", "n2"],
  ["node", "drain", "n1", "--move-volumes"],
])(
  "the command `%s %s` stops waiting for a volume move after --timeout, and says that the move continues",
  async (...argv) => {
    const { backend, client } = await serveMove();
    const cli = new Harness({ client });
    expect(await cli.run(...argv, "--timeout", "1s")).toBe(5);
    expect(cli.stderr).toMatch(/the move of shop_data has not finished after 1.*s\n.*continues in the background/);
    expect(cli.stderr).toContain("davit volume move shop_data n1");
    expect(backend.model.state.volumeTransfer.size).toBe(1);
  },
);

test("without --timeout, `volume move` keeps waiting even if the move takes days", async () => {
  const { backend, client } = await serveMove();
  const cli = new Harness({ client });
  const moved = cli.run("volume", "move", "shop_data", "n2");
  await vi.waitFor(() => expect(cli.stderr).toContain("copying"), { timeout: 20_000 });
  cli.elapse(3 * 86_400_000);
  const laterMs = cli.nowMs + 600;
  await vi.waitFor(() => expect(cli.nowMs).toBeGreaterThan(laterMs), { timeout: 20_000 });
  const [id = ""] = backend.model.state.volumeTransfer.keys();
  await backend.mutate(completeTransfer(asId(id)));
  backend.run(20_000);
  expect(await moved, cli.stderr).toBe(0);
});

test("`volume move` exits with an error when the move is given up after three failures", async () => {
  const { backend, client, failTry } = await serveMove();
  await failTry("an earlier error");
  const cli = new Harness({ client });
  const moved = cli.run("volume", "move", "shop_data", "n2");
  await vi.waitFor(() => expect(cli.stderr).toContain("an earlier error"), { timeout: 20_000 });
  for (let count = 0; count < 2; count++) await failTry("./big: Read error");
  expect(await moved).not.toBe(0);
  expect(cli.stderr).toContain("move of volume shop_data: given up after 3 failures: ./big: Read error");
  expect(backend.model.state.volumeTransfer.size).toBe(0);
});

test("`volume move` refuses a target node without enough space, and skips such a node when the user names no target", async () => {
  const { backend, client } = await serveShop();
  for (const name of ["n2", "n3"]) join(backend, name);
  const fullNodes = new Set(["n2", "n3"]);
  backend.refuseMove = (node) => {
    if (fullNodes.has(node)) throw new DavitError("conflict", `${node} is full`, { kind: "no_space" });
  };
  const move = (body: { node?: string }) => client("POST /v1/volumes/{ref}/move", { ref: "shop_data", body });
  await expect(move({})).rejects.toThrow(/n2: its disk has no space.*n3: its disk has no space/);
  fullNodes.delete("n3");
  await expect(move({ node: "n2" })).rejects.toThrow("n2 is full");
  expect((await move({})).transfer?.to).toBe("n3");
});

test("`volume ls` shows a volume move that is in progress, and the reason when it is failing", async () => {
  const { client, failTry } = await serveMove();
  const cli = new Harness({ client });
  await cli.run("volume", "ls");
  expect(cli.stdout).toContain("n1, n2 (move under way)");
  await failTry("./big: Read error");
  await cli.run("volume", "ls");
  expect(cli.stdout).toContain("n1, n2 (move failing)");
  expect(cli.stderr).toContain("the last try to move shop_data to n2 failed: ./big: Read error");
});

test("while a volume's node is down, `volume prune` keeps the volume's outdated copies and the data that an import replaced", async () => {
  const { backend, client } = await serveShop();
  const other = join(backend, "n2");
  const { volume, volumePin, volumeDeletion } = backend.model.state;
  const [data = expect.fail("no volume")] = volume.values();
  const [home = other] = listsOf(volumePin.get(data.id))?.nodeIds ?? [];
  volumePin.set(data.id, pinFrom({ id: data.id, nodeIds: [home], staleNodeIds: [other] }));
  const id = asId<"volume">("replaced");
  volume.set(id, { ...data, id, name: "shop_data.replaced-1", originalName: "shop_data" });
  backend.model.lose(home);
  const cli = new Harness({ client });
  expect(await cli.run("volume", "prune", "--yes", "--detach")).toBe(0);
  expect(cli.stderr).toContain("keeping the old data of shop_data: its current data is on n1, which does not answer");
  expect([volumeDeletion.size, volume.size]).toEqual([0, 2]);
});

test("`davit status` reports a failing deletion of volume data, but not a deletion that is only waiting for its node", async () => {
  const { backend, client } = await serveShop();
  const nodeId = join(backend, "n2");
  const kindsWith = async (fields: { readonly failure?: string }): Promise<readonly string[]> => {
    const copies = [{ nodeId, isKnownToHaveData: true as const, ...fields }];
    backend.model.state.volumeDeletion.set("old", { id: "old", requestedAtMs: 0, targets: copies });
    const { problems } = await client("GET /v1/status");
    return problems.filter(({ subject }) => subject.kind === "volume").map(({ kind, reason }) => `${kind} ${reason}`);
  };
  expect(await kindsWith({ failure: "container x has it" })).toEqual(["volume_deletion_failed container x has it"]);
  backend.model.lose(nodeId);
  expect(await kindsWith({})).toEqual([]);
});

test.each(["adopt", "forget"])(
  "`volume %s --node` warns if the given node has no known data of the volume, and prints the command that undoes the change",
  async (command) => {
    const { backend, client } = await serveShop();
    join(backend, "n2");
    backend.model.lose(asId("n1"));
    const cli = new Harness({ client });
    expect(await cli.run("volume", command, "shop_data", "--node", "n2")).toBe(0);
    expect(cli.stdout).toBe("shop_data is used on n2 from now on\n");
    expect(cli.stderr).toMatch(/no data of shop_data on n2.*EMPTY.*\n.*davit volume use shop_data --node n1/);
    const known = new Harness({ client });
    expect(await known.run("volume", command, "shop_data", "--node", "n2")).toBe(0);
    expect(known.stderr).toBe("");
  },
);

test("`volume adopt` says that the volume's backups pause", async () => {
  const { backend, client } = await serveShop();
  const { state, nowMs } = backend.model;
  for (const { id } of state.volume.values())
    state.volumeBackup.set(id, { id, repository: "/b", lastBackup: { atMs: nowMs, snapshot: "1a", bytes: 5 } });
  const cli = new Harness({ client });
  await cli.run("volume", "adopt", "shop_data", "--node", "n1");
  expect(cli.stderr).toContain("backups of shop_data pause");
});

test("`volume adopt` requires --node, so that a service cannot start on an empty volume by mistake", async () => {
  const { client } = await serveShop();
  const cli = new Harness({ client });
  expect(await cli.run("volume", "adopt", "shop_data")).toBe(2);
  expect(cli.stderr).toContain("--node");
});

test("when a volume has data on several nodes, `volume import` suggests choosing one with --node", async () => {
  const { backend, client } = await serveShop();
  const { volume, volumePin } = backend.model.state;
  const nodeIds = [asId<"node">("n1"), join(backend, "n2")];
  for (const { id } of volume.values()) volumePin.set(id, pinFrom({ id, nodeIds }));
  const cli = new Harness({ client, stdin: tarOf("touch a").toString("latin1") });
  expect(await cli.run("volume", "import", "shop_data")).not.toBe(0);
  expect(cli.stderr).toContain("--node");
});

test("while a volume is being moved, the progress output does not describe a service that is scaled to zero as running", async () => {
  const { backend, client } = await serveMove();
  const { service } = backend.model.state;
  for (const one of service.values()) service.set(one.id, { ...one, idleReplicas: 1 });
  const cli = new Harness({ client });
  await cli.run("volume", "move", "shop_data", "n2", "--timeout", "1s");
  expect(cli.stderr).toContain("shop_data: copying from n1 to n2\n");
});

test("`volume ls` shows when the first sync of a volume replica is failing", async () => {
  const { backend, client } = await serveShop();
  const { volume, volumeReplica } = backend.model.state;
  const nodeId = join(backend, "n2");
  for (const { id } of volume.values()) volumeReplica.set(id, { id, volumeIds: [id], nodeId, lastError: "disk full" });
  const cli = new Harness({ client });
  await cli.run("volume", "ls");
  expect(cli.stdout).toContain("n2 (first copy failing)");
});

test("`volume promote` refuses a volume replica whose data was deleted from its node", async () => {
  const { backend, client } = await serveShop();
  const { volume, volumeReplica, volumePin } = backend.model.state;
  const [{ id } = expect.fail("no volume")] = volume.values();
  volumeReplica.set(id, { id, volumeIds: [id], nodeId: join(backend, "n2"), snapshotAtMs: 0 });
  backend.model.lose(asId("n1"));
  backend.goneVolumes = ["shop_data"];
  const cli = new Harness({ client });
  expect(await cli.run("volume", "promote", "shop_data", "--yes")).toBe(4);
  expect(cli.stderr).toContain("cannot promote the copy of shop_data: n2 no longer has shop_data");
  expect(listsOf(volumePin.get(id))?.nodeIds).toEqual(["n1"]);
});

test("`volume import --delete-previous` uploads only a complete archive file, never a pipe, and tells the node how much space the data needs", async () => {
  const { backend, client } = await serveShop();
  const uploads: unknown[] = [];
  backend.receiveVolume = async (...[, , , deletePrevious]: unknown[]) => {
    uploads.push(deletePrevious);
    throw new DavitError("conflict", "the archive does not fit");
  };
  const archive = tarOf("head -c 5000 /dev/zero > a");
  const errorOf = async (stdin: Buffer, isStdinFile: boolean): Promise<string> => {
    const cli = new Harness({ client, stdin: stdin.toString("latin1"), isStdinFile });
    await cli.run("volume", "import", "shop_data", "--delete-previous");
    return cli.stderr;
  };
  expect(await errorOf(archive, false)).toContain("does not accept a pipe");
  expect(await errorOf(archive.subarray(0, 2_000), true)).toContain("cut off");
  expect(await errorOf(gzipSync(archive), true)).toContain("does not fit");
  expect(uploads).toEqual([{ neededBytes: 3 * 4_096 }]);
});

test("after an upload fails or its import is refused, the node is checked for partial data that it could not delete at once", async () => {
  const { backend, client } = await serveShop();
  const archive = tarOf("head -c 5000 /dev/zero > a");
  async function* upload(bytes: Uint8Array): AsyncGenerator<Uint8Array> {
    yield bytes;
  }
  await expect(client.importVolume("shop_data", {}, upload(archive.subarray(0, 2_000)))).rejects.toThrow("cut off");
  expect(backend.stagingChecks).toEqual(["n1"]);
  await backend.discardStagedImport(
    asId("n1"),
    [...backend.model.state.volume.values()][0] ?? expect.fail("no volume"),
  );
  expect(backend.stagingChecks).toEqual(["n1", "n1"]);
  await client.importVolume("shop_data", {}, upload(archive));
  expect(backend.stagingChecks).toHaveLength(2);
});

test("when the node refuses a large upload midway, `volume import` always shows the node's reason", async () => {
  const { backend, client } = await serveShop();
  backend.receiveVolume = async (_node, _volume, archive) => {
    let bytes = 0;
    for await (const chunk of archive) if ((bytes += chunk.length) > 2_000_000) break;
    throw new DavitError("conflict", "not enough disk space");
  };
  const header = tarOf("truncate -s 30M a", "a").subarray(0, 512);
  async function* upload(): AsyncGenerator<Uint8Array> {
    yield header;
    for (let count = 0; count < 400; count++) yield new Uint8Array(65_536);
  }
  for (let turn = 0; turn < 20; turn++)
    await expect(client.importVolume("shop_data", {}, upload())).rejects.toThrow("not enough disk space");
});

test("`volume move` reports an abandoned move, even if a sync of the volume's replica completes right afterwards", async () => {
  const { backend, client } = await serveMove();
  const cli = new Harness({ client });
  const moved = cli.run("volume", "move", "shop_data", "n2");
  await vi.waitFor(() => expect(cli.stderr).toContain("copying"), { timeout: 20_000 });
  const [id = ""] = backend.model.state.volumeTransfer.keys();
  await backend.mutate((state) => {
    const outcome = cancelTransfer(asId(id), "the disk is full")(state);
    const later = outcome.events.map((event) => ({ ...event, type: "volume.copied", message: "complete" }));
    return { ...outcome, events: [...outcome.events, ...later] };
  });
  expect(await moved).toBe(4);
  expect(cli.stderr).toContain("the disk is full");
});

test("a volume's outdated copies cannot be deleted while the volume is being moved", async () => {
  const { backend, client } = await serveMove();
  const { volumePin, volumeDeletion } = backend.model.state;
  for (const pin of allLists(volumePin)) volumePin.set(pin.id, pinFrom({ ...pin, staleNodeIds: [asId("n2")] }));
  const cli = new Harness({ client });
  expect(await cli.run("volume", "prune", "--yes", "--detach")).toBe(0);
  await expect(client("DELETE /v1/volumes/{ref}/old-copies", { ref: "shop_data" })).rejects.toThrow("a transfer");
  expect(volumeDeletion.size).toBe(0);
});

test("a volume can be neither imported nor moved to a node on which it is being restored", async () => {
  const { backend, client } = await serveShop();
  join(backend, "n2");
  const { volume, volumeBackup } = backend.model.state;
  for (const [command, node] of [
    ["import", "n1"],
    ["move", "n2"],
  ] as const) {
    for (const { id } of volume.values())
      volumeBackup.set(id, { id, run: { id: asId("r"), kind: "restore", requestedAtMs: 0, nodeId: asId(node) } });
    const cli = new Harness({ client, stdin: tarOf("touch a").toString("latin1") });
    expect(await cli.run("volume", command, "shop_data", "--detach")).toBe(4);
    expect(cli.stderr).toContain("a restore of shop_data is in progress");
  }
});

test("after `volume rm --keep-data`, a preview stack with that volume is refused, and an ordinary deploy says which node has the data", async () => {
  const { backend, client } = await serveShop();
  await client("DELETE /v1/stacks/{name}", { name: "shop" });
  backend.run(60_000);
  await new Harness({ client }).run("volume", "rm", "shop_data", "--keep-data");
  const stack = stackOf("shop", [serviceOf("shop", "store", { replicas: 1, volume: "shop_data" })]);
  await expect(backend.mutate(withLifetime(stack, 60_000, deployStack(stack)))).rejects.toThrow(
    "there is data under the name",
  );
  expect(JSON.stringify(await deploy(client, stack))).toContain("so it runs only on n1");
});

test.each(["n1", "n2"])("a new volume gets the data of a Docker volume of that name on %s", async (node) => {
  const { backend, client } = await serve();
  for (const name of ["n1", "n2"]) join(backend, name);
  backend.foreignVolumes.set(node, ["shop_data"]);
  const stack = stackOf("shop", [serviceOf("shop", "store", { replicas: 1, volume: "shop_data" })]);
  expect(JSON.stringify(await deploy(client, stack))).toContain(
    `already exists on ${node}. The service gets that data`,
  );
  backend.run(10_000);
  const { nodes, otherDataOn } = await client("GET /v1/volumes/{ref}", { ref: "shop_data" });
  expect([nodes, otherDataOn]).toEqual([[node], undefined]);
  expect(JSON.stringify(await deploy(client, stack))).not.toContain("already exists");
});

test("a deployment is refused while a container uses the Docker volume that it would get, but a dry run is not", async () => {
  const { backend, client } = await serve();
  join(backend, "n1");
  backend.foreignVolumes.set("n1", ["shop_data"]);
  backend.refuseMove = () => {
    throw new DavitError("conflict", "container old uses volume shop_data");
  };
  const body = stackOf("shop", [serviceOf("shop", "store", { replicas: 1, volume: "shop_data" })]);
  await client("PUT /v1/stacks/{name}", { name: "shop", body, dryRun: true });
  await expect(deploy(client, body)).rejects.toThrow("cannot deploy: container old uses");
  expect(backend.model.state.volume.size).toBe(0);
});

test("a deployment gets a Docker volume on a node whose agent is too old to check it", async () => {
  const { backend, client } = await serve();
  join(backend, "n1");
  backend.foreignVolumes.set("n1", ["shop_data"]);
  backend.refuseMove = () => Promise.reject(new DavitError("not_supported", "the agent of n1 is too old"));
  const body = stackOf("shop", [serviceOf("shop", "store", { replicas: 1, volume: "shop_data" })]);
  expect(JSON.stringify(await deploy(client, body))).toContain("The service gets that data");
});

test("a token deploys a stack with more existing Docker volumes on one node than it may have streams there", async () => {
  const { backend, clientOf } = await serve();
  join(backend, "n1");
  const names = Array.from({ length: 70 }, (_, at) => `shop_data${at}`);
  backend.foreignVolumes.set("n1", names);
  const body = stackOf(
    "shop",
    names.map((volume, at) => serviceOf("shop", `store${at}`, { replicas: 1, volume })),
  );
  await deploy(await clientOf("deployer"), body);
  expect(backend.model.state.volume.size).toBe(names.length);
});

test("a confined token does not learn which container uses a Docker volume", async () => {
  const serving = await serve();
  join(serving.backend, "n1");
  serving.backend.foreignVolumes.set("n1", ["shop_data"]);
  serving.backend.refuseMove = () => {
    throw new DavitError("conflict", "container old uses volume shop_data");
  };
  const body = stackOf("shop", [serviceOf("shop", "store", { replicas: 1, volume: "shop_data" })]);
  await expect(deploy((await confinedTo(serving, "shop")).ci, body)).rejects.toThrow(
    /^cannot deploy: the Docker volume shop_data on n1 cannot be used$/,
  );
});

test.each([
  ["fails", "Docker is down", () => Promise.reject(new DavitError("unavailable", "Docker is down"))],
  ["does not answer", "it did not answer within 20 s", () => new Promise<void>(() => undefined)],
])("a deployment does not get a Docker volume if the check of its node %s", async (_, reason, answer) => {
  const clock = new FakeClock();
  const { backend, client } = await serve({ clock });
  join(backend, "n1");
  backend.foreignVolumes.set("n1", ["shop_data"]);
  const asked = Promise.withResolvers<void>();
  backend.refuseMove = () => {
    setImmediate(asked.resolve);
    return answer();
  };
  const body = stackOf("shop", [serviceOf("shop", "store", { replicas: 1, volume: "shop_data" })]);
  const refusal = deploy(client, body).catch(String);
  await asked.promise;
  await clock.advance(20_000);
  expect(await refusal).toContain(`cannot check whether a container on n1 uses the Docker volume shop_data: ${reason}`);
  expect(backend.model.state.volume.size).toBe(0);
});

test("a service waits for the node with a Docker volume of its volume's name, until the user lets it start empty", async () => {
  const { backend, client } = await serve();
  for (const name of ["n1", "n2"]) join(backend, name);
  backend.foreignVolumes.set("n2", ["shop_data"]);
  backend.model.availability(asId("n2"), "pause");
  await deploy(client, stackOf("shop", [serviceOf("shop", "store", { replicas: 1, volume: "shop_data" })]));
  backend.run(60_000);
  const cli = new Harness({ client });
  await cli.run("status");
  expect(backend.model.running("shop_store")).toEqual([]);
  expect(cli.stdout.replaceAll(/\s+/g, " ")).toMatch(
    /its data is on n2, which is paused.*instead, run davit volume forget shop_data/,
  );
  expect(await cli.run("volume", "forget", "shop_data"), cli.stderr).toBe(0);
  backend.model.availability(asId("n2"), "active");
  backend.run(10_000);
  expect(await client("GET /v1/volumes/{ref}", { ref: "shop_data" })).toMatchObject({
    nodes: ["n1"],
    otherDataOn: ["n2"],
  });
});

test("a preview's removal keeps a volume whose name had data on another node than the task's", async () => {
  const { backend, client } = await serve();
  for (const name of ["n1", "n2"]) join(backend, name);
  backend.foreignVolumes.set("n2", ["pr_data"]);
  const body = stackOf("pr", [serviceOf("pr", "store", { replicas: 1, volume: "pr_data" })]);
  await client("PUT /v1/stacks/{name}", { name: "pr", body, expiresIn: "60" });
  const { warnings } = await client("DELETE /v1/stacks/{name}", { name: "pr", volumes: true });
  expect([warnings[0], backend.model.state.volumeDeletion.size]).toEqual(["these volumes stay: pr_data", 0]);
});

test("the removal of a preview without --volumes says when its volumes expire, and so does `volume ls`", async () => {
  const { backend, client } = await serve();
  join(backend, "n1");
  const body = stackOf("pr", [serviceOf("pr", "store", { replicas: 1, volume: "pr_data" })]);
  await client("PUT /v1/stacks/{name}", { name: "pr", body, expiresIn: "3600" });
  const cli = new Harness({ client });
  await cli.run("stack", "rm", "pr", "--detach");
  expect(cli.stderr).toContain("davit deletes these volumes when the preview expires, in 60 min: pr_data");
  expect(cli.stderr).not.toContain("these volumes stay");
  await cli.run("volume", "ls");
  expect(cli.stderr).toContain("pr_data belongs to a preview, so davit deletes it at ");
});

test("a move waits for a container of `davit run` without stopping the service, and says so", async () => {
  const { backend, client } = await serveShop();
  const { state } = backend.model;
  join(backend, "n2");
  const { result: run } = await backend.mutate(createOneOff("shop_store", { env: {}, tty: false }));
  backend.run(5_000);
  const cli = new Harness({ client });
  await cli.run("volume", "move", "shop_data", "n2", "--detach");
  const lock = async (): Promise<true | undefined> => {
    const [{ id } = expect.fail("nothing moves")] = state.volumeTransfer.values();
    await backend.mutate(beginCutover(id, () => backend.world(), backend.nowMs()));
    return state.volumeTransfer.get(id)?.isLocked;
  };
  expect(await lock()).toBeUndefined();
  await cli.run("volume", "ls");
  expect(cli.stdout).toContain(`n2 (move waiting for ${run.name})`);
  await backend.mutate((current) => removeOneOffs(current, [run.id]));
  backend.run(60_000);
  expect(await lock()).toBe(true);
});

test("the old copy on a removed node is not confused with the data of a new node of the same name", async () => {
  const { backend, client } = await serveShop();
  const { volumePin, node, removedNode } = backend.model.state;
  const former = { ...(node.get("n1") ?? expect.fail("no node")), id: asId<"node">("old"), removedAtMs: 0 };
  removedNode.set(former.id, former);
  for (const pin of allLists(volumePin)) volumePin.set(pin.id, pinFrom({ ...pin, staleNodeIds: [former.id] }));
  const cli = new Harness({ client });
  await cli.run("volume", "ls");
  expect(cli.stdout).toMatch(/n1, former n1 \(old data\) +[^,]+, \? /);
});

test("the expiry of a preview deletes only Docker volumes that the cluster has created", async () => {
  const { backend } = await serveShop();
  const stack = stackOf("pr", [serviceOf("pr", "store", { replicas: 1, volume: "pr_data" })]);
  await backend.mutate(withLifetime(stack, 5_000, deployStack(stack)));
  backend.run(10_000);
  await backend.mutate(removeExpiredPreview("pr"));
  expect(backend.model.state.volumeDeletion.get("pr_data")?.targets).toMatchObject([
    { requiresClusterOwnership: true },
  ]);
});

test("a volume's outdated data cannot be deleted while a running task uses it", async () => {
  const { backend, client } = await serveShop();
  const { volumePin } = backend.model.state;
  const nodeIds = [join(backend, "n2")];
  for (const { id } of allLists(volumePin)) volumePin.set(id, pinFrom({ id, nodeIds, staleNodeIds: [asId("n1")] }));
  await expect(client("DELETE /v1/volumes/{ref}/old-copies", { ref: "shop_data" })).rejects.toThrow(
    "shop_store.1 uses it",
  );
});
