// Tests upgrading a running cluster from the last release and downgrading it again, under load, while the coordinator,
// the agents and the command itself are killed.

import { afterAll, expect, test } from "vitest";
import manifest from "../../../package.json" with { type: "json" };
import { describeEntry, LoadClient } from "../harness/clients/load-client.ts";
import { BINARY, cleanLab, waitUntil } from "../harness/cluster.ts";
import { pushTalker } from "../harness/images/talker-image.ts";
import { buildOldVersion, LAST_RELEASE } from "../harness/old-version.ts";
import { processAndBinaryOf, runsOneFile } from "../harness/running-binary.ts";
import {
  containers,
  davit,
  deployShop,
  HOST,
  lab,
  must,
  NODES,
  PORT,
  startOld,
  takeDown,
  versions,
} from "../harness/upgrade-cluster.ts";

afterAll(takeDown);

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
    expect(await runsOneFile(lab, "n1")).toBe(true);
    // deploying the same Compose file again replaces nothing
    await deployShop(BINARY, image);
  });
  await underLoad("back", async () => {
    await throughKills(["upgrade", "--back", "--yes"], KILLS_BACK);
    expect(await versions()).toEqual([LAST_RELEASE, LAST_RELEASE, LAST_RELEASE]);
    expect(await runsOneFile(lab, "n1")).toBe(true);
    await deployShop(old, image);
  });
}, 900_000);

test("when coordinator and agent run one file, an upgrade of either leaves the other's file and process alone", async () => {
  expect(await runsOneFile(lab, "n1")).toBe(true);
  const agent = await processAndBinaryOf(lab, "n1", "davit-agent");
  await lab.copy(BINARY, "n1", "/root/davit");
  await lab.on("n1", "/root/davit install");
  expect(await versions()).toEqual([manifest.version, LAST_RELEASE, LAST_RELEASE]);
  expect(await processAndBinaryOf(lab, "n1", "davit-agent")).toEqual(agent);

  const coordinator = await processAndBinaryOf(lab, "n1", "davit");
  await must(BINARY, ["upgrade", "--yes"]);
  expect(await versions()).toEqual([manifest.version, manifest.version, manifest.version]);
  expect(await processAndBinaryOf(lab, "n1", "davit")).toEqual(coordinator);
  expect(await runsOneFile(lab, "n1")).toBe(true);
}, 300_000);
