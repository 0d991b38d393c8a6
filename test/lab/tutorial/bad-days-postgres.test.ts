// Follows the recipe of docs/bad-days.md for a new major version of PostgreSQL, from 15 to 18, while clients write.

import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { pushImages } from "../apps/images.ts";
import { testLab } from "../harness/lab.ts";
import { imageOf, shop } from "../undo/applications.ts";
import { startClusterWithServer, turnOnBackups } from "../undo/backed-up-cluster.ts";
import { Deployment } from "../undo/deployment.ts";
import { missingFrom } from "../undo/written-site.ts";
import { SECTIONS_BY_EVENT } from "./bad-days-sections.ts";
import { runBlock } from "./reader-shell.ts";
import { readSteps } from "./steps.ts";

const page = readFileSync(join(import.meta.dirname, "../../../docs/bad-days.md"), "utf8");
const [beforeEdit, afterEdit, ...others] = readSteps(page).filter(
  ({ section }) => section === SECTIONS_BY_EVENT.newPostgres[0],
);

test("a new major version of PostgreSQL gets every acknowledged write, and the old one can return", async () => {
  expect(others).toEqual([]);
  const cluster = await startClusterWithServer(testLab());
  onTestFinished(cluster.down);
  const site = await Deployment.start(cluster, "shop", shop());
  const image = imageOf(site, "postgres18-1");
  await pushImages(cluster.lab, image);
  await turnOnBackups(cluster);
  const { dataDir, socketPath } = cluster.coordinator;
  const env = { DAVIT_HOST: `unix://${socketPath}`, PATH: `${dataDir}:/usr/sbin:/usr/bin:/sbin:/bin` };
  const type = async (commands = "false"): Promise<void> => {
    const { exitCode, output } = await runBlock({ home: dataDir, cwd: site.path, env }, commands);
    console.log(`${commands}---\n${output}`);
    expect(exitCode, `${commands}\n${output}`).toBe(0);
  };
  const version = (): Promise<string> => site.must("davit exec db psql -U postgres -Atc 'SHOW server_version'");
  expect(await version()).toMatch(/^15\./);

  let beforeUpgrade: readonly number[] = [];
  const { acknowledged } = await site.writeDuring(async (writer) => {
    await type(beforeEdit?.commands);
    beforeUpgrade = [...writer.acknowledged];
    shop({ image, volumes: ["data18:/var/lib/postgresql"] }).writeProject(site, 1);
    await type(afterEdit?.commands);
  });
  expect(await version()).toMatch(/^18\./);
  expect(missingFrom(await site.read(), acknowledged)).toEqual([]);
  expect(await site.must("davit deploy")).toContain("nothing to change");

  shop().writeProject(site, 1);
  await type("davit deploy");
  expect(await version()).toMatch(/^15\./);
  expect(missingFrom(await site.read(), beforeUpgrade)).toEqual([]);
});
