// Measures what the function runtime costs for each request. wrk calls a function that answers "hello", and a container
// that runs the same file with plain Bun under `docker run -p`, each at its published port of one host.

import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type Cluster, waitUntil } from "#test/lab/harness/cluster.ts";
import { runOrThrow } from "#test/lab/harness/run-command.ts";
import { median, type Row } from "../harness/statistics.ts";
import { installWrk } from "../network/ingress.ts";
import { pushBunImage } from "./functions.ts";

const MIN_RATIO = 0.9;
const PORTS = { ours: 8_081, plain: 8_082 } as const;
/** The samples are short and alternate, so that other load affects both servers equally. */
const SAMPLES_PER_RUN = 4;
const SAMPLE_SECONDS = 1;
/** Lets the compiler optimise the code. */
const WARM_UP_SECONDS = 4;
const START_TIMEOUT_MS = 30_000;
const PROGRAMS = [
  { kind: "a fetch handler", file: "fetch.mjs", code: 'export default { fetch: () => new Response("hello") };' },
  {
    kind: "node:http",
    file: "node.mjs",
    code: 'import { createServer } from "node:http"; createServer((req, res) => res.end("hello")).listen(8080);',
  },
];

export async function measureFunctionRequests(cluster: Cluster, runs: number): Promise<readonly Row[]> {
  await installWrk();
  const cwd = mkdtempSync(join(tmpdir(), "davit-bench-"));
  try {
    for (const { file, code } of PROGRAMS) writeFileSync(join(cwd, file), code);
    const image = await pushBunImage(cluster, cwd);
    const rows: Row[] = [];
    for (const { kind, file } of PROGRAMS) {
      await cluster.coordinator.must(["function", "deploy", file, "--name", "web", "--publish", String(PORTS.ours)], {
        cwd,
      });
      const [run, ports] = ["docker run -d --name plain --entrypoint /bun", `-p ${PORTS.plain}:8080`];
      await cluster.lab.on("n1", `docker rm -f plain 2>/dev/null; ${run} ${ports} ${image} /${file}`);
      await waitUntil("plain Bun answers", START_TIMEOUT_MS, () =>
        fetch(`http://${cluster.lab.ip("n1")}:${PORTS.plain}/`).then(
          ({ ok }) => ok,
          () => false,
        ),
      );
      rows.push(await compare(cluster.lab.ip("n1"), kind, runs));
    }
    return rows;
  } finally {
    rmSync(cwd, { recursive: true });
  }
}

async function compare(address: string, kind: string, runs: number): Promise<Row> {
  const both = ["ours", "plain"] as const;
  const rates: Record<keyof typeof PORTS, number[]> = { ours: [], plain: [] };
  for (const which of both) await measureRate(address, PORTS[which], WARM_UP_SECONDS);
  for (let sample = 0; sample < runs * SAMPLES_PER_RUN; sample++)
    for (const which of sample % 2 === 0 ? both : both.toReversed())
      rates[which].push(await measureRate(address, PORTS[which], SAMPLE_SECONDS));
  const ratio = median(rates.ours.map((rate, at) => rate / (rates.plain[at] ?? Number.NaN)));
  return {
    what: `a function with ${kind}: requests a second`,
    davit: `${median(rates.ours).toFixed(0)}/s, ${ratio.toFixed(2)} ×`,
    floor: `plain Bun under \`docker run -p\` ${median(rates.plain).toFixed(0)}/s`,
    target: `≥ ${MIN_RATIO} ×`,
    holds: ratio >= MIN_RATIO,
  };
}

async function measureRate(address: string, port: number, seconds: number): Promise<number> {
  const said = await runOrThrow(["wrk", "-t1", "-c32", `-d${seconds}s`, `http://${address}:${port}/`]);
  if (/Non-2xx|Socket errors/.test(said)) throw new Error(`requests to port ${port} failed: ${said}`);
  return Number(/Requests\/sec:\s+([\d.]+)/.exec(said)?.[1]);
}
