// Measures how fast `davit volume move` transfers data to another node, compared with `tar | ssh` between the same two
// hosts, and how much a second backup sends.

import type { VolumeView } from "#contract/volumes/volumes.ts";
import type { Cluster } from "#test/lab/harness/cluster.ts";
import type { Lab } from "#test/lab/harness/lab.ts";
import { LabStack } from "#test/lab/harness/stack.ts";
import { median, type Row } from "../harness/statistics.ts";
import { measureInterruption, measureRenewal, sentMb } from "./volume-copies.ts";

const LARGE_MB = 968;
const SMALL_FILES = 2_000;
const SMALL_KB = 16;
const TOTAL_MB = LARGE_MB + (SMALL_FILES * SMALL_KB) / 1_000;
const CHANGED_MB = 10;
const MIN_RATIO = 0.7;
const MAX_SECOND_BACKUP_MB = 30;

const VOLUME = "moved_data";
const DATA = `/var/lib/docker/volumes/${VOLUME}/_data`;
/** A scratch directory on the same file system as the volumes. */
export const SCRATCH_DIR = "/var/lib/docker/elsewhere";
const FILL_SCRIPT = `cd ${DATA}; head -c ${LARGE_MB}MB /dev/urandom | split -b 100MB - large
mkdir small; head -c ${SMALL_FILES * SMALL_KB}kB /dev/urandom | split -a 5 -b ${SMALL_KB}kB - small/file; sync -f .`;

type Hosts = { readonly from: string; readonly to: string };
type Run = Readonly<Record<"byHandMs" | "moveMs" | "secondMb", number>>;

export async function measureVolumes(cluster: Cluster, runs: number): Promise<readonly Row[]> {
  const { coordinator, lab } = cluster;
  const stack = new LabStack(cluster, "moved");
  await stack.mustDeploy({ db: { image: stack.image("v1"), volumes: ["data:/data"] } }, ["data"]);
  // Stop the service and install restic first, so that neither is part of the measurement.
  await coordinator.must(["service", "scale", "moved_db=0"]);
  for (const node of cluster.nodes) {
    await lab.on(node, "apt-get -qq update && apt-get -qq install --no-install-recommends restic");
    await lab.copy(lab.identityPath, node, "/root/key");
  }
  await lab.on((await hostsOf(cluster)).from, FILL_SCRIPT);
  const all: Run[] = [];
  for (let run = 0; run < runs; run++) all.push(await measureOnce(cluster, run));
  return [...rowsOf(all), await measureInterruption(cluster, runs), await measureRenewal(cluster)];
}

async function hostsOf({ coordinator, nodes }: Cluster): Promise<Hosts> {
  const from = (await coordinator.json<VolumeView>(["volume", "inspect", VOLUME])).nodes.join();
  return { from, to: nodes.find((node) => node !== from) ?? "" };
}

async function measureOnce(cluster: Cluster, run: number): Promise<Run> {
  const { coordinator, lab } = cluster;
  const { from, to } = await hostsOf(cluster);
  const volume = (...words: readonly string[]): Promise<string> =>
    coordinator.must(["volume", ...words], { timeoutMs: 600_000 });
  const clear = (node: string): Promise<string> => lab.on(node, `rm -rf ${SCRATCH_DIR}; sync -f /var/lib/docker`);
  await volume("backup", VOLUME, "--to", `${to}:${SCRATCH_DIR}/${run}`);
  await lab.on(from, `dd if=/dev/urandom of=${DATA}/largeac bs=1MB count=${CHANGED_MB} seek=37 conv=notrunc`);
  const sentBefore = await sentMb(cluster, from);
  await volume("backup", VOLUME);
  const secondMb = (await sentMb(cluster, from)) - sentBefore;
  await clear(to);
  const byHandMs = await measureMs(() => copyWithTar(lab, { from, to }));
  await clear(to);
  const moveMs = await measureMs(() => volume("move", VOLUME, to));
  await volume("prune", "--force", "--yes");
  return { byHandMs, moveMs, secondMb };
}

export async function measureMs(work: () => Promise<unknown>): Promise<number> {
  const startedMs = performance.now();
  await work();
  return performance.now() - startedMs;
}

export function copyWithTar(lab: Lab, { from, to }: Hosts, folder = DATA): Promise<string> {
  const ssh = `ssh -i /root/key -o StrictHostKeyChecking=accept-new root@${lab.ip(to)}`;
  const unpack = `mkdir ${SCRATCH_DIR} && tar -x -C ${SCRATCH_DIR} && sync -f ${SCRATCH_DIR}`;
  return lab.on(from, `tar -c -C ${folder} . | ${ssh} '${unpack}'`);
}

function rowsOf(all: readonly Run[]): readonly Row[] {
  const medianOf = (name: keyof Run): number => median(all.map((run) => run[name]));
  const speed = (name: keyof Run): string => {
    const speeds = all.map((run) => Math.round((TOTAL_MB / run[name]) * 1_000));
    return `${median(speeds)} MB/s [${Math.min(...speeds)} – ${Math.max(...speeds)}]`;
  };
  const ratio = medianOf("byHandMs") / medianOf("moveMs");
  return [
    {
      what: `move of ${TOTAL_MB} MB`,
      davit: `${speed("moveMs")} (× ${ratio.toFixed(2)})`,
      floor: `tar over ssh ${speed("byHandMs")}`,
      target: `≥ ${MIN_RATIO} × tar over ssh`,
      holds: ratio >= MIN_RATIO,
    },
    {
      what: `second backup, ${CHANGED_MB} MB changed`,
      davit: `${medianOf("secondMb").toFixed(1)} MB sent`,
      target: `≤ ${MAX_SECOND_BACKUP_MB} MB`,
      holds: medianOf("secondMb") <= MAX_SECOND_BACKUP_MB,
    },
  ];
}
