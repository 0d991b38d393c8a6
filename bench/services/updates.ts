// Measures how long visitors wait while a SQLite server is updated, rolled back and moved. The baseline is the time in
// which the engine alone stops the same program and starts it again, until it answers.

import type { Cluster } from "#test/lab/harness/cluster.ts";
import { pushNotes, Site } from "#test/lab/harness/updates/site.ts";
import { formatWithRange, median, type Row } from "../harness/statistics.ts";

const MAX_OVERHEAD_MS = 2_000;
const PORT = 8_080;

export async function measureUpdates(cluster: Cluster, runs: number): Promise<readonly Row[]> {
  const image = await pushNotes(cluster.lab);
  const site = new Site(cluster, "notes", true);
  await site.use("v0").must("davit deploy");
  const floors = await timeRestarts(cluster, `${image}:v0`, runs);
  const measure = async (what: string, work: (run: number) => Promise<unknown>, maxMs = Infinity): Promise<Row> => {
    const results = [];
    for (let run = 1; run <= runs; run++) results.push(await site.visitDuring(() => work(run)));
    const waits = results.map(({ longestMs }) => longestMs);
    const failedCount = results.flatMap(({ failures }) => failures).length;
    return {
      what: `longest wait at ${what}`,
      davit: `${formatWithRange(waits)}, ${failedCount} failed`,
      floor: `${formatWithRange(floors)} to stop and start it`,
      target: `none fails${maxMs === Infinity ? "" : `; ≤ stop and start + ${MAX_OVERHEAD_MS / 1_000} s`}`,
      holds: failedCount === 0 && Math.max(...waits) <= maxMs,
    };
  };
  const update = (run: number): Promise<string> => site.use(`v${run % 2}`).must("davit deploy --no-wait-monitor");
  return [
    await measure("an update of a SQLite server", update, median(floors) + MAX_OVERHEAD_MS),
    await measure("a version that crashes", () => site.use("crashes").must("! davit deploy")),
    await measure("a move", () => site.move()),
  ];
}

async function timeRestarts({ lab }: Cluster, image: string, runs: number): Promise<readonly number[]> {
  await lab.on("n1", `docker run -d --name floor --network host -v floor:/data ${image}`);
  const untilAnswer = async (): Promise<void> => {
    const signal = AbortSignal.timeout(60_000);
    while (!(await fetch(`http://${lab.ip("n1")}:${PORT}/`, { signal }).catch(() => signal.throwIfAborted())))
      await Bun.sleep(10);
  };
  await untilAnswer();
  const times: number[] = [];
  for (let run = 0; run < runs; run++) {
    const startedMs = performance.now();
    await fetch("http://docker/containers/floor/restart", { method: "POST", unix: lab.engineSocket("n1") });
    await untilAnswer();
    times.push(performance.now() - startedMs);
  }
  await lab.on("n1", "docker rm -f floor");
  return times;
}
