// Measures the throughput of a node's ingress with wrk, over HTTP and HTTPS. The baseline is a hand-configured HAProxy
// on the same host with the same containers, headers, retries and certificate. It lacks the settings that let the
// ingress change without a reload.

import { type Cluster, waitUntil } from "../test/lab/cluster.ts";
import type { Lab } from "../test/lab/lab.ts";
import { runOrThrow, runCommand } from "../test/lab/run-command.ts";
import { pushTalker } from "../test/lab/talker-image.ts";
import { median, type Row } from "./statistics.ts";

const HOST = "bench.test";
const NODE = "n1";
const SECONDS = 2;
/**
 * Samples of each proxy per run. They are short and alternate, so that background load affects both proxies equally.
 */
const SAMPLES_PER_RUN = 6;
const CONNECTIONS = 32;
const MIN_RATIO = 0.95;
const BASELINE_PORTS = { http: 8_180, https: 8_543 } as const;
const INGRESS_PORTS = { http: 80, https: 443 } as const;

type Scheme = keyof typeof INGRESS_PORTS;

export async function measureIngress(cluster: Cluster, runs: number): Promise<readonly Row[]> {
  const { lab } = cluster;
  await installWrk();
  const image = await pushTalker(lab, ["v1"]);
  await cluster.coordinator.must(["deploy", "-f", "-", "--name", "bench"], { stdin: stackText(`${image}:v1`) });
  await startBaselineProxy(lab, await endpoints(cluster));
  for (const scheme of ["http", "https"] as const)
    for (const port of [INGRESS_PORTS[scheme], BASELINE_PORTS[scheme]])
      await waitUntil(`port ${port} answers`, 30_000, async () => await respondsOk(lab, scheme, port));
  const rows: Row[] = [];
  for (const scheme of ["http", "https"] as const) rows.push(await measure(lab, scheme, runs));
  await cluster.coordinator.must(["stack", "rm", "bench"]);
  return rows;
}

function stackText(image: string): string {
  const health = { http: { port: 8_080, path: "/" }, interval: "5s", start_interval: "200ms" };
  const ingress = [{ host: HOST, port: 8_080, http: "serve" }];
  const web = { image, deploy: { replicas: 3 }, "x-davit": { health, ingress } };
  return JSON.stringify({ name: "bench", services: { web } });
}

/** Returns the addresses of the service's containers. */
async function endpoints(cluster: Cluster): Promise<readonly string[]> {
  const lists = await Promise.all(cluster.nodes.map((node) => cluster.lab.containers(node, "davit.service=bench_web")));
  return lists.flat().map(({ Id, NetworkSettings }) => {
    const address = NetworkSettings.Networks["davit0"]?.IPAddress;
    if (address === undefined) throw new Error(`container ${Id} has no address`);
    return address;
  });
}

/** Starts HAProxy with a minimal hand-written configuration for this host and these containers. */
async function startBaselineProxy(lab: Lab, addresses: readonly string[]): Promise<void> {
  const servers = addresses.map((address, at) => `  server s${at + 1} ${address}:8080 check\n`).join("");
  const config = `global
  user haproxy
  group haproxy
  ssl-default-bind-options ssl-min-ver TLSv1.2 no-tls-tickets

defaults
  mode http
  option http-keep-alive
  option forwardfor
  option redispatch 1
  retries 3
  retry-on conn-failure empty-response
  balance random
  timeout connect 1s
  timeout client 60s
  timeout server 60s

frontend door
  bind :${BASELINE_PORTS.http}
  bind :${BASELINE_PORTS.https} ssl crt /tmp/by-hand/site.pem alpn h2,http/1.1
  http-request set-header X-Forwarded-Host %[req.hdr(host)]
  http-request set-header X-Forwarded-Port %[dst_port]
  http-request set-header X-Forwarded-Proto https if { ssl_fc }
  http-request set-header X-Forwarded-Proto http unless { ssl_fc }
  http-request disable-l7-retry unless { method GET HEAD OPTIONS }
  use_backend web if { hdr(host) -i ${HOST} ${HOST}:${BASELINE_PORTS.http} ${HOST}:${BASELINE_PORTS.https} }

backend web
${servers}`;
  await waitUntil("the certificate is on the node", 30_000, async () => {
    const files = await lab.on(NODE, "ls /var/lib/davit/ingress/certificates 2>/dev/null || true");
    return files.includes(HOST);
  });
  await lab.on(
    NODE,
    `mkdir -p /tmp/by-hand && cp /var/lib/davit/ingress/certificates/${HOST}*.pem /tmp/by-hand/site.pem
cat > /tmp/by-hand/haproxy.cfg <<'BYHAND'\n${config}BYHAND
systemd-run -q --unit=by-hand haproxy -W -db -f /tmp/by-hand/haproxy.cfg`,
  );
}

