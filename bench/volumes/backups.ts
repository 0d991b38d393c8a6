// Measures what a crash-consistent backup costs: the pause of a busy database, the extra disk space beside many unchanged
// files, and the speed of a first backup beside restic by hand.

import { statfs } from "node:fs/promises";
import type { VolumeView } from "#contract/volumes/volumes.ts";
import { quoteArgv } from "#ssh/base/quote.ts";
import type { Cluster } from "#test/lab/harness/cluster.ts";
import {
  type Database,
  databaseService,
  POSTGRES,
  pushDatabaseImage,
  SQLITE,
} from "#test/lab/harness/databases/databases.ts";
import { LabStack } from "#test/lab/harness/stack.ts";
import { formatWithRange, median, type Row } from "../harness/statistics.ts";

const REPOSITORIES = "/var/lib/docker/repositories";
/** One unit of pgbench's scale has about 15.7 MB, without the write-ahead log. */
const POSTGRES_CASES = [
  { size: "200 MB", scale: 13, maxPauseMs: 1_000 },
  { size: "2 GB", scale: 128, maxPauseMs: 5_000 },
] as const;
const PGBENCH = ["pgbench", "--username=app", "app"] as const;
const FOLDERS_PER_GB = 10;
const MAX_FILES_PAUSE_MS = 2_000;
const MAX_EXTRA_MB = 100;
const MIN_SPEED_RATIO = 0.8;
const DISK_SAMPLE_MS = 50;

export async function measureBackups(cluster: Cluster, runs: number): Promise<readonly Row[]> {
  const { lab } = cluster;
  await pushDatabaseImage(lab);
  await lab.on("n1", "apt-get -qq update && apt-get -qq install --no-install-recommends restic");
  await lab.copy(lab.identityPath, "n1", "/root/key");
  const rows: Row[] = [];
  for (const { size, scale, maxPauseMs } of POSTGRES_CASES) {
    const db = await BenchDatabase.deploy(cluster, `pg${scale}`, POSTGRES);
    await db.exec([], [...PGBENCH, "--initialize", "--quiet", `--scale=${scale}`]);
    await db.exec(["--detach"], [...PGBENCH, "--no-vacuum", "--client=4", "--rate=200", "--time=3600"]);
    await db.repeat("CHECKPOINT;", 3);
    rows.push(await measurePauses(db, runs, `pause of a busy PostgreSQL with ${size}`, maxPauseMs));
    await db.remove();
  }
  return [...rows, ...(await measureRestingFiles(await BenchDatabase.deploy(cluster, "files", SQLITE), runs))];
}

/** If a backup pauses more than once, its longest pause counts. */
async function measurePauses(db: BenchDatabase, runs: number, what: string, maxMs: number): Promise<Row> {
  const pausesMs: number[] = [];
  for (let run = 0; run < runs; run++) pausesMs.push((await db.backUp()) ?? Number.NaN);
  return { what, davit: formatWithRange(pausesMs), target: `≤ ${maxMs / 1_000} s`, holds: median(pausesMs) <= maxMs };
}

async function measureRestingFiles(db: BenchDatabase, runs: number): Promise<readonly Row[]> {
  const { lab } = db.cluster;
  const addFolders = async (first: number, count: number): Promise<void> => {
    for (let name = first; name < first + count; name++)
      await lab.on("n1", `cd ${db.path}; mkdir ${name}; head -c 100MB /dev/urandom | split -a 3 -b 100kB - ${name}/`);
  };
  await addFolders(0, FOLDERS_PER_GB);
  const speed = await measureFirstBackups(db, runs);
  await addFolders(FOLDERS_PER_GB, 4 * FOLDERS_PER_GB);
  await db.backUp();
  await db.exec([], [...SQLITE.client, SQLITE.create]);
  await db.repeat("UPDATE accounts SET balance = balance + 1 WHERE id % 500 = 0;", 0.02);
  await lab.on("n1", `sync -f ${db.path}`);
  const what = "5 GB in 50,000 unchanged files, and a busy SQLite file of 20 MB: pause";
  const [pause, extraMb] = await withPeakDiskMb(lab.pathOf("n1", db.path), () =>
    measurePauses(db, runs, what, MAX_FILES_PAUSE_MS),
  );
  const disk = { davit: `${extraMb.toFixed(0)} MB`, target: `≤ ${MAX_EXTRA_MB} MB`, holds: extraMb <= MAX_EXTRA_MB };
  return [pause, { what: "the same: extra disk space", ...disk }, speed];
}

