// Tests that the command line, a plain API request and a dry run agree on what is safe for data, also across releases.

import { describe, expect, test } from "vitest";
import { createClient } from "#client/client.ts";
import type { DavitClient } from "#client/types.ts";
import { asId } from "#core/base/ids.ts";
import { recoveryAdvice } from "#core/volumes/data-advice.ts";
import { confinedTo } from "#test/api/confined/set-up.ts";
import { listsOf, pinFrom } from "#test/fakes/pins.ts";
import { Harness } from "../../harness.ts";
import { mountLogsToo, N1, N2, serveShopWithReplacedData } from "../../served-shop.ts";

const REPLACED = "shop_data.replaced-1";

/** shop_data and shop_logs are in use on n1. Both have an old copy and replaced data of one moment on n2. */
async function serveDatabase() {
  const serving = await serveShopWithReplacedData();
  const { backend, client, socketPath } = serving;
  await mountLogsToo(client);
  backend.run(20_000);
  const { volume, volumePin } = backend.model.state;
  const named = (name: string) => [...volume.values()].find((one) => one.name === name) ?? expect.fail(name);
  const [data, logs, id] = [named("shop_data").id, named("shop_logs").id, asId<"volume">("logs")];
  const pin = listsOf(volumePin.get(data)) ?? expect.fail("no pin");
  volumePin.set(logs, pinFrom({ ...pin, id: logs }));
  volume.set(id, { ...named(REPLACED), id, name: "shop_logs.replaced-1", originalName: "shop_logs" });
  volumePin.set(id, pinFrom({ id, nodeIds: [N2] }));
  const clientAs = (userAgent: string): DavitClient => createClient({ kind: "socket", socketPath }, { userAgent });
  const dataNodes = (): string => [data, logs].map((one) => listsOf(volumePin.get(one))?.nodeIds).join();
  return { ...serving, pin, clientAs, dataNodes };
}
type Database = Awaited<ReturnType<typeof serveDatabase>>;

const STATES: readonly (readonly [string, string, (database: Database) => unknown])[] = [
  ["is intact", "own_writes", () => undefined],
  [
    "was emptied",
    "maybe_last",
    ({ backend }) => {
      backend.volumeSizes = async (node, names) =>
        new Map(names.map((name) => [name, node === N1 && name === "shop_data" ? 4_096 : 3_000_000]));
    },
  ],
  ["cannot be measured", "maybe_last", ({ backend }) => (backend.volumeSizes = async () => new Map())],
  [
    "has started empty",
    "maybe_last",
    ({ backend, pin }) => backend.model.state.volumePin.set(pin.id, pinFrom({ ...pin, wasResetToEmpty: true })),
  ],
  ["is on a lost node", "current_unavailable", ({ backend }) => backend.model.lose(N1)],
  [
    "was deleted a moment ago",
    "current_unavailable",
    ({ backend }) => Object.assign(backend, { goneVolumes: ["shop_data"], volumeSizes: async () => new Map() }),
  ],
];

const run = (client: DavitClient, line: string) => new Harness({ client }).run(...line.split(" "));
const PRUNE = "volume prune shop_data --yes --detach";
const OLD_COPIES = "DELETE /v1/volumes/{ref}/old-copies";
const ref = "shop_data";

/** Each way to delete data on n2, and whether it accepts the loss of what may be the last copy. */
const DELETIONS: readonly (readonly [string, boolean, (database: Database) => Promise<unknown>])[] = [
  ["volume prune", false, ({ client }) => run(client, PRUNE)],
  ["volume prune --force", true, ({ client }) => run(client, `${PRUNE} --force`)],
  ["volume rm", true, ({ client }) => run(client, `volume rm ${REPLACED} --detach`)],
  ["node rm --volumes --yes", true, ({ client }) => run(client, "node rm n2 --volumes --yes")],
  ["a request for old copies", false, ({ client }) => client(OLD_COPIES, { ref })],
  ["a request for the other volume's old copies", false, ({ client }) => client(OLD_COPIES, { ref: "shop_logs" })],
  ["a request that accepts more", true, ({ client }) => client(OLD_COPIES, { ref, accept: "maybe_last" })],
  ["a request for the node", false, ({ client }) => client.removeNode("n2", { volumes: true, force: true }, () => {})],
];

