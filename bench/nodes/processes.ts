// Measures the resident memory and CPU time of an idle agent with ten containers, and of the idle coordinator. Also
// measures the programs that they start, their wake-ups, and the traffic on the node's link. Reads the values from /proc.

import { readFileSync } from "node:fs";
import { type Cluster, waitUntil } from "#test/lab/harness/cluster.ts";
import { median, type Row } from "../harness/statistics.ts";

/** With three runs, the windows include the agent's checks that run every five minutes. */
const WINDOW_MS = 100_000;
const SETTLE_MS = 60_000;
/** Clock ticks per second in /proc/PID/stat. */
const TICKS_PER_SECOND = 100;
const KIB_PER_MIB = 1024;
const SECONDS_PER_DAY = 86_400;
const FILES = ["status", "stat", "net/dev"] as const;
/** With three nodes. With ten, twice as much is allowed. */
const MAX_MEGABYTES_PER_DAY = 100;
const DEPLOY_TIMEOUT_MS = 600_000;
const CONTAINERS_PER_NODE = 10;
const LIMITS = { agent: { mib: 60, percent: 0.3 }, coordinator: { mib: 100, percent: 1 } } as const;

/** Counters since the start of the process. `childTicks` counts the programs that it has started and that have ended. */
type Sample = {
  readonly mib: number;
  readonly ticks: number;
  readonly childTicks: number;
  readonly wakeUps: number;
  readonly linkBytes: number;
  readonly atMs: number;
};
type Rates = Readonly<Record<"mib" | "percent" | "childPercent" | "wakeUpsPerSecond" | "megabytesPerDay", number>>;

/** Parses the contents of the process's FILES, one after the other. */
function parseSample(text: string): Sample {
  const valueOf = (name: string): number => Number(new RegExp(`^${name}:\\s+(\\d+)`, "m").exec(text)?.[1]);
  const fieldsOf = (line: RegExp): readonly number[] => (line.exec(text)?.[1] ?? "").split(/\s+/).map(Number);
  // stat, from its field 3 on
  const [user = 0, system = 0, childUser = 0, childSystem = 0] = fieldsOf(/^\d+ \(.*\) (.*)$/m).slice(11);
  const link = fieldsOf(/^\s*host0:\s*(.*)$/m);
  return {
    mib: valueOf("VmRSS") / KIB_PER_MIB,
    ticks: user + system,
    childTicks: childUser + childSystem,
    wakeUps: valueOf("voluntary_ctxt_switches"),
    // received and sent
    linkBytes: (link[0] ?? Number.NaN) + (link[8] ?? Number.NaN),
    atMs: performance.now(),
  };
}

async function agentPaths(cluster: Cluster, node: string): Promise<string> {
  const pid = (await cluster.lab.on(node, "systemctl show -p MainPID --value davit-agent")).trim();
  return FILES.map((name) => `/proc/${pid}/${name}`).join(" ");
}

function coordinatorSample(cluster: Cluster): Promise<Sample> {
  const texts = FILES.map((name) => readFileSync(`/proc/${cluster.coordinator.pid}/${name}`, "utf8"));
  return Promise.resolve(parseSample(texts.join("")));
}

async function measure(runs: number, sample: () => Promise<Sample>): Promise<Rates> {
  const windows: (readonly [Sample, Sample])[] = [];
  for (let run = 0; run < runs; run++) {
    const before = await sample();
    await Bun.sleep(WINDOW_MS);
    windows.push([before, await sample()]);
  }
  // This is the mean of all windows. A median would hide work that is rarer than once in a window.
  const sum = (name: keyof Sample): number =>
    windows.reduce((total, [before, after]) => total + after[name] - before[name], 0);
  const perSecond = (name: keyof Sample): number => sum(name) / (sum("atMs") / 1000);
  return {
    mib: median(windows.map(([, after]) => after.mib)),
    percent: (perSecond("ticks") / TICKS_PER_SECOND) * 100,
    childPercent: (perSecond("childTicks") / TICKS_PER_SECOND) * 100,
    wakeUpsPerSecond: perSecond("wakeUps"),
    megabytesPerDay: (perSecond("linkBytes") * SECONDS_PER_DAY) / 1e6,
  };
}

function processRow(
  name: keyof typeof LIMITS,
  { mib, percent, childPercent, wakeUpsPerSecond }: Rates,
  nodeCount: number,
): Row {
  const limit = LIMITS[name];
  return {
    what: `${name}, idle, ${nodeCount} nodes with ${CONTAINERS_PER_NODE} containers each`,
    davit: `${mib.toFixed(0)} MiB, ${percent.toFixed(2)} % of a core, its programs ${childPercent.toFixed(2)} %, ${wakeUpsPerSecond.toFixed(0)} wake-ups a second`,
    target: `≤ ${limit.mib} MiB, ≤ ${limit.percent} % in all`,
    holds: mib <= limit.mib && percent + childPercent <= limit.percent,
  };
}

export async function measureIdle(cluster: Cluster, runs: number): Promise<readonly Row[]> {
  const replicas = CONTAINERS_PER_NODE * cluster.nodes.length;
  const services = { web: { image: `${cluster.lab.registry}/web:v1`, stop_grace_period: "0s", deploy: { replicas } } };
  const stdin = JSON.stringify({ name: "idle", services });
  await cluster.coordinator.must(["deploy", "-f", "-", "--name", "idle"], { stdin, timeoutMs: DEPLOY_TIMEOUT_MS });
  const [node = ""] = cluster.nodes;
  // Wait until the effects of the start-up have worn off.
  await Bun.sleep(SETTLE_MS);
  const paths = await agentPaths(cluster, node);
  const [agent, coordinator] = await Promise.all([
    measure(runs, async () => parseSample(await cluster.lab.on(node, `cat ${paths}`))),
    measure(runs, () => coordinatorSample(cluster)),
  ]);
  await cluster.coordinator.must(["stack", "rm", "idle"], { timeoutMs: DEPLOY_TIMEOUT_MS });
  await waitUntil(
    "the stack is gone",
    60_000,
    async () => (await cluster.lab.containers(node, "davit.stack=idle")).length === 0,
  );
  const nodeCount = cluster.nodes.length;
  const maxMegabytes = (nodeCount > 3 ? 2 : 1) * MAX_MEGABYTES_PER_DAY;
  const traffic = {
    what: `traffic of an idle node, ${nodeCount} nodes`,
    davit: `${agent.megabytesPerDay.toFixed(0)} MB a day`,
    target: `≤ ${maxMegabytes} MB`,
    holds: agent.megabytesPerDay <= maxMegabytes,
  };
  return [processRow("agent", agent, nodeCount), processRow("coordinator", coordinator, nodeCount), traffic];
}
