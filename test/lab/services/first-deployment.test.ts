// Tests what a script meets when it moves an application to davit: a host that joins through the API's port, the port
// of a container that has just stopped, and a volume on a host that does not answer. Each test builds on the previous one.

import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import type { NodeView } from "#contract/nodes/nodes.ts";
import { type Cluster, startCluster, waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { allowOnlySudoUser, openLaptop } from "../harness/laptop.ts";
import { LabStack } from "../harness/stack.ts";

const API = "127.0.0.1:17431";
const lab = testLab();
let cluster: Cluster;

beforeAll(async () => {
  cluster = await startCluster({ lab, nodes: 1, up: ["--listen", API] });
});
afterAll(() => cluster.down());

test("a host joins without --identity and without the user's key, and keeps no temporary key", async () => {
  await lab.add("n2", "docker28");
  await lab.registryUp();
  const login = await allowOnlySudoUser(lab, "n2");
  const laptop = await openLaptop(lab);
  onTestFinished(laptop.close);
  const token = await cluster.coordinator.must(["token", "create", "script", "--role", "admin"]);
  const env = { DAVIT_HOST: `http://${API}`, DAVIT_TOKEN: token };
  const keys = (): Promise<string> => lab.on("n2", "cat /home/admin/.ssh/authorized_keys");
  const before = await keys();
  expect((await laptop.davit(["node", "add", login], { env })).stderr).toContain("--accept-host-key");
  // The laptop has its key only in an ssh-agent, so it cannot send it.
  expect(await laptop.must(["node", "add", login, "--accept-host-key"], { env })).toContain("is ready");
  await waitUntil("the temporary key is gone", 30_000, async () => (await keys()) === before);
});

test("a container's port is named in the plan, and is free as soon as the container has stopped", async () => {
  const stack = new LabStack(cluster, "shop");
  const web = { image: stack.image("v1"), ports: ["8093:8080"] };
  await lab.on("n2", `docker run -d --name shop-web-1 -p 8093:8080 ${web.image}`);
  const plan = () => stack.deploy({ web }, ["--dry-run"]);
  await waitUntil("the node has reported the port", 90_000, async () => (await plan()).stderr.includes("in use"));
  expect(await plan()).toMatchObject({ exitCode: 0, stdout: expect.stringContaining("+ service shop_web") });
  expect(await stack.deploy({ web })).toMatchObject({
    exitCode: 4,
    stderr: expect.stringContaining("on n2 by the container shop-web-1"),
  });
  await lab.on("n2", "docker rm -f shop-web-1");
  await stack.mustDeploy({ web });
});

test("a new volume waits for a node whose Docker is down, and the advice for a node that was off brings its data", async () => {
  const { coordinator } = cluster;
  const stack = new LabStack(cluster, "old");
  const deploy = () => stack.deploy({ db: { image: stack.image("v1"), volumes: ["data:/data"] } }, [], ["data"]);
  await lab.on("n2", `docker run --rm -v old_data:/data ${stack.image("v1")} sh -c 'echo rows >/data/a'`);
  await lab.on("n2", "systemctl mask --runtime --now docker.socket docker");
  expect((await deploy()).stderr).toContain("cannot check whether n2 already has data for old_data");
  await lab.crash("n2");
  await waitUntil(
    "n2 is lost",
    60_000,
    async () => (await coordinator.get<NodeView>("/v1/nodes/n2")).presence === "lost",
  );
  const [, advice = ""] = /n2 could not be asked.* run davit (.*) when/.exec((await deploy()).stderr) ?? [];
  await lab.start("n2");
  await lab.wait("n2");
  await lab.on("n2", "systemctl start docker");
  await coordinator.untilConnected();
  await coordinator.must([...advice.split(" "), "--yes"]);
  await stack.untilHealthy("db", 1, ["n2"]);
  expect(await coordinator.must(["service", "exec", "old_db", "--", "cat", "/data/a"])).toBe("rows");
});
