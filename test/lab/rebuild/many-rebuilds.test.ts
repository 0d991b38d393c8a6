// Rebuilds a cluster ten times, from SFTP and from S3. Each backup is rebuilt on one host and then on three, whose
// cluster makes the next one.

import { afterAll, beforeAll, expect, test } from "vitest";
import { testLab } from "../harness/lab.ts";
import { Owner, type Server } from "./owner.ts";

const owner = new Owner(testLab());
let images = {};

beforeAll(async () => {
  await owner.begin();
  await owner.startS3();
  images = await owner.runningImages();
  await owner.moveTags();
}, 900_000);
afterAll(() => owner.end());

test.each<[Server, readonly string[]]>([
  ["s3", ["n1", "n2", "n3"]],
  ["s3", ["n5", "n6", "n7"]],
  ["sftp", ["n3", "n2", "n1"]],
  ["sftp", ["n1", "n5", "n6"]],
  ["sftp", ["n1", "n2", "n3"]],
])(
  "a backup to %s returns on one host, and on %j",
  async (server, three) => {
    const writes = await owner.backUpUnderWrites(server);
    for (const hosts of [["n4"], three]) {
      await owner.loseEverything(hosts);
      const startedMs = performance.now();
      const output = await owner.must(...owner.rebuildCommand(server), "--old-hosts-off");
      console.log(`${output}\nrebuilt on ${hosts.length} in ${Math.round((performance.now() - startedMs) / 1_000)} s`);
      await owner.expectWorkingCluster(writes);
      expect(await owner.runningImages()).toEqual(images);
    }
  },
  1_200_000,
);
