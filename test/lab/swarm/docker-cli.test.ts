// Runs one script of docker commands against a real Swarm, and then against davit on the same two hosts. The exit codes
// and the output must be the same, except for the differences that the manual lists.

import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { cleanLab, type Cluster, startCluster } from "../harness/cluster.ts";
import {
  type DockerSocket,
  type DockerVersion,
  installDockerPrograms,
  serveDockerSocket,
} from "../harness/docker-programs.ts";
import { testLab } from "../harness/lab.ts";
import { type CommandResult, runCommand, runOrThrow } from "../harness/run-command.ts";
import { scriptFiles, scriptSteps } from "./script.ts";

const lab = testLab();
const IMAGE = `${lab.registry}/web`;
const STEPS = scriptSteps(IMAGE);
const MANUAL = readFileSync(join(import.meta.dirname, "../../../docs/docker-cli.md"), "utf8");

const onSwarm: CommandResult[] = [];
let cluster: Cluster;
let folder: string;
let programs: Awaited<ReturnType<typeof installDockerPrograms>>;
let socket: DockerSocket;

async function runOnSwarm(): Promise<void> {
  await cleanLab(lab);
  await lab.up(2, "ready");
  await lab.registryUp();
  await lab.on("n1", `docker swarm init --advertise-addr ${lab.ip("n1")}`);
  const token = await lab.on("n1", "docker swarm join-token --quiet worker");
  await lab.on("n2", `docker swarm join --token ${token} ${lab.ip("n1")}:2377`);
  for (const [name, text] of Object.entries(scriptFiles(IMAGE))) writeFileSync(lab.pathOf("n1", `/root/${name}`), text);
  for (const { command } of STEPS) onSwarm.push(await lab.shell("n1", `set -o pipefail; docker ${command}`));
}

beforeAll(async () => {
  await runOnSwarm();
  cluster = await startCluster({ lab, nodes: 2 });
  folder = mkdtempSync(join(lab.directory, "docker-"));
  for (const [name, text] of Object.entries(scriptFiles(IMAGE))) writeFileSync(join(folder, name), text);
  programs = await installDockerPrograms(cluster, folder);
  socket = await serveDockerSocket(cluster, folder);
  await runOrThrow(["docker", "node", "promote", "n1"], optionsFor("20.10"));
}, 1_800_000);
afterAll(async () => {
  socket.stop();
  rmSync(folder, { recursive: true, force: true });
  await cluster.down();
});

function optionsFor(version: DockerVersion) {
  return { env: { ...programs[version], ...socket.environment }, cwd: folder, timeoutMs: 240_000 };
}

async function runOnDavit(version: DockerVersion): Promise<readonly CommandResult[]> {
  const results = [];
  for (const { command } of STEPS)
    results.push(await runCommand(["bash", "-c", `set -o pipefail; docker ${command}`], optionsFor(version)));
  await runOrThrow(["docker", "network", "rm", "front"], optionsFor(version));
  return results;
}

/** Masks IDs, times and the widths of columns. The wording of errors is not compared. */
function masked(result: CommandResult | undefined): string {
  const stdout = (result?.stdout ?? "")
    .replaceAll(/\b([0-9a-z]{25}|[0-9a-z]{12})\b/g, "ID")
    .replaceAll(
      /(Less than a second|About a minute|\d+ (second|minute)s?) ago|\d{4}-\d\d-\d\d [\d:.]+ \+0000 utc/gi,
      "TIME",
    )
    .replaceAll(/[ \t]+/g, " ");
  return `exit code ${result?.exitCode}\n${stdout}`;
}

test("docker 20.10 prints the same for davit as for Swarm, except for what the manual lists", async () => {
  const onDavit = await runOnDavit("20.10");
  const report = STEPS.map(({ command }, index) => ({ command, swarm: onSwarm[index], davit: onDavit[index] }));
  writeFileSync(join(lab.directory, "swarm-comparison.json"), JSON.stringify(report, null, 2));
  expect(STEPS.length).toBeGreaterThanOrEqual(60);
  const unexpected = STEPS.flatMap(({ command, differs }, index) => {
    const [swarm, davit] = [masked(onSwarm[index]), masked(onDavit[index])];
    const isExpected = differs === undefined ? swarm === davit : swarm !== davit && MANUAL.includes(`| ${differs}`);
    return isExpected ? [] : { command, swarm, davit };
  });
  expect(unexpected).toEqual([]);
});
