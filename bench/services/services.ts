// Measures how long davit takes to start 30 replicas, compared with starting them directly on the engines. Also
// measures how long it takes to reschedule the tasks of a crashed or partitioned host.

import { type Cluster, startCluster, waitUntil } from "#test/lab/harness/cluster.ts";
import type { Lab } from "#test/lab/harness/lab.ts";
import { DirectEngine, runMany, untilRunning } from "../harness/engine.ts";
import { PARTS, type ProcessorMs, withProcessorTime } from "../harness/processor-time.ts";
import { median, type Row, seconds } from "../harness/statistics.ts";

const REPLICAS = 30;
const PARALLEL = [1, 2, 4, 8] as const;
const MAX_RATIO = 1.15;
const HEALED_WITHIN_MS = 8_000;
const NETWORK = "davit0";
const HEALING_REPLICAS = 9;

/** Deploys a stack of one service without waiting for it. */
async function deploy(cluster: Cluster, name: string, replicas: number): Promise<void> {
  const image = `${cluster.lab.registry}/web:v1`;
  const text = JSON.stringify({ name, services: { web: { image, stop_grace_period: "0s", deploy: { replicas } } } });
  await cluster.coordinator.must(["deploy", "-f", "-", "--name", name, "--detach"], { stdin: text });
}

async function remove(cluster: Cluster, engines: readonly DirectEngine[], name: string): Promise<void> {
  await cluster.coordinator.must(["stack", "rm", name]);
  await untilRunning(engines, `davit.stack=${name}`, 0);
}

type Run = { readonly tookMs: number; readonly processorMs: ProcessorMs };

/** Starts 30 containers directly on the engines, `parallel` at a time on each, and waits until all run. */
async function measureBaseline(cluster: Cluster, engines: readonly DirectEngine[], parallel: number): Promise<Run> {
  const wanted = { image: `${cluster.lab.registry}/web:v1`, network: NETWORK, count: REPLICAS, parallel };
  const { result, processorMs } = await withProcessorTime(cluster, () => runMany(engines, wanted));
  await result.clean();
  return { tookMs: result.tookMs, processorMs };
}

async function measureDeployment(cluster: Cluster, engines: readonly DirectEngine[]): Promise<Run> {
  const { result: tookMs, processorMs } = await withProcessorTime(cluster, async () => {
    const started = performance.now();
    await deploy(cluster, "thirty", REPLICAS);
    await untilRunning(engines, "davit.stack=thirty", REPLICAS);
    return performance.now() - started;
  });
  await remove(cluster, engines, "thirty");
  return { tookMs, processorMs };
}

function medianMs(runs: readonly Run[]): number {
  return median(runs.map(({ tookMs }) => tookMs));
}

/** These rows have no target. They show where the time goes. */
function processorRows(ours: readonly Run[], baseline: readonly Run[]): readonly Row[] {
  return PARTS.map((part) => {
    const timeOf = (runs: readonly Run[]): string => seconds(median(runs.map(({ processorMs }) => processorMs[part])));
    return { what: `processor time: ${part}`, davit: timeOf(ours), floor: timeOf(baseline), target: "", holds: true };
  });
}

/** Measures the start of 30 replicas and the baseline in alternating runs. */
export async function measureReplicas(cluster: Cluster, runs: number): Promise<readonly Row[]> {
  const engines = await Promise.all(cluster.nodes.map((node) => DirectEngine.open(cluster.lab, node)));
  const ours: Run[] = [];
  const theirs = new Map<number, Run[]>(PARALLEL.map((parallel) => [parallel, []]));
  // Warm-up: pull the image and create the network before measuring.
  await deploy(cluster, "warm", engines.length);
  await untilRunning(engines, "davit.stack=warm", engines.length);
  await remove(cluster, engines, "warm");
  for (let run = 0; run < runs; run++) {
    for (const [parallel, times] of theirs) times.push(await measureBaseline(cluster, engines, parallel));
    ours.push(await measureDeployment(cluster, engines));
  }
  const [best] = [...theirs]
    .map(([parallel, times]) => ({ parallel, times, ms: medianMs(times) }))
    .sort((a, b) => a.ms - b.ms);
  const floorMs = best?.ms ?? Number.NaN;
  const ratio = medianMs(ours) / floorMs;
  return [
    {
      what: `${REPLICAS} replicas on ${engines.length} nodes, all running`,
      davit: `${seconds(medianMs(ours))} (× ${ratio.toFixed(2)})`,
      floor: `engines alone ${seconds(floorMs)}, with ${best?.parallel} at once`,
      target: `≤ ${MAX_RATIO} × the engines alone`,
      holds: ratio <= MAX_RATIO,
    },
    ...processorRows(ours, best?.times ?? []),
  ];
}

