// Replaces a working host that has the standby and the data of two stacks by a new one, from a laptop with a saved
// context. Each test builds on the previous one.

import { cpSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import type { VolumeView } from "#contract/volumes/volumes.ts";
import { AGENT_BINARY, INSTALLED_DATA_DIR } from "#ssh/base/paths.ts";
import { BINARY, cleanLab, waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { type Laptop, openLaptop } from "../harness/laptop.ts";
import { pairClusterOf } from "../harness/pair-cluster.ts";
import type { CommandResult } from "../harness/run-command.ts";

const lab = testLab();
const cluster = pairClusterOf(lab, ["n1", "n2", "n3"], "");
const login = (host: string): string => `root@${lab.ip(host)}`;
let laptop: Laptop;
/** It has the context of the first three hosts, and runs no command while they change. */
let colleague: Laptop;

beforeAll(async () => {
  await cleanLab(lab);
  for (const host of await lab.up(4, "ready")) await lab.copy(BINARY, host, AGENT_BINARY);
  await lab.registryUp();
  [laptop, colleague] = [await openLaptop(lab), await openLaptop(lab)];
  await laptop.must(["init", ...["n1", "n2", "n3"].map(login), "--yes", "--accept-host-key"]);
  for (const name of [".config", ".ssh"])
    cpSync(join(laptop.home, name), join(colleague.home, name), { recursive: true });
  for (const host of ["n1", "n3"]) await laptop.must(["node", "pause", host]);
  await deploy("site", { db: { volumes: ["db:/data"] }, app: { volumes: ["html:/data"] } }, ["db", "html"]);
  await deploy("shop", { db: { volumes: ["data:/data"] } }, ["data"]);
  for (const host of ["n1", "n3"]) await laptop.must(["node", "activate", host]);
  await laptop.must(["node", "add", login("n4"), "--accept-host-key", "--yes"]);
});
afterAll(async () => {
  for (const machine of [laptop, colleague]) machine.close();
  await lab.down();
});

async function deploy(
  name: string,
  services: Readonly<Record<string, object>>,
  volumes: readonly string[],
): Promise<void> {
  const common = { image: `${lab.registry}/web:v1`, stop_grace_period: "0s" };
  const stdin = JSON.stringify({
    services: Object.fromEntries(Object.entries(services).map(([key, more]) => [key, { ...common, ...more }])),
    volumes: Object.fromEntries(volumes.map((volume) => [volume, {}])),
  });
  await laptop.must(["deploy", "-f", "-", "--name", name, "--no-wait-monitor"], { stdin });
}

async function volumeNodes(): Promise<readonly string[]> {
  const volumes = JSON.parse(await laptop.must(["volume", "ls", "--json"])) as readonly VolumeView[];
  return volumes.flatMap(({ nodes }) => nodes);
}

function savedHosts({ home }: Laptop): unknown {
  return JSON.parse(readFileSync(join(home, ".config/davit/contexts.json"), "utf8")).contexts[0].host.split(",");
}

test("a dry run shows one node for the volumes of a stack, names the standby, and changes nothing", async () => {
  const { stdout, stderr, exitCode } = await laptop.davit(["node", "drain", "n2", "--move-volumes", "--dry-run"]);
  expect(exitCode, stderr).toBe(0);
  expect(stdout).toMatch(/site_db +(n\d) +site_db\nsite_html +\1 /);
  expect(stderr).toContain("n2 has the standby coordinator");
  expect(await volumeNodes()).toEqual(["n2", "n2", "n2"]);
});

test.each([
  ["both addresses", (): NodeJS.ProcessEnv => ({})],
  ["only the address of the standby", (): NodeJS.ProcessEnv => ({ DAVIT_HOST: `ssh://${login("n1")}` })],
  ["only the address of the primary", (): NodeJS.ProcessEnv => ({ DAVIT_HOST: `ssh://${login("n1")}` })],
  ["a member's own socket", (): NodeJS.ProcessEnv => cluster.member("n2").environment],
])("with %s, each exec that starts during a handover runs once", async (_, environment) => {
  await cluster.untilSettled();
  await laptop.must(["exec", "-p", "shop", "db", "rm", "-f", "/data/runs"]);
  const switched = laptop.must(["standby", "switch"]);
  const over = new AbortController();
  void switched.finally(() => over.abort()).catch(() => undefined);
  const results: CommandResult[] = [];
  const repeat = async (): Promise<void> => {
    const argv = ["exec", "-p", "shop", "db", "sh", "-c", "echo >>/data/runs"];
    do results.push(await laptop.davit(argv, { env: environment() }));
    while (!over.signal.aborted);
  };
  await Promise.all([switched, repeat(), repeat(), repeat()]);
  // The handover ends a command that is running, and that one must not start again.
  const cut = results.filter(({ stderr }) => /may (still be running|or may not have)/.test(stderr));
  expect(results.filter((result) => result.exitCode !== 0 && !cut.includes(result))).toEqual([]);
  const runs = await laptop.must(["exec", "-p", "shop", "db", "grep", "-c", "", "/data/runs"]);
  expect(Number(runs)).toBeGreaterThanOrEqual(results.length - cut.length);
  expect(Number(runs)).toBeLessThanOrEqual(results.length);
});

test("a running exec ends with an error when its coordinator is killed", async () => {
  const { primary } = await cluster.untilSettled();
  const started = Promise.withResolvers<void>();
  const options = { onOutput: () => started.resolve(), timeoutMs: 60_000 };
  const ended = laptop.davit(["exec", "-p", "shop", "db", "sh", "-c", "echo started; sleep 100"], options);
  await started.promise;
  await cluster.member(primary).kill();
  expect((await ended).stderr).toContain("the connection closed before the command finished");
  await cluster.until("a primary acts again", ({ state }) => state === "protected");
  if ((await cluster.untilSettled()).primary !== primary) await laptop.must(["standby", "switch"]);
});

test("an exec that starts after the primary has lost power waits for the takeover", async () => {
  await cluster.untilSettled();
  await lab.crash("n1");
  const argv = ["exec", "-p", "shop", "db", "echo", "alive"];
  const results = await Promise.all([
    laptop.davit(argv),
    laptop.davit(argv, { env: cluster.member("n2").environment }),
  ]);
  await lab.start("n1");
  await cluster.untilSettled();
  await laptop.must(["standby", "switch"]);
  expect(results).toMatchObject([{ stdout: "alive\n" }, { stdout: "alive\n" }]);
});

test("a drain with --to moves all data to the new host, and says why a task stays", async () => {
  await cluster.untilSettled();
  for (const host of ["n1", "n3", "n4"]) await laptop.must(["node", "pause", host]);
  const healthcheck = { test: ["CMD", "test", "-e", "/host/ready"], interval: "1s", start_period: "5m" };
  for (const host of ["n1", "n2", "n3", "n4"]) await lab.on(host, "mkdir /srv/gate");
  await lab.on("n2", "touch /srv/gate/ready");
  await deploy("slow", { web: { volumes: ["/srv/gate:/host:ro"], healthcheck } }, []);
  for (const host of ["n1", "n3", "n4"]) await laptop.must(["node", "activate", host]);
  await laptop.must(["exec", "-p", "site", "db", "sh", "-c", "echo kept >/data/row"]);
  let output = "";
  const drained = laptop.davit(["node", "drain", "n2", "--to", "n4", "--yes"], {
    onOutput: (text) => (output += text),
  });
  await waitUntil("the drain says why it waits", 180_000, () =>
    /slow_web\.1: its replacement on n\d: .*health/.test(output),
  );
  for (const host of ["n1", "n3", "n4"]) writeFileSync(lab.pathOf(host, "/srv/gate/ready"), "");
  const { stdout, stderr, exitCode } = await drained;
  expect(exitCode, stderr).toBe(0);
  expect(stdout).toContain("n2 has no tasks left, but it still has the standby coordinator");
  expect(stderr).toMatch(/davit standby rm n2.* and .*davit standby add n4/);
  expect(await volumeNodes()).toEqual(["n4", "n4", "n4"]);
  expect(await laptop.must(["exec", "-p", "site", "db", "cat", "/data/row"])).toContain("kept");
});

test("the contexts of both machines follow the standby, and work while the primary is stopped", async () => {
  await laptop.must(["standby", "rm", "n2"]);
  expect(savedHosts(laptop)).toEqual([`ssh://${login("n1")}`]);
  await laptop.must(["node", "rm", "n2", "--yes"]);
  await laptop.must(["standby", "add", "n4"]);
  await colleague.must(["node", "ls"]);
  const machines = [laptop, colleague];
  for (const machine of machines) expect(savedHosts(machine)).toEqual([`ssh://${login("n1")}`, `ssh://${login("n4")}`]);
  await cluster.member("n1").stop();
  for (const machine of machines) expect(await machine.must(["node", "ls"])).toContain("n4");
  expect(await laptop.must(["standby", "ls"], { env: { DAVIT_HOST: `ssh://${login("n4")}` } })).toMatch(/primary +n4/);
});

test("a coordinator that a node refuses gets no standby", async () => {
  await laptop.must(["standby", "rm", "n1"]);
  const [data, restart] = [INSTALLED_DATA_DIR, "systemctl start davit"];
  // Only n3 gets to know the start that the coordinator then forgets.
  await lab.on("n4", "systemctl stop davit");
  for (const host of ["n1", "n4"]) await lab.on(host, "systemctl stop davit-agent");
  await lab.on("n4", `cp -a ${data} /root/snapshot && ${restart}`);
  const describes = async (node: string, text: string): Promise<boolean> =>
    (await laptop.davit(["node", "inspect", node, "--json"])).stdout.includes(text);
  await waitUntil("n3 is connected", 60_000, () => describes("n3", '"presence": "ready"'));
  await lab.on("n4", `systemctl stop davit && rm -r ${data} && mv /root/snapshot ${data}`);
  for (const host of ["n1", "n4"]) await lab.on(host, "systemctl start davit-agent");
  await lab.on("n4", restart);
  await waitUntil("n3 refuses", 60_000, () => describes("n3", "refuses this coordinator"));
  const { stderr, exitCode } = await laptop.davit(["standby", "add", "n1"]);
  expect([exitCode, stderr]).toEqual([4, expect.stringContaining("n3 refuses this coordinator")]);
});
