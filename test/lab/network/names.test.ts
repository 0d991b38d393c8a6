// Tests on real hosts that names work before a task is ready, and which containers reach the programs on their host.

import { afterAll, beforeAll, expect, test } from "vitest";
import { type Cluster, sharedCluster, waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { fetchPage, LabStack, type ServiceText } from "../harness/stack.ts";

const lab = testLab();
let cluster: Cluster;

beforeAll(async () => {
  cluster = await sharedCluster(lab);
});
afterAll(async () => {
  await cluster.down();
});

function on(node: string, more: ServiceText = {}): ServiceText {
  const deploy = { placement: { constraints: [`node.hostname == ${node}`] } };
  return { image: `${lab.registry}/web:v1`, stop_grace_period: "0s", deploy, ...more };
}

function checking(...hosts: readonly string[]): ServiceText {
  const urls = hosts.map((host) => `http://${host}:8080/`);
  return { healthcheck: { test: ["CMD", "wget", "-qO-", ...urls], interval: "2s", start_period: "5m" } };
}

/** Returns the page, or the error. */
async function fetchIn(service: string, address: string): Promise<string> {
  const result = await cluster.coordinator.cli(["service", "exec", service, "--", "wget", "-qO-", `http://${address}`]);
  return result.stdout + result.stderr;
}

test("services become healthy although they need their own name at once, and their checks call each other", async () => {
  const stack = new LabStack(cluster, "ring");
  await stack.mustDeploy({
    a: on("n1", { ...checking("a", "b"), entrypoint: ["sh", "-ec", "ping -c1 a >/www/own; exec serve"] }),
    b: on("n2", { ...checking("a"), hostname: "mail.example.test" }),
    db: on("n1", { ...checking("1.tasks.db", "ring-db-2"), deploy: { replicas: 2 } }),
  });
  const [task] = await stack.tasks("a");
  expect(task?.attempt).toBe(1);
  expect(await fetchIn("ring_b", "a:8080/own")).toContain(`PING a (${task?.address})`);
  for (const name of ["mail.example.test", "ring-b-1"])
    expect(await fetchIn("ring_a", `${name}:8080`)).toContain("version=v1");
  await stack.remove();
});

test("a task that is not ready answers its own stack, but no other stack, host or client of its port", async () => {
  const [stack, other] = [new LabStack(cluster, "early"), new LabStack(cluster, "other")];
  const client = on("n1");
  await stack.deploy({ client, web: on("n2", { ...checking("nobody"), ports: ["8300:8080"] }) }, ["--detach"]);
  await other.mustDeploy({ client: { ...client, network_mode: "early_default" } });
  await waitUntil("the starting task answers", 120_000, async () =>
    (await fetchIn("early_client", "web:8080")).includes("version=v1"),
  );
  const refusal = await fetchIn("other_client", "web:8080");
  expect(refusal).toContain("Connection refused");
  const address = /\(([\d.]+)\)/.exec(refusal)?.[1];
  expect((await lab.shell("n1", `curl -sS --max-time 5 http://${address}:8080`)).stderr).toContain("(7)");
  await expect(fetchPage(cluster, "n2", 8300)).rejects.toThrow(/connect/i);
  await other.remove();
  await stack.remove();
});

test("only a service with host-gateway reaches a program on its host, and not on one of davit's ports", async () => {
  const stack = new LabStack(cluster, "gate");
  const program = (port: number): ServiceText =>
    on("n1", { network_mode: "host", environment: { WEB_PORT: `${port}` } });
  await stack.mustDeploy({
    program: program(11_434),
    reserved: program(7_373),
    with: on("n1", { extra_hosts: ["host.docker.internal:host-gateway"] }),
    without: on("n1"),
  });
  expect(await fetchIn("gate_with", "host.docker.internal:11434")).toContain("version=v1");
  expect(await fetchPage(cluster, "n1", 7_373)).toContain("version=v1");
  expect(await fetchIn("gate_with", "host.docker.internal:7373")).toContain("Connection refused");
  expect(await fetchIn("gate_without", `${lab.ip("n1")}:11434`)).toContain("Connection refused");
  await stack.remove();
});

test("a deployment whose health check cannot run names the line to change, and works after that change", async () => {
  const stack = new LabStack(cluster, "check");
  const healthcheck = { test: ["CMD", "curl", "http://localhost:8080"], interval: "1s", retries: 1 };
  const { exitCode, stderr } = await stack.deploy({ web: on("n1", { healthcheck }) });
  expect(exitCode).not.toBe(0);
  expect(stderr).toContain("healthcheck.disable: true");
  await stack.mustDeploy({ web: on("n1", { healthcheck: { ...healthcheck, disable: true } }) });
  await stack.remove();
});
