// Starts a cluster with two gateways, and devices behind NAT routers with slow uplinks, for tests and benchmarks.

import type { NodeView } from "#contract/nodes/nodes.ts";
import { BINARY, type Cluster, startCluster, waitUntil } from "./cluster.ts";
import type { Lab } from "./lab.ts";

export const GATEWAYS = ["n1", "n2"] as const;

/** `sites` maps the name of each device to that of its site. The devices have the binary, but have not joined. */
export async function startSites(lab: Lab, sites: Readonly<Record<string, string>>): Promise<Cluster> {
  const cluster = await startCluster({ lab, nodes: GATEWAYS.length });
  for (const name of GATEWAYS) await cluster.coordinator.must(["node", "update", name, "--gateway", lab.ip(name)]);
  for (const [device, site] of Object.entries(sites)) {
    await lab.addSite(site, "ready", device);
    await lab.copy(BINARY, device, "/usr/local/bin/davit");
  }
  return cluster;
}

/** Gives a site's uplink 1 Mbit/s, a round trip of 300 ms, and 2 % loss in each direction. */
export async function slowDown(lab: Lab, site: string): Promise<void> {
  await lab.shape(site, 150, 0, 2, 1_000);
}

/** Returns the command that joins the device. */
export async function invite({ coordinator }: Cluster, device: string, site: string): Promise<string> {
  return `davit join ${(await coordinator.must(["node", "invite", device, "--site", site])).trim()}`;
}

export function nodeView({ coordinator }: Cluster, name: string): Promise<NodeView> {
  return coordinator.get(`/v1/nodes/${name}`);
}

/** Waits until the node's agent answers a request from the coordinator. Returns the elapsed milliseconds. */
export function untilReached(cluster: Cluster, name: string, timeoutMs: number): Promise<number> {
  return waitUntil(`the coordinator reaches ${name}`, timeoutMs, async () => {
    const hasAnswered = await cluster.coordinator.get(`/v1/nodes/${name}/state`).then(
      () => true,
      () => false,
    );
    const { presence, message } = await nodeView(cluster, name);
    return hasAnswered && presence === "ready" && message === "";
  });
}

/** Waits until the container of `service` on the host gets a page from the URL. Returns the elapsed milliseconds. */
export function untilCalled(lab: Lab, host: string, service: string, url: string, timeoutMs: number): Promise<number> {
  const container = `$(docker ps -q --filter label=davit.service=${service})`;
  return waitUntil(`${service} on ${host} reaches ${url}`, timeoutMs, async () => {
    const { stdout } = await lab.shell(host, `timeout 3 docker exec ${container} wget -qO- ${url}`);
    return stdout.includes("version=");
  });
}
