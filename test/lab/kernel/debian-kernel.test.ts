// Tests two hosts that run Debian 13's own kernel, for what the other lab hosts cannot show: kernel WireGuard, cgroup
// v2, AppArmor, NFS, and a power cut that loses the page cache. The tests build on each other, because a boot takes
// minutes.

import { mkdtempSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import type { UsageView } from "#contract/monitoring/usage.ts";
import type { NodeView } from "#contract/nodes/nodes.ts";
import type { StackView } from "#contract/services/stacks.ts";
import { AGENT_BINARY, INSTALLED_DATA_DIR } from "#ssh/base/paths.ts";
import { type Cluster, CoordinatorProcess } from "../harness/cluster.ts";
import { testPlace } from "../harness/lab.ts";
import { LabStack, type ServiceText } from "../harness/stack.ts";
import { davit, download, eventually, joinVms, startVms, submit, untilHealthy, VmLab } from "./vm-lab.ts";

const MIB = 2 ** 20;
const NODES = ["n1", "n2"];
/** The kernel then writes only what a program syncs, so a power cut loses the same data on fast and slow machines. */
const NO_WRITEBACK = "sync; sysctl vm.dirty_writeback_centisecs=0 vm.dirty_background_ratio=80 vm.dirty_ratio=90";
const DEPLOYMENTS_BEFORE_CUT = 10;
const SPINNING_TASKS = 20;
/** Five times a node's lease. */
const SPINNING_SECONDS = 30;

const lab = new VmLab(testPlace());
let cluster: Cluster;
let shop: LabStack;

beforeAll(async () => {
  cluster = await startVms(lab, "vm", NODES);
  shop = new LabStack(cluster, "shop");
});
afterAll(() => cluster.down());

function serviceOn(node: string, script: string, deploy: ServiceText = {}): ServiceText {
  return {
    image: shop.image("v1"),
    command: ["sh", "-c", script],
    stop_grace_period: "0s",
    "x-davit": { drain: "0s" },
    deploy: { placement: { constraints: [`node.hostname == ${node}`] }, ...deploy },
  };
}

function untilNodesReady(): Promise<readonly NodeView[]> {
  return eventually(
    "both nodes are ready",
    () => cluster.coordinator.get<readonly NodeView[]>("/v1/nodes"),
    (nodes) => nodes.filter(({ presence }) => presence === "ready").length === NODES.length,
  );
}

/** Deploys one stack after the other until `stop` is aborted. Adds the name of each acknowledged one to the list. */
async function keepDeploying(coordinator: CoordinatorProcess, names: string[], stop: AbortSignal): Promise<void> {
  const stdin = JSON.stringify({ services: { web: { image: shop.image("v1") } } });
  for (let count = 0; !stop.aborted; count++) {
    const argv = ["deploy", "-f", "-", "--name", `stack${count}`, "--detach"];
    if ((await coordinator.cli(argv, { stdin, kill: stop })).exitCode === 0) names.push(`stack${count}`);
  }
}

test("hosts with Debian's kernel, cgroup v2 and AppArmor join the cluster", async () => {
  for (const node of NODES) await lab.on(node, NO_WRITEBACK);
  await joinVms(cluster);
  await untilNodesReady();
  expect(await lab.on("n1", "uname -r; stat -fc %T /sys/fs/cgroup; aa-enabled")).toMatch(
    /deb13-cloud-amd64\ncgroup2fs\nYes$/,
  );
});

// No container may run on n2 before this test: Docker syncs the whole file system when it creates one.
test("joins, installations and acknowledged deployments all survive a power cut that wipes the page cache", async () => {
  await submit(shop, {
    web: {
      ...serviceOn("n1", "dd if=/dev/zero of=/www/large bs=1M count=1; exec httpd -f -p 8080 -h /www"),
      ports: ["8080:8080"],
      "x-davit": { ingress: [{ host: "shop.test", port: 8080, tls: "off" }] },
    },
  });
  await lab.on("n2", `${AGENT_BINARY} install --listen off`);
  await untilHealthy(shop, "web");
  const installed = new CoordinatorProcess(mkdtempSync(join(lab.directory, "data-")));
  const connect = (): Promise<void> =>
    lab.forwardSocket("n2", `${INSTALLED_DATA_DIR}/davit.sock`, installed.socketPath);
  await connect();
  await lab.on("n2", "echo unsynced > /root/canary");

  const acknowledged: string[] = [];
  const stop = new AbortController();
  const deploying = keepDeploying(installed, acknowledged, stop.signal);
  await eventually(
    "deployments are acknowledged",
    () => Promise.resolve(acknowledged.length),
    (count) => count >= DEPLOYMENTS_BEFORE_CUT,
  )
    .then(() => lab.crash("n2", "n1"))
    .finally(() => stop.abort());
  await deploying;
  await lab.boot(...NODES);

  expect((await lab.shell("n2", "cat /root/canary")).stdout).not.toContain("unsynced");
  expect(await lab.on("n2", "systemctl is-enabled davit davit-agent")).toBe("enabled\nenabled");
  await connect();
  const stacks = await eventually("the coordinator answers", () => installed.get<readonly StackView[]>("/v1/stacks"));
  expect(stacks.map(({ name }) => name)).toEqual(expect.arrayContaining(acknowledged));
  await lab.on("n2", "systemctl stop davit");
  await untilNodesReady();
  expect(await eventually("web serves again", () => download(`http://${lab.ip("n1")}:8080/`))).toContain("version=v1");
});

test("the mesh uses kernel WireGuard, and a published port answers on the other node with the client's address", async () => {
  const page = await eventually("n2 forwards the port", () => download(`http://${lab.ip("n2")}:8080/`));
  expect(page).toContain(`client=${lab.gateway}\n`);
  for (const node of NODES) expect(await lab.on(node, "ip -details link show davit-wg")).toMatch(/^\s+wireguard /m);
});

test("the agent's three monitors of the kernel's network settings keep running", async () => {
  const agesInSeconds = async (): Promise<readonly number[]> =>
    (await lab.on("n2", "ps -eo etimes,args")).match(/\d+(?= (nft|ip|ip -4) monitor)/g)?.map(Number) ?? [];
  const ages = await eventually("the monitors have run for 10 s", agesInSeconds, (all) => Math.max(...all) > 10);
  expect(ages.filter((seconds) => seconds > 5)).toHaveLength(3);
});

test("the ingress of each node serves a large file, and the other node receives it through WireGuard", async () => {
  const receivedBytes = async (): Promise<number> =>
    Number((await lab.on("n2", "wg show davit-wg transfer")).split("\t")[1]);
  const before = await receivedBytes();
  for (const node of NODES) {
    const url = `http://${lab.ip(node)}/large`;
    const file = await eventually(`${node} serves shop.test`, () => download(url, { headers: { host: "shop.test" } }));
    expect(file.length).toBe(MIB);
  }
  expect((await receivedBytes()) - before).toBeGreaterThan(MIB);
});

test("cgroup v2 enforces a task's limits, and davit top shows what the task uses", async () => {
  const stack = new LabStack(cluster, "limits");
  await submit(stack, {
    busy: serviceOn("n2", "dd if=/dev/zero of=/dev/shm/held bs=1M count=20; while true; do true; done", {
      resources: { limits: { cpus: "0.1", memory: "64M", pids: 50 } },
    }),
    // The kernel kills dd again and again. If the container ended with the first kill, a slow Docker could miss its cause.
    greedy: serviceOn("n1", "for try in 1 2 3 4 5 6 7 8; do dd if=/dev/zero of=/dev/null bs=64M count=1; done", {
      resources: { limits: { memory: "32M" } },
      restart_policy: { condition: "none" },
    }),
  });
  await eventually(
    "greedy is killed",
    () => stack.tasks("greedy", true),
    (tasks) => tasks.some(({ reason }) => reason.includes("out of memory")),
  );
  await untilHealthy(stack, "busy");
  // On a slow machine the task gets less than its limit, so only the upper bound is checked.
  await eventually(
    "davit top shows at most a tenth of a core, and 20 MiB",
    () => cluster.coordinator.get<UsageView>("/v1/usage"),
    ({ services }) => {
      const { cpuCores = 0, memoryBytes = 0 } = services.find(({ name }) => name === "limits_busy") ?? {};
      return cpuCores > 0 && cpuCores < 0.12 && Math.floor(memoryBytes / MIB / 10) === 2;
    },
  );
  const group = `/sys/fs/cgroup/system.slice/docker-${(await stack.tasks("busy"))[0]?.containerId}.scope`;
  expect(await lab.on("n2", `cd ${group} && cat cpu.max memory.max pids.max`)).toBe(`10000 100000\n${64 * MIB}\n50`);
  expect(await lab.on("n2", `cat ${group}/cpu.stat`)).toMatch(/^nr_throttled [1-9]/m);
  await davit(cluster, "stack", "rm", stack.name);
});

test("a function under AppArmor reads a secret and calls a service on the other node by name", async () => {
  const file = join(cluster.coordinator.dataDir, "hello.ts");
  const parts =
    'env.WORD, await Bun.file("/proc/self/attr/current").text(), await (await fetch("http://web:8080")).text()';
  writeFileSync(file, `export default { fetch: async (_, env) => new Response([${parts}].join(" ")) };`);
  await cluster.coordinator.must(["secret", "create", "word", "-"], { stdin: "swordfish" });
  const stack = new LabStack(cluster, "fn");
  const stdin = JSON.stringify({
    services: {
      hello: {
        networks: ["shop_default"],
        deploy: { placement: { constraints: ["node.hostname == n2"] } },
        "x-davit": { function: file, secret_env: { WORD: "word" }, ingress: [{ host: "hello.test" }] },
      },
    },
    secrets: { word: { external: true } },
    networks: { shop_default: { external: true } },
  });
  await cluster.coordinator.must(["deploy", "-f", "-", "--name", stack.name, "--detach"], { stdin });
  await untilHealthy(stack, "hello");
  const tls = { ca: await davit(cluster, "certificate", "authority"), serverName: "hello.test" };
  const page = await eventually("the function answers over HTTPS", () =>
    download(`https://${lab.ip("n1")}/`, { headers: { host: "hello.test" }, tls }),
  );
  expect(page).toMatch(/^swordfish docker-default \(enforce\)\s+version=v1/);
  await davit(cluster, "stack", "rm", stack.name);
});

test("a task with an NFS volume finds its data on another node, and removing the stack keeps the data", async () => {
  const exported = "/srv/share *(rw,no_root_squash,no_subtree_check,fsid=0)";
  await lab.on("n1", `mkdir /srv/share && echo '${exported}' > /etc/exports && systemctl start nfs-server`);
  const stack = new LabStack(cluster, "nfs");
  const volumes = { data: { driver_opts: { type: "nfs", o: `addr=${lab.ip("n1")},nfsvers=4`, device: ":/" } } };
  for (const node of ["n2", "n1"]) {
    const writer = serviceOn(node, `echo ${node} >> /data/nodes; exec sleep 100000`);
    await submit(stack, { writer: { ...writer, volumes: ["data:/data"] } }, volumes);
    await untilHealthy(stack, "writer", 1, node);
    await eventually(`${node} has written`, () => lab.on("n1", `grep ${node} /srv/share/nodes`));
  }
  await davit(cluster, "stack", "rm", "nfs", "--volumes");
  // A task writes again if it is restarted.
  expect(await lab.on("n1", "uniq /srv/share/nodes")).toBe("n2\nn1");
});

test("a paused container fails its health check and is restarted", async () => {
  const stack = new LabStack(cluster, "paused");
  const health = { http: { port: 8080, path: "/" }, interval: "5s", timeout: "10s", retries: 3, start_period: "5m" };
  await submit(stack, {
    web: { ...serviceOn("n2", "exec httpd -f -p 8080 -h /www"), "x-davit": { health, drain: "0s" } },
  });
  await untilHealthy(stack, "web");
  const pausedId = (await stack.tasks("web"))[0]?.containerId;
  await lab.on("n2", `docker pause ${pausedId}`);
  await eventually(
    "the container is healthy again",
    () => stack.tasks("web"),
    (tasks) =>
      tasks.some(({ healthy, attempt, containerId }) => healthy === true && attempt === 2 && containerId === pausedId),
  );
  expect(await lab.on("n2", "docker ps --quiet --filter status=paused")).toBe("");
});

test("no failover occurs when 20 containers keep a host's only CPU core busy", async () => {
  const stack = new LabStack(cluster, "spin");
  // Each task waits until the pipe is opened. Otherwise the first ones would delay the start of the others for minutes.
  await lab.on("n1", "mkfifo /run/go");
  const spinner = serviceOn("n1", "true < /go; while true; do true; done", { replicas: SPINNING_TASKS });
  await submit(stack, { loop: { ...spinner, volumes: ["/run/go:/go"], network_mode: "none", "x-davit": {} } });
  await untilHealthy(stack, "loop", SPINNING_TASKS);
  await untilNodesReady();
  const losses = (): Promise<string> => davit(cluster, "events", "--type", "node.lost");
  const before = await losses();

  await lab.on("n1", "true <> /run/go");
  const usedSeconds = async (): Promise<readonly number[]> => {
    const metrics = await cluster.coordinator.text("/v1/metrics");
    const lines = metrics.matchAll(/^davit_task_cpu_seconds_total\{service="spin_loop".* (\S+)$/gm);
    return [...lines].map(([, seconds]) => Number(seconds));
  };
  const isComplete = (seconds: readonly number[]): boolean => seconds.length === SPINNING_TASKS;
  const atStart = Math.max(...(await eventually("all tasks are measured", usedSeconds, isComplete)));
  await eventually(
    "all tasks have spun",
    usedSeconds,
    (seconds) => isComplete(seconds) && Math.min(...seconds) > atStart + SPINNING_SECONDS / SPINNING_TASKS,
  );
  expect(await losses()).toBe(before);
});
