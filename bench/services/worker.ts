// Measures the update of a worker whose image exposes a port on which it never listens, until the new task is healthy.
// The baseline is the same worker with a fixed settle time, for which ports do not matter.

import { DEFAULT_SETTLE_MS } from "#core/model/services/service-spec.ts";
import { type Cluster, waitUntil } from "#test/lab/harness/cluster.ts";
import { LabStack } from "#test/lab/harness/stack.ts";
import { formatWithRange, median, type Row } from "../harness/statistics.ts";

const MAX_EXTRA_MS = 1_000;
/** Only a time other than the default switches the ports off. */
const FIXED_SETTLE_TIME = { "x-davit": { settle: `${DEFAULT_SETTLE_MS + 1}ms` } };

export async function measureWorker(cluster: Cluster, runs: number): Promise<readonly Row[]> {
  const ours: number[] = [];
  const baseline: number[] = [];
  for (let run = 0; run < runs; run++) {
    ours.push(await timeUpdate(cluster, {}));
    baseline.push(await timeUpdate(cluster, FIXED_SETTLE_TIME));
  }
  return [
    {
      what: "update of a worker whose image has EXPOSE",
      davit: formatWithRange(ours),
      floor: `${formatWithRange(baseline)} with ports ignored`,
      target: `≤ that + ${MAX_EXTRA_MS / 1000} s`,
      holds: median(ours) <= median(baseline) + MAX_EXTRA_MS,
    },
  ];
}

async function timeUpdate(cluster: Cluster, settings: object): Promise<number> {
  const { lab, coordinator } = cluster;
  const worker = { image: `${lab.registry}/web:v1`, command: ["sleep", "1000"], stop_grace_period: "0s", ...settings };
  const deploy = (step: string, ...flags: readonly string[]): Promise<unknown> =>
    coordinator.must(["deploy", "-f", "-", "--name", "queue", ...flags], {
      stdin: JSON.stringify({ services: { worker: { ...worker, environment: { STEP: step } } } }),
    });
  await deploy("first");
  const startedMs = performance.now();
  await deploy("update", "--detach");
  await waitUntil(
    "the new worker is healthy",
    60_000,
    async () =>
      (await new LabStack(cluster, "queue").tasks("worker")).some(({ isOutdated, healthy }) => healthy && !isOutdated),
    50,
  );
  const tookMs = performance.now() - startedMs;
  await coordinator.must(["stack", "rm", "queue"]);
  return tookMs;
}
