// How fast `davit volume move` and `davit volume backup` bring data to another node, beside `tar | ssh` between the same two hosts, in turns.
// The floor of a backup is restic alone, with a repository on its own disk.

import type { VolumeView } from "../src/contract/volumes.ts";
import type { Cluster } from "../test/lab/cluster.ts";
import type { Lab } from "../test/lab/lab.ts";
import { LabStack } from "../test/lab/stack.ts";
import { median, type Row } from "./statistics.ts";

const LARGE_MB = 968;
const SMALL_FILES = 2_000;
const SMALL_KB = 16;
const TOTAL_MB = LARGE_MB + (SMALL_FILES * SMALL_KB) / 1_000;
const CHANGED_MB = 10;
const MIN_RATIO = 0.7;
const MAX_SECOND_MB = 30;

const VOLUME = "moved_data";
const DATA = `/var/lib/docker/volumes/${VOLUME}/_data`;
/** On the same file system as volumes. */
const ELSEWHERE = "/var/lib/docker/elsewhere";
const FILL = `cd ${DATA}; head -c ${LARGE_MB}MB /dev/urandom | split -b 100MB - large
mkdir small; head -c ${SMALL_FILES * SMALL_KB}kB /dev/urandom | split -a 5 -b ${SMALL_KB}kB - small/file; sync -f .`;
const RESTIC = `RESTIC_PASSWORD=bench restic --quiet --no-cache --repo ${ELSEWHERE}`;

type Hosts = { readonly from: string; readonly to: string };
type Run = Readonly<Record<"byHandMs" | "moveMs" | "backupMs" | "resticMs" | "secondMb", number>>;

export async function measureVolumes(cluster: Cluster, runs: number): Promise<readonly Row[]> {
  const { coordinator, lab } = cluster;
  const stack = new LabStack(cluster, "moved");
  await stack.mustDeploy({ db: { image: stack.image("v1"), volumes: ["data:/data"] } }, ["data"]);
  // neither the stop and start of a service nor the installation of restic is part of the speed
  await coordinator.must(["service", "scale", "moved_db=0"]);
  for (const node of cluster.nodes) {
    await lab.on(node, "apt-get -qq update && apt-get -qq install --no-install-recommends restic");
    await lab.copy(lab.identityPath, node, "/root/key");
  }
  await lab.on((await hostsOf(cluster)).from, FILL);
  const all: Run[] = [];
  for (let run = 0; run < runs; run++) all.push(await measureOnce(cluster, run));
  return rowsOf(all);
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
  const clear = (node: string): Promise<string> => lab.on(node, `rm -rf ${ELSEWHERE}; sync -f /var/lib/docker`);
  const resticMs = await timeOf(() => lab.on(from, `${RESTIC} init && ${RESTIC} backup ${DATA}`));
  await clear(from);
  const backupMs = await timeOf(() => volume("backup", VOLUME, "--to", `${to}:${ELSEWHERE}/${run}`));
  await lab.on(from, `dd if=/dev/urandom of=${DATA}/largeac bs=1MB count=${CHANGED_MB} seek=37 conv=notrunc`);
  const sentBefore = await sentMb(lab, from);
  await volume("backup", VOLUME);
  const secondMb = (await sentMb(lab, from)) - sentBefore;
  await clear(to);
  const byHandMs = await timeOf(() => copyByHand(lab, { from, to }));
  await clear(to);
  const moveMs = await timeOf(() => volume("move", VOLUME, to));
  await volume("prune", "--yes");
  return { byHandMs, moveMs, backupMs, resticMs, secondMb };
}

async function timeOf(work: () => Promise<unknown>): Promise<number> {
  const startedMs = performance.now();
  await work();
  return performance.now() - startedMs;
}

async function sentMb(lab: Lab, node: string): Promise<number> {
  return Number(await lab.on(node, "cat /sys/class/net/host0/statistics/tx_bytes")) / 1e6;
}

function copyByHand(lab: Lab, { from, to }: Hosts): Promise<string> {
  const ssh = `ssh -i /root/key -o StrictHostKeyChecking=accept-new root@${lab.ip(to)}`;
  const unpack = `mkdir ${ELSEWHERE} && tar -x -C ${ELSEWHERE} && sync -f ${ELSEWHERE}`;
  return lab.on(from, `tar -c -C ${DATA} . | ${ssh} '${unpack}'`);
}

function rowsOf(all: readonly Run[]): readonly Row[] {
  const middle = (name: keyof Run): number => median(all.map((run) => run[name]));
  const speed = (name: keyof Run): string => {
    const speeds = all.map((run) => Math.round((TOTAL_MB / run[name]) * 1_000));
    return `${median(speeds)} MB/s [${Math.min(...speeds)} – ${Math.max(...speeds)}]`;
  };
  const row = (what: string, name: keyof Run, more = ""): Row => {
    const ratio = middle("byHandMs") / middle(name);
    return {
      what: `${what} of ${TOTAL_MB} MB`,
      davit: `${speed(name)} (× ${ratio.toFixed(2)})`,
      floor: `tar over ssh ${speed("byHandMs")}${more}`,
      target: `≥ ${MIN_RATIO} × tar over ssh`,
      holds: ratio >= MIN_RATIO,
    };
  };
  return [
    row("move", "moveMs"),
    row("first backup", "backupMs", `; restic alone ${speed("resticMs")}`),
    {
      what: `second backup, ${CHANGED_MB} MB changed`,
      davit: `${middle("secondMb").toFixed(1)} MB sent`,
      target: `≤ ${MAX_SECOND_MB} MB`,
      holds: middle("secondMb") <= MAX_SECOND_MB,
    },
  ];
}
