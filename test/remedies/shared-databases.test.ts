// Tests the ways to add a replica on the directory of a database server, and the problem that lasts while it runs.

import { expect, test } from "vitest";
import { Harness, type HarnessOptions } from "#test/cli/harness.ts";
import { N1, N2 } from "#test/cli/served-shop.ts";
import { expectRemedyEnds, paste, problemsOf } from "./owner.ts";
import { folderWith, serveServices } from "./shop.ts";

const VOLUMES = {
  db: {},
  uploads: {},
  own_db: { "x-davit": { per_replica: true } },
  nfs_db: { driver_opts: { type: "nfs", o: "addr=files.test", device: ":/db" } },
};
const TWO = { deploy: { replicas: 2 } };

/** Each volume or folder with "db" in its name has a database. */
async function start(mount = "db:/data", settings: object = {}) {
  const serving = await serveServices();
  const { backend, client } = serving;
  backend.model.availability(N2, "pause");
  const deployment = (more: object): string => {
    const file = { services: { db: { image: "web:v1", volumes: [mount], ...settings, ...more } }, volumes: VOLUMES };
    return `deploy -f ${folderWith({ "a.yaml": JSON.stringify(file) })}/a.yaml -p shop`;
  };
  await paste(serving, `davit ${deployment({})} --detach`);
  backend.databaseIn = ({ source }) => (source.includes("db") ? { server: "PostgreSQL", isNested: true } : null);
  /** Returns the exit code, and the number of replicas afterwards. */
  const run = async (command: string, options: HarnessOptions = {}): Promise<readonly number[]> => {
    const exitCode = await new Harness({ client, ...options }).run(...command.split(" "), "--detach");
    backend.run(30_000);
    return [exitCode, (await client("GET /v1/services/{ref}", { ref: "shop_db" })).desired];
  };
  return { serving, deployment, run };
}

test.each(["db", "nfs_db", "/srv/db"])(
  "a second replica on the database in %s needs --yes, and is a problem",
  async (source) => {
    const { serving, run } = await start(`${source}:/data`);
    expect(await run("scale shop_db=2")).toEqual([4, 1]);
    expect(await run("scale shop_db=2 --yes")).toEqual([0, 2]);
    await expectRemedyEnds(serving, "service_shares_database");
  },
);

test.each([
  ["uploads:/data", {}],
  ["db:/data:ro", {}],
  ["own_db:/data", {}],
  ["/srv/db{{.Task.Slot}}:/data", {}],
  ["db:/data", { environment: { PGDATA: "/data/{{.Task.Slot}}" } }],
  ["/srv/db:/data", { deploy: { placement: { max_replicas_per_node: 1 } } }],
])("replicas with %s and %j need no consent", async (mount, settings) => {
  const { serving, run } = await start(mount, settings);
  expect(await run("scale shop_db=2")).toEqual([0, 2]);
  expect((await problemsOf(serving)).map(({ kind }) => kind)).not.toContain("service_shares_database");
});

test("a terminal asks before it adds a replica on a database", async () => {
  const { run } = await start();
  expect(await run("scale shop_db=2", { isTerminal: true, answers: ["n"] })).toEqual([4, 1]);
  expect(await run("scale shop_db=2", { isTerminal: true, answers: ["y"] })).toEqual([0, 2]);
});

test("only the deployment that adds a replica on a database needs --yes", async () => {
  const { run, deployment } = await start();
  expect(await run(deployment(TWO))).toEqual([4, 1]);
  expect(await run(`${deployment(TWO)} --dry-run`)).toEqual([0, 1]);
  expect(await run(`${deployment(TWO)} --yes`)).toEqual([0, 2]);
  expect(await run(deployment({ ...TWO, image: "web:v2" }))).toEqual([0, 2]);
});

test.each([
  ["a renamed service that is deployed alone", false, {}, " pg", 4],
  ["a copied service with a newer tag", true, { image: "web:v2" }, "", 4],
  ["a renamed service", false, {}, "", 0],
  ["a service with another command", true, { command: "backup" }, "", 0],
  ["a service with another image", true, { image: "backup" }, "", 0],
])("on the files of a running database, %s gets the right exit code", async (_, keepsOld, keys, names, code) => {
  const { serving } = await start();
  const db = { image: "web:v1", volumes: ["db:/data"] };
  const file = { services: { ...(keepsOld && { db }), pg: { ...db, ...keys } }, volumes: VOLUMES };
  const cli = new Harness({ client: serving.client, cwd: folderWith({ "compose.yaml": JSON.stringify(file) }) });
  expect(await cli.run(...`deploy -d -p shop${names}`.split(" ")), cli.screen).toBe(code);
  expect(cli.screen.includes("shop_pg beside shop_db")).toBe(code === 4);
});

test("autoscaling on a database's folder needs consent", async () => {
  const { run, deployment } = await start("/srv/db:/data");
  expect(await run(deployment({ "x-davit": { scale: { min: 1, max: 3, cpu: 0.5 } } }))).toEqual([4, 1]);
});

test.each([
  ["/srv/db:/data", 4],
  ["/srv/uploads:/data", 0],
  ["db:/data", 0],
])("an update with %s that is told to start its new task first gets exit code %i", async (mount, code) => {
  const startsFirst = { deploy: { update_config: { order: "start-first" } } };
  const { run, deployment } = await start(mount, startsFirst);
  expect(await run(deployment({ labels: {} }))).toEqual([0, 1]);
  expect(await run(deployment({ image: "web:v2" }))).toEqual([code, 1]);
});

test("a database stays protected while it has no task, and while its node is down", async () => {
  const { serving, run } = await start();
  await run("scale shop_db=0");
  expect(await run("scale shop_db=2")).toEqual([4, 0]);
  serving.backend.model.lose(N1);
  expect(await run("scale shop_db=2")).toEqual([4, 0]);
});

test("the API refuses a patch and a whole specification that add a replica on a database", async () => {
  const { client } = (await start()).serving;
  const [ref, refusal] = ["shop_db", { kind: "shared_database" }];
  const { spec } = await client("GET /v1/services/{ref}", { ref });
  const body = { spec: { ...spec, mode: { kind: "replicated", replicas: 2 } } } as const;
  await expect(client("POST /v1/services/{ref}/update", { ref, body: { replicas: 2 } })).rejects.toMatchObject(refusal);
  await expect(client("PUT /v1/services/{ref}", { ref, body })).rejects.toMatchObject(refusal);
  expect(await client("PUT /v1/services/{ref}", { ref, body, allowSharedDatabase: true })).toMatchObject({
    desired: 2,
  });
});
