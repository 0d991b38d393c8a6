// Tests upgrading a running cluster from the last release and downgrading it again, under load, while the coordinator,
// the agents and the command itself are killed. The coordinator is a systemd unit on n1, which is also a node. This
// machine controls it over SSH, as a user does.

import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import manifest from "../../../package.json" with { type: "json" };
import type { NodeView } from "../../../src/contract/nodes.ts";
import type { VersionView } from "../../../src/contract/system.ts";
import { BINARY, cleanLab, waitUntil } from "../cluster.ts";
import { testLab } from "../lab.ts";
import { describeEntry, LoadClient } from "../load-client.ts";
import { buildOldVersion } from "../old-version.ts";
import { type CommandOptions, type CommandResult, runCommand } from "../run-command.ts";
import { pushTalker } from "../talker-image.ts";

const NODES = ["n1", "n2"] as const;
const LAST_RELEASE = "0.3.0";
const PORT = 8_100;
const HOST = "shop.test";

const lab = testLab();
const home = mkdtempSync(join(tmpdir(), "davit-home-"));

afterAll(async () => {
  rmSync(home, { recursive: true, force: true });
  await lab.down();
});

/** Deploys two replicas of an image with the given CLI binary. */
function deployShop(binary: string, image: string): Promise<string> {
  const web = {
    image,
    ports: [`${PORT}:8080`],
    environment: { TALKER_VERSION: "v1" },
    deploy: { replicas: 2 },
    "x-davit": {
      health: { http: { port: 8080, path: "/" }, interval: "1s", start_interval: "200ms" },
      ingress: [{ host: HOST, port: 8080, tls: "off" }],
    },
  };
  return must(binary, ["deploy", "-f", "-", "--name", "shop"], { stdin: JSON.stringify({ services: { web } }) });
}

/** Sets up a cluster with a released version, as its users did. */
async function startOld(old: string, nodes: readonly string[]): Promise<void> {
  mkdirSync(join(home, ".ssh"), { mode: 0o700, recursive: true });
  writeFileSync(join(home, ".ssh", "id_ed25519"), readFileSync(lab.identityPath), { mode: 0o600 });
  const hostKey = (await lab.on("n1", "cat /etc/ssh/ssh_host_ed25519_key.pub")).split(" ").slice(0, 2).join(" ");
  writeFileSync(join(home, ".ssh", "known_hosts"), `${lab.ip("n1")} ${hostKey}\n`);
  await lab.copy(old, "n1", "/root/davit");
  await lab.on("n1", "/root/davit install --listen off && rm /root/davit");
  await must(old, ["node", "add", ...nodes.map((node) => `root@${lab.ip(node)}`), "--accept-host-key"]);
}

/** Runs the given CLI binary, old or new, as a user of this machine. */
function davit(binary: string, argv: readonly string[], options: CommandOptions = {}): Promise<CommandResult> {
  const host = `ssh://root@${lab.ip("n1")}`;
  const env = { HOME: home, DAVIT_HOST: host, SSH_AUTH_SOCK: undefined, DAVIT_DATA_DIR: undefined };
  return runCommand([binary, ...argv], { timeoutMs: 300_000, ...options, env });
}

async function must(binary: string, argv: readonly string[], options: CommandOptions = {}): Promise<string> {
  const result = await davit(binary, argv, options);
  if (result.exitCode !== 0) throw new Error(`davit ${argv.join(" ")}: exit code ${result.exitCode}: ${result.stderr}`);
  return result.stdout;
}

/** Versions of the coordinator and of each node. */
async function versions(): Promise<readonly string[]> {
  // the last kill may happen just after the command has exited
  let nodes: readonly NodeView[] = [];
  await waitUntil("all nodes are connected", 60_000, async () => {
    const { exitCode, stdout } = await davit(BINARY, ["node", "ls", "--json"]);
    nodes = exitCode === 0 ? (JSON.parse(stdout) as readonly NodeView[]) : [];
    return nodes.length > 0 && nodes.every(({ presence }) => presence === "ready");
  });
  const { coordinator } = JSON.parse(await must(BINARY, ["version", "--json"])) as {
    readonly coordinator: VersionView;
  };
  return [coordinator.version, ...nodes.map(({ agentVersion }) => agentVersion)];
}

/** Lists all davit containers with their start times from Docker, so that a restart is detected. */
async function containers(nodes: readonly string[] = NODES): Promise<readonly string[]> {
  const script =
    "docker ps -q --no-trunc --filter label=davit.cluster | xargs docker inspect -f '{{.Id}} {{.State.StartedAt}} {{.RestartCount}}' | sort";
  const lists = await Promise.all(nodes.map((node) => lab.on(node, script)));
  return lists.flatMap((list) => list.split("\n"));
}

/**
 * Runs `act` while clients call the ingress and the published port on every node. Expects no failed request and no
 * restarted container.
 */
