// Tests on real hosts that clients of a stack with `x-davit.idle` lose no request while its task starts or is replaced.
// They connect to the node that does not run the stack.

import { afterAll, beforeAll, expect, test } from "vitest";
import { type Cluster, startCluster, waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { ProjectFolder } from "../harness/project-folder.ts";
import { runCommand } from "../harness/run-command.ts";

const lab = testLab();
let cluster: Cluster;

beforeAll(async () => {
  cluster = await startCluster({ lab, nodes: 2 });
});
afterAll(async () => {
  await cluster.down();
});

/** Returns the status of a request through the route, and of one to the published port. */
function requestBoth(): Promise<readonly string[]> {
  const curl = ["curl", "-s", "-m", "50", "-o", "/dev/null", "-w", "%{http_code}", "-H", "Host: shop.test"] as const;
  const request = async (port: number) => (await runCommand([...curl, `http://${lab.ip("n2")}:${port}/`])).stdout;
  return Promise.all([80, 8080].map(request));
}

test("requests wait for a task that starts, and none fails in an update", { timeout: 300_000 }, async () => {
  const shop = new ProjectFolder(cluster, "shop");
  const deploy = (tag: string, flags: string): Promise<string> => {
    const web = {
      image: shop.image(tag),
      ports: ["8080:8080"],
      healthcheck: {
        test: "test -e /tmp/checked || { sleep 15; touch /tmp/checked; }",
        interval: "1s",
        timeout: "30s",
      },
      deploy: { placement: { constraints: ["node.hostname == n1"] }, update_config: { order: "stop-first" } },
      "x-davit": { ingress: [{ host: "shop.test", port: 8080, tls: "off" }] },
    };
    shop.write("compose.yaml", { "x-davit": { idle: "10m" }, services: { web } });
    return shop.must(`davit deploy ${flags}`);
  };
  await deploy("v1", "--detach");
  await waitUntil("the task runs", 60_000, async () => (await shop.tasks("web"))[0]?.state === "running");
  await waitUntil("n2 has the route", 60_000, async () =>
    (await lab.on("n2", "nft list ruleset")).includes("tcp . 8080"),
  );
  expect((await shop.tasks("web"))[0]?.healthy).toBeUndefined();
  expect(await requestBoth()).toEqual(["200", "200"]);

  await shop.must("davit status --wait");
  const progress = { isDone: false };
  const update = deploy("v2", "").finally(() => (progress.isDone = true));
  const statuses = new Set<string>();
  while (!progress.isDone) for (const status of await requestBoth()) statuses.add(status);
  await update;
  expect([...statuses]).toEqual(["200"]);
});
