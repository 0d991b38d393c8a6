// Tests a standby coordinator on three real hosts, from `davit standby add` to `rm`. Each test builds on the previous
// one. The suite in test/lab/standby has every other failure, and measures the times.

import { afterAll, beforeAll, expect, test } from "vitest";
import type { TokenCreated } from "#contract/access/access.ts";
import { AGENT_BINARY, INSTALLED_DATA_DIR } from "#ssh/base/paths.ts";
import { containerIds, PairLoad } from "../harness/clients/pair-load.ts";
import { testLab } from "../harness/lab.ts";
import { type PairCluster, startPairCluster } from "../harness/pair-cluster.ts";
import { fetchTaskPage, LabStack } from "../harness/stack.ts";

const lab = testLab();
let cluster: PairCluster;
let shop: LabStack;

beforeAll(async () => {
  cluster = await startPairCluster({ lab, nodes: 3, withStandby: false });
  shop = new LabStack(cluster, "shop");
  await shop.mustDeploy({ web: { image: shop.image("v1"), stop_grace_period: "0s", deploy: { replicas: 3 } } });
});
afterAll(() => cluster.down());

test("davit standby add installs a standby and waits until the cluster is protected, and node rm then refuses both members", async () => {
  expect(await cluster.coordinator.must(["standby", "add", "n2"])).toMatch(
    /primary +n1\nstandby +n2\nwitness +n3\n\nprotected/,
  );
  for (const host of ["n1", "n2"]) {
    const { stderr } = await cluster.coordinator.cli(["node", "rm", host, "--force"]);
    expect(stderr).toContain(`davit standby rm ${host}`);
  }
  expect((await lab.shell("n2", "davit takeover --yes")).stderr).toContain("the primary on n1 is running");
});

test("the standby forwards API requests from its socket and its port to the primary, and a token keeps its role", async () => {
  await cluster.untilSettled();
  const standby = cluster.member("n2");
  expect(await standby.must(["exec", "-p", "shop", "web", "echo", "through"])).toContain("through");
  const { token } = await standby.json<TokenCreated>(["token", "create", "watcher", "--role", "viewer"]);
  const statusOf = async (path: string, headers = {}): Promise<number> =>
    (await fetch(`${cluster.urlOf("n2")}${path}`, { headers })).status;
  const viewer = { authorization: `Bearer ${token}` };
  expect([
    await statusOf("/v1/nodes"),
    await statusOf("/v1/nodes", viewer),
    await statusOf("/v1/recovery", viewer),
  ]).toEqual([401, 200, 403]);
});

test("when the primary's host loses power, the standby takes over with every acknowledged change and pushed image, and the old primary returns as the standby", async () => {
  await lab.on(
    "n3",
    `printf 'FROM ${shop.image("v1")}\\nENV WEB_VERSION=pushed' | docker build -q -t app - &&
    DAVIT_HOST=${cluster.urlOf("n2")} DAVIT_TOKEN=${cluster.token} ${AGENT_BINARY} image push app && docker rmi app`,
  );
  const before = await containerIds(cluster, "shop", ["n2", "n3"]);
  const load = new PairLoad(cluster);
  try {
    await load.untilAcknowledged();
    await lab.crash("n1");
    await load.untilAcknowledged();
  } finally {
    await load.stop();
  }
  expect((await load.finish("n2")).lost).toEqual([]);
  await shop.untilRunning("web", 3, 120_000, ["n2", "n3"]);
  expect(await containerIds(cluster, "shop", ["n2", "n3"])).toEqual(expect.arrayContaining(before));

  const own = new LabStack(cluster, "own");
  await own.mustDeploy({ app: { image: "app", deploy: { placement: { constraints: ["node.hostname==n2"] } } } });
  const [task] = await own.tasks("app");
  expect(await fetchTaskPage(cluster, task ?? expect.fail("no task"))).toContain("version=pushed");

  await lab.start("n1");
  expect(await cluster.untilSettled()).toMatchObject({ primary: "n2", standby: "n1" });
});

test("davit standby switch exchanges the roles, and davit standby rm leaves no key on the standby's host", async () => {
  expect(await cluster.member("n2").must(["standby", "switch"])).toMatch(/primary +n1\nstandby +n2/);
  await cluster.untilSettled();
  await cluster.coordinator.must(["standby", "rm", "n2"]);
  expect(await cluster.coordinator.must(["standby", "ls"])).toContain("there is no standby");
  expect(await lab.on("n2", `systemctl is-enabled davit; ls -A ${INSTALLED_DATA_DIR} 2>/dev/null; true`)).toBe(
    "disabled",
  );
});
