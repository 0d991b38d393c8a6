// Tests that a named volume, a host's folder and an image's VOLUME all count as data: for updates that run two tasks,
// for preemption, and when a node cannot create a container.

import { describe, expect, test } from "vitest";
import { localProject } from "../../local-project.ts";

const HOST_FOLDER = { image: "db:1", volumes: ["/srv/db:/data"] };
const IMAGE_VOLUME = { image: "stateful:1" };
const UNPINNED = { "x-davit": { unpinned: ["/data"] } };
const START_FIRST = { order: "start-first" };

async function shop() {
  const project = await localProject("");
  const { model } = project.backend;
  /** Runs a command, and lets no time pass. */
  const start = async (command: string) => {
    const cli = project.harness();
    expect(await cli.run(command, "-d"), cli.screen).toBe(0);
    return cli.screen;
  };
  const deploy = (services: object) => {
    project.write("compose.yaml", JSON.stringify({ name: "shop", services, volumes: { data: {} } }));
    return start("deploy");
  };
  const idOf = (name: string) =>
    model.state.service.values().find((service) => service.name === `shop_${name}`)?.id ?? expect.fail("no service");
  /** Returns the most tasks of db that ran at once. */
  const settle = () => {
    let most = 0;
    model.run(30_000, () => void (most = Math.max(most, model.running(idOf("db")).length)));
    return most;
  };
  return { model, start, deploy, idOf, settle };
}

describe("two tasks on one folder of the host", () => {
  test.each([
    ["blue-green updates run", { "x-davit": { update: { strategy: "blue-green" } } }],
    ["canary updates run", { "x-davit": { update: { strategy: "canary" } } }],
    ["update_config.order: start-first runs", { deploy: { update_config: START_FIRST } }],
    ["rollback_config.order: start-first runs", { deploy: { rollback_config: START_FIRST } }],
  ])("a deployment is accepted, and warns that %s them side by side", async (cause, keys) => {
    const { deploy } = await shop();
    expect(await deploy({ db: { ...HOST_FOLDER, ...keys } })).toContain(
      `warning: shop_db: ${cause} old and new tasks side by side, and both write to /srv/db`,
    );
  });

  test.each([
    ["is read-only", { volumes: ["/srv/db:/data:ro"] }],
    ["belongs to the system", { volumes: ["/etc/localtime:/etc/localtime"] }],
    ["is declared as shared", UNPINNED],
    ["is mounted beside a volume, which makes the old task stop first", { volumes: ["/srv/db:/data", "data:/more"] }],
    ["has one task at a time", { deploy: {} }],
  ])("there is no warning if the folder %s", async (_, keys) => {
    const { deploy } = await shop();
    const db = { ...HOST_FOLDER, deploy: { update_config: START_FIRST }, ...keys };
    expect(await deploy({ db })).not.toContain("side by side");
  });
});

describe("with only rollback_config.order: start-first", () => {
  const keys = { deploy: { rollback_config: START_FIRST } };

  test("an update and its rollback stop first, and keep the image's volume", async () => {
    const { model, start, deploy, idOf, settle } = await shop();
    const volumes = () => model.running(idOf("db")).map(({ id }) => model.state.taskStatus.get(id)?.imageVolumes);
    await deploy({ db: { image: "stateful:1", ...keys } });
    settle();
    const first = volumes();
    await deploy({ db: { image: "stateful:2", ...keys } });
    expect(settle()).toBe(1);
    expect(volumes()).toEqual(first);
    expect(await start("rollback")).toContain("stops first despite start-first: it writes to its image's volume /data");
    expect(settle()).toBe(1);
    expect(volumes()).toEqual(first);
  });

  test("a rollback of an image without a volume starts first", async () => {
    const { start, deploy, settle } = await shop();
    for (const image of ["db:1", "db:2"]) {
      await deploy({ db: { image, ...keys } });
      settle();
    }
    await start("rollback");
    expect(settle()).toBe(2);
  });
});

test.each([
  ["spares", "a named volume", { image: "db:1", volumes: ["data:/data"] }],
  ["spares", "a folder of the host", HOST_FOLDER],
  ["spares", "an image's volume", IMAGE_VOLUME],
  ["stops", "an unpinned folder of the host", { ...HOST_FOLDER, ...UNPINNED }],
  ["stops", "an unpinned volume of its image", { ...IMAGE_VOLUME, ...UNPINNED }],
  ["stops", "only a path of the system", { image: "db:1", volumes: ["/etc/localtime:/etc/localtime"] }],
])("preemption %s a task that writes to %s", async (result, _, keys) => {
  const { model, deploy, idOf, settle } = await shop();
  const large = { deploy: { resources: { reservations: { memory: "5g" } } } };
  const db = { ...keys, ...large };
  await deploy({ db });
  settle();
  await deploy({ db, urgent: { image: "web:1", ...large, "x-davit": { priority: 10, preempt: true } } });
  settle();
  expect(["db", "urgent"].filter((name) => model.running(idOf(name)).length > 0)).toEqual([
    result === "spares" ? "db" : "urgent",
  ]);
});

test.each([
  ["stays", "a folder of the host", HOST_FOLDER],
  ["stays", "an image's volume", IMAGE_VOLUME],
  ["moves", "an unpinned folder of the host", { ...HOST_FOLDER, ...UNPINNED }],
  ["moves", "only a path of the system", { image: "db:1", volumes: ["/etc/localtime:/etc/localtime"] }],
])("if its node cannot create its container, a replica %s when it writes to %s", async (result, _, keys) => {
  const { model, deploy, idOf, settle } = await shop();
  await deploy({ db: { ...keys, deploy: { replicas: 2 } } });
  settle();
  model.node("n2");
  const { id } = model.live(idOf("db"))[0] ?? expect.fail("there is no task");
  model.status(id, { state: "rejected", attempt: 5, healthy: false, reason: "no space left on device" });
  model.planUntilIdle();
  expect(model.live(idOf("db")).some(({ nodeId }) => nodeId === "n2")).toBe(result === "moves");
});
