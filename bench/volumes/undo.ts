// Measures what the backup before an update costs, and how long an undo or a restore interrupts a site with 200 MB of data.

import type { Lab } from "#test/lab/harness/lab.ts";
import { notes, type Version } from "#test/lab/undo/applications.ts";
import { repositoryIn, startClusterWithServer, turnOnBackups } from "#test/lab/undo/backed-up-cluster.ts";
import { Deployment, UNDO } from "#test/lab/undo/deployment.ts";
import { formatWithRange, median, type Row, seconds } from "../harness/statistics.ts";

const DATA = "/var/lib/docker/volumes/notes_data/_data";
const BY_HAND = "/var/lib/docker/by-hand";
const MAX_OVER_RESTIC_MS = 3_000;
const MAX_OVER_RESTART_MS = 5_000;
/** Two equal deployments differ by this much. */
const NOISE_MS = 300;

/** A command under writes. */
type Timing = { readonly tookMs: number; readonly gapMs: number; readonly failures: number; readonly writes: number };
type Run = Readonly<Record<"plain" | "backedUp" | "byHand" | "restart" | "undo" | "restore" | "restoreByHand", Timing>>;

export async function measureUndo(lab: Lab, runs: number): Promise<readonly Row[]> {
  const cluster = await startClusterWithServer(lab, 1);
  try {
    const site = await Deployment.start(cluster, "notes", notes());
    await writeFiles(lab, "200MB");
    const withoutSetting = await measureWithoutSetting(site, runs);
    await turnOnBackups(cluster);
    await lab.copy(lab.identityPath, "n1", "/root/key");
    await resticByHand(lab, "init");
    const measured: Run[] = [];
    for (let run = 0; run < runs; run++) measured.push(await measureRun(site));
    return [...backupRows(measured), undoRow(measured), ...restoreRows(measured), withoutSetting];
  } finally {
    await cluster.down();
  }
}

async function measureWithoutSetting(site: Deployment, runs: number): Promise<Row> {
  const [usual, skipped]: [number[], number[]] = [[], []];
  await deploy(site, 2);
  for (let run = 0; run < runs; run++) {
    usual.push((await deploy(site, 1)).tookMs);
    skipped.push((await deploy(site, 2, "--no-backup")).tookMs);
  }
  await deploy(site, 1);
  return {
    what: "deployment in a cluster without backups",
    davit: formatWithRange(usual),
    floor: `${formatWithRange(skipped)} with --no-backup`,
    target: `≤ ${NOISE_MS / 1_000} s more`,
    holds: median(usual) <= median(skipped) + NOISE_MS,
  };
}

async function measureRun(site: Deployment): Promise<Run> {
  const { lab } = site.cluster;
  const restart = await underWrites(site, () => site.must("davit restart"));
  const plain = await deploy(site, 2, "--no-backup");
  await deploy(site, 1, "--no-backup");
  // Both repositories have last night's backup.
  await site.must("davit backup");
  await resticByHand(lab, `backup ${DATA}`);
  await writeFiles(lab, "10MB");
  const byHand = await underWrites(site, () => resticByHand(lab, `backup ${DATA}`));
  site.application.writeProject(site, 2);
  const backedUp = await underWrites(site, async () => {
    const output = await site.must("davit deploy --no-wait-monitor");
    if (!output.includes("backing up")) throw new Error(output);
  });
  const undo = await underWrites(site, () => site.must(UNDO));
  const restoreByHand = await underWrites(site, () =>
    resticByHand(lab, `restore latest --target ${BY_HAND} && sync -f ${BY_HAND}`),
  );
  await lab.on("n1", `rm -rf ${BY_HAND}`);
  const restore = await underWrites(site, () => site.must("davit stack restore notes --yes"));
  return { restart, plain, byHand, backedUp, undo, restore, restoreByHand };
}

