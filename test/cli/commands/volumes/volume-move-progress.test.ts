// Tests how `volume move` and `node drain --move-volumes` start a move, wait for it and report its failure.

import { expect, test, vi } from "vitest";
import { DavitError } from "#core/base/errors.ts";
import { asId } from "#core/base/ids.ts";
import { createOneOff, removeOneOffs } from "#core/commands/stacks/one-off.ts";
import { beginCutover, completeTransfer, cancelTransfer } from "#core/commands/volumes/transfer-stages.ts";
import { confinedTo } from "#test/api/confined/set-up.ts";
import { deploy, serve } from "#test/api/serving.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { Harness } from "../../harness.ts";
import { join, serveMove, serveShop } from "./one-node-shop.ts";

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
  expect(await cli.run("node", "drain", home)).toBe(4);
  expect(cli.stderr).toContain(
    `shop_store would stop, because its data is on ${home}: shop_data\n  hint: move the data first: davit node drain ${home} --move-volumes`,
  );
  expect(cli.stderr).toContain("nothing was changed");
  backend.localImageOf = () => ({ isPresent: true, volumes: [] });
  const mover = new Harness({ client });
  const drained = mover.run("node", "drain", home, "--move-volumes", "--timeout", "24h");
  await vi.waitFor(() => expect(backend.model.state.volumeTransfer.size, mover.screen).toBe(1), { timeout: 20_000 });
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
  expect(back.stderr).toContain(`shop_store would stop, because its data is on ${other}`);
  for (let turn = 0; turn < 2; turn++) {
    const forced = new Harness({ client });
    expect(await forced.run("node", "drain", other, "--move-volumes", "--yes", "--detach")).toBe(4);
    expect(forced.stderr).toMatch(/no other node is suitable.*shop_data did not move, and is still only on/s);
    expect(forced.stderr).not.toContain("to move the data first");
    backend.run(20_000);
  }
});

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

test("while a volume is being moved, the progress output does not describe a service that is scaled to zero as running", async () => {
  const { backend, client } = await serveMove();
  const { service } = backend.model.state;
  for (const one of service.values()) service.set(one.id, { ...one, idleReplicas: 1 });
  const cli = new Harness({ client });
  await cli.run("volume", "move", "shop_data", "n2", "--timeout", "1s");
  expect(cli.stderr).toContain("shop_data: copying from n1 to n2\n");
});

test.each([true, false])("`volume move` shows how much it has sent (terminal: %s)", async (isTerminal) => {
  const { backend, client } = await serveMove();
  backend.progressOfMoves = { doneBytes: 2 ** 30, totalBytes: 3 * 2 ** 30 };
  const cli = new Harness({ client, isTerminal });
  await cli.run("volume", "move", "shop_data", "n2", "--timeout", "15s");
  const lines = cli.stderr.match(/shop_data: 1(\.0)? GiB of 3(\.0)? GiB sent/g) ?? [];
  expect(isTerminal ? lines.slice(0, 1) : lines).toHaveLength(1);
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
