// Measures what a standby adds to a change: `davit service scale --detach`, and its commit alone. The same cluster is
// measured without and with a standby in turns.

import type { Lab } from "#test/lab/harness/lab.ts";
import { type PairCluster, startPairCluster } from "#test/lab/harness/pair-cluster.ts";
import { LabStack } from "#test/lab/harness/stack.ts";
import { median, type Row } from "../harness/statistics.ts";

const MAX_RATIO = 1.5;
const SAMPLES_PER_RUN = 10;
/** After a task has started or stopped, its status and the routes are still committed for a moment. */
const SETTLE_MS = 500;
const STANDBY_TIMEOUT_MS = 180_000;

type Samples = { readonly commandMs: number[]; readonly commitMs: number[] };

export async function measureStandby(lab: Lab, runs: number): Promise<readonly Row[]> {
  const cluster = await startPairCluster({ lab, nodes: 3, withStandby: false });
  const alone: Samples = { commandMs: [], commitMs: [] };
  const paired: Samples = { commandMs: [], commitMs: [] };
  try {
    const stack = new LabStack(cluster, "sized");
    await stack.mustDeploy({ web: { image: stack.image("v1"), stop_grace_period: "0s", deploy: { replicas: 3 } } });
    for (let run = 0; run < runs; run++) {
      await addSamples(cluster, stack, alone);
      await cluster.coordinator.must(["standby", "add", "n2"], { timeoutMs: STANDBY_TIMEOUT_MS });
      await addSamples(cluster, stack, paired);
      const { state, primary } = (await cluster.coordinator.view()) ?? {};
      if (state !== "protected" || primary !== "n1")
        throw new Error(`the pair is ${state}, with ${primary} as primary`);
      await cluster.coordinator.must(["standby", "rm", "n2"], { timeoutMs: STANDBY_TIMEOUT_MS });
    }
  } finally {
    await cluster.down();
  }
  const row = (what: string, key: keyof Samples, maxRatio?: number): Row => {
    const ratio = median(paired[key]) / median(alone[key]);
    return {
      what,
      davit: `${median(paired[key]).toFixed(1)} ms (× ${ratio.toFixed(2)})`,
      floor: `${median(alone[key]).toFixed(1)} ms without a standby`,
      target: maxRatio === undefined ? "" : `≤ ${maxRatio} × without`,
      holds: maxRatio === undefined || ratio <= maxRatio,
    };
  };
  return [row("service scale --detach, with a standby", "commandMs", MAX_RATIO), row("its commit alone", "commitMs")];
}

/** The commit's time is that of the API request, less that of the same request when it changes nothing. */
async function addSamples({ coordinator }: PairCluster, stack: LabStack, samples: Samples): Promise<void> {
  const settle = (replicas: number): Promise<void> =>
    stack.untilHealthy("web", replicas).then(() => Bun.sleep(SETTLE_MS));
  const scale = async (replicas: number): Promise<void> => {
    const response = await fetch("http://davit/v1/services/sized_web/scale", {
      unix: coordinator.socketPath,
      method: "POST",
      headers: { "content-type": "application/json" },
      body: JSON.stringify({ replicas }),
    });
    const text = await response.text();
    if (!response.ok) throw new Error(`cannot scale: ${response.status} ${text}`);
  };
  for (let sample = 0; sample < SAMPLES_PER_RUN; sample++) {
    await settle(3);
    samples.commandMs.push(await time(() => coordinator.must(["service", "scale", "sized_web=4", "--detach"])));
    await settle(4);
    // The first request opens the connection.
    await scale(4);
    const unchangedMs = await time(() => scale(4));
    samples.commitMs.push((await time(() => scale(3))) - unchangedMs);
  }
}

async function time(run: () => Promise<unknown>): Promise<number> {
  const startedMs = performance.now();
  await run();
  return performance.now() - startedMs;
}
