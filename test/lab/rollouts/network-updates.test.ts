// Tests rolling, canary and blue-green updates under load, one after the other. Two clients call every node's published
// port on keep-alive and new connections, and record each request. Every new connection must succeed; connections that
// close with their task after the drain time are counted separately. The variable UPDATES sets the number of updates: 3
// by default, 30 for a manual run.

import { afterAll, beforeAll, describe, expect, test } from "vitest";
import type { IngressRouteView } from "#contract/network/ingress.ts";
import type { RolloutDetailView } from "#contract/services/rollouts.ts";
import { type CallResult, GrpcCaller } from "../harness/clients/grpc-caller.ts";
import { describeEntry, type Entry, LoadClient } from "../harness/clients/load-client.ts";
import { type Cluster, sharedCluster, waitUntil } from "../harness/cluster.ts";
import { pushTalker } from "../harness/images/talker-image.ts";
import { testLab } from "../harness/lab.ts";
import { EntryWatch, watchDeletions } from "../harness/network/entry-watch.ts";
import { originImage, pushOrigin } from "../harness/network/origin-image.ts";
import { LabStack } from "../harness/stack.ts";

const UPDATES = Number(process.env["UPDATES"] ?? 3);
const REQUESTS = 5_000;
/** Pause between one client's requests, because other tests share the machine. */
const PAUSE_MS = 5;
const REPLICAS = 3;
const PORT = 8_100;
/** Long enough for several retransmissions of packets that are lost between busy hosts. */
const DRAIN_MS = 5_000;
/** Time limit for one update under load. */
const UPDATE_MS = 90_000;

const KINDS = [
  { name: "in batches", update: {} },
  { name: "by canaries", update: { strategy: "canary", canaries: 1, weight: 20, hold: "2s" } },
  { name: "blue-green", update: { strategy: "blue-green", keep: "2s" } },
] as const;

const lab = testLab();
let cluster: Cluster;
let web: LabStack;
let watch: EntryWatch;

beforeAll(async () => {
  cluster = await sharedCluster(lab);
  await pushOrigin(lab);
  web = new LabStack(cluster, "load");
  await web.mustDeploy(versionOf(0));
  watch = new EntryWatch(lab, cluster.nodes);
  await watch.start();
});
afterAll(async () => {
  await watch.stop();
  await cluster.down();
});

/**
 * Returns version `number` of the service. Versions differ in their environment and cycle through the update
 * strategies.
 */
function versionOf(number: number): Parameters<LabStack["mustDeploy"]>[0] {
  const { update } = KINDS[number % KINDS.length] ?? KINDS[0];
  return {
    web: {
      image: originImage(lab),
      ports: [`${PORT}:8080`],
      environment: { VERSION: String(number) },
      deploy: { replicas: REPLICAS, update_config: { parallelism: 1, order: "start-first", monitor: "0s" } },
      "x-davit": {
        drain: `${DRAIN_MS}ms`,
        health: { http: { port: 8080, path: "/" }, interval: "1s", start_interval: "200ms" },
        update,
      },
    },
  };
}

/** Returns the host names of the running containers, which are their short IDs. */
async function names(): Promise<readonly string[]> {
  return [...(await web.containers("web")).values()].flat().map((id) => id.slice(0, 12));
}

function startClients(): readonly LoadClient[] {
  return [1, 2].map(() => {
    const client = new LoadClient();
    for (const node of cluster.nodes) {
      const target = { address: lab.ip(node), port: PORT, host: lab.ip(node) };
      client.startRequests(target, "kept", 2, PAUSE_MS);
      client.startRequests(target, "new", 3, PAUSE_MS);
    }
    return client;
  });
}

/** True if the connection stayed open for the whole drain time and the server then closed it. */
function endedWithItsTask({ wasEnded, tookMs }: Entry): boolean {
  return wasEnded === true && tookMs >= DRAIN_MS;
}

function haveServed(clients: readonly LoadClient[], hosts: readonly string[]): boolean {
  return clients.every((client) => {
    const seen = new Set(client.entries.map(({ body }) => /^host=(\S+)/.exec(body ?? "")?.[1]));
    return hosts.every((host) => seen.has(host));
  });
}

async function isSettled(): Promise<boolean> {
  const { rollout } = await cluster.coordinator.get<RolloutDetailView>("/v1/rollouts/load_web");
  return rollout?.state === "completed";
}

