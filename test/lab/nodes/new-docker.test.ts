// Tests what differs with Docker 28 and containerd 2, and a registry that stalls or ends a login. n1 has the classic image
// store. n2 has containerd's on a small disk, and Docker's own data on another file system.

import { randomBytes } from "node:crypto";
import { mkdirSync, rmSync, statfsSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import type { StatusView } from "#contract/monitoring/status.ts";
import { AGENT_BINARY } from "#ssh/base/paths.ts";
import { BINARY, type Cluster, joinNodes, startCluster, waitUntil } from "../harness/cluster.ts";
import { diskOf } from "../harness/host-disk.ts";
import { testLab } from "../harness/lab.ts";
import { runOrThrow } from "../harness/run-command.ts";
import { type PrivateRegistry, startPrivateRegistry } from "../harness/servers/private-registry.ts";
import { fetchTaskPage, LabStack } from "../harness/stack.ts";

const lab = testLab();
const NODES = ["n1", "n2"];
const ON_N2 = { placement: { constraints: ["node.hostname == n2"] } };
let cluster: Cluster;
let registry: PrivateRegistry;

function logIn(password: string, host = registry.host) {
  return cluster.coordinator.cli(["registry", "login", host, "-u", "ci", "--password-stdin"], { stdin: password });
}

beforeAll(async () => {
  cluster = { ...(await startCluster({ lab, nodes: ["docker28"] })), nodes: NODES };
  await lab.add("n2", "containerd", { disk: "4G" });
  registry = await startPrivateRegistry(lab, NODES);
  const settings = { features: { "containerd-snapshotter": true }, "data-root": "/mnt/docker" };
  writeFileSync(lab.pathOf("n2", "/etc/docker/daemon.json"), JSON.stringify(settings));
  await lab.on("n2", "mount -t tmpfs -o size=8G second /mnt && systemctl restart docker");
  await lab.copy(BINARY, "n2", AGENT_BINARY);
  await joinNodes(lab, cluster.coordinator, ["n2"]);
  expect(await logIn("first")).toMatchObject({ exitCode: 0, stderr: "" });
});
afterAll(async () => {
  await cluster.down();
  await registry.stop();
});

/** A task's `reason` names a failure only until the next attempt, which starts half a second later. */
async function expectFailure(stack: LabStack, words: RegExp, timeoutMs: number): Promise<void> {
  let reasons = "";
  await waitUntil(`a task fails with ${words}`, timeoutMs, async () => {
    reasons = (await stack.tasks("web", true)).map((task) => (task.lastFailure ?? task).reason).join("\n");
    return words.test(reasons);
  }).catch((error: unknown) => expect.fail(`${String(error)}; the tasks say: ${reasons}`));
}

test.concurrent("a pull that stops in mid-layer ends with a reason", async () => {
  const files = join(cluster.coordinator.dataDir, "stalled");
  mkdirSync(files);
  writeFileSync(join(files, "data"), randomBytes(4_000_000));
  await lab.pushImage("stalled:1", files, ["/data"]);
  const stack = new LabStack(cluster, "stalled");
  const web = { image: `${registry.host}/stalled:1`, deploy: ON_N2 };
  expect(await stack.deploy({ web }, ["--detach"])).toMatchObject({ exitCode: 0 });
  await expectFailure(stack, /no progress for 120 s/, 170_000);
  await stack.remove();
});

test.concurrent("a sysctl for eth0 is set", async () => {
  const sysctls = { "net.ipv4.conf.eth0.log_martians": 1, "net.core.somaxconn": 777 };
  const read = "cat /proc/sys/net/ipv4/conf/eth0/log_martians /proc/sys/net/core/somaxconn";
  const stack = new LabStack(cluster, "sysctls");
  await stack.mustDeploy({ web: { image: stack.image("v1"), deploy: { mode: "global" }, sysctls } });
  for (const [node, [id]] of await stack.containers("web"))
    expect(await lab.on(node, `docker exec ${id} ${read}`)).toBe("1\n777");
  await stack.remove();
});

test.concurrent("an image that was built on a node runs there, although the registry has the same tag", async () => {
  const stack = new LabStack(cluster, "built");
  const image = stack.image("checked");
  await lab.on("n1", `docker pull -q ${image}`);
  await lab.on("n2", `docker create --name draft ${stack.image("v1")}`);
  await lab.on("n2", `docker commit --change 'ENV WEB_VERSION=local' draft ${image}`);
  await stack.mustDeploy({ web: { image, deploy: ON_N2, healthcheck: { test: "wget -qO- 127.0.0.1:8080" } } });
  const [task = expect.fail("no task")] = await stack.tasks("web");
  expect(await fetchTaskPage(cluster, task)).toContain("version=local");
  await stack.remove();
});

// Debian 12's runc raises the limit by mistake. So this takes Debian 13, with the soft limit of containerd 2's unit.
test.concurrent("a task may open as many files as its node allows, where plain Docker gives it 1,024", async () => {
  await lab.add("n3", "ready", { isNewer: true });
  const settings = lab.pathOf("n3", "/run/systemd/system/containerd.service.d");
  mkdirSync(settings);
  writeFileSync(join(settings, "files.conf"), "[Service]\nLimitNOFILE=1024:4096\n");
  await lab.on("n3", "systemctl daemon-reload && systemctl restart containerd docker");
  const stack = new LabStack(cluster, "files");
  const [image, read] = [stack.image("v1"), "grep 'open files' /proc/1/limits"];
  expect(await lab.on("n3", `docker run --rm ${image} ${read}`)).toMatch(/ 1024 +4096 /);
  await lab.copy(BINARY, "n3", AGENT_BINARY);
  await joinNodes(lab, cluster.coordinator, ["n3"]);
  await stack.mustDeploy({ web: { image, deploy: { mode: "global" } } });
  for (const [node, [id]] of await stack.containers("web", [...NODES, "n3"]))
    expect(await lab.on(node, `docker exec ${id} ${read}`)).toMatch(node === "n3" ? / 4096 +4096 / : / (\d+) +\1 /);
  await stack.remove();
  await cluster.coordinator.must(["node", "pause", "n3"]);
});

test("an unused image is removed early when containerd's disk is nearly full, although Docker's has room", async () => {
  const stack = new LabStack(cluster, "old");
  await stack.mustDeploy({ web: { image: stack.image("v2"), deploy: ON_N2 } });
  await stack.remove();
  const hasImage = async () => (await lab.on("n2", `docker images -q ${stack.image("v2")}`)) !== "";
  expect(await hasImage()).toBe(true);
  const { bavail, blocks, bsize } = statfsSync(diskOf(lab, "n2"));
  const filler = join(diskOf(lab, "n2"), "filler");
  onTestFinished(() => rmSync(filler));
  await runOrThrow(["fallocate", "-l", String(Math.round(bavail - blocks * 0.14) * bsize), filler]);
  await waitUntil("the image is removed", 100_000, async () => !(await hasImage()));
});

test("an expired login is a problem before a node fails, and a new one completes the failover", async () => {
  const { coordinator } = cluster;
  const stack = new LabStack(cluster, "private");
  const isReported = async () =>
    (await coordinator.get<StatusView>("/v1/status")).problems.some(({ kind }) => kind === "registry_login_refused");
  expect(await logIn("mistyped")).toMatchObject({ exitCode: 2, stderr: expect.stringContaining("refuses") });
  const unreachable = await logIn("any", `${lab.ip("n1")}:5002`);
  expect(unreachable).toMatchObject({ exitCode: 0, stderr: expect.stringContaining("could not be checked") });
  await coordinator.must(["node", "drain", "n2"]);
  await stack.mustDeploy({ web: { image: `${registry.host}/web:v3` } });
  await coordinator.must(["node", "activate", "n2"]);

  registry.password = "second";
  // A coordinator checks after its start, and then each hour.
  await coordinator.stop();
  await coordinator.start();
  await waitUntil("the login is reported", 90_000, isReported);
  await lab.crash("n1");
  await expectFailure(stack, /its registry refused.*davit registry login/s, 120_000);
  expect(await logIn("second")).toMatchObject({ exitCode: 0 });
  expect(await isReported()).toBe(false);
  await stack.untilHealthy("web", 1, ["n2"]);
});
