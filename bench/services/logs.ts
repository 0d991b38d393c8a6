// Measures how long `davit logs --grep` takes for 100 MB of logs that a node keeps of removed containers. The baseline
// is `zgrep` on the same files, timed on the node.

import { type Cluster, waitUntil } from "#test/lab/harness/cluster.ts";
import { median, type Row, seconds } from "../harness/statistics.ts";

const CONTAINERS = 5;
/** With their times, these lines have 20 MB. In Docker's format they stay below its limit of 30 MB per container. */
const LINES_PER_CONTAINER = 140_000;
const MAX_RATIO = 3;
const TIMEOUT_MS = 600_000;
/** Matches one line of each container. */
const PATTERN = "FATAL|panic";
const FILES = "/var/lib/davit/logs/noisy_*.log.gz";
const WRITE_REQUESTS = `BEGIN {
  for (i = 1; i <= ${LINES_PER_CONTAINER}; i++)
    printf "level=%s method=GET path=/api/v1/orders/%07d/items status=200 duration=%.4fs request_id=%08x%08x\\n",
      i == 1234 ? "FATAL" : "info", rand() * 1e7, rand(), rand() * 2e9, rand() * 2e9
}`;

export async function measureLogSearch(
  { lab, coordinator, nodes: [node = ""] }: Cluster,
  runs: number,
): Promise<readonly Row[]> {
  const app = {
    image: `${lab.registry}/web:v1`,
    command: ["busybox", "awk", WRITE_REQUESTS],
    deploy: { mode: "replicated-job", replicas: CONTAINERS },
  };
  const stdin = JSON.stringify({ services: { app } });
  await coordinator.must(["deploy", "-f", "-", "--name", "noisy"], { stdin, timeoutMs: TIMEOUT_MS });
  const search = async (): Promise<number> => {
    const started = performance.now();
    const output = await coordinator.must(["logs", "-p", "noisy", "--grep", PATTERN], { timeoutMs: TIMEOUT_MS });
    if (output.match(/level=FATAL/g)?.length !== CONTAINERS) throw new Error(`the search found:\n${output}`);
    return performance.now() - started;
  };
  const inContainersMs = await search();
  await coordinator.must(["stack", "rm", "noisy"], { timeoutMs: TIMEOUT_MS });
  await waitUntil("the node has saved the logs and removed the containers", TIMEOUT_MS, async () => {
    return (await lab.on(node, "docker ps -aq --filter label=davit.stack=noisy")) === "";
  });
  const megabytes = Math.round(Number(await lab.on(node, `zcat ${FILES} | wc -c`)) / 1e6);
  const ours: number[] = [];
  const floors: number[] = [];
  for (let run = 0; run < runs; run++) {
    const timed = await lab.on(node, `TIMEFORMAT=%R; { time zgrep -E '${PATTERN}' ${FILES} | wc -l >/dev/null; } 2>&1`);
    floors.push(Number(timed) * 1_000);
    ours.push(await search());
  }
  const ratio = median(ours) / median(floors);
  return [
    {
      what: `search ${megabytes} MB of logs of removed containers`,
      davit: `${seconds(median(ours))} (× ${ratio.toFixed(2)}); ${seconds(inContainersMs)} before their removal`,
      floor: `${seconds(median(floors))} for zgrep`,
      target: `≤ ${MAX_RATIO} × zgrep`,
      holds: ratio <= MAX_RATIO,
    },
  ];
}
