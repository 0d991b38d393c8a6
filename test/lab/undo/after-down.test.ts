// Deploys a new image on the data that `davit down` has left, and gets that data back from the backup in between.

import { expect, onTestFinished, test } from "vitest";
import { testLab } from "../harness/lab.ts";
import { ProjectFolder } from "../harness/project-folder.ts";
import { startClusterWithServer, turnOnBackups } from "./backed-up-cluster.ts";

test("the volumes that down has left are backed up before a new image runs on them", async () => {
  const cluster = await startClusterWithServer(testLab(), 1);
  onTestFinished(cluster.down);
  const shop = new ProjectFolder(cluster, "shop");
  const deploy = (tag: string): Promise<string> => {
    const web = { image: shop.image(tag), init: true, volumes: ["data:/data"] };
    shop.write("compose.yaml", { services: { web }, volumes: { data: {} } });
    return shop.must("davit deploy");
  };
  const write = (text: string): Promise<string> => shop.must(`davit exec -T web sh -c 'echo ${text} >/data/rows'`);
  await deploy("v1");
  await write("nightly");
  await turnOnBackups(cluster);
  await write("newest");
  await shop.must("davit down");
  expect(await deploy("v1")).not.toContain("backing up");
  await shop.must("davit down");
  expect(await deploy("v2")).toContain("backing up shop");
  await write("damaged");
  await shop.must("davit backup");
  const snapshots = JSON.parse(await shop.must("davit volume snapshots shop_data --json")) as { id: string }[];
  expect(snapshots).toHaveLength(3);
  await shop.must(`davit stack restore shop --snapshot ${snapshots[1]?.id} --yes`);
  expect(await shop.must("davit exec -T web cat /data/rows")).toBe("newest");
  await shop.must("davit down --volumes");
  expect(await deploy("v1")).not.toContain("backing up");
}, 600_000);
