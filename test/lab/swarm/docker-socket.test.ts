// Tests `davit docker serve` with Ansible's modules for Swarm, and measures what waiting docker commands cost.

import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import type { ServiceView } from "#contract/services/services.ts";
import { type Cluster, startCluster, waitUntil } from "../harness/cluster.ts";
import { type DockerSocket, installDockerPrograms, serveDockerSocket } from "../harness/docker-programs.ts";
import { testLab } from "../harness/lab.ts";
import { type CommandOptions, runCommand, runOrThrow } from "../harness/run-command.ts";
import { scriptFiles } from "./script.ts";

const lab = testLab();
const IMAGE = `${lab.registry}/web`;
const ANSIBLE_PACKAGES = ["ansible", "python3-docker", "python3-jsondiff"];
/** The unit of the CPU times in /proc. */
const TICKS_PER_SECOND = 100;

let cluster: Cluster;
let folder: string;
let socket: DockerSocket;
let options: CommandOptions;

beforeAll(async () => {
  cluster = await startCluster({ lab, nodes: 1 });
  folder = mkdtempSync(join(lab.directory, "docker-"));
  for (const [name, text] of Object.entries(scriptFiles(IMAGE))) writeFileSync(join(folder, name), text);
  const { newest } = await installDockerPrograms(cluster, folder);
  socket = await serveDockerSocket(cluster, folder);
  options = { env: { ...newest, ...socket.environment }, cwd: folder, timeoutMs: 600_000 };
});
afterAll(async () => {
  socket.stop();
  rmSync(folder, { recursive: true, force: true });
  await cluster.down();
});

test("Ansible deploys a stack and a service, and reports a change only if there is one", async () => {
  if ((await runCommand(["dpkg", "--status", ...ANSIBLE_PACKAGES])).exitCode !== 0)
    await runOrThrow(["apt-get", "install", "-y", "--no-install-recommends", ...ANSIBLE_PACKAGES], {
      timeoutMs: 800_000,
    });
  const stack = { name: "shop", compose: [join(folder, "stack.yml")] };
  const service = {
    name: "web",
    image: `${IMAGE}:v1`,
    replicas: 1,
    env: { A: "1" },
    networks: ["shop_default"],
    secrets: [{ secret_name: "shop_key", filename: "key" }],
    publish: [{ published_port: 18_081, target_port: 8_080 }],
    limits: { memory: "64M" },
    placement: { constraints: ["node.platform.os==linux"] },
  };
  const steps = [
    ["docker_stack", stack, true],
    ["docker_stack", stack, false],
    ["docker_swarm_service", service, true],
    ["docker_swarm_service", service, false],
    ["docker_swarm_service", { ...service, replicas: 2 }, true],
    ["docker_swarm_service", { name: "web", state: "absent" }, true],
    ["docker_stack", { name: "shop", state: "absent" }, true],
  ] as const;
  const tasks = steps.map(([module, parameters, changes]) => ({
    [`community.docker.${module}`]: parameters,
    register: "result",
    failed_when: `result.failed or result.changed != ${changes}`,
  }));
  const play = {
    hosts: "localhost",
    gather_facts: false,
    vars: { ansible_python_interpreter: "/usr/bin/python3" },
    tasks,
  };
  writeFileSync(join(folder, "play.yml"), JSON.stringify([play]));
  const env = { ...options.env, LC_ALL: "C.UTF-8", ANSIBLE_HOME: folder };
  // Ansible refuses the non-blocking pipes that it would get from this process.
  const { stdout, stderr } = await runCommand(["bash", "-c", ": | ansible-playbook play.yml 2>&1 | cat"], {
    ...options,
    env,
  });
  expect(stdout + stderr).toMatch(/ok=7 +changed=5 +unreachable=0 +failed=0/);
});

test("twenty waiting docker commands cost the socket's server and the coordinator at most 5 % of a core", async () => {
  const { coordinator } = cluster;
  const stop = new AbortController();
  const waiting = Array.from({ length: 20 }, (_, index) => {
    const argv = ["service", "create", "--name", `waits${index}`, "--constraint", "node.labels.zone==b", `${IMAGE}:v1`];
    return runCommand(["docker", ...argv], { ...options, kill: stop.signal });
  });
  const allExist = async (): Promise<boolean> =>
    (await coordinator.get<readonly ServiceView[]>("/v1/services")).length >= waiting.length;
  await waitUntil("all services exist", 120_000, allExist);
  const cpuSeconds = (pid: number | undefined): number => {
    const [user, system] = readFileSync(`/proc/${pid}/stat`, "utf8")
      .replace(/^.*\) /, "")
      .split(" ")
      .slice(11);
    return (Number(user) + Number(system)) / TICKS_PER_SECOND;
  };
  const measure = async (seconds: number): Promise<readonly number[]> => {
    const pids = [socket.pid, coordinator.pid];
    const before = pids.map(cpuSeconds);
    await Bun.sleep(seconds * 1_000);
    return pids.map((pid, index) => (100 * (cpuSeconds(pid) - (before[index] ?? 0))) / seconds);
  };
  // The first seconds are spent on the new services, and on compiling.
  await measure(15);
  const [server = 0, busy = 0] = await measure(30);
  stop.abort();
  const exitCodes = (await Promise.all(waiting)).map(({ exitCode }) => exitCode);
  const [, idle = 0] = await measure(15);
  process.stdout.write(`percent of a core: server ${server}, coordinator ${busy}, and ${idle} without the commands\n`);
  expect(exitCodes).not.toContain(1);
  expect(server + busy - idle).toBeLessThanOrEqual(5);
});
