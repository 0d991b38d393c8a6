// Tests on real hosts that an update fails if it loses a port that was served, and that a route without a listening
// task is a problem.

import { afterAll, beforeAll, expect, test } from "vitest";
import type { ClusterProblem } from "#contract/monitoring/status.ts";
import type { ServiceView } from "#contract/services/services.ts";
import { type Cluster, sharedCluster, waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { LabStack, type ServiceText } from "../harness/stack.ts";

const lab = testLab();
const healthcheck = { test: ["CMD", "wget", "-qO-", "http://127.0.0.1:8080/"], interval: "2s" };
let cluster: Cluster;

beforeAll(async () => {
  cluster = await sharedCluster(lab);
});
afterAll(async () => {
  await cluster.down();
});

function routed(name: string, port = 8080, more: ServiceText = {}): ServiceText {
  const ingress = [{ host: `${name}.test`, port, tls: "off" }];
  return { image: `${lab.registry}/web:v1`, stop_grace_period: "0s", "x-davit": { ingress, ...more } };
}

function rollingBack(order = "start-first"): ServiceText {
  return { deploy: { update_config: { order, failure_action: "rollback", monitor: "0s" } } };
}

async function problemsOf({ name }: LabStack): Promise<readonly string[]> {
  const { problems } = await cluster.coordinator.get<{ problems: readonly ClusterProblem[] }>("/v1/status");
  const own = problems.filter(({ subject }) => subject.stack === name);
  return own.map(({ severity, summary }) => `${severity}: ${summary}`).sort();
}

test("updates that lose a served port are rolled back with every strategy, and a slow starter gets its start period", async () => {
  const stack = new LabStack(cluster, "kept");
  const services = (changes: ServiceText): Readonly<Record<string, ServiceText>> => ({
    first: { ...routed("first"), ...rollingBack(), ...changes },
    checked: { ...routed("checked"), ...rollingBack("stop-first"), healthcheck, ...changes },
    canary: { ...routed("canary", 8080, { update: { strategy: "canary" } }), ...rollingBack(), ...changes },
    green: {
      ...routed("green", 8080, { update: { strategy: "blue-green" } }),
      ...rollingBack(),
      healthcheck,
      ...changes,
    },
  });
  await stack.mustDeploy({ ...services({}), typo: routed("typo"), slow: routed("slow") });
  const containers = await stack.containers("first");
  const { exitCode, stderr } = await stack.deploy({
    ...services({ environment: { WEB_PORT: "127.0.0.1:8080" } }),
    typo: { ...routed("typo", 3000), ...rollingBack() },
    slow: {
      ...routed("slow"),
      ...rollingBack(),
      environment: { WEB_START_DELAY: "65" },
      healthcheck: { start_period: "3m" },
    },
  });
  expect(exitCode, stderr).not.toBe(0);
  expect(stderr).toMatch(/loopback address.*healthcheck\.start_period/);
  for (const name of [...Object.keys(services({})), "typo", "slow"]) {
    const { version } = await cluster.coordinator.get<ServiceView>(`/v1/services/kept_${name}`);
    expect(version, name).toBe(name === "slow" ? 2 : 1);
    expect(await lab.on("n1", `curl -sS -m 20 -H 'Host: ${name}.test' http://${lab.ip("n1")}/`), name).toContain(
      "version=v1",
    );
  }
  expect(await stack.containers("first")).toEqual(containers);
  await stack.remove();
});

test("a route to a wrong port, or to a task that has stopped listening, is one error until it is mended", async () => {
  const stack = new LabStack(cluster, "closed");
  const stops = { ...routed("stops"), command: ["sh", "-c", "timeout 10 httpd -f -p 8080; sleep 9999"] };
  const { exitCode, stderr } = await stack.deploy({ stops, wrong: { ...routed("wrong", 3000), healthcheck } }, [
    "--timeout",
    "40s",
  ]);
  expect([exitCode === 0, stderr]).toEqual([false, expect.stringMatching(/timed out.*wrong.test: .*port 3000/)]);
  await waitUntil("both routes are problems", 60_000, async () => (await problemsOf(stack)).length === 2);
  expect(await problemsOf(stack)).toEqual([
    "error: does not answer at stops.test/",
    "error: does not answer at wrong.test/",
  ]);
  expect(await cluster.coordinator.must(["ingress", "ls"])).toMatch(/wrong\.test.*port 3000.*only on port 8080/);
  await stack.mustDeploy({ stops: routed("stops"), wrong: { ...routed("wrong"), healthcheck } });
  expect(await problemsOf(stack)).toEqual([]);
  await stack.remove();
});
