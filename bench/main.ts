// Runs the benchmarks on three lab hosts, each with its baseline in the same run. Prints a table, writes it as JSON,
// and exits with 1 if a target is missed. Usage: npm run bench [-- [--runs N] [replicas] [healing] [idle] [api] [joins]
// [compose] [dashboard] [names] [packets] [routes] [ingress] [waking] [light] [scaling] [functions] [logs] [swarm]
// [takeover] [standby] [volumes] [restore] [limits] [blobs] [edge] [idle-ten] [init] [function-requests]].
// It builds davit, unless DAVIT_BINARY names a binary.

import { mkdirSync, writeFileSync } from "node:fs";
import { cpus, totalmem } from "node:os";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { cleanLab, type Cluster, startCluster } from "../test/lab/cluster.ts";
import { BENCH_PLACE, Lab, placeFrom } from "../test/lab/lab.ts";
import { runOrThrow } from "../test/lab/run-command.ts";
import { measureApi } from "./api.ts";
import { measureBlobs } from "./blobs.ts";
import { measureCompose } from "./compose.ts";
import { measureDashboard } from "./dashboard.ts";
import { measureEdge } from "./edge.ts";
import { measureFunctionRequests } from "./function-requests.ts";
import { measureFunctions } from "./functions.ts";
import { measureLimits } from "./limits.ts";
import { measureLogSearch } from "./logs.ts";
import { measureIngress } from "./ingress.ts";
import { measureInit } from "./init.ts";
import { measureJoins } from "./joins.ts";
import { measureNames } from "./names.ts";
import { measurePackets } from "./packets.ts";
import { measureIdle } from "./processes.ts";
import { measureRestore } from "./restore.ts";
import { measureRoutes } from "./routes.ts";
import { measureLightWaking, measureScaling } from "./scaling.ts";
import { measureHealing, measureReplicas } from "./services.ts";
import { measureStandby } from "./standby.ts";
import { measureAgainstSwarm } from "./swarm.ts";
import { measureTakeover } from "./takeover.ts";
import { measureVolumes } from "./volumes.ts";
import { measureWaking } from "./waking.ts";
import { renderTable, type Row } from "./statistics.ts";

const ROOT = join(import.meta.dirname, "..");
const NODES = 3;
const DEFAULT_RUNS = 3;
/** A busy machine needs minutes for a build. */
const BUILD_TIMEOUT_MS = 600_000;

type Benchmark = (lab: Lab, runs: number) => Promise<readonly Row[]>;

const BENCHMARKS: Readonly<Record<string, Benchmark>> = {
  replicas: inCluster(measureReplicas),
  idle: inCluster(measureIdle),
  "idle-ten": inCluster(measureIdle, 10),
  api: inCluster(measureApi),
  joins: inCluster((cluster, runs) => measureJoins(cluster.lab, cluster.coordinator, runs), 0),
  init: measureInit,
  healing: measureHealing,
  compose: (_lab, runs) => measureCompose(runs),
  limits: measureLimits,
  dashboard: measureDashboard,
  names: (_lab, runs) => measureNames(runs),
  packets: measurePackets,
  routes: inCluster(measureRoutes),
  ingress: inCluster(measureIngress, 1),
  waking: inCluster(measureWaking),
  light: inCluster(measureLightWaking),
  scaling: inCluster(measureScaling),
  functions: inCluster(measureFunctions),
  "function-requests": inCluster(measureFunctionRequests, 1),
  blobs: inCluster(measureBlobs, 1),
  edge: measureEdge,
  logs: inCluster(measureLogSearch, 1),
  swarm: inCluster(measureAgainstSwarm),
  takeover: measureTakeover,
  standby: measureStandby,
  volumes: inCluster(measureVolumes, 2),
  restore: inCluster(measureRestore, 10),
};

/** Gives a benchmark its own cluster, so that its leftovers do not slow down the next one. */
function inCluster(measure: (cluster: Cluster, runs: number) => Promise<readonly Row[]>, nodes = NODES): Benchmark {
  return async (lab, runs) => {
    const cluster = await startCluster({ lab, nodes });
    try {
      return await measure(cluster, runs);
    } finally {
      await cluster.down();
    }
  };
}

async function main(): Promise<number> {
  const { values, positionals } = parseArgs({ options: { runs: { type: "string" } }, allowPositionals: true });
  const runs = Math.max(1, Number(values.runs ?? DEFAULT_RUNS));
  const wanted = positionals.length === 0 ? Object.keys(BENCHMARKS) : positionals;
  const unknown = wanted.filter((name) => BENCHMARKS[name] === undefined);
  if (unknown.length > 0) {
    console.error(`bench: no part ${unknown.join(", ")}; there are ${Object.keys(BENCHMARKS).join(", ")}`);
    return 2;
  }
  const build = [process.execPath, join(ROOT, "scripts", "build.ts"), "--target", "linux-x64"] as const;
  if (process.env["DAVIT_BINARY"] === undefined) await runOrThrow(build, { cwd: ROOT, timeoutMs: BUILD_TIMEOUT_MS });
  const lab = new Lab(placeFrom(process.env, BENCH_PLACE));
  await lab.prepare();
  process.on("SIGINT", () => void cleanLab(lab).finally(() => process.exit(130)));
  const rows: Row[] = [];
  const broken: string[] = [];
  for (const name of wanted) {
    console.log(`bench: ${name}, ${runs} runs …`);
    try {
      rows.push(...((await BENCHMARKS[name]?.(lab, runs)) ?? []));
    } catch (error) {
      broken.push(name);
      console.error(`bench: ${name}: ${error instanceof Error ? error.message : String(error)}`);
    }
  }
  console.log(`\n${renderTable(rows)}\n`);
  writeResults(rows, runs);
  if (broken.length > 0) console.error(`bench: not measured: ${broken.join(", ")}`);
  return broken.length === 0 && rows.length > 0 && rows.every(({ holds }) => holds) ? 0 : 1;
}

function writeResults(rows: readonly Row[], runs: number): void {
  const folder = join(ROOT, "bench", "results");
  mkdirSync(folder, { recursive: true });
  const machine = { cpus: cpus().length, cpu: cpus()[0]?.model ?? "", memoryBytes: totalmem() };
  const path = join(folder, "latest.json");
  writeFileSync(path, `${JSON.stringify({ at: new Date().toISOString(), runs, machine, rows }, null, 2)}\n`);
  console.log(`bench: written to ${path}`);
}

process.exitCode = await main();