describe.each(STATES)("if the current data %s, old data has the risk %s", (_, risk, prepare) => {
  test("the dry run says so", async () => {
    const database = await serveDatabase();
    prepare(database);
    const risks = await database.client("GET /v1/volume-risks");
    const old = risks.filter(({ volume, kind }) => kind === "old" || volume === REPLACED);
    expect(old.map((copy) => copy.risk)).toEqual([risk, risk, risk]);
  });

  test.each(DELETIONS)("%s deletes it only if it accepts that risk", async (_name, isForced, remove) => {
    const database = await serveDatabase();
    prepare(database);
    await remove(database).catch((error: unknown) => expect(error).toMatchObject({ code: "conflict" }));
    const { volumeDeletion, node } = database.backend.model.state;
    expect(volumeDeletion.size > 0 || !node.has(N2)).toBe(risk === "own_writes" || (risk === "maybe_last" && isForced));
  });
});

test("a node keeps its volumes if the node with the current data fails during the drain", async () => {
  const { backend, client } = await serveDatabase();
  const removeNode = backend.removeNode.bind(backend);
  backend.removeNode = (...args) => (backend.model.lose(N1), removeNode(...args));
  await expect(client.removeNode("n2", { volumes: true }, () => {})).rejects.toThrow("n1, which does not answer");
  expect(backend.model.state.node.has(N2)).toBe(true);
});

test("no client brings back replaced data alone while its services run, and the advice names the same way", async () => {
  const database = await serveDatabase();
  const { client, clientAs } = database;
  const command = `davit stop shop_store && davit volume use ${REPLACED} && davit volume use shop_logs.replaced-1 && davit start shop_store`;
  for (const dryRun of [false, true])
    await expect(
      clientAs("davit dashboard")("POST /v1/volumes/{ref}/use", { ref: REPLACED, dryRun, body: { node: "n2" } }),
    ).rejects.toMatchObject({ code: "conflict", hint: `run \`${command}\`` });
  const cli = new Harness({ client });
  await cli.run("volume", "use", REPLACED, "--detach");
  expect(cli.stderr).toContain(command);
  expect(recoveryAdvice(await client("GET /v1/volumes/{ref}", { ref }), () => 0)).toContain(command);
});

test("`volume use` names all volumes that go back, and asks", async () => {
  const database = await serveDatabase();
  const cli = new Harness({ client: database.client, answers: ["n", "y"], nowMs: database.backend.model.nowMs });
  await cli.run("volume", "use", "shop_logs", "--node", "n2", "--detach");
  expect(cli.stderr).toMatch(/shop_data \(used .* ago\) would go back/);
  expect(database.dataNodes()).toBe("n1,n1");
  await cli.run("volume", "use", "shop_logs", "--node", "n2", "--detach");
  expect(database.dataNodes()).toBe("n2,n2");
});

test("the advice names the volumes that go back too, and a request that lists other ones is refused", async () => {
  const { client, dataNodes } = await serveDatabase();
  expect(recoveryAdvice(await client("GET /v1/volumes/{ref}", { ref }), () => 0)).toContain(
    "this also takes shop_logs back to the data on n2",
  );
  const unnamed = client("POST /v1/volumes/{ref}/use", { ref, body: { node: "n2" } });
  await expect(unnamed).rejects.toMatchObject({ kind: "other_volumes_go_back" });
  const request = client("POST /v1/volumes/{ref}/use", { ref, body: { node: "n2", otherVolumes: [] } });
  await expect(request).rejects.toThrow("shop_logs would go back");
  expect(dataNodes()).toBe("n1,n1");
});

test("a confined token sees only the risks of its own volumes, and can prune those", async () => {
  const database = await serveDatabase();
  await run(database.client, "volume rm shop_logs.replaced-1 --keep-data");
  const [owner, stranger] = [await confinedTo(database, "shop"), await confinedTo(database, "ci")];
  expect(await stranger.ci("GET /v1/volume-risks")).toEqual([]);
  expect(await run(owner.ci, PRUNE)).toBe(0);
  expect([...database.backend.model.state.volumeDeletion.keys()]).toEqual([ref, REPLACED]);
});
