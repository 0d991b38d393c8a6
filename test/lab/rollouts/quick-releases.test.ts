// Takes two applications of many-releases.test.ts through one release of each kind, both at the same time.

import { afterAll, beforeAll, expect, test } from "vitest";
import { type Cluster, startCluster } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { type ApplicationName, pushApplications, runReleases } from "../harness/updates/releases.ts";

let cluster: Cluster;

beforeAll(async () => {
  cluster = await startCluster({ lab: testLab(), nodes: 2, newer: 1 });
  await pushApplications(cluster.lab, ["python", "gunicorn", "nginx"]);
});
afterAll(() => cluster.down());

test.concurrent.each<[ApplicationName, string[]]>([
  ["nginx-gunicorn", ["good", "broken"]],
  ["routed-gunicorn", ["broken", "answers-500"]],
])("%s loses no request in the releases %j", async (name, releases) => {
  expect(await runReleases(cluster, name, releases)).toEqual([]);
});
