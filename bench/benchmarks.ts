// Lists the benchmarks by their names.

import { type Cluster, startCluster } from "#test/lab/cluster.ts";
import type { Lab } from "#test/lab/lab.ts";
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
import { measureMemory } from "./memory.ts";
import { measureNames } from "./names.ts";
import { measurePackets } from "./packets.ts";
import { measureIdle } from "./processes.ts";
import { measureRebuild } from "./rebuild.ts";
import { measureRestore } from "./restore.ts";
import { measureRoundTrips } from "./round-trips.ts";
import { measureRoutes } from "./routes.ts";
import { measureLightWaking, measureScaling } from "./scaling.ts";
import { measureHealing, measureReplicas } from "./services.ts";
import { measureStandby } from "./standby.ts";
import { measureAgainstSwarm, measureRollouts } from "./swarm.ts";
import { measureTakeover } from "./takeover.ts";
import { measureBackups } from "./backups.ts";
import { measureVolumes } from "./volumes.ts";
import { measureWaking } from "./waking.ts";
import { measureWorker } from "./worker.ts";
import type { Row } from "./statistics.ts";
import { measureUpdates } from "./updates.ts";

const NODES = 3;

type Benchmark = (lab: Lab, runs: number) => Promise<readonly Row[]>;

export const BENCHMARKS: Readonly<Record<string, Benchmark>> = {
  replicas: inCluster(measureReplicas),
  rollouts: inCluster(measureRollouts),
  worker: inCluster(measureWorker, 1),
  memory: measureMemory,
  idle: inCluster(measureIdle),
  "idle-ten": inCluster(measureIdle, 10),
  api: inCluster(measureApi),
  joins: inCluster((cluster, runs) => measureJoins(cluster.lab, cluster.coordinator, runs), 0),
  init: measureInit,
  rebuild: measureRebuild,
  "round-trips": measureRoundTrips,
  healing: measureHealing,
  compose: (_lab, runs) => measureCompose(runs),
  limits: measureLimits,
  dashboard: measureDashboard,
  names: (_lab, runs) => measureNames(runs),
  packets: measurePackets,
  routes: inCluster(measureRoutes),
  ingress: inCluster(measureIngress, 1),
  waking: inCluster(measureWaking),
  updates: inCluster(measureUpdates),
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
  backups: inCluster(measureBackups, 2),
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
