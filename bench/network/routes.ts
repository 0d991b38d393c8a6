// Measures the time from a container's first successful probe until every node routes to it. Scales a service from 0 to
// 1 and polls the published port on each node. The container reports the time of its first request, and all lab hosts
// share one clock.

import { type Cluster, waitUntil } from "#test/lab/harness/cluster.ts";
import { pushTalker } from "#test/lab/harness/images/talker-image.ts";
import type { Lab } from "#test/lab/harness/lab.ts";
import { median, percentile, type Row } from "../harness/statistics.ts";

const PORT = 8_080;
const MAX_P95_MS = 300;
/** Task starts per run. */
const STARTS_PER_RUN = 6;
const POLL_INTERVAL_MS = 5;
const WAIT_TIMEOUT_MS = 30_000;

export async function measureRoutes(cluster: Cluster, runs: number): Promise<readonly Row[]> {
  const { lab, coordinator, nodes } = cluster;
  const image = await pushTalker(lab, ["v1"]);
  const health = { http: { port: PORT, path: "/" }, interval: "5s", start_interval: "100ms" };
  const web = {
    image: `${image}:v1`,
    stop_grace_period: "1s",
    ports: [`${PORT}:${PORT}`],
    deploy: { replicas: 1 },
    "x-davit": { health, drain: "0s" },
  };
  await coordinator.must(["deploy", "-f", "-", "--name", "door"], { stdin: JSON.stringify({ services: { web } }) });
  const slowest: number[] = [];
  for (let start = 0; start < runs * STARTS_PER_RUN; start++) {
    await coordinator.must(["service", "scale", "door_web=0"]);
    await waitUntil("no node answers", WAIT_TIMEOUT_MS, async () => {
      const answers = await Promise.all(nodes.map((node) => fetchReadyTime(lab, node)));
      return answers.every((answer) => answer === undefined);
    });
    const scaled = coordinator.must(["service", "scale", "door_web=1"]);
    slowest.push(Math.max(...(await Promise.all(nodes.map((node) => untilRouted(lab, node))))));
    await scaled;
  }
  await coordinator.must(["stack", "rm", "door"]);
  const worst = percentile(slowest, 95);
  return [
    {
      what: `all ${nodes.length} nodes use a task that became ready`,
      davit: `${median(slowest).toFixed(0)} ms, p95 ${worst.toFixed(0)} ms of ${slowest.length}`,
      target: `p95 ≤ ${MAX_P95_MS} ms`,
      holds: worst <= MAX_P95_MS,
    },
  ];
}

/** Returns the milliseconds from the task's readiness to its first response through this node. */
async function untilRouted(lab: Lab, node: string): Promise<number> {
  const deadlineMs = Date.now() + WAIT_TIMEOUT_MS;
  while (Date.now() < deadlineMs) {
    const readyAtMs = await fetchReadyTime(lab, node);
    if (readyAtMs !== undefined) return Date.now() - readyAtMs;
    await Bun.sleep(POLL_INTERVAL_MS);
  }
  throw new Error(`${node} does not lead to the new task within ${WAIT_TIMEOUT_MS / 1_000} s`);
}

/**
 * Returns the time at which the task behind this node's port got its first request, or undefined while the port refuses
 * connections.
 */
async function fetchReadyTime(lab: Lab, node: string): Promise<number | undefined> {
  const request = { signal: AbortSignal.timeout(2_000), headers: { connection: "close" } };
  try {
    const answer = await fetch(`http://${lab.ip(node)}:${PORT}/`, request);
    return ((await answer.json()) as { readonly askedFirstMs: number }).askedFirstMs;
  } catch {
    return undefined;
  }
}
