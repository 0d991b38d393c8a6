// Tests on real hosts that a plain API request cannot lose data which the command line protects, and that `volume use`
// first names all volumes that go back. The tests build on each other.

import { request } from "node:http";
import { afterAll, beforeAll, expect, test } from "vitest";
import type { VolumeView } from "#contract/volumes/volumes.ts";
import { type Cluster, startCluster, waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { LabStack } from "../harness/stack.ts";

const lab = testLab();
let cluster: Cluster;
let [first, second] = ["n1", "n2"];

const davit = (line: string): Promise<string> => cluster.coordinator.must(line.split(" "));
const inspect = (): Promise<VolumeView> => cluster.coordinator.json<VolumeView>(["volume", "inspect", "s_data"]);
const inDatabase = (script: string): Promise<string> =>
  cluster.coordinator.must(["service", "exec", "s_db", "--", "sh", "-c", script]);

function statusOf(method: string, path: string, body?: string): Promise<number | undefined> {
  const socketPath = `${cluster.coordinator.dataDir}/davit.sock`;
  const headers = { "content-type": "application/json" };
  return new Promise((resolve, reject) => {
    request({ socketPath, method, path, headers }, (response) => resolve(response.resume().statusCode))
      .on("error", reject)
      .end(body);
  });
}

beforeAll(async () => {
  cluster = await startCluster({ lab, nodes: 2 });
});
afterAll(() => cluster.down());

test("the API does not start a database with old data and a new log, and the advised command brings back both", async () => {
  const stack = new LabStack(cluster, "s");
  const db = { image: stack.image("v1"), volumes: ["data:/data", "log:/log"], stop_grace_period: "1s" };
  await stack.mustDeploy({ db }, ["data", "log"]);
  if ((await inspect()).nodes.includes(second)) [first, second] = [second, first];
  await inDatabase("echo 1 > /data/f; echo 1 > /log/f; head -c 3000000 /dev/urandom > /data/big");
  await davit(`volume move s_data ${second}`);
  await inDatabase("echo 2 > /data/f; echo 2 > /log/f");
  await davit(`volume move s_data ${first}`);
  const replaced = (await inspect()).replacedData?.[0]?.name ?? "";
  expect(await statusOf("POST", `/v1/volumes/${replaced}/use`, "{}")).toBe(409);
  const { stderr } = await cluster.coordinator.cli(["volume", "use", replaced]);
  for (const command of /run davit (.*)/.exec(stderr)?.[1]?.split(" && davit ") ?? []) await davit(command);
  expect(await inDatabase("cat /data/f /log/f")).toMatch(/1\s+1/);
}, 300_000);

test("the advice for a deleted volume and `volume use` name the other volume that goes back", async () => {
  await davit("stop s_db");
  await lab.on(first, "docker ps -aq --filter volume=s_log | xargs -r docker rm -f; docker volume rm s_log");
  await davit("start s_db --detach");
  await waitUntil("the advice names both volumes", 120_000, async () =>
    /also\s+takes\s+s_data\s+back/.test((await cluster.coordinator.cli(["status"])).stdout),
  );
  const { stderr } = await cluster.coordinator.cli(["volume", "use", "s_log", "--node", second, "--yes"]);
  expect(stderr).toMatch(/^danger: s_data \(used .* would go back/);
  expect(await inDatabase("cat /data/f /log/f")).toMatch(/2\s+2/);
}, 300_000);

test("the API keeps old copies if the current data was emptied, or if its node has failed", async () => {
  await inDatabase("rm /data/*");
  expect(await statusOf("DELETE", "/v1/volumes/s_data/old-copies")).toBe(409);
  await lab.crash(second);
  for (const query of ["", "&accept=maybe_last"])
    expect(await statusOf("DELETE", `/v1/nodes/${first}?volumes=true${query}`)).toBe(409);
  expect(await lab.on(first, "ls /var/lib/docker/volumes/s_data/_data")).toContain("big");
}, 300_000);
