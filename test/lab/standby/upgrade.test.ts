// Tests davit upgrade and a list of addresses for a primary and its standby on three real hosts. Each test builds on the
// previous one.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { INSTALLED_DATA_DIR } from "#ssh/base/paths.ts";
import { BINARY, waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { LAST_RELEASE, buildOldVersion } from "../harness/old-version.ts";
import { MEMBERS, type PairCluster, startPairCluster } from "../harness/pair-cluster.ts";
import { runsOneFile } from "../harness/running-binary.ts";
import { buildsInUse, makeBuild } from "./builds.ts";
import { deployShop, runFault } from "./fault.ts";

const UPGRADE_MS = 400_000;
const lab = testLab();
let cluster: PairCluster;
/** The home of a user who can log in to both members. */
let home = "";

beforeAll(async () => {
  cluster = await startPairCluster({ lab, nodes: 3 });
  await deployShop(cluster);
  home = mkdtempSync(join(lab.directory, "data-home-"));
  mkdirSync(join(home, ".ssh"), { mode: 0o700 });
  writeFileSync(join(home, ".ssh", "id_ed25519"), readFileSync(lab.identityPath), { mode: 0o600 });
  const lines = MEMBERS.map(
    async (host) => `${lab.ip(host)} ${await lab.on(host, "cat /etc/ssh/ssh_host_ed25519_key.pub")}\n`,
  );
  writeFileSync(join(home, ".ssh", "known_hosts"), (await Promise.all(lines)).join(""));
});
afterAll(async () => {
  rmSync(home, { recursive: true, force: true });
  await cluster.down();
});

function overSsh(...hosts: readonly string[]) {
  return { HOME: home, DAVIT_HOST: hosts.map((host) => `ssh://root@${lab.ip(host)}`).join(",") };
}

function overHttp(...hosts: readonly string[]) {
  return { DAVIT_HOST: hosts.map(cluster.urlOf).join(","), DAVIT_TOKEN: cluster.token };
}

/** Starts a command that the test ends. `output` has what it has printed so far. */
function start(binary: string, argv: readonly string[], env: Readonly<Record<string, string>>) {
  const child = spawn(binary, argv, { env, stdio: ["ignore", "pipe", "pipe"] });
  const running = { child, output: "", ended: once(child, "exit") };
  for (const stream of [child.stdout, child.stderr]) stream.on("data", (chunk) => (running.output += String(chunk)));
  onTestFinished(() => void child.kill("SIGKILL"));
  return running;
}

test("a client of the last release can read and write through both the primary and the standby coordinator", async () => {
  const binary = await buildOldVersion(LAST_RELEASE);
  for (const host of MEMBERS) {
    const old = cluster.member(host, binary);
    await old.must(["service", "scale", "shop_web=4"], { env: overSsh(host) });
    await old.must(["service", "scale", "shop_web=3"], { env: overHttp(host) });
    expect(await old.must(["service", "ls"])).toMatch(/shop_web.*3\/3/);
  }
});

test("when the CLI has the addresses of both coordinators, commands and an event stream continue after the primary's host dies or its service stops", async () => {
  const { coordinator } = cluster;
  await runFault(cluster, {
    name: "a list of addresses",
    hits: ({ primary }) => [primary],
    run: async ({ primary, standby }) => {
      await lab.crash(primary);
      const [ssh, http] = [overSsh(primary, standby), overHttp(primary, standby)];
      const [services] = await Promise.all([
        coordinator.must(["service", "ls"], { env: ssh }),
        coordinator.must(["token", "create", "during-takeover", "--role", "viewer"], { env: http }),
      ]);
      expect(services).toContain("shop_web");
      expect((await coordinator.must(["token", "ls"], { env: http })).match(/during-takeover/g)).toHaveLength(1);
    },
  });
  const { primary, standby } = await cluster.untilSettled();
  const watch = start(BINARY, ["events", "--follow", "--since", "1h"], overHttp(primary, standby));
  await waitUntil("the watch has begun", 60_000, () => watch.output.includes("shop_web"));
  await cluster.member(primary).stop();
  const stdin = JSON.stringify({ services: { web: { image: `${lab.registry}/web:v1`, stop_grace_period: "0s" } } });
  await coordinator.must(["deploy", "-f", "-", "--name", "later"], { stdin, env: overSsh(primary, standby) });
  await waitUntil("the watch shows the deployment", 60_000, () => watch.output.includes("later_web"));
  await cluster.member(primary).start();
});

test("davit upgrade on the standby's machine upgrades both coordinators and all agents, and loses no change", async () => {
  const build = makeBuild(home, "second");
  const { before, after } = await runFault(cluster, {
    name: "upgrade",
    hits: () => [],
    run: async ({ standby }) => {
      await lab.copy(build.path, standby, "/root/davit");
      const { stdout, stderr } = await lab.shell(standby, "/root/davit upgrade --yes", UPGRADE_MS);
      expect(stdout, stderr).toContain("all nodes run this version");
    },
  });
  expect([after.primary, await buildsInUse(cluster)]).toEqual([before.standby, [build.sha256]]);
  for (const host of MEMBERS) expect(await runsOneFile(lab, host), host).toBe(true);
  expect(await lab.on(after.standby, `ls ${INSTALLED_DATA_DIR}`)).not.toContain("replaced-");
});

test("davit upgrade against the primary finishes although it is killed in each of its steps", async () => {
  const build = makeBuild(home, "third");
  const { before, after } = await runFault(cluster, {
    name: "killed upgrade",
    hits: () => [],
    run: async ({ primary, standby }) => {
      const env = overSsh(primary, standby);
      for (const step of [
        "upload:",
        "restart: containers",
        "switch:",
        "the agent was restarted",
        "install the coordinator",
      ]) {
        const upgrade = start(build.path, ["upgrade", "--yes"], env);
        await waitUntil(step, UPGRADE_MS, () => upgrade.output.includes(step) || upgrade.child.exitCode !== null);
        upgrade.child.kill("SIGKILL");
        expect(await upgrade.ended, upgrade.output).toEqual([null, "SIGKILL"]);
      }
      await cluster.member(primary, build.path).must(["upgrade", "--yes"], { env, timeoutMs: UPGRADE_MS });
    },
  });
  expect([after.primary, await buildsInUse(cluster)]).toEqual([before.primary, [build.sha256]]);
  for (const host of MEMBERS) expect(await runsOneFile(lab, host), host).toBe(true);
});

test("after davit standby rm, the former primary refuses to start without its database", async () => {
  const { primary, standby } = await cluster.untilSettled();
  await cluster.member(primary).must(["standby", "rm", standby]);
  await lab.on(primary, `systemctl stop davit && mv ${INSTALLED_DATA_DIR}/davit.db /root/`);
  const { stderr } = await lab.shell(primary, `davit up --data-dir ${INSTALLED_DATA_DIR}`, 60_000);
  expect(stderr).toContain("davit.db is missing");
});
