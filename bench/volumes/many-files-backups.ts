// Measures the work that grows with the number of files or stacks, and not with their size: a move of many tiny files,
// the backup of them before an update, and an unchanged backup of many small stacks.

import type { VolumeView } from "#contract/volumes/volumes.ts";
import type { Cluster } from "#test/lab/harness/cluster.ts";
import type { Lab } from "#test/lab/harness/lab.ts";
import { LabStack, type ServiceText } from "#test/lab/harness/stack.ts";
import { startClusterWithServer, turnOnBackups } from "#test/lab/undo/backed-up-cluster.ts";
import { formatWithRange, median, type Row } from "../harness/statistics.ts";
import { resticByHand } from "./undo.ts";
import { longestGapMs } from "./volume-copies.ts";
import { copyWithTar, measureMs, SCRATCH_DIR } from "./volumes.ts";

const [FOLDERS, FILES_PER_FOLDER] = [400, 500];
const FILES = `${(FOLDERS * FILES_PER_FOLDER).toLocaleString("en")} files`;
const [FEW_STACKS, MANY_STACKS] = [3, 15];
const MAX_OVER_RESTART_MS = 3_000;
const PORT = 8_091;
const WRITE_ONE_FILE = ["sh", "-c", "hostname > /data/name; exec sleep 86400"];
const LONG = { timeoutMs: 900_000 };

const VOLUME = "files_data";
const DATA = `/var/lib/docker/volumes/${VOLUME}/_data`;
const FILL_SCRIPT = `cd ${DATA}; for folder in $(seq ${FOLDERS}); do
mkdir $folder; seq -f "$folder %g" ${FILES_PER_FOLDER} | split -a 3 -l 1 - $folder/; done; sync -f .`;

export async function measureManyFileBackups(lab: Lab, runs: number): Promise<readonly Row[]> {
  const cluster = await startClusterWithServer(lab);
  try {
    for (const node of cluster.nodes) await lab.copy(lab.identityPath, node, "/root/key");
    // This comes first, because each restic loads the index of all files in the repository.
    const stacks = await measureStacks(cluster, runs);
    const stack = new LabStack(cluster, "files");
    await stack.mustDeploy(servicesOf(stack, "v1"), ["data"]);
    await lab.on(await holderOf(cluster), FILL_SCRIPT);
    const moves = await measureMoves(cluster, runs);
    await cluster.coordinator.must(["backup"], LONG);
    return [...moves, await measureUpdates(stack, runs), stacks];
  } finally {
    await cluster.down();
  }
}

/** The test server ignores SIGTERM. */
function servicesOf(stack: LabStack, tag: string): Readonly<Record<string, ServiceText>> {
  return {
    web: { image: stack.image(tag), volumes: ["data:/data"], ports: [`${PORT}:8080`], stop_grace_period: "0s" },
  };
}

async function holderOf({ coordinator }: Cluster): Promise<string> {
  return (await coordinator.json<VolumeView>(["volume", "inspect", VOLUME])).nodes.join();
}

async function measureMoves(cluster: Cluster, runs: number): Promise<readonly Row[]> {
  const { coordinator, lab, nodes } = cluster;
  const [tar, move, restart, outage]: [number[], number[], number[], number[]] = [[], [], [], []];
  for (let run = 0; run < runs; run++) {
    const from = await holderOf(cluster);
    const to = nodes.find((node) => node !== from) ?? "";
    const gapOf = (work: () => Promise<unknown>): Promise<number> => longestGapMs(cluster, from, PORT, work);
    restart.push(await gapOf(() => coordinator.must(["service", "restart", "files_web"])));
    tar.push(await measureMs(() => copyWithTar(lab, { from, to }, DATA)));
    const timeMove = (): Promise<number> => measureMs(() => coordinator.must(["volume", "move", VOLUME, to], LONG));
    outage.push(await gapOf(async () => move.push(await timeMove())));
    await coordinator.must(["volume", "prune", "--force", "--yes"], LONG);
    // ext4 is slow to create files just after many were deleted, so tar and the move both come after a deletion.
    await lab.on(to, `rm -rf ${SCRATCH_DIR}; sync -f /var/lib/docker`);
  }
  return [
    ratioRow(`move of ${FILES}`, move, [tar, "for tar over ssh"], 3),
    {
      what: "longest time without an answer in that move",
      davit: formatWithRange(outage),
      floor: `${formatWithRange(restart)} in a restart`,
      target: `≤ ${MAX_OVER_RESTART_MS / 1_000} s more`,
      holds: median(outage) <= median(restart) + MAX_OVER_RESTART_MS,
    },
  ];
}

async function measureUpdates(stack: LabStack, runs: number): Promise<Row> {
  const { lab } = stack.cluster;
  const node = await holderOf(stack.cluster);
  const update = (tag: string, flags: readonly string[]): Promise<number> =>
    measureMs(async () => {
      const result = await stack.deploy(servicesOf(stack, tag), ["--no-wait-monitor", ...flags], ["data"]);
      const said = result.stdout + result.stderr;
      if (result.exitCode !== 0 || said.includes("backing up") !== (flags.length === 0)) throw new Error(said);
    });
  await resticByHand(lab, "init", node);
  await resticByHand(lab, `backup ${DATA}`, node);
  await update("v2", ["--no-backup"]);
  const [added, byHand]: [number[], number[]] = [[], []];
  for (let run = 0; run < runs; run++) {
    const plainMs = await update("v1", ["--no-backup"]);
    byHand.push(await measureMs(() => resticByHand(lab, `backup ${DATA}`, node)));
    added.push((await update("v2", [])) - plainMs);
  }
  return ratioRow(`backup before an update, ${FILES} unchanged`, added, [byHand, "for restic by hand"], 1.2);
}

async function measureStacks(cluster: Cluster, runs: number): Promise<Row> {
  const backUp = (): Promise<string> => cluster.coordinator.must(["backup"], LONG);
  const deploy = async (at: number): Promise<void> => {
    const stack = new LabStack(cluster, `small${at}`);
    const web = { image: stack.image("v1"), entrypoint: WRITE_ONE_FILE, volumes: ["data:/data"] };
    const { exitCode, stderr } = await stack.deploy({ web }, ["--no-wait-monitor"], ["data"]);
    if (exitCode !== 0) throw new Error(stderr);
  };
  const measure = async (first: number, count: number): Promise<readonly number[]> => {
    for (let at = first; at < count; at += FEW_STACKS)
      await Promise.all(Array.from({ length: FEW_STACKS }, (_, offset) => deploy(at + offset)));
    await (first === 0 ? turnOnBackups(cluster) : backUp());
    const times: number[] = [];
    for (let run = 0; run < runs; run++) times.push(await measureMs(backUp));
    return times;
  };
  const few = await measure(0, FEW_STACKS);
  const many = await measure(FEW_STACKS, MANY_STACKS);
  return ratioRow(`unchanged backup of ${MANY_STACKS} small stacks`, many, [few, `for ${FEW_STACKS}`], 2);
}

function ratioRow(
  what: string,
  times: readonly number[],
  [baseline, words]: readonly [readonly number[], string],
  maxRatio: number,
): Row {
  const ratio = median(times) / median(baseline);
  return {
    what,
    davit: `${formatWithRange(times)} (× ${ratio.toFixed(2)})`,
    floor: `${formatWithRange(baseline)} ${words}`,
    target: `≤ ${maxRatio} ×`,
    holds: ratio <= maxRatio,
  };
}
