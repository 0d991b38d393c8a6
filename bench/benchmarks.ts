// Lists the benchmarks by their names.

import { type Cluster, startCluster } from "#test/lab/harness/cluster.ts";
import type { Lab } from "#test/lab/harness/lab.ts";
import { measureApi } from "./cluster/api.ts";
import { measureDashboard } from "./cluster/dashboard.ts";
import { measureLimits } from "./cluster/limits.ts";
import { measureRestore } from "./cluster/restore.ts";
import { measureRoundTrips } from "./cluster/round-trips.ts";
import { measureStandby } from "./cluster/standby.ts";
import { measureTakeover } from "./cluster/takeover.ts";
import type { Row } from "./harness/statistics.ts";
import { measureIngress } from "./network/ingress.ts";
import { measureNames } from "./network/names.ts";
import { measurePackets } from "./network/packets.ts";
import { measureRoutes } from "./network/routes.ts";
import { measureVisitors } from "./network/visitors.ts";
import { measureEdge } from "./nodes/edge.ts";
import { measureInit } from "./nodes/init.ts";
import { measureJoins } from "./nodes/joins.ts";
import { measureMemory } from "./nodes/memory.ts";
import { measureIdle } from "./nodes/processes.ts";
import { measureBlobs } from "./services/blobs.ts";
import { measureCompose } from "./services/compose.ts";
import { measureFunctionRequests } from "./services/function-requests.ts";
import { measureFunctions } from "./services/functions.ts";
import { measureLogSearch } from "./services/logs.ts";
import { measureManyFiles } from "./services/many-files.ts";
import { measureRebuild } from "./services/rebuild.ts";
import { measureLightWaking, measureScaling } from "./services/scaling.ts";
import { measureHealing, measureReplicas } from "./services/services.ts";
import { measureSleepingStacks } from "./services/sleeping-stacks.ts";
import { measureAgainstSwarm, measureRollouts } from "./services/swarm.ts";
import { measureUpdates } from "./services/updates.ts";
import { measureWaking } from "./services/waking.ts";
import { measureWorker } from "./services/worker.ts";
import { measureBackups } from "./volumes/backups.ts";
import { measureClusterBackups } from "./volumes/cluster-backups.ts";
import { measureManyFileBackups } from "./volumes/many-files-backups.ts";
import { measureUndo } from "./volumes/undo.ts";
import { measureVolumes } from "./volumes/volumes.ts";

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
  ingress: measureIngress,
  visitors: measureVisitors,
  waking: inCluster(measureWaking),
  updates: inCluster(measureUpdates),
  light: inCluster(measureLightWaking),
  "sleeping-stacks": inCluster(measureSleepingStacks, 1),
  "many-files": inCluster(measureManyFiles, 1),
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
  "cluster-backups": measureClusterBackups,
  undo: measureUndo,
  "many-files-backups": measureManyFileBackups,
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