async function respondsOk(lab: Lab, scheme: Scheme, port: number): Promise<boolean> {
  const at = `${HOST}:${port}:${lab.ip(NODE)}`;
  const { stdout } = await runCommand([
    "curl",
    "-sk",
    "-m5",
    "--resolve",
    at,
    "-o/dev/null",
    "-w%{http_code}",
    `${scheme}://${HOST}:${port}/`,
  ]);
  return stdout === "200";
}

/** The two proxies swap order after each pair of samples. */
async function measure(lab: Lab, scheme: Scheme, runs: number): Promise<Row> {
  const rates: Record<"own" | "hand", number[]> = { own: [], hand: [] };
  for (let run = 0; run < runs * SAMPLES_PER_RUN; run++) {
    const both = ["own", "hand"] as const;
    for (const which of run % 2 === 0 ? both : both.toReversed())
      rates[which].push(
        await measureRate(lab, scheme, which === "own" ? INGRESS_PORTS[scheme] : BASELINE_PORTS[scheme]),
      );
  }
  const [own, hand] = [median(rates.own), median(rates.hand)];
  // Each ratio compares two samples that were taken back to back.
  const ratio = median(rates.own.map((rate, at) => rate / (rates.hand[at] ?? Number.NaN)));
  return {
    what: `ingress, ${scheme.toUpperCase()}: requests a second`,
    davit: `${own.toFixed(0)}/s, ${ratio.toFixed(2)} ×`,
    floor: `HAProxy by hand ${hand.toFixed(0)}/s`,
    target: `≥ ${MIN_RATIO} ×`,
    holds: ratio >= MIN_RATIO,
  };
}

/**
 * Returns the requests per second, and throws if a request failed. A private /etc/hosts resolves the host name to the
 * node for wrk only.
 */
async function measureRate(lab: Lab, scheme: Scheme, port: number): Promise<number> {
  const url = `${scheme}://${HOST}:${port}/`;
  const hosts = `${lab.directory}/bench-hosts`;
  await Bun.write(hosts, `127.0.0.1 localhost\n${lab.ip(NODE)} ${HOST}\n`);
  const wrk = `mount --bind ${hosts} /etc/hosts && exec wrk -t 1 -c ${CONNECTIONS} -d ${SECONDS}s ${url}`;
  const said = await runOrThrow(["unshare", "--mount", "sh", "-c", wrk]);
  if (/Non-2xx|Socket errors/.test(said)) throw new Error(`requests to port ${port} failed: ${said}`);
  return Number(/Requests\/sec:\s+([\d.]+)/.exec(said)?.[1]);
}

export async function installWrk(): Promise<void> {
  if ((await runCommand(["sh", "-c", "command -v wrk"])).exitCode === 0) return;
  await runOrThrow(["apt-get", "-qq", "update"]);
  await runOrThrow(["apt-get", "-y", "-qq", "--no-install-recommends", "install", "wrk"]);
}
