// Measures a node's ingress with wrk over HTTPS: GET, POST and overload. Traefik and Caddy run on the same host.

import { writeFileSync } from "node:fs";
import { startCluster } from "#test/lab/harness/cluster.ts";
import type { Lab } from "#test/lab/harness/lab.ts";
import { runOrThrow, runCommand } from "#test/lab/harness/run-command.ts";
import { formatSamples, median, type Row } from "../harness/statistics.ts";
import { type Contender, deploySite, HOST, type Proxy, startPeers, takeTurns, untilAnswers, urlOf } from "./peers.ts";

const MIN_RATIO = 2;
/** Many short samples, because the speed of a shared machine changes within seconds. */
const ROUNDS_PER_RUN = 3;
const NORMAL: Load = { clients: 32, seconds: 2, path: "/" };
const OVERLOAD: Load = { clients: 1_000, seconds: 12, path: "/slow" };
const SOURCE = `export default { async fetch(request) {
  if (request.method === "POST") await request.text();
  if (request.url.endsWith("/slow")) for (const end = performance.now() + 2; performance.now() < end; );
  return new Response("hello");
} };`;

type Proxies = Readonly<Record<Contender, Proxy>>;
type Method = "GET" | "POST";
type Load = { readonly clients: number; readonly seconds: number; readonly path: string };
type Sample = { readonly answers: number; readonly errors: number; readonly rate: number };

export async function measureIngress(lab: Lab, runs: number): Promise<readonly Row[]> {
  await installWrk();
  const cluster = await startCluster({ lab, nodes: 1 });
  try {
    await deploySite(cluster.coordinator, SOURCE);
    const proxies = await startPeers(lab, "n1");
    // Warms up the function.
    await runWrk(lab, proxies.davit, "POST", NORMAL);
    return [
      await measureRate(lab, proxies, "GET", runs),
      await measureRate(lab, proxies, "POST", runs),
      await measureOverload(lab, proxies, "GET"),
      await measureOverload(lab, proxies, "POST"),
    ];
  } finally {
    await cluster.down();
  }
}

async function measureRate(lab: Lab, proxies: Proxies, method: Method, runs: number): Promise<Row> {
  const rates = await takeTurns(proxies, runs * ROUNDS_PER_RUN, async (proxy) => {
    const { rate, errors } = await runWrk(lab, proxy, method, NORMAL);
    if (errors > 0) throw new Error(`${errors} requests (${method}) to ${proxy.address}:${proxy.port} failed`);
    return rate;
  });
  const betterPeer = Math.max(median(rates.Traefik), median(rates.Caddy));
  const format = (samples: readonly number[]): string => formatSamples(samples, "/s");
  const ratio = median(rates.davit) / betterPeer;
  return {
    what: `ingress, ${method}: requests a second`,
    davit: `${format(rates.davit)}, ${ratio.toFixed(2)} ×`,
    floor: `Traefik ${format(rates.Traefik)}, Caddy ${format(rates.Caddy)}`,
    target: `≥ ${MIN_RATIO} ×`,
    holds: ratio >= MIN_RATIO,
  };
}

async function measureOverload(lab: Lab, proxies: Proxies, method: Method): Promise<Row> {
  const davit = await runWrk(lab, proxies.davit, method, OVERLOAD);
  const traefik = await runWrk(lab, proxies.Traefik, method, OVERLOAD);
  return {
    what: `ingress, ${method}: errors with ${OVERLOAD.clients} clients`,
    davit: `${davit.errors} in ${davit.answers}`,
    floor: `Traefik ${traefik.errors} in ${traefik.answers}`,
    target: "none",
    holds: davit.errors === 0 && davit.answers > 0,
  };
}

/** Starts once the function has worked off earlier requests. A private /etc/hosts resolves the host name for wrk only. */
async function runWrk(lab: Lab, proxy: Proxy, method: Method, { clients, seconds, path }: Load): Promise<Sample> {
  await untilAnswers(proxy);
  const [hosts, script] = [`${lab.directory}/bench-hosts`, `${lab.directory}/bench.lua`];
  writeFileSync(hosts, `127.0.0.1 localhost\n${proxy.address} ${HOST}\n`);
  writeFileSync(script, method === "POST" ? `wrk.method = "POST"\nwrk.body = '{"item":1}'\n` : "");
  const wrk = `mount --bind ${hosts} /etc/hosts && exec wrk -t 1 -c ${clients} -d ${seconds}s --timeout 60s -s ${script} ${urlOf(proxy, path)}`;
  const output = await runOrThrow(["unshare", "--mount", "sh", "-c", wrk]);
  const errorCounts = output.match(/(?<=(responses:|connect|read|write|timeout) )\d+/g) ?? [];
  return {
    answers: Number(/(\d+) requests in/.exec(output)?.[1]),
    errors: errorCounts.map(Number).reduce((sum, count) => sum + count, 0),
    rate: Number(/Requests\/sec:\s+([\d.]+)/.exec(output)?.[1]),
  };
}

export async function installWrk(): Promise<void> {
  if ((await runCommand(["sh", "-c", "command -v wrk"])).exitCode === 0) return;
  await runOrThrow(["apt-get", "-qq", "update"]);
  await runOrThrow(["apt-get", "-y", "-qq", "--no-install-recommends", "install", "wrk"]);
}