describe("updates under load through every node's published port", () => {
  const numbers = Array.from({ length: UPDATES }, (_, at) => at + 1);
  test.each(numbers.map((number) => [number, KINDS[number % KINDS.length]?.name ?? ""] as const))(
    `no new connection to a service's published port fails while the service is updated under load (update %i, %s)`,
    async (number) => {
      const old = await names();
      expect(old).toHaveLength(REPLICAS);
      const clients = startClients();
      const startMs = performance.now();
      const steps: string[] = [];
      const noted = (step: string): void => {
        steps.push(`${step} at ${((performance.now() - startMs) / 1_000).toFixed(3)} s`);
      };
      try {
        await waitUntil("every old task served", 20_000, () => haveServed(clients, old));
        noted("begins");
        await web.mustDeploy(versionOf(number));
        noted("is deployed");
        await waitUntil("it is completed", UPDATE_MS, isSettled);
        noted("is completed");
        await waitUntil("the old tasks are gone", 30_000, async () =>
          (await names()).every((name) => !old.includes(name)),
        );
        noted("has ended the old tasks");
        const next = await names();
        expect(next).toHaveLength(REPLICAS);
        await waitUntil("every new task served, and enough was asked", UPDATE_MS, () => {
          const count = clients.reduce((sum, client) => sum + client.entries.length, 0);
          return count >= REQUESTS && haveServed(clients, next);
        });
      } finally {
        await Promise.all(clients.map((client) => client.stop()));
      }
      const failures = clients.flatMap((client) => client.failures);
      const lost = failures.filter((entry) => entry.isFirst && !endedWithItsTask(entry));
      const requests = clients.reduce((sum, client) => sum + client.entries.length, 0);
      const ended = clients.reduce((sum, client) => sum + client.endedKept, 0);
      process.stdout.write(
        `update ${number}: ${requests} requests, ${lost.length} new connections failed; ${ended} kept ones ended between answers, ${failures.length - lost.length} within one\n`,
      );
      const said = lost.map((entry) => describeEntry(entry, startMs));
      const evidence =
        lost.length === 0
          ? ""
          : await watch.describe(
              lost.flatMap(({ from }) => from ?? []),
              startMs,
            );
      expect(lost, `the update ${[...steps, ...said].join("; ")}\n${evidence}`).toEqual([]);
    },
    3 * UPDATE_MS,
  );
});

test("a node drops the conntrack entry of a closed connection within ten seconds, so that it cannot break a later connection", async () => {
  const asked = await lab.on("n1", `curl -s -o/dev/null -w '%{local_port}' http://${lab.ip("n2")}:${PORT}/`);
  const listed = () => lab.on("n2", `conntrack -L -p tcp --sport ${asked.trim()} --dport ${PORT} 2>/dev/null || true`);
  expect(await listed()).toContain(`sport=${asked.trim()}`);
  await waitUntil("it is forgotten", 10_000, async () => (await listed()).trim() === "");
  // the timeout for connections that end with a reset
  expect(await lab.on("n2", "cat /proc/sys/net/netfilter/nf_conntrack_tcp_timeout_close")).toBe("5");
});

test("a task with a busy client is stopped only after its closed connections have expired, so Docker deletes no entry whose port the client may reuse", async () => {
  const stack = new LabStack(cluster, "busy");
  await stack.mustDeploy({ web: { image: originImage(lab), ports: [`${PORT + 1}:8080`] } });
  const [node = ""] = [...(await stack.containers("web"))].flatMap(([name, ids]) => (ids.length > 0 ? [name] : []));
  const deletions = await watchDeletions(lab, node, PORT + 1);
  const client = new LoadClient();
  client.startRequests({ address: lab.ip(node), port: PORT + 1, host: lab.ip(node) }, "new", 3, PAUSE_MS);
  try {
    await waitUntil("the client is busy", 20_000, () => client.entries.length >= 300);
    await stack.remove();
  } finally {
    await client.stop();
  }
  expect((await deletions.stop()).filter((line) => / (TIME_WAIT|CLOSE) /.test(line))).toEqual([]);
});

describe("gRPC through the ingress", () => {
  test("all gRPC call types work through the ingress with trailers and deadlines; during an update no call fails and a long-lived stream is closed cleanly", async () => {
    const stack = new LabStack(cluster, "rpc");
    const image = await pushTalker(lab, ["v1"]);
    const talker = (version: string) => ({
      image: `${image}:v1`,
      environment: { TALKER_VERSION: version },
      stop_grace_period: "10s",
      deploy: { replicas: 2, update_config: { order: "start-first", parallelism: 1 } },
      "x-davit": {
        health: { http: { port: 8080, path: "/" }, interval: "1s", start_interval: "200ms" },
        drain: "3s",
        ingress: [{ host: "rpc.test", port: 8083, protocol: "h2c" }],
      },
    });
    await stack.mustDeploy({ web: talker("v1") });
    await waitUntil("the certificate is there", 20_000, async () => {
      const [route] = await cluster.coordinator.get<readonly IngressRouteView[]>("/v1/ingress");
      return route?.certificate === "valid";
    });
    const ca = await cluster.coordinator.must(["certificate", "authority"]);
    const caller = new GrpcCaller(`${lab.ip("n2")}:443`, "rpc.test", ca);
    const said = await caller.say("ann");
    expect(said).toMatchObject({ texts: ["v1 ann"], code: 0 });
    const containers = (await stack.tasks("web")).map(({ containerId }) => containerId?.slice(0, 12));
    expect(containers).toContain(said.servedBy);
    expect(await caller.count(3)).toMatchObject({ texts: ["v1 1", "v1 2", "v1 3"], code: 0 });
    expect(await caller.chat(["a", "b"])).toMatchObject({ texts: ["v1 a", "v1 b"], code: 0 });
    expect((await caller.say("60000", 300)).code).toBe(4);
    const endless = caller.count(0);
    const calls: CallResult[] = [];
    const over = new AbortController();
    const asking = (async () => {
      while (!over.signal.aborted) calls.push(await caller.say("1"));
    })();
    await stack.mustDeploy({ web: talker("v2") });
    const stream = await endless;
    await waitUntil("the new version is asked", 30_000, () => calls.at(-1)?.texts[0] === "v2 1");
    over.abort();
    await asking;
    caller.close();
    expect(calls.filter(({ code }) => code !== 0)).toEqual([]);
    expect(new Set(calls.flatMap(({ texts }) => texts))).toEqual(new Set(["v1 1", "v2 1"]));
    expect([stream.code, new Set(stream.texts.map((text) => text.slice(0, 2)))]).toEqual([0, new Set(["v1"])]);
    await stack.remove();
  });
});