async function underLoad(what: string, act: () => Promise<void>): Promise<void> {
  const before = await containers();
  expect(before).toHaveLength(2);
  const loadClient = new LoadClient();
  for (const node of NODES) {
    const address = lab.ip(node);
    for (const target of [
      { address, port: 80, host: HOST },
      { address, port: PORT, host: address },
    ]) {
      loadClient.startRequests(target, "kept", 1, 10);
      loadClient.startRequests(target, "new", 1, 10);
      loadClient.startWebSockets(target, 1, 50);
    }
  }
  const startMs = performance.now();
  try {
    await waitUntil("requests are answered", 30_000, () => loadClient.entries.length > 200);
    await act();
  } finally {
    await loadClient.stop();
  }
  const tookS = ((performance.now() - startMs) / 1_000).toFixed(0);
  process.stdout.write(
    `${what}: ${tookS} s, ${loadClient.entries.length} requests, ${loadClient.failures.length} failed, ${loadClient.endedKept + loadClient.endedSockets.length} connections ended\n`,
  );
  expect(loadClient.failures.slice(0, 5).map((entry) => describeEntry(entry, startMs))).toEqual([]);
  expect(loadClient.endedSockets).toEqual([]);
  // another version may configure the proxy differently; the reload closes one keep-alive connection per node between
  // two requests
  expect(loadClient.endedKept).toBeLessThanOrEqual(NODES.length);
  expect(await containers()).toEqual(before);
}

type Victim = "the command" | "the coordinator" | "the agent of n1" | "the agent of n2";
/**
 * Names the process to kill once the output contains `line`. A step prints its line when it is done, so the kill
 * interrupts the next step.
 */
type Kill = readonly [line: string, victim: Victim];

/**
 * The kills happen in this order. Steps that are not listed run undisturbed, such as the coordinator's restart and all
 * steps of n1.
 */
const KILLS_UP: readonly Kill[] = [
  ["coordinator  upload", "the command"],
  ["n1  ready", "the coordinator"],
  ["n2  files", "the agent of n2"],
  ["n2  agent", "the agent of n2"],
  ["n2  start", "the command"],
];
const KILLS_BACK: readonly Kill[] = [
  ["n1  files", "the agent of n1"],
  ["n1  agent", "the coordinator"],
  ["n2  start", "the agent of n2"],
  ["coordinator  restart", "the coordinator"],
];

/** Kills a unit's main process. Tries until there is one, because the unit may be just starting or stopping. */
function killUnit(host: string, unit: string): Promise<string> {
  const pid = `pid=$(systemctl show -P MainPID ${unit})`;
  return lab.on(host, `until ${pid}; [ "$pid" != 0 ] && kill -KILL "$pid"; do sleep 0.05; done`);
}

/**
 * Repeats a command until it succeeds, and performs the kills meanwhile. Throws if the command fails although nothing
 * was killed.
 */
async function throughKills(argv: readonly string[], kills: readonly Kill[]): Promise<void> {
  const left = [...kills];
  for (;;) {
    const command = new AbortController();
    const killed: Promise<unknown>[] = [];
    let said = "";
    const { exitCode, stderr } = await davit(BINARY, argv, {
      kill: command.signal,
      onOutput: (text) => {
        said += text;
        const [line = "", victim] = left[0] ?? [];
        if (victim === undefined || !said.includes(line)) return;
        left.shift();
        if (victim === "the command") killed.push(Promise.resolve(command.abort()));
        else if (victim === "the coordinator") killed.push(killUnit("n1", "davit"));
        else killed.push(killUnit(victim.slice(-2), "davit-agent"));
      },
    });
    await Promise.all(killed);
    if (exitCode === 0) break;
    if (killed.length === 0) throw new Error(`davit ${argv.join(" ")}: exit code ${exitCode}: ${stderr}`);
  }
  expect(left).toEqual([]);
}

test("a cluster is upgraded from the last release and downgraded again without a failed request or a restarted container, even when processes are killed", async () => {
  const old = await buildOldVersion(LAST_RELEASE);
  await cleanLab(lab);
  await lab.up(NODES.length, "ready");
  const [talker] = await Promise.all([pushTalker(lab, ["v1"]), startOld(old, NODES)]);
  const image = `${talker}:v1`;
  await deployShop(old, image);
  expect(await versions()).toEqual([LAST_RELEASE, LAST_RELEASE, LAST_RELEASE]);
  await underLoad("upgrade", async () => {
    await throughKills(["upgrade", "--yes"], KILLS_UP);
    expect(await versions()).toEqual([manifest.version, manifest.version, manifest.version]);
    // deploying the same Compose file again replaces nothing
    await deployShop(BINARY, image);
  });
  await underLoad("back", async () => {
    await throughKills(["upgrade", "--back", "--yes"], KILLS_BACK);
    expect(await versions()).toEqual([LAST_RELEASE, LAST_RELEASE, LAST_RELEASE]);
    await deployShop(old, image);
  });
}, 900_000);

test.each(["0.1.0", "0.2.0"] as const)(
  "a host with version %s is upgraded and downgraded again without a restarted container",
  async (version) => {
    const old = await buildOldVersion(version);
    await cleanLab(lab);
    await lab.up(1, "ready");
    await Promise.all([lab.registryUp(), startOld(old, ["n1"])]);
    const image = `${lab.registry}/web:v1`;
    await deployShop(old, image);
    const before = await containers(["n1"]);
    // the new CLI sends no fields that the old coordinator would reject
    const exposing = JSON.stringify({ services: { db: { image: "db", expose: ["5432"] } } });
    await must(BINARY, ["deploy", "-f", "-", "--name", "exposing", "--dry-run"], { stdin: exposing });
    await must(BINARY, ["upgrade", "--yes"]);
    expect(await versions()).toEqual([manifest.version, manifest.version]);
    expect(await deployShop(BINARY, image)).toContain("nothing to change");
    await must(BINARY, ["upgrade", "--back", "--yes"]);
    expect(await versions()).toEqual([version, version]);
    expect(await containers(["n1"])).toEqual(before);
  },
  600_000,
);
