// Measures twenty stacks with `x-davit.idle` on one host: the memory that they keep while they sleep, and their first
// answers with an empty disk cache. Each run wakes every stack five times. The machine gets swap for that time.

import { type Cluster, waitUntil } from "#test/lab/harness/cluster.ts";
import { addSwap, dropDiskCache, ownMemoryBytes } from "#test/lab/sleep/machine-memory.ts";
import { deployWordPress, notesSite, pushSiteImages, type Site } from "#test/lab/sleep/sites.ts";
import { median, percentile, type Row } from "../harness/statistics.ts";

const ROUNDS_PER_RUN = 5;
const MAX_DELAY_MS = 500;
const MAX_KEPT_FRACTION = 0.1;
const SLOW_START_MS = 20_000;
const SWAP_TIMEOUT_MS = 120_000;
const KINDS = [
  { what: "WordPress, nginx and MariaDB", count: 10, path: "/wp-login.php", deploy: deployWordPress },
  { what: "Node.js and PostgreSQL", count: 9, path: "/", deploy: deployNotes(0) },
  { what: "the same with a start of 20 s", count: 1, path: "/", deploy: deployNotes(SLOW_START_MS) },
] as const;

type Subject = {
  readonly kind: (typeof KINDS)[number];
  readonly site: Site;
  /** The first answer of the Node.js program names its connection to the database. */
  readonly page: string;
  readonly awakeMs: number;
  readonly awakeBytes: number;
  /** Infinity stands for a failure. */
  readonly wakesMs: number[];
};

export async function measureSleepingStacks(cluster: Cluster, runs: number): Promise<readonly Row[]> {
  await using cleanup = new AsyncDisposableStack();
  cleanup.use(await addSwap(cluster.lab));
  await pushSiteImages(cluster.lab);
  const subjects: Subject[] = [];
  for (const kind of KINDS)
    for (let number = 0; number < kind.count; number++)
      subjects.push(await measureAwake(kind, await kind.deploy(cluster, `site${subjects.length}`)));
  let keptBytes = 0;
  for (let round = 0; round < runs * ROUNDS_PER_RUN; round++) {
    keptBytes = Math.max(keptBytes, await untilAllInSwap(cluster, subjects));
    for (const subject of subjects) {
      await dropDiskCache();
      subject.wakesMs.push(await timeWake(subject));
    }
  }
  for (const { site } of subjects) await site.remove();
  return [memoryRow(subjects, keptBytes), ...KINDS.map((kind) => wakeRow(kind, subjects))];
}

function deployNotes(startMs: number): (cluster: Cluster, name: string) => Promise<Site> {
  return async (cluster, name) => {
    const site = notesSite(cluster, name, startMs);
    await site.apply();
    return site;
  };
}

async function measureAwake(kind: Subject["kind"], site: Site): Promise<Subject> {
  const page = await site.get(kind.path);
  const times: number[] = [];
  for (let request = 0; request < 5; request++) {
    const startedMs = performance.now();
    await site.get(kind.path);
    times.push(performance.now() - startedMs);
  }
  return { kind, site, page, awakeMs: median(times), awakeBytes: await ownMemoryBytes(site), wakesMs: [] };
}

/** Returns the memory that they keep. */
async function untilAllInSwap({ lab }: Cluster, subjects: readonly Subject[]): Promise<number> {
  for (const { site } of subjects) await site.untilAsleep();
  const hasWriter = "for look in 1 2 3 4 5; do pgrep -f '[d]avit-swap-out' && exit; sleep 0.1; done; true";
  await waitUntil(
    "the agent writes to swap no more",
    SWAP_TIMEOUT_MS,
    async () => (await lab.on("n1", hasWriter)) === "",
  );
  let keptBytes = 0;
  for (const { site } of subjects) keptBytes += await ownMemoryBytes(site);
  return keptBytes;
}

async function timeWake({ site, kind, page }: Subject): Promise<number> {
  const startedMs = performance.now();
  const answer = await site.get(kind.path).catch(String);
  return answer === page ? performance.now() - startedMs : Infinity;
}

function memoryRow(subjects: readonly Subject[], keptBytes: number): Row {
  const awakeBytes = subjects.reduce((sum, one) => sum + one.awakeBytes, 0);
  return {
    what: `own memory of ${subjects.length} sleeping stacks, at most`,
    davit: `${Math.round(keptBytes / 2 ** 20)} MiB (${((100 * keptBytes) / awakeBytes).toFixed(1)} %)`,
    floor: `${Math.round(awakeBytes / 2 ** 20)} MiB awake`,
    target: `≤ ${100 * MAX_KEPT_FRACTION} %`,
    holds: keptBytes <= awakeBytes * MAX_KEPT_FRACTION,
  };
}

function wakeRow(kind: Subject["kind"], all: readonly Subject[]): Row {
  const subjects = all.filter((one) => one.kind === kind);
  const delays = subjects.flatMap(({ wakesMs, awakeMs }) => wakesMs.map((ms) => ms - awakeMs));
  const failures = delays.filter((ms) => ms === Infinity).length;
  const [middle, high, highest] = [50, 95, 100].map((percent) => Math.round(percentile(delays, percent)));
  return {
    what: `first answer from swap, ${delays.length} wakes: ${kind.what}`,
    davit: `+ ${middle} ms (95 %: + ${high} ms, at most + ${highest} ms), ${failures} failed`,
    floor: `${Math.round(median(subjects.map(({ awakeMs }) => awakeMs)))} ms awake`,
    target: `95 % ≤ + ${MAX_DELAY_MS} ms, none fails`,
    holds: failures === 0 && percentile(delays, 95) <= MAX_DELAY_MS,
  };
}
