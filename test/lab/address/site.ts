// Starts a cluster with a web site, and visits the site during a fault. The visitor has one address, opens a new
// connection for each request, and repeats none.

import { join } from "node:path";
import type { ServiceView } from "#contract/services/services.ts";
import { Attempts, nowMs } from "../chaos/attempts.ts";
import { longestOutage } from "../chaos/report.ts";
import { visit } from "../chaos/requests.ts";
import { waitUntil } from "../harness/cluster.ts";
import type { Lab } from "../harness/lab.ts";
import { pushOrigin } from "../harness/network/origin-image.ts";
import { type PairCluster, startPairCluster } from "../harness/pair-cluster.ts";

const INTERVAL_MS = 100;
/** The site counts as served after so many answers in a row. They take longer than a request can be under way. */
const ANSWERS_IN_A_ROW = 30;
export const SETTLE_MS = 180_000;

export async function startSite(lab: Lab): Promise<PairCluster> {
  const cluster = await startPairCluster({ lab, nodes: 3 });
  await pushOrigin(lab);
  const env = { REGISTRY: lab.registry };
  await cluster.coordinator.must(["deploy", "-f", join(import.meta.dirname, "site.yaml")], { env });
  return cluster;
}

/** Returns what the ingress answers to a health check, or 0 without an answer. */
export function healthStatus(address: string): Promise<number> {
  return fetch(`http://${address}/.davit/health`, { keepalive: false, signal: AbortSignal.timeout(2_000) }).then(
    ({ status }) => status,
    () => 0,
  );
}

/** Heals the links, powers all hosts on, and waits for their coordinators, tasks and proxies. */
export async function recover({ lab, nodes, coordinator, untilSettled }: PairCluster): Promise<void> {
  await lab.heal();
  await lab.start(...nodes);
  await lab.wait(...nodes);
  await untilSettled();
  await waitUntil("all tasks and proxies are healthy", SETTLE_MS, async () => {
    const services = await coordinator.get<readonly ServiceView[]>("/v1/services");
    const statuses = await Promise.all(nodes.map((host) => healthStatus(lab.ip(host))));
    return services.every(({ healthy, desired }) => healthy === desired) && statuses.every((status) => status === 200);
  });
}

export type Visits = {
  readonly lost: number;
  /** From the start of the fault to the first request after the last lost one. */
  readonly servedAfterMs: number;
  readonly longestOutageMs: number;
};

/** Visits from the start of the fault until the site is served after it, and prints the result. */
export async function visitDuring(
  what: string,
  lookUp: () => string | Promise<string>,
  fault: () => Promise<unknown>,
): Promise<Visits> {
  const attempts = new Attempts(() => undefined);
  const faultMs = nowMs();
  attempts.repeat(INTERVAL_MS, () => attempts.start(what, "", async () => await visit(await lookUp())));
  try {
    await fault();
    const endMs = nowMs();
    await waitUntil("the site is served", SETTLE_MS, () => {
      const last = attempts.byName.get(what)?.slice(-ANSWERS_IN_A_ROW) ?? [];
      return last.filter(({ isOk, startMs }) => isOk && startMs > endMs).length === ANSWERS_IN_A_ROW;
    });
  } finally {
    await attempts.stop();
  }
  const all = attempts.byName.get(what) ?? [];
  const served = all[all.findLastIndex(({ isOk }) => !isOk) + 1];
  const visits = {
    lost: all.filter(({ isOk }) => !isOk).length,
    servedAfterMs: Math.round((served?.startMs ?? Number.POSITIVE_INFINITY) - faultMs),
    longestOutageMs: Math.round(longestOutage(all, INTERVAL_MS)?.durationMs ?? 0),
  };
  process.stdout.write(`${what}: ${all.length} requests, ${JSON.stringify(visits)}\n`);
  return visits;
}

/** Prints what helps to explain a failed test. */
export async function printLogs({ coordinator }: PairCluster, service: string): Promise<void> {
  for (const argv of [["status"], ["service", "ps", service], ["service", "logs", service, "-t", "--tail", "25"]]) {
    const { stdout, stderr } = await coordinator.cli(argv);
    process.stdout.write(stdout + stderr);
  }
}
