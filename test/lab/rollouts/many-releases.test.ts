// Tests on real hosts that applications of real programs lose no request in ten good and five broken releases.

import { afterAll, beforeAll, expect, test } from "vitest";
import { type Cluster, startCluster } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { type ApplicationName, APPLICATIONS, pushApplications, runReleases } from "../harness/updates/releases.ts";

const RELEASES = Array.from({ length: 15 }, (_, index): string => (index % 3 === 1 ? "broken" : "good"));
const SPECIAL: Partial<Record<ApplicationName, readonly string[]>> = {
  "nginx-php-mariadb": RELEASES.with(5, "database"),
  "routed-gunicorn": RELEASES.with(7, "answers-500"),
};
let cluster: Cluster;

beforeAll(async () => {
  cluster = await startCluster({ lab: testLab(), nodes: 2, newer: 1 });
  await pushApplications(cluster.lab);
});
afterAll(() => cluster.down());

test.each(Object.keys(APPLICATIONS) as ApplicationName[])(
  "%s loses no request and doubles no write, and each broken release fails",
  async (name) => {
    expect(await runReleases(cluster, name, SPECIAL[name] ?? RELEASES)).toEqual([]);
  },
  900_000,
);
