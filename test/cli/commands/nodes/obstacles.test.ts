// Tests that a drain and a removal name what cannot leave the node before anything stops.

import { expect, test } from "vitest";
import { asId } from "#core/base/ids.ts";
import { removeNode } from "#core/commands/nodes/nodes.ts";
import { PROTOCOL_VERSION } from "#core/protocol/frames.ts";
import type { Serving } from "#test/api/serving.ts";
import { paste, problemOf } from "#test/remedies/owner.ts";
import { folderWith, serveServices } from "#test/remedies/shop.ts";
import { Harness } from "../../harness.ts";
import { N1, N2, serveShop } from "../../served-shop.ts";

const ON_N1 = { image: "web:v1", deploy: { placement: { constraints: ["node.hostname == n1"] } } };
const APP = { image: "web:v1", volumes: ["a:/data"] };

async function deployOnN1(services: object): Promise<Serving> {
  const serving = await serveServices();
  const { model } = serving.backend;
  for (const id of [N1, N2]) model.useOldAgent(id, PROTOCOL_VERSION);
  serving.backend.localImageOf = () => ({ isPresent: true, volumes: [] });
  model.availability(N2, "pause");
  const folder = folderWith({ "a.yaml": JSON.stringify({ services, volumes: { a: {}, b: {} } }) });
  await paste(serving, `davit deploy -f ${folder}/a.yaml -p shop --detach`);
  model.availability(N2, "active");
  return serving;
}

/** Answers the command's question with no, expects that nothing has changed, and returns the output. */
async function decline({ client, backend }: Serving, command: string): Promise<string> {
  const cli = new Harness({ client, isTerminal: true, answers: ["n"] });
  await cli.run(...command.split(" "));
  const { node, volumeTransfer } = backend.model.state;
  expect([node.get(N1)?.availability, volumeTransfer.size], cli.screen).toEqual(["active", 0]);
  return cli.screen;
}

test("a drain asks about a volume that cannot move before it moves another one", async () => {
  const serving = await deployOnN1({ app: APP, wiki: { ...ON_N1, volumes: ["b:/data"] } });
  const output = await decline(serving, "node drain n1 --move-volumes");
  expect(output).toContain("cannot move volume shop_b");
  expect(output).not.toContain("shop_app would stop");
});

test("the removal of a drained node names the services whose data is still there, before it asks", async () => {
  const serving = await deployOnN1({ app: APP });
  await paste(serving, "davit node drain n1 --detach --yes");
  const cli = new Harness({ client: serving.client, isTerminal: true, answers: ["n"] });
  await cli.run("node", "rm", "n1");
  expect(cli.screen).toMatch(/their data is there:\s+shop_app \(shop_a\).*nothing was changed/s);
});

test("a drain asks about an image that the other node cannot get", async () => {
  const serving = await deployOnN1({ app: { ...APP, pull_policy: "never" } });
  serving.backend.localImageOf = () => ({ isPresent: false, volumes: [] });
  expect(await decline(serving, "node drain n1 --move-volumes")).toContain("unless n2 gets the image web:v1");
});

test.each([
  ["the node that runs it", PROTOCOL_VERSION, [N1], false],
  ["no node", PROTOCOL_VERSION, [], true],
  ["a node whose agent copies no images", PROTOCOL_VERSION - 1, [N1], true],
])("while the registry is down, a drain knows what an image on %s is worth", async (_, protocol, holders, isMissed) => {
  const serving = await deployOnN1({ app: { ...APP, image: `web@sha256:${"a".repeat(64)}` } });
  const { backend } = serving;
  backend.registry = undefined;
  backend.model.useOldAgent(N1, protocol);
  backend.localImageOf = (node) => ({ isPresent: holders.includes(node), volumes: [] });
  const output = await decline(serving, "node drain n1 --move-volumes --dry-run");
  expect([output.includes("shop_a"), output.includes("unless n2 gets the image")]).toEqual([true, isMissed]);
});

test.each(["drain n1 --detach", "rm n1"])(
  "node %s asks about a service that fits nowhere else, and a script needs --yes",
  async (command) => {
    const follower = { image: "web:v1", network_mode: "service:free" };
    const serving = await deployOnN1({ pinned: ON_N1, free: { image: "web:v1" }, follower });
    const output = await decline(serving, `node ${command}`);
    expect(output).toContain("shop_pinned would stop");
    expect(output).not.toMatch(/shop_free|shop_follower/);
    expect(await paste(serving, `davit node ${command} --yes`)).toContain("shop_pinned would stop");
  },
);

test.each([
  [true, "davit node add"],
  [false, "davit volume promote"],
])("if a removed host has answered (%s), the first remedy is %s", async (isHostCleaned, command) => {
  const serving = await serveShop();
  const { backend, id } = serving;
  const { state, nowMs } = backend.model;
  state.volumeReplica.set(id, { id, volumeIds: [id], nodeId: N2, snapshotAtMs: nowMs });
  await backend.mutate(removeNode(N1, { isHostCleaned, deletedVolumeNames: new Set() }));
  backend.model.presence.delete(N1);
  backend.run(120_000);
  const { remedy } = await problemOf(serving, "service_degraded");
  expect(/davit \w+ \w+/.exec(remedy)?.[0], remedy).toBe(command);
});

test("a node is not removed while its configuration is still moving away", async () => {
  const { backend, client, id } = await serveShop();
  const move = { id: asId<"volumeTransfer">("move"), volumeIds: [id], from: N1, to: N2, startedAtMs: 0 };
  backend.model.state.volumeTransfer.set(move.id, { ...move, isAutomatic: true, isLocked: true });
  const cli = new Harness({ client });
  expect(await cli.run("node", "rm", "n1", "--yes")).not.toBe(0);
  expect(cli.stderr).toContain("the files of its services have been moving");
});