/** The lab's hosts share one disk, so the growth of the repository counts too. */
async function withPeakDiskMb<Result>(path: string, work: () => Promise<Result>): Promise<readonly [Result, number]> {
  const freeMb = (): Promise<number> => statfs(path).then(({ bavail, bsize }) => (bavail * bsize) / 1e6);
  const beforeMb = await freeMb();
  const samples: Promise<number>[] = [];
  const sampler = setInterval(() => samples.push(freeMb()), DISK_SAMPLE_MS);
  const result = await work().finally(() => clearInterval(sampler));
  return [result, beforeMb - Math.min(...(await Promise.all(samples)))];
}

async function measureFirstBackups(db: BenchDatabase, runs: number): Promise<Row> {
  const { lab } = db.cluster;
  const ssh = `ssh -i /root/key -o StrictHostKeyChecking=accept-new root@${lab.ip("n2")} -s sftp`;
  const restic = `RESTIC_PASSWORD=bench restic --quiet -o sftp.command='${ssh}' --repo sftp:n2:${REPOSITORIES}/by-hand`;
  const measureSpeed = async (work: () => Promise<unknown>): Promise<number> => {
    await lab.on("n2", `rm -rf ${REPOSITORIES}; sync -f /var/lib/docker`);
    const startedMs = performance.now();
    await work();
    return 1e6 / (performance.now() - startedMs);
  };
  const [byHand, byDavit]: [number[], number[]] = [[], []];
  for (let run = 0; run < runs; run++) {
    byHand.push(await measureSpeed(() => lab.on("n1", `${restic} init && ${restic} backup ${db.path}`)));
    byDavit.push(await measureSpeed(() => db.backUp(`first-${run}`)));
  }
  const ratio = median(byDavit) / median(byHand);
  return {
    what: "first backup of 1 GB in 10,000 unchanged files",
    davit: `${median(byDavit).toFixed(0)} MB/s (× ${ratio.toFixed(2)})`,
    floor: `restic by hand ${median(byHand).toFixed(0)} MB/s`,
    target: `≥ ${MIN_SPEED_RATIO} × restic`,
    holds: ratio >= MIN_SPEED_RATIO,
  };
}

/** A database on n1, whose backups go to n2. */
class BenchDatabase {
  readonly cluster: Cluster;
  readonly path: string;
  readonly #volume: string;
  readonly #stack: LabStack;
  readonly #database: Database;
  #repository: string;

  static async deploy(cluster: Cluster, name: string, database: Database): Promise<BenchDatabase> {
    const stack = new LabStack(cluster, name);
    await stack.mustDeploy({ db: databaseService(cluster.lab, database, "n1") }, [database.name]);
    return new BenchDatabase(stack, database);
  }

  constructor(stack: LabStack, database: Database) {
    this.cluster = stack.cluster;
    this.#stack = stack;
    this.#database = database;
    this.#volume = `${stack.name}_${database.name}`;
    this.#repository = stack.name;
    this.path = `/var/lib/docker/volumes/${this.#volume}/_data`;
  }

  async exec(flags: readonly string[], argv: readonly string[]): Promise<void> {
    const [id = ""] = (await this.#stack.containers("db")).get("n1") ?? [];
    await this.cluster.lab.on("n1", quoteArgv(["docker", "exec", ...flags, id, ...argv]));
  }

  repeat(statement: string, intervalS: number): Promise<void> {
    const script = `while sleep ${intervalS}; do echo "$0"; done | "$@"`;
    return this.exec(["--detach"], ["sh", "-c", script, statement, ...this.#database.client]);
  }

  /** Returns the longest pause. Throws unless the backup shows one moment. */
  async backUp(repository = this.#repository): Promise<number | undefined> {
    const { coordinator } = this.cluster;
    this.#repository = repository;
    const argv = ["volume", "backup", this.#volume, "--to", `n2:${REPOSITORIES}/${repository}`];
    const said = await coordinator.must(argv, { timeoutMs: 900_000 });
    console.log(`bench: ${said}`);
    const { backup } = await coordinator.get<VolumeView>(`/v1/volumes/${this.#volume}`);
    if (backup?.consistency !== "moment") throw new Error(said);
    return backup.pauseMs;
  }

  remove(): Promise<void> {
    return this.#stack.remove();
  }
}
