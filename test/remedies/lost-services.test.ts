// Loses the node of services with several volumes, and runs the first command of their remedy.

import { expect, test } from "vitest";
import { asId } from "#core/base/ids.ts";
import { localProject } from "#test/cli/local-project.ts";
import { allLists, pinFrom } from "#test/fakes/pins.ts";
import { BackedUpShop } from "./backed-up-shop.ts";
import { commandsIn } from "./commands.ts";
import { paste, problemOf, problemsOf } from "./owner.ts";

const DB = { image: "db", volumes: ["a:/a", "b:/b"] };
const RESTORE = "volume restore shop_a shop_b --node n3";
const dbWith = (constraint: string) => ({ db: { ...DB, deploy: { placement: { constraints: [constraint] } } } });

/** The data is on n1, and the backups of `saved` are on n2. */
async function start(saved: readonly string[], services: object = { db: DB }) {
  const project = await localProject("");
  const { model } = project.backend;
  project.write("compose.yaml", JSON.stringify({ name: "shop", services, volumes: { a: {}, b: {} } }));
  await project.davit("deploy -d");
  for (const name of ["n2", "n3"]) model.node(name);
  const shop = new BackedUpShop(project);
  await shop.work();
  for (const name of saved) await shop.run(`volume backup shop_${name} --to n2:/srv/kept --force`);
  const { volumePin, volumeReplica } = model.state;
  for (const pin of allLists(volumePin)) volumePin.set(pin.id, pinFrom({ ...pin, createdOnNodeIds: pin.nodeIds }));
  const remedy = async () => (await problemOf(project, "service_degraded")).remedy;
  const work = () => shop.work().then(() => project.backend.run(10_000));
  return {
    ...project,
    shop,
    remedy,
    copyAt: (snapshotAtMs: number) => {
      const volumeIds = [...volumePin.values()].map(({ id }) => id);
      const id = volumeIds[0] ?? expect.fail("no volume");
      volumeReplica.set(id, { id, volumeIds, nodeId: asId("n3"), snapshotAtMs });
    },
    lose: () => {
      model.lose(asId("n1"));
      project.backend.run(60_000);
    },
    expectRecoveryBy: async (command: string) => {
      expect(commandsIn(await remedy())[0]).toBe(`davit ${command}`);
      const output = await paste(project, `davit ${command}`, { work, answers: ["y"] });
      expect((await problemsOf(project)).filter(({ kind }) => kind === "service_degraded")).toEqual([]);
      return output;
    },
  };
}

test.each(["node ls", "node confirm-dead n1", "node rm --force --yes n1"])(
  "after `%s`, one command restores both volumes, away from their backups",
  async (command) => {
    const { lose, shop, expectRecoveryBy } = await start(["a", "b"]);
    lose();
    await shop.run(command);
    expect(await expectRecoveryBy(RESTORE)).not.toMatch(/EMPTY|also mounts/);
  },
);

test("a volume without a backup starts empty, also for a service that mounts nothing else", async () => {
  const { lose, remedy, expectRecoveryBy } = await start(["a"], { db: DB, app: { image: "app", volumes: ["b:/b"] } });
  lose();
  expect(await remedy()).toContain("shop_b will be EMPTY");
  expect(await expectRecoveryBy(RESTORE)).toContain("shop_b has no backup, so it starts EMPTY");
});

test("a volume without a backup keeps its data if the restore of the other fails", async () => {
  const { lose, shop, client } = await start(["a"]);
  lose();
  shop.error = "no space left";
  await expect(shop.run(`${RESTORE} --yes`)).rejects.toThrow("no space left");
  expect((await client("GET /v1/volumes")).map(({ nodes }) => nodes)).toEqual([["n1"], ["n1"]]);
});

test("without any backup, one command starts the service empty, unless a name is mistyped", async () => {
  const { lose, davit, expectRecoveryBy } = await start([]);
  lose();
  expect((await davit("volume forget shop_a shop_typo")).code).toBe(3);
  await expectRecoveryBy("volume forget shop_a shop_b");
});

test.each([
  ["newer than the backups", ["a", "b"], 0, "volume promote shop_a"],
  ["older than the backups", ["a", "b"], 900_000, RESTORE],
  ["older, but all that is left of one volume", ["a"], 900_000, "volume promote shop_a"],
])("one command is enough with a second copy that is %s", async (_, saved, ageMs, command) => {
  const { lose, copyAt, backend, expectRecoveryBy } = await start(saved);
  copyAt(backend.model.nowMs - ageMs);
  lose();
  await expectRecoveryBy(command);
});

test("the node with the backups is named if no other meets the constraints", async () => {
  const { lose, expectRecoveryBy } = await start(["a", "b"], dbWith("node.hostname != n3"));
  lose();
  await expectRecoveryBy("volume restore shop_a shop_b --node n2");
});

test("the remedy says if a constraint ties the service to the lost node", async () => {
  const { lose, remedy } = await start(["a", "b"], dbWith("node.hostname == n1"));
  lose();
  expect(await remedy()).toMatch(/--node n3` \(.*first let the services run on n3/);
});

test.each([
  ["volume restore shop_a shop_b", ["a", "b"], "works", "shop_db could start before"],
  [`${RESTORE} --snapshot aaa1`, ["a", "b"], "is lost", "for one volume"],
  [RESTORE, ["a"], "works", "no backups"],
  [RESTORE, ["a"], "is lost, with a copy", "no backups"],
  [RESTORE, [], "is lost", "no backups"],
  [`${RESTORE} --detach`, ["a"], "is lost", "leave out --detach"],
])("`%s` with backups of %j is refused if the node %s", async (command, saved, node, message) => {
  const { lose, copyAt, davit, client } = await start(saved);
  if (node.includes("copy")) copyAt(1);
  if (node !== "works") lose();
  const before = await client("GET /v1/volumes");
  expect((await davit(`${command} --yes`)).said).toContain(message);
  expect(await client("GET /v1/volumes")).toEqual(before);
});

test("the volumes of a stopped service can be restored together on their node", async () => {
  const { shop } = await start(["a", "b"]);
  await shop.run("stop shop_db");
  expect(await shop.run("volume restore shop_a shop_b --yes")).toMatch(/shop_a has arrived.*shop_b has arrived/s);
});
