// Measures how long the first request to a service that is scaled to zero takes. The baseline is the engine's time to
// create and start the same container.

import type { ServiceDetailView } from "#contract/services/services.ts";
import { type Cluster, waitUntil } from "#test/lab/harness/cluster.ts";
import { DirectEngine, untilRunning } from "../harness/engine.ts";
import { median, type Row } from "../harness/statistics.ts";

const PORT = 8_080;
const MAX_OVERHEAD_MS = 60;
const NETWORK = "davit0";
const SLEEP_TIMEOUT_MS = 60_000;

/**
 * Alternates between davit and the baseline. The probe runs at its shortest interval, so that it adds as little delay
 * as possible.
 */
export async function measureWaking(cluster: Cluster, runs: number): Promise<readonly Row[]> {
  const { lab, coordinator, nodes } = cluster;
  const engines = await Promise.all(nodes.map((node) => DirectEngine.open(lab, node)));
  const [engine] = engines;
  if (engine === undefined) throw new Error("no node");
  const image = `${lab.registry}/web:v1`;
  const health = { http: { port: PORT, path: "/" }, interval: "1s", start_interval: "100ms" };
  const web = {
    image,
    stop_grace_period: "0s",
    ports: [`${PORT}:${PORT}`],
    deploy: { placement: { constraints: [`node.hostname == ${nodes[0]}`] } },
    "x-davit": { health, drain: "0s", scale: { min: 0, idle: "10s" } },
  };
  await coordinator.must(["deploy", "-f", "-", "--name", "nap"], { stdin: JSON.stringify({ services: { web } }) });
  const ours: number[] = [];
  const floors: number[] = [];
  for (let run = 0; run < runs; run++) {
    await waitUntil("the service is asleep", SLEEP_TIMEOUT_MS, async () => {
      const { desired } = await coordinator.json<ServiceDetailView>(["service", "inspect", "nap_web"]);
      return desired === 0;
    });
    await untilRunning(engines, "davit.stack=nap", 0);
    const started = performance.now();
    const id = await engine.run(`floor-${run}`, image, NETWORK);
    floors.push(performance.now() - started);
    await engine.remove(id);
    ours.push(await timeRequest(`http://${lab.ip(nodes[0] ?? "")}:${PORT}/`));
  }
  const more = median(ours) - median(floors);
  return [
    {
      what: "first answer of a service that was asleep",
      davit: `${Math.round(median(ours))} ms (+ ${Math.round(more)} ms)`,
      floor: `${Math.round(median(floors))} ms to make and start its container`,
      target: `≤ the engine's own start + ${MAX_OVERHEAD_MS} ms`,
      holds: more <= MAX_OVERHEAD_MS,
    },
  ];
}

async function timeRequest(url: string): Promise<number> {
  const started = performance.now();
  const answer = await fetch(url, { signal: AbortSignal.timeout(30_000) });
  await answer.text();
  if (!answer.ok) throw new Error(`${url}: ${answer.status}`);
  return performance.now() - started;
}
