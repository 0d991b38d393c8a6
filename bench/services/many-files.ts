// Measures everyday commands beside a volume with 200,000 tiny files, and with folders of many files. Each is compared
// with the same command without these files, or with Docker's own.

import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { type Cluster, waitUntil } from "#test/lab/harness/cluster.ts";
import { ProjectFolder } from "#test/lab/harness/project-folder.ts";
import { formatWithRange, median, type Row, seconds } from "../harness/statistics.ts";

const FILES = { volume: 200_000, mounted: 15_000, copied: 10_000, perFolder: 500 } as const;
const QUICK_SAMPLES = 5;
const MAX_RESTART_MS = 5_000;
const MAX_EDIT_EXTRA_MS = 2_000;
const WAIT_MS = 300_000;

type Pair = { readonly ours: number[]; readonly floor: number[] };

const newPair = (): Pair => ({ ours: [], floor: [] });

export async function measureManyFiles(cluster: Cluster, runs: number): Promise<readonly Row[]> {
  const other = await deploy(cluster, "other", "data:/data");
  return [
    ...(await measureLargeVolume(cluster, other, runs)),
    await measureCopy(other, runs),
    await measureEdit(cluster, "./site:/site:ro", "read-only", runs),
    await measureEdit(cluster, "./site:/site", "writable", runs),
  ];
}

async function deploy(cluster: Cluster, name: string, mount: string): Promise<ProjectFolder> {
  const project = new ProjectFolder(cluster, name);
  const web = {
    image: project.image("v1"),
    init: true,
    expose: [8080],
    environment: { A: "${A:-0}" },
    volumes: [mount],
  };
  project.write("compose.yaml", { services: { web }, ...(mount.startsWith("data") && { volumes: { data: {} } }) });
  await project.must("davit deploy --yes");
  return project;
}

function writeFiles(root: string, count: number): void {
  for (let number = 0; number < count; number++) {
    const folder = join(root, `d${Math.floor(number / FILES.perFolder)}`);
    if (number % FILES.perFolder === 0) mkdirSync(folder, { recursive: true });
    writeFileSync(join(folder, `f${number}.txt`), `file ${number}\n`);
  }
}

async function time(action: () => Promise<unknown>): Promise<number> {
  const startedMs = performance.now();
  await action();
  return performance.now() - startedMs;
}

async function measureLargeVolume(cluster: Cluster, other: ProjectFolder, runs: number): Promise<readonly Row[]> {
  const { lab } = cluster;
  const [list, update, restartsMs] = [newPair(), newPair(), new Array<number>()];
  const timeUpdate = (value: string): Promise<number> =>
    time(() => other.must(`A=${value} davit deploy --no-wait-monitor`));
  const isDeleting = async (): Promise<boolean> =>
    (await lab.on("n1", "ls -d /var/lib/docker/volumes/big_data/davit-deleted.* 2>/dev/null; true")) !== "";
  const startedAt = (): Promise<string> =>
    lab.on("n1", "docker inspect -f '{{.State.StartedAt}}' $(docker ps -q -f name=other_web) 2>/dev/null; true");
  const restart = async (): Promise<void> => {
    const before = await startedAt();
    await lab.on("n1", "docker kill $(docker ps -q -f name=other_web)");
    await waitUntil("it runs again", WAIT_MS, async () => !["", before].includes(await startedAt()));
  };
  const duringDeletion = async (action: () => Promise<unknown>): Promise<void> => {
    const deleted = new ProjectFolder(cluster, "big").must("davit down --volumes --yes");
    await waitUntil("the deletion has begun", WAIT_MS, isDeleting);
    await action();
    await deleted;
    await waitUntil("the deletion has ended", WAIT_MS, async () => !(await isDeleting()));
  };
  const fill = async (): Promise<void> => {
    await deploy(cluster, "big", "data:/data");
    writeFiles(lab.pathOf("n1", "/var/lib/docker/volumes/big_data/_data"), FILES.volume);
    await lab.on("n1", "sync");
  };
  for (let run = 0; run < runs; run++) {
    await fill();
    await other.must("davit volume ls --json && davit volume ls");
    for (let sample = 0; sample < QUICK_SAMPLES; sample++) {
      list.floor.push(await time(() => other.must("davit ps")));
      list.ours.push(await time(() => other.must("davit volume ls")));
    }
    await other.must("davit volume ls --json");
    update.floor.push(await timeUpdate(`usual${run}`));
    await duringDeletion(async () => update.ours.push(await timeUpdate(`during${run}`)));
  }
  await fill();
  await duringDeletion(async () => restartsMs.push(await time(restart)));
  return [
    ratioRow("another stack's update, while a volume with 200,000 files is deleted", update, "usually", 1.5),
    {
      what: "restart of a container that is killed meanwhile",
      davit: seconds(median(restartsMs)),
      target: `≤ ${MAX_RESTART_MS / 1_000} s`,
      holds: median(restartsMs) <= MAX_RESTART_MS,
    },
    ratioRow("`volume ls` with that volume", list, "`ps`", 1.5),
  ];
}

async function measureCopy(project: ProjectFolder, runs: number): Promise<Row> {
  const { lab } = project.cluster;
  const copy = newPair();
  writeFiles(join(project.path, "files"), FILES.copied);
  writeFiles(lab.pathOf("n1", "/root/files"), FILES.copied);
  const container = await lab.on("n1", "docker ps -q -f name=other_web");
  for (let run = 0; run < runs; run++) {
    await lab.on("n1", `docker exec ${container} mkdir /data/ours${run} /data/floor${run}; sync`);
    copy.ours.push(await time(() => project.must(`davit cp files web:/data/ours${run}`)));
    await lab.on("n1", "sync");
    copy.floor.push(await time(() => lab.on("n1", `docker cp /root/files ${container}:/data/floor${run}`)));
  }
  return ratioRow("`cp` of 10,000 files into a container", copy, "`docker cp` on the host", 1.3);
}

async function measureEdit(cluster: Cluster, mount: string, kind: string, runs: number): Promise<Row> {
  writeFiles(join(new ProjectFolder(cluster, kind).path, "site"), FILES.mounted);
  const project = await deploy(cluster, kind, mount);
  const { ours, floor } = newPair();
  for (let run = 0; run < runs; run++) {
    floor.push(await time(() => project.must("davit restart")));
    project.write("site/d7/f3500.txt", `edit ${run}\n`);
    ours.push(await time(() => project.must("davit deploy --yes --no-wait-monitor")));
    const text = await project.must("davit exec -T web cat /site/d7/f3500.txt");
    if (text !== `edit ${run}`) throw new Error(`the container has "${text}" instead of the edit`);
  }
  return {
    what: `deployment of one edited file in a ${kind} folder of 15,000`,
    davit: formatWithRange(ours),
    floor: `its restart ${formatWithRange(floor)}`,
    target: `≤ its restart + ${MAX_EDIT_EXTRA_MS / 1_000} s`,
    holds: median(ours) <= median(floor) + MAX_EDIT_EXTRA_MS,
  };
}

function ratioRow(what: string, { ours, floor }: Pair, floorName: string, maxRatio: number): Row {
  const ratio = median(ours) / median(floor);
  return {
    what,
    davit: `${formatWithRange(ours)}, ${ratio.toFixed(2)} ×`,
    floor: `${floorName} ${formatWithRange(floor)}`,
    target: `≤ ${maxRatio} ×`,
    holds: ratio <= maxRatio,
  };
}
