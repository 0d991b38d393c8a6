// Tests how three real nodes report task readiness to each other without a coordinator. A dead container soon gets no
// connections, until it is ready again. Other nodes stop routing to a dead host before it is marked as lost, but keep
// routing to a host whose agent only hangs. Clients on the hosts continuously call the service address and the
// published port, and record which container responded.

import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from "vitest";
import type { EventView } from "#contract/cluster/system.ts";
import type { NodeView } from "#contract/nodes/nodes.ts";
import type { EndpointsView } from "#contract/services/services.ts";
import { HostClient } from "../harness/clients/host-client.ts";
import { type Cluster, sharedCluster, waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { LabStack } from "../harness/stack.ts";

const PORT = 8_300;
/**
 * Time limit from a container's death until no node routes to it. The report is sent immediately, but a busy machine
 * can be slow. Without the report, connections would fail until the next container is ready.
 */
const PROPAGATION_MS = 5_000;
const RESTART = "15s";
/** Number of later connections per client that must all succeed. */
const MIN_CONNECTIONS = 40;

const lab = testLab();
let cluster: Cluster;
let web: LabStack;
let serviceAddress: string;

beforeAll(async () => {
  cluster = await sharedCluster(lab);
  web = new LabStack(cluster, "peers");
  await web.mustDeploy({
    web: {
      image: web.image("v1"),
      ports: [{ target: 8080, published: `${PORT}`, name: "pages", app_protocol: "http" }],
      deploy: { mode: "global", restart_policy: { delay: RESTART } },
      "x-davit": { health: { http: { port: 8080, path: "/" }, interval: "1s", start_interval: "200ms" } },
    },
  });
  const looked = await cluster.coordinator.must(["lookup", "peers_web"]);
  serviceAddress = /10\.210\.\d+\.\d+/.exec(looked)?.[0] ?? "";
});
afterAll(async () => {
  await cluster.down();
});

/**
 * Starts clients on the hosts. Each calls the published port of node `to`, or the service address if `to` is absent.
 */
function startClients(ways: readonly (readonly [from: string, to?: string])[]): readonly HostClient[] {
  return ways.map(
    ([from, to]) =>
      new HostClient(lab, from, to === undefined ? `http://${serviceAddress}:8080/` : `http://${lab.ip(to)}:${PORT}/`),
  );
}

/** Stops the clients and returns the time of the last failed request, or 0 if none failed. */
async function lastFailureMs(clients: readonly HostClient[]): Promise<number> {
  const all = await Promise.all(clients.map((client) => client.stop()));
  return Math.max(0, ...all.flat().flatMap(({ atMs, host }) => (host === undefined ? [atMs] : [])));
}

async function events(): Promise<readonly EventView[]> {
  const told = await cluster.coordinator.must(["events", "--json", "--since", "0"]);
  return told.split("\n").map((line) => JSON.parse(line) as EventView);
}

async function hostNameOn(node: string): Promise<string> {
  const id = [...(await web.containers("web", [node])).values()].flat()[0] ?? "";
  return (await lab.on(node, `docker exec ${id} hostname`)).trim();
}

describe("named ports", () => {
  test("a named port has SRV records under its name and under its application protocol", async () => {
    const client = [...(await web.containers("web", ["n1"])).values()].flat()[0] ?? "";
    for (const name of ["_pages._tcp.web", "_http._tcp.web", "_http._tcp.tasks.web"]) {
      const said = await lab.on("n1", `docker exec ${client} nslookup -type=srv ${name} 2>&1 || true`);
      expect(said, name).toMatch(/8080 (\d\.)?(tasks\.)?web/);
    }
  });
});

describe("an agent that hangs for ten seconds", () => {
  test("when an agent hangs for ten seconds, no request fails, even for a service that runs only on that node", async () => {
    const only = new LabStack(cluster, "only");
    const port = PORT + 1;
    await only.mustDeploy({ web: { image: only.image("v1"), ports: [`${port}:8080`], deploy: { replicas: 1 } } });
    const [task] = await only.tasks("web");
    const node = task?.node ?? "";
    const address = /10\.210\.\d+\.\d+/.exec(await cluster.coordinator.must(["lookup", "only_web"]))?.[0] ?? "";
    const clients = cluster.nodes.flatMap((from) => [
      new HostClient(lab, from, `http://${address}:8080/`),
      new HostClient(lab, from, `http://${lab.ip(from)}:${port}/`),
    ]);
    await waitUntil("all are answered", 30_000, () => clients.every(({ asked }) => asked.length > 0));
    const send = "systemctl kill --kill-whom=main davit-agent";
    await lab.on(node, `${send} -s STOP`);
    const stoppedMs = Date.now();
    const eventsSinceStop = async (): Promise<readonly EventView[]> =>
      (await events()).filter(({ at }) => Date.parse(at) > stoppedMs);
    try {
      await lab.on(node, "sleep 10");
      // on a busy machine the coordinator may need longer to decide
      await waitUntil("the node is marked as lost", 60_000, async () =>
        (await eventsSinceStop()).some(({ type, subject }) => type === "node.lost" && subject.name === node),
      );
    } finally {
      await lab.on(node, `${send} -s CONT`);
    }
    await waitUntil("they ask after it", 30_000, () =>
      clients.every((client) => client.since(Date.now() - 1_000).length > 0),
    );
    for (const client of clients) expect(client.since(stoppedMs).length).toBeGreaterThan(5);
    const failures = (await Promise.all(clients.map((client) => client.stop()))).flatMap((requests, client) =>
      requests.filter(({ host }) => host === undefined).map(({ atMs }) => ({ client, afterMs: atMs - stoppedMs })),
    );
    const told = await eventsSinceStop();
    const history = told.map(({ at, message }) => `${Date.parse(at) - stoppedMs} ms: ${message}`);
    expect(failures, [`the agent of ${node} hung`, ...history].join("\n")).toEqual([]);
    await web.untilHealthy("web", 3);
    await only.remove();
  });
});

describe("task readiness without a coordinator", () => {
  beforeEach(() => cluster.coordinator.stop());
  afterEach(() => cluster.coordinator.start());

  test("without a coordinator, all nodes soon stop routing to a killed container, and route to it again once it is ready", async () => {
    const victim = await hostNameOn("n2");
    const id = [...(await web.containers("web", ["n2"])).values()].flat()[0] ?? "";
    const clients = startClients([["n1"], ["n3"], ["n1", "n1"]]);
    await waitUntil("it answers all of them", 30_000, () =>
      clients.every(({ asked }) => asked.some(({ host }) => host === victim)),
    );
    await lab.on("n2", `docker kill ${id}`);
    const killedMs = Date.now();
    await waitUntil("enough was asked after it", 60_000, () =>
      clients.every((client) => client.since(killedMs + PROPAGATION_MS).length > MIN_CONNECTIONS),
    );
    for (const client of clients) {
      const late = client.since(killedMs + PROPAGATION_MS);
      expect(late.filter(({ host }) => host === undefined || host === victim)).toEqual([]);
    }
    await waitUntil("n2's container answers all of them again", 60_000, () =>
      clients.every((client) => client.since(killedMs + PROPAGATION_MS).some(({ host }) => host === victim)),
    );
    const worst = Math.max(0, (await lastFailureMs(clients)) - killedMs);
    process.stdout.write(`a killed container: connections failed for ${worst} ms after its end\n`);
  });

  test("without a coordinator, DNS drops the address of a killed task and returns it again once the task is ready", async () => {
    const id = [...(await web.containers("web", ["n2"])).values()].flat()[0] ?? "";
    const client = [...(await web.containers("web", ["n1"])).values()].flat()[0] ?? "";
    const address = await lab.on("n2", `docker inspect -f '{{.NetworkSettings.Networks.davit0.IPAddress}}' ${id}`);
    const isNamed = async (): Promise<boolean> =>
      (await lab.on("n1", `docker exec ${client} nslookup web || true`)).includes(address.trim());
    await waitUntil("its name is there", 30_000, isNamed);
    await lab.on("n2", `docker kill ${id}`);
    await waitUntil("its name is gone", PROPAGATION_MS, async () => !(await isNamed()));
    await waitUntil("its name is back", 60_000, isNamed);
    expect(await isNamed()).toBe(true);
  });
});

describe("a host that dies under load", () => {
  test("other nodes stop routing to a crashed host before the coordinator marks it as lost", async () => {
    // wait for the tasks that earlier tests killed
    await waitUntil("all are in contact, and their tasks get connections", 60_000, async () => {
      const nodes = await cluster.coordinator.get<readonly NodeView[]>("/v1/nodes");
      const { endpoints } = await cluster.coordinator.get<EndpointsView>("/v1/services/peers_web/endpoints");
      const ready = endpoints.filter(({ standing }) => standing === "in");
      return nodes.every(({ presence }) => presence === "ready") && ready.length === 3;
    });
    const victim = await hostNameOn("n3");
    const clients = startClients([["n1"], ["n2"], ["n1", "n2"]]);
    await waitUntil("it answers all of them", 30_000, () =>
      clients.every(({ asked }) => asked.some(({ host }) => host === victim)),
    );
    await lab.crash("n3");
    const crashedMs = Date.now();
    let lostMs = 0;
    await waitUntil("its loss is known", 60_000, async () => {
      const lost = (await events()).findLast(({ type, at }) => type === "node.lost" && Date.parse(at) > crashedMs);
      lostMs = Date.parse(lost?.at ?? "") || 0;
      return lostMs > 0;
    });
    await waitUntil("enough was asked after it", 60_000, () =>
      clients.every((client) => client.since(lostMs).length > MIN_CONNECTIONS),
    );
    const worst = await lastFailureMs(clients);
    const inVain = worst === 0 ? "none in vain" : `last connection in vain ${worst - crashedMs} ms after its end`;
    process.stdout.write(`a dead host: ${inVain}; its loss known after ${lostMs - crashedMs} ms\n`);
    expect(worst).toBeLessThan(lostMs);
  });
});
