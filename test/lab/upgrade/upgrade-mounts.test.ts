// Tests what an upgrade from davit 0.3.0 or 0.4.0 does to local files and folders, and to the volumes that images declare.

import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import type { TaskView } from "#contract/services/tasks.ts";
import { BINARY, cleanLab, waitUntil } from "../harness/cluster.ts";
import { LAST_RELEASE, buildOldVersion } from "../harness/old-version.ts";
import { upgradeInSteps, containers, davit, lab, must, NODES, startOld, takeDown } from "../harness/upgrade-cluster.ts";

afterAll(takeDown);

test("an unchanged file replaces no task, the step in status keeps an image's data, and edits arrive", async () => {
  const old = await buildOldVersion("0.3.0");
  await cleanLab(lab);
  await lab.up(NODES.length, "ready");
  await Promise.all([lab.registryUp(), startOld(old, NODES)]);
  const image = `${lab.registry}/web:v1`;
  for (const node of NODES) {
    await lab.on(node, `docker create --name base ${image}`);
    await lab.on(node, "docker commit --change 'VOLUME /state' base stateful");
  }
  const cwd = join(lab.directory, "shop");
  mkdirSync(join(cwd, "src/inner"), { recursive: true });
  for (const path of ["settings", "src/index", "src/inner/page"]) writeFileSync(join(cwd, path), "1");
  const web = { image, volumes: ["./src:/src", "./src/inner:/inner:ro", "./settings:/settings"] };
  writeFileSync(join(cwd, "compose.yaml"), JSON.stringify({ services: { web, db: { image: "stateful" } } }));
  const run = (command: string, binary = BINARY) => must(binary, command.split(" "), { cwd });
  await run("deploy", old);
  await run("service exec shop_db -- touch /state/kept", old);
  const before = await containers();

  await upgradeInSteps();
  expect(await run("deploy")).toContain("nothing to change");
  expect(await containers()).toEqual(before);
  const status = async () => (await davit(BINARY, ["status", "--json"])).stdout;
  expect(await status()).toContain("davit service restart shop_db");
  await run("service restart shop_db");
  expect(await run("service exec shop_db -- ls /state")).toContain("kept");
  expect(await status()).not.toContain("service_data_at_risk");
  writeFileSync(join(cwd, "src/index"), "2");
  await run("deploy");
  expect(await run("service exec shop_web -- cat /src/index")).toBe("2");
  await run("rollback");
  expect(await run("service exec shop_web -- cat /src/index")).toBe("1");
}, 900_000);

test("files that davit 0.4.0 has deployed become configuration, without a replaced task or a repeated migration", async () => {
  const old = await buildOldVersion("0.4.0");
  await cleanLab(lab);
  await lab.up(NODES.length, "ready");
  await Promise.all([lab.registryUp(), startOld(old, NODES)]);
  const [image, cwd] = [`${lab.registry}/web:v1`, join(lab.directory, "site")];
  mkdirSync(cwd, { recursive: true });
  const migrate = { image, command: ["true"], restart: "on-failure" };
  const web = {
    image,
    volumes: ["./conf:/conf"],
    depends_on: { migrate: { condition: "service_completed_successfully" } },
  };
  writeFileSync(join(cwd, "compose.yaml"), JSON.stringify({ services: { web, migrate } }));
  const run = (command: string, binary = BINARY) => must(binary, command.split(" "), { cwd });
  const deploy = async (text: string, binary = BINARY): Promise<void> => {
    writeFileSync(join(cwd, "conf"), text);
    await run("deploy", binary);
    expect(await run("exec web cat /conf", binary)).toBe(text);
  };
  const taskIds = async () => (JSON.parse(await run("ps --json")) as readonly TaskView[]).map(({ id }) => id);
  await run("node pause n1", old);
  await deploy("1", old);
  await run("node activate n1", old);
  await deploy("2", await buildOldVersion(LAST_RELEASE));
  const before = await taskIds();

  await upgradeInSteps();
  await deploy("2");
  expect(await taskIds()).toEqual(before);
  await deploy("3");
  await run("rollback");
  expect(await run("exec web cat /conf")).toBe("2");
  await deploy("4");
  await deploy("5", await buildOldVersion(LAST_RELEASE));
  await deploy("6");
  await lab.crash("n2");
  await waitUntil(
    "web runs on n1",
    120_000,
    async () => (await lab.containers("n1", "davit.service=site_web")).length > 0,
  );
  expect(await lab.on("n1", "docker exec $(docker ps -q --filter label=davit.service=site_web) cat /conf")).toBe("6");
}, 900_000);