function backupRows(runs: readonly Run[]): readonly Row[] {
  const times = (key: keyof Run): readonly number[] => runs.map((run) => run[key].tookMs);
  const sum = (key: keyof Timing): number => runs.reduce((total, { backedUp }) => total + backedUp[key], 0);
  const addedMs = median(times("backedUp")) - median(times("plain"));
  return [
    {
      what: "time that the backup adds to a deployment",
      davit: `${seconds(addedMs)}, of ${formatWithRange(times("backedUp"))}`,
      floor: `${formatWithRange(times("byHand"))} for restic by hand`,
      target: `≤ ${MAX_OVER_RESTIC_MS / 1_000} s more`,
      holds: addedMs <= median(times("byHand")) + MAX_OVER_RESTIC_MS,
    },
    {
      what: "failed requests in these deployments",
      davit: `${sum("failures")} of ${sum("failures") + sum("writes")}`,
      target: "0",
      holds: sum("failures") === 0,
    },
  ];
}

function undoRow(runs: readonly Run[]): Row {
  const gaps = (key: keyof Run): readonly number[] => runs.map((run) => run[key].gapMs);
  return {
    what: "longest time without an answer in an undo",
    davit: `${formatWithRange(gaps("undo"))}; the command takes ${seconds(median(runs.map(({ undo }) => undo.tookMs)))}`,
    floor: `${formatWithRange(gaps("restart"))} in davit restart`,
    target: `≤ ${MAX_OVER_RESTART_MS / 1_000} s more`,
    holds: median(gaps("undo")) <= median(gaps("restart")) + MAX_OVER_RESTART_MS,
  };
}

function restoreRows(runs: readonly Run[]): readonly Row[] {
  const [gaps, restartGaps] = [runs.map(({ restore }) => restore.gapMs), runs.map(({ restart }) => restart.gapMs)];
  const times = runs.map(({ restore }) => restore.tookMs);
  const byHand = runs.map(({ restoreByHand, restart }) => restoreByHand.tookMs + restart.tookMs);
  return [
    {
      what: "longest time without an answer in davit stack restore",
      davit: formatWithRange(gaps),
      floor: `${formatWithRange(restartGaps)} in davit restart`,
      target: `≤ ${MAX_OVER_RESTART_MS / 1_000} s more`,
      holds: median(gaps) <= median(restartGaps) + MAX_OVER_RESTART_MS,
    },
    {
      what: "time of that command",
      davit: formatWithRange(times),
      floor: `${formatWithRange(byHand)} for restic by hand, and a restart`,
      target: `≤ ${MAX_OVER_RESTIC_MS / 1_000} s more`,
      holds: median(times) <= median(byHand) + MAX_OVER_RESTIC_MS,
    },
  ];
}

function deploy(site: Deployment, version: Version, flags = ""): Promise<Timing> {
  site.application.writeProject(site, version);
  return underWrites(site, () => site.must(`davit deploy --no-wait-monitor ${flags}`));
}

async function underWrites(site: Deployment, work: () => Promise<unknown>): Promise<Timing> {
  let tookMs = 0;
  const { longestGapMs, failures, acknowledged } = await site.writeDuring(async () => {
    const startedMs = performance.now();
    await work();
    tookMs = performance.now() - startedMs;
  });
  for (const failure of new Set(failures)) console.log(`bench: a request failed: ${failure}`);
  return { tookMs, gapMs: longestGapMs, failures: failures.length, writes: acknowledged.length };
}

/** A smaller size replaces the first files. */
function writeFiles(lab: Lab, size: string): Promise<string> {
  return lab.on("n1", `cd ${DATA} && head -c ${size} /dev/urandom | split -a 3 -b 100kB && sync -f .`);
}

export function resticByHand(lab: Lab, words: string, node = "n1"): Promise<string> {
  const ssh = `ssh -i /root/key -o StrictHostKeyChecking=accept-new root@${lab.ip("nas")} -s sftp`;
  const restic = `restic --quiet -o sftp.command='${ssh}' --repo ${repositoryIn(lab)}-by-hand`;
  return lab.on(node, `RESTIC_PASSWORD=bench ${restic} ${words}`);
}
