// Starts Traefik and Caddy beside a node's ingress, with the same CPU weight, the same certificate and the same function
// behind them. Samples take turns, so that background load affects all proxies equally.

import { mkdtempSync, readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { type CoordinatorProcess, waitUntil } from "#test/lab/harness/cluster.ts";
import { condaProgram } from "#test/lab/harness/conda-programs.ts";
import type { Lab } from "#test/lab/harness/lab.ts";
import { runCommand } from "#test/lab/harness/run-command.ts";

export const HOST = "bench.test";
const CERTIFICATES = "/var/lib/davit/ingress/certificates";
const PEER_PORTS = { Traefik: 8_543, Caddy: 8_544 } as const;

export type Proxy = { readonly address: string; readonly port: number };
export type Contender = "davit" | keyof typeof PEER_PORTS;

/** Deploys a function with one task under `HOST`. */
export async function deploySite(coordinator: CoordinatorProcess, source: string): Promise<void> {
  const cwd = mkdtempSync(join(coordinator.dataDir, "function-"));
  writeFileSync(join(cwd, "web.ts"), source);
  await coordinator.must(["function", "deploy", "web.ts", "--name", "web", "--host", HOST, "--replicas", "1"], { cwd });
}

/** The node must run the site's task. Returns once all three proxies answer. */
export async function startPeers(lab: Lab, node: string): Promise<Readonly<Record<Contender, Proxy>>> {
  const address = lab.ip(node);
  const proxies = {
    davit: { address, port: 443 },
    Traefik: { address, port: PEER_PORTS.Traefik },
    Caddy: { address, port: PEER_PORTS.Caddy },
  };
  await untilAnswers(proxies.davit);
  const [container] = await lab.containers(node, "davit.service=fn-web_web");
  const url = `http://${container?.NetworkSettings.Networks["davit0"]?.IPAddress}:8080`;
  const root = lab.rootOf(node);
  const pem = `${CERTIFICATES}/${readdirSync(root + CERTIFICATES)[0]}`;
  const traefik = {
    http: {
      routers: { web: { rule: `Host(\`${HOST}\`)`, service: "web", tls: {} } },
      services: { web: { loadBalancer: { servers: [{ url }] } } },
    },
    tls: { certificates: [{ certFile: pem, keyFile: pem }] },
  };
  writeFileSync(`${root}/root/routes.yml`, JSON.stringify(traefik));
  writeFileSync(
    `${root}/root/Caddyfile`,
    `{\nadmin off\nauto_https off\n}\n${HOST}:${PEER_PORTS.Caddy} {\ntls ${pem} ${pem}\nreverse_proxy ${url}\n}\n`,
  );
  await lab.copy(await condaProgram("traefik"), node, "/root/traefik");
  await lab.run("local-apt", node);
  await lab.on(node, "cd /root && apt-get -qq update && apt-get -qq download caddy && dpkg -x caddy_*.deb caddy");
  const weight = await lab.on(node, "systemctl show -p CPUWeight davit-ingress");
  for (const command of [
    `/root/traefik --global.checknewversion=false --entrypoints.web.address=:${PEER_PORTS.Traefik} --providers.file.filename=/root/routes.yml`,
    "/root/caddy/usr/bin/caddy run --config /root/Caddyfile",
  ])
    await lab.on(node, `systemd-run -q -E HOME=/root -p LimitNOFILE=65536 -p ${weight} ${command}`);
  await Promise.all([untilAnswers(proxies.Traefik), untilAnswers(proxies.Caddy)]);
  return proxies;
}

export function urlOf({ port }: Proxy, path: string): string {
  return `https://${HOST}:${port}${path}`;
}

/** Returns the command line that requests a path of the site through a proxy. */
export function curlCommand(proxy: Proxy, path: string, ...options: readonly string[]): readonly [string, ...string[]] {
  return ["curl", "-fsSk", "--connect-to", `::${proxy.address}:`, ...options, urlOf(proxy, path)];
}

export async function untilAnswers(proxy: Proxy): Promise<void> {
  await waitUntil(`${proxy.address}:${proxy.port} answers`, 60_000, async () => {
    return (await runCommand(curlCommand(proxy, "/", "-m10"))).exitCode === 0;
  });
}

/** Takes `rounds` samples of each proxy. Every second round has the reverse order. */
export async function takeTurns<Name extends string>(
  proxies: Readonly<Record<Name, Proxy>>,
  rounds: number,
  sample: (proxy: Proxy) => Promise<number>,
): Promise<Readonly<Record<Name, readonly number[]>>> {
  const turns = Object.entries<Proxy>(proxies).map(([name, proxy]) => ({ name, proxy, samples: [] as number[] }));
  for (let round = 0; round < rounds; round++)
    for (const { proxy, samples } of round % 2 === 0 ? turns : turns.toReversed()) samples.push(await sample(proxy));
  return Object.fromEntries(turns.map(({ name, samples }) => [name, samples])) as Record<Name, number[]>;
}
