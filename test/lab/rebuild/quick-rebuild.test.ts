// Backs up a cluster of three hosts, and rebuilds it on one. many-rebuilds.test.ts does that ten times.

import { expect, onTestFinished, test } from "vitest";
import { testLab } from "../harness/lab.ts";
import { runsOneFile } from "../harness/running-binary.ts";
import { Owner } from "./owner.ts";

test("one command backs up all five kinds of data under writes, and one brings them back on a new host", async () => {
  const owner = new Owner(testLab());
  onTestFinished(() => owner.end());
  await owner.begin();
  const status = await owner.must("status");
  for (const name of [
    "shop_data",
    "shop_uploads",
    "fn-notes_data",
    "/srv/media",
    "wiki_counter:/state",
    "davit backup --to",
  ])
    expect(status).toContain(name);
  const writes = await owner.backUpUnderWrites("sftp");
  const images = await owner.runningImages();
  expect(Object.keys(images)).toHaveLength(3);
  await owner.moveTags();
  await owner.loseEverything(["n4"]);
  console.log(await owner.must(...owner.rebuildCommand("sftp"), "--old-hosts-off"));
  await owner.expectWorkingCluster(writes);
  expect(await runsOneFile(owner.lab, "n4")).toBe(true);
  expect(await owner.runningImages()).toEqual(images);
  expect((await owner.deploy()).match(/nothing to change/g)).toHaveLength(3);
}, 900_000);
