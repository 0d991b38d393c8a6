// Measures the deployments of a worker whose image exposes a port on which it never listens. The baseline is the same
// worker with a fixed settle time, for which ports do not matter.

import { DEFAULT_SETTLE_MS } from "#core/model/services/service-spec.ts";
import type { Cluster } from "#test/lab/harness/cluster.ts";
import { formatWithRange, median, type Row } from "../harness/statistics.ts";

const MAX_EXTRA_MS = 1_000;
const STEPS = ["first deployment", "update"] as const;
/** Only a time other than the default switches the ports off. */
const FIXED_SETTLE_TIME = { "x-davit": { settle: `${DEFAULT_SETTLE_MS + 1}ms` } };

export async function measureWorker(cluster: Cluster, runs: number): Promise<readonly Row[]> {
  const ours: (readonly number[])[] = [];
  const baseline: (readonly number[])[] = [];
  await timeSteps(cluster, FIXED_SETTLE_TIME); // Pulls the image.
  for (let run = 0; run < runs; run++) {
    ours.push(await timeSteps(cluster, {}));
    baseline.push(await timeSteps(cluster, FIXED_SETTLE_TIME));
  }
  return STEPS.map((step, index) => {
    const [davit = [], floor = []] = [ours, baseline].map((all) => all.map((times) => times[index] ?? Number.NaN));
    return {
      what: `${step} of a worker whose image has EXPOSE`,
      davit: formatWithRange(davit),
      floor: `${formatWithRange(floor)} with ports ignored`,
      target: `≤ that + ${MAX_EXTRA_MS / 1000} s`,
      holds: median(davit) <= median(floor) + MAX_EXTRA_MS,
    };
  });
}

async function timeSteps({ lab, coordinator }: Cluster, settings: object): Promise<readonly number[]> {
  const worker = { image: `${lab.registry}/web:v1`, command: ["sleep", "1000"], stop_grace_period: "0s", ...settings };
  const times: number[] = [];
  for (const step of STEPS) {
    const stdin = JSON.stringify({ services: { worker: { ...worker, environment: { STEP: step } } } });
    const startedMs = performance.now();
    await coordinator.must(["deploy", "-f", "-", "--name", "queue"], { stdin });
    times.push(performance.now() - startedMs);
  }
  await coordinator.must(["stack", "rm", "queue"]);
  return times;
}
