// Tests scale to zero on three real hosts. A sleeping service is woken by a container, a published port or a host name,
// also by many calls at once and from nodes without a task. A bare TCP connection does not wake it, and a cold start
// has a time limit.

import { afterAll, beforeAll, describe, expect, test } from "vitest";
import type { ServiceDetailView } from "#contract/services/services.ts";
import type { TaskView } from "#contract/services/tasks.ts";
import { type Cluster, startCluster, waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { runOrThrow, runCommand } from "../harness/run-command.ts";
import { LabStack } from "../harness/stack.ts";

const lab = testLab();
let cluster: Cluster;
let stack: LabStack;
const HEALTH = { http: { port: 8080, path: "/" }, interval: "1s", start_interval: "100ms" };
const SCALE = { min: 0, idle: "10s" };

beforeAll(async () => {
  cluster = await startCluster({ lab, nodes: 3, newer: 1 });
  stack = new LabStack(cluster, "shop");
  await stack.mustDeploy({ api: apiService() });
});
afterAll(async () => {
  await cluster.down();
});

function apiService() {
  const ingress = [{ host: "api.lab.test", port: 8080, tls: "off" }];
  return {
    image: stack.image("v1"),
    stop_grace_period: "0s",
    ports: ["8080:8080"],
    deploy: { replicas: 2 },
    "x-davit": { health: HEALTH, scale: SCALE, drain: "0s", ingress },
  };
}

function api(): Promise<ServiceDetailView> {
  return cluster.coordinator.get<ServiceDetailView>("/v1/services/shop_api");
}

async function untilAsleep(): Promise<void> {
  await waitUntil("the service is asleep, and nothing of it runs", 60_000, async () => {
    const containers = await Promise.all(cluster.nodes.map((node) => lab.containers(node, "davit.service=shop_api")));
    return (await api()).desired === 0 && containers.flat().length === 0;
  });
}

/** Requests a node's published port from outside. Returns the page and the duration in milliseconds. */
async function page(node: string): Promise<{ readonly text: string; readonly tookMs: number }> {
  const startedMs = performance.now();
  const said = await runCommand(["curl", "-sS", "-m", "30", `http://${lab.ip(node)}:8080/`]);
  return { text: `${said.stdout}${said.stderr}`, tookMs: performance.now() - startedMs };
}

/** Requests the service address from another service's container on a node. */
async function pageFrom(node: string): Promise<string> {
  const [container] = await lab.containers(node, "davit.service=shop_caller");
  const { address } = await api();
  const call = `printf "GET / HTTP/1.0\\r\\n\\r\\n" | nc -w 30 ${address} 8080`;
  const said = await lab.shell(node, `docker exec ${container?.Id} sh -c '${call}'`);
  return `${said.stdout}${said.stderr}`;
}

describe("scale to zero", () => {
  test("an idle service is scaled to zero, and the first request to a node that has never had a task starts all its tasks again", async () => {
    const usedNodes = (await cluster.coordinator.get<TaskView[]>("/v1/tasks")).map(({ node }) => node);
    const unusedNode = cluster.nodes.find((node) => !usedNodes.includes(node)) ?? expect.fail("each node has a task");
    await untilAsleep();
    const { text, tookMs } = await page(unusedNode);
    expect(text).toContain("version=v1");
    expect(tookMs).toBeLessThan(15_000);
    await waitUntil("both tasks are healthy", 20_000, async () => (await api()).healthy === 2);
    const caller = { image: stack.image("v1"), stop_grace_period: "0s", deploy: { mode: "global" } };
    await stack.mustDeploy({ api: apiService(), caller });
  });

  test("a service is not scaled to zero while a container keeps calling its service address", async () => {
    const until = Date.now() + 20_000;
    while (Date.now() < until) {
      expect(await pageFrom("n1")).toContain("version=v1");
      await Bun.sleep(2_000);
    }
    expect((await api()).desired).toBe(2);
  });

  test("a service that is scaled to zero starts again when a container calls its service address", async () => {
    await untilAsleep();
    expect(await pageFrom("n2")).toContain("version=v1");
  });

  test("a service that is scaled to zero answers all of a hundred simultaneous requests", async () => {
    await untilAsleep();
    const calls = Array.from({ length: 100 }, (_, at) => page(cluster.nodes[at % 3] ?? "n1"));
    const answers = await Promise.all(calls);
    expect(answers.filter(({ text }) => !text.includes("version=v1")).map(({ text }) => text)).toEqual([]);
  });

  test("a service that is scaled to zero starts again on a request for its host name, but not on a TCP connection that sends no data", async () => {
    await untilAsleep();
    for (let at = 0; at < 3; at++) await lab.on("n1", `timeout 2 bash -c '</dev/tcp/${lab.ip("n2")}/8080' || true`);
    await Bun.sleep(3_000);
    expect((await api()).desired).toBe(0);
    const route = `api.lab.test:80:${lab.ip("n1")}`;
    const said = await runCommand(["curl", "-sS", "-m", "30", "--resolve", route, "http://api.lab.test/"]);
    expect(said.stdout).toContain("version=v1");
  });

  test("a service is not scaled to zero while it gets HTTP requests through the ingress, even requests too short to be seen as open connections", async () => {
    const until = Date.now() + 20_000;
    const route = `api.lab.test:80:${lab.ip("n2")}`;
    while (Date.now() < until) {
      await runOrThrow(["curl", "-sSf", "-m", "10", "--resolve", route, "http://api.lab.test/"]);
      await Bun.sleep(2_000);
    }
    expect((await api()).desired).toBe(2);
    await untilAsleep();
  });
});
