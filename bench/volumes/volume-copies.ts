// Measures what users notice of copying a volume: how long a move interrupts a service that has an open connection, and
// how much data the renewal of a second copy sends after a small change in a large file.

import { connect } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import type { VolumeView } from "#contract/volumes/volumes.ts";
import { type Cluster, waitUntil } from "#test/lab/harness/cluster.ts";
import { fetchPage, LabStack } from "#test/lab/harness/stack.ts";
import { median, type Row } from "../harness/statistics.ts";

const PORT = 8_090;
const PROBE_INTERVAL_MS = 50;
const MAX_INTERRUPTION_S = 5;
const FILE_MB = 1_000;
const CHANGED_MB = 10;
const MAX_RENEWAL_MB = 30;

export async function sentMb({ lab }: Cluster, node: string): Promise<number> {
  return Number(await lab.on(node, "cat /sys/class/net/host0/statistics/tx_bytes")) / 1e6;
}

function inspect({ coordinator }: Cluster, volume: string): Promise<VolumeView> {
  return coordinator.json<VolumeView>(["volume", "inspect", volume]);
}

export async function measureInterruption(cluster: Cluster, runs: number): Promise<Row> {
  const stack = new LabStack(cluster, "busy");
  // The test server ignores SIGTERM. A database exits at once.
  const db = { image: stack.image("v1"), volumes: ["data:/data"], ports: [`${PORT}:8080`], stop_grace_period: "0s" };
  await stack.mustDeploy({ db }, ["data"]);
  const seconds: number[] = [];
  for (let run = 0; run < runs; run++) seconds.push((await interruptionMs(cluster)) / 1_000);
  await stack.remove();
  return {
    what: "interruption by a move, with an open connection",
    davit: `${median(seconds).toFixed(1)} s [${Math.min(...seconds).toFixed(1)} – ${Math.max(...seconds).toFixed(1)}]`,
    target: `≤ ${MAX_INTERRUPTION_S} s`,
    holds: median(seconds) <= MAX_INTERRUPTION_S,
  };
}

/** Moves the volume, and returns the longest time between two answers of its service. */
async function interruptionMs(cluster: Cluster): Promise<number> {
  const { coordinator, lab, nodes } = cluster;
  const from = (await inspect(cluster, "busy_data")).nodes.join();
  await lab.on(from, "cd /var/lib/docker/volumes/busy_data/_data; head -c 50MB /dev/urandom | split -b 1MB");
  const write = "(while :; do date > /data/log; sleep 0.1; done) >/dev/null 2>&1 &";
  await coordinator.must(["service", "exec", "busy_db", "--", "sh", "-c", write]);
  const openConnection = connect(PORT, lab.ip(from)).on("error", () => undefined);
  const move = (): Promise<string> =>
    coordinator.must(["volume", "move", "busy_data", nodes.find((node) => node !== from) ?? ""]);
  const gapMs = await longestGapMs(cluster, from, PORT, move).finally(() => openConnection.destroy());
  await coordinator.must(["volume", "prune", "--force", "--yes"]);
  return gapMs;
}

/** Returns the longest time between two answers at a node's port, during `work` and shortly after it. */
export async function longestGapMs(
  cluster: Cluster,
  node: string,
  port: number,
  work: () => Promise<unknown>,
): Promise<number> {
  const answersMs = [performance.now()];
  const probe = setInterval(() => {
    fetchPage(cluster, node, port).then(
      () => answersMs.push(performance.now()),
      () => undefined,
    );
  }, PROBE_INTERVAL_MS);
  try {
    await work();
    await sleep(2_000);
  } finally {
    clearInterval(probe);
  }
  answersMs.push(performance.now());
  return Math.max(...answersMs.map((atMs, index) => atMs - (answersMs[index - 1] ?? atMs)));
}

export async function measureRenewal(cluster: Cluster): Promise<Row> {
  const { lab } = cluster;
  const stack = new LabStack(cluster, "copied");
  const services = { db: { image: stack.image("v1"), volumes: ["data:/data"], stop_grace_period: "0s" } };
  await stack.mustDeploy(services, ["data"]);
  const from = (await inspect(cluster, "copied_data")).nodes.join();
  const file = "/var/lib/docker/volumes/copied_data/_data/large";
  await lab.on(from, `head -c ${FILE_MB}MB /dev/urandom > ${file}`);
  await stack.mustDeploy(services, { data: { "x-davit": { copies: 2, copy_every: "1m" } } });
  const copyTime = async (): Promise<string | undefined> => (await inspect(cluster, "copied_data")).copy?.at;
  await waitUntil("the copy is complete", 600_000, async () => (await copyTime()) !== undefined);
  const first = await copyTime();
  await lab.on(from, `dd if=/dev/urandom of=${file} bs=1MB count=${CHANGED_MB} seek=370 conv=notrunc`);
  const sentBefore = await sentMb(cluster, from);
  await sleep(60_000);
  await waitUntil("the copy is renewed", 600_000, async () => (await copyTime()) !== first);
  const renewalMb = (await sentMb(cluster, from)) - sentBefore;
  await stack.remove();
  return {
    what: `renewal of a second copy, ${CHANGED_MB} MB of one file of ${FILE_MB} MB changed`,
    davit: `${renewalMb.toFixed(1)} MB sent`,
    target: `≤ ${MAX_RENEWAL_MB} MB`,
    holds: renewalMb >= CHANGED_MB && renewalMb <= MAX_RENEWAL_MB,
  };
}