type HostFailure = {
  readonly what: string;
  readonly victim: string;
  readonly inject: (lab: Lab) => Promise<unknown>;
  readonly recover: (lab: Lab) => Promise<unknown>;
};

/** Uses two different nodes, because a node that is lost twice in ten minutes gets no new tasks for a while. */
const HOST_FAILURES: readonly HostFailure[] = [
  { what: "a host loses power", victim: "n3", inject: (lab) => lab.crash("n3"), recover: (lab) => lab.start("n3") },
  { what: "a host is cut off", victim: "n2", inject: (lab) => lab.cut("n2", "all"), recover: (lab) => lab.heal() },
];

/**
 * Kills one host and partitions another, and measures the time until their tasks run on the other hosts. Each run has
 * its own cluster.
 */
export async function measureHealing(lab: Lab, runs: number): Promise<readonly Row[]> {
  const times = new Map<HostFailure, number[]>(HOST_FAILURES.map((loss) => [loss, []]));
  let touched = 0;
  for (let run = 0; run < runs; run++) {
    const cluster = await startCluster({ lab, nodes: 3 });
    try {
      await deploy(cluster, "heal", HEALING_REPLICAS);
      for (const [loss, list] of times) {
        await rebalance(cluster);
        const healed = await measureRecovery(cluster, loss);
        list.push(healed.tookMs);
        touched += healed.touched;
      }
    } finally {
      await cluster.down();
    }
  }
  return [...times].map(([{ what }, list]) => ({
    what: `${what}, until its tasks run elsewhere`,
    davit: `${seconds(median(list))}, at most ${seconds(Math.max(...list))}; ${touched} healthy ones touched`,
    target: `≤ ${HEALED_WITHIN_MS / 1000} s, none touched`,
    holds: Math.max(...list) <= HEALED_WITHIN_MS && touched === 0,
  }));
}

/** Causes one host failure. Returns the recovery time and the number of containers on healthy hosts that stopped. */
async function measureRecovery(
  cluster: Cluster,
  loss: HostFailure,
): Promise<{ readonly tookMs: number; readonly touched: number }> {
  const others = cluster.nodes.filter((node) => node !== loss.victim);
  const engines = await Promise.all(others.map((node) => DirectEngine.open(cluster.lab, node)));
  const label = "davit.stack=heal";
  try {
    const before = await Promise.all(engines.map((engine) => engine.running(label)));
    const started = performance.now();
    await loss.inject(cluster.lab);
    await untilRunning(engines, label, HEALING_REPLICAS);
    const tookMs = performance.now() - started;
    const after = await Promise.all(engines.map((engine) => engine.running(label)));
    const still = new Set(after.flat());
    return { tookMs, touched: before.flat().filter((id) => !still.has(id)).length };
  } finally {
    await loss.recover(cluster.lab);
  }
}

/** Waits until all nodes are ready, then spreads the tasks over all nodes and waits until they run. */
async function rebalance(cluster: Cluster): Promise<void> {
  await waitUntil("all nodes are ready", 60_000, async () => {
    const nodes = await cluster.coordinator.get<readonly { readonly presence: string }[]>("/v1/nodes");
    return nodes.every(({ presence }) => presence === "ready");
  });
  // Running tasks do not move automatically to a node that has recovered.
  await cluster.coordinator.must(["service", "update", "heal_web", "--force"], { timeoutMs: 180_000 });
  await waitUntil("tasks run on every node", 60_000, async () => {
    const lists = await Promise.all(cluster.nodes.map((node) => cluster.lab.containers(node, "davit.stack=heal")));
    return lists.every((list) => list.length > 0) && lists.flat().length === HEALING_REPLICAS;
  });
}
