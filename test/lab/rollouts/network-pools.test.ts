// Tests updates of a single-replica service while clients keep connections open, as connection pools do. Half of the
// clients go through the ingress, whose proxy also keeps connections open. The variable POOL_UPDATES sets the number of
// updates per order: 1 by default, 10 for a manual run.

import { connect, type Socket } from "node:net";
import { afterAll, beforeAll, expect, test } from "vitest";
import { describeEntry, type Entry, LoadClient } from "../harness/clients/load-client.ts";
import { type Cluster, sharedCluster, waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { originImage, pushOrigin } from "../harness/network/origin-image.ts";
import { LabStack, type ServiceText } from "../harness/stack.ts";

const UPDATES = Number(process.env["POOL_UPDATES"] ?? 1);
const PORT = 8_120;
const HOST = "pool.test";
const PAUSE_MS = 10;
/** How long a task waits for open connections by default, unless it is the last task that serves. */
const DEFAULT_DRAIN_MS = 30_000;

const lab = testLab();
let cluster: Cluster;
let web: LabStack;
let number = 0;

beforeAll(async () => {
  cluster = await sharedCluster(lab);
  await pushOrigin(lab);
  web = new LabStack(cluster, "pool");
  await web.mustDeploy(versionOf("stop-first"));
});
afterAll(async () => {
  await cluster.down();
});

/** Returns the next version of the service, which differs only in its environment. */
function versionOf(order: "start-first" | "stop-first"): Readonly<Record<string, ServiceText>> {
  number += 1;
  return {
    web: {
      image: originImage(lab),
      ports: [`${PORT}:8080`],
      environment: { VERSION: String(number) },
      deploy: { replicas: 1, update_config: { order, monitor: "0s" } },
      "x-davit": {
        ...(order === "start-first" ? { drain: "2s" } : {}),
        health: { http: { port: 8080, path: "/" }, interval: "1s", start_interval: "100ms" },
        ingress: [{ host: HOST, port: 8080, tls: "off" }],
      },
    },
  };
}

/** Keeps idle connections open and reopens them when they close. */
class Pool {
  readonly #sockets = new Set<Socket>();
  #isOver = false;

  open(node: string): void {
    if (this.#isOver) return;
    const socket = connect({ host: lab.ip(node), port: PORT });
    this.#sockets.add(socket);
    socket.on("error", () => undefined);
    socket.on("close", () => {
      this.#sockets.delete(socket);
      if (!this.#isOver) setTimeout(() => this.open(node), 200);
    });
  }

  close(): void {
    this.#isOver = true;
    for (const socket of this.#sockets) socket.destroy();
  }
}

/** Returns the longest gap between two responses on new connections, in milliseconds. */
function longestGapMs(entries: readonly Entry[]): number {
  const answers = entries.filter(({ kind, failure }) => kind === "new" && failure === undefined);
  const times = answers.map(({ atMs, tookMs }) => atMs + tookMs).toSorted((a, b) => a - b);
  return Math.max(0, ...times.map((time, at) => time - (times[at - 1] ?? time)));
}

async function update(order: "start-first" | "stop-first") {
  const [direct, ingress, pool] = [new LoadClient(), new LoadClient(), new Pool()];
  for (const node of cluster.nodes) {
    pool.open(node);
    const target = { address: lab.ip(node), port: PORT, host: HOST };
    direct.startRequests(target, "kept", 1, PAUSE_MS);
    direct.startRequests(target, "new", 1, PAUSE_MS);
    ingress.startRequests({ ...target, port: 80 }, "new", 1, PAUSE_MS);
    ingress.startRequests({ ...target, port: 80 }, "kept", 1, PAUSE_MS);
  }
  const startMs = performance.now();
  const answered = ({ entries }: LoadClient): boolean => entries.some(({ failure }) => failure === undefined);
  try {
    await waitUntil("both ways are served", 30_000, () => answered(direct) && answered(ingress));
    await web.mustDeploy(versionOf(order));
    await waitUntil("both ways are served by the new task", 30_000, () =>
      [direct, ingress].every(({ entries }) => entries.at(-1)?.failure === undefined),
    );
  } finally {
    await Promise.all([direct.stop(), ingress.stop()]);
    pool.close();
  }
  // on a published port the application itself closes keep-alive connections, possibly during a request
  const cut = direct.failures.filter(({ isFirst }) => !isFirst);
  const lost = [...direct.failures.filter(({ isFirst }) => isFirst), ...ingress.failures];
  const gaps = { direct: longestGapMs(direct.entries), ingress: longestGapMs(ingress.entries) };
  const requests = direct.entries.length + ingress.entries.length;
  process.stdout.write(
    `${order}: ${requests} requests, ${lost.length} failed, and ${cut.length} on kept connections to the port; longest time without an answer ${(gaps.direct / 1_000).toFixed(1)} s directly, ${(gaps.ingress / 1_000).toFixed(1)} s through the ingress\n`,
  );
  return { gaps, lost: lost.map((entry) => describeEntry(entry, startMs)) };
}

const rounds = Array.from({ length: UPDATES }, (_, at) => at + 1);

test.each(rounds)(
  "a stop-first update of a single replica does not wait for open connections (round %i)",
  async () => {
    const { gaps } = await update("stop-first");
    expect(Math.max(gaps.direct, gaps.ingress)).toBeLessThan(DEFAULT_DRAIN_MS / 2);
  },
  180_000,
);

test.each(rounds)(
  "during a start-first update of a single replica, no new connection and no ingress request fails (round %i)",
  async () => {
    expect((await update("start-first")).lost).toEqual([]);
  },
  180_000,
);
