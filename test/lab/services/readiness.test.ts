// Tests readiness of tasks without a health check on real hosts. A task gets connections once it listens. An
// unreachable task becomes ready after a timeout and reports why.

import { afterAll, beforeAll, expect, test } from "vitest";
import type { ServiceView } from "#contract/services/services.ts";
import { describeEntry, LoadClient } from "../harness/clients/load-client.ts";
import { type Cluster, sharedCluster, waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { fetchPage, LabStack, type ServiceText } from "../harness/stack.ts";

const PORT = 8_300;
const SLOW_S = 10;

const lab = testLab();
let cluster: Cluster;

beforeAll(async () => {
  cluster = await sharedCluster(lab);
});
afterAll(async () => {
  await cluster.down();
});

test("no request fails during a start-first update of an application that needs ten seconds to start listening", async () => {
  const stack = new LabStack(cluster, "slow");
  const web = (tag: string): Readonly<Record<string, ServiceText>> => ({
    web: {
      image: stack.image(tag),
      ports: [`${PORT}:8080`],
      environment: { WEB_START_DELAY: `${SLOW_S}` },
      deploy: { replicas: 1, update_config: { order: "start-first", monitor: "0s" } },
    },
  });
  await stack.mustDeploy(web("v1"));
  const client = new LoadClient();
  const startMs = performance.now();
  for (const node of cluster.nodes)
    client.startRequests({ address: lab.ip(node), port: PORT, host: lab.ip(node) }, "new", 1, 20);
  try {
    await waitUntil("the old version was asked on every node", 60_000, () => client.entries.length > 30);
    await stack.mustDeploy(web("v2"));
    const asked = client.entries.length;
    await waitUntil("the new version was, too", 30_000, () => client.entries.length > asked + 30);
    expect(await fetchPage(cluster, "n1", PORT)).toContain("version=v2");
  } finally {
    await client.stop();
  }
  const [task] = await stack.tasks("web");
  expect(task).toMatchObject({ specVersion: 2, healthy: true, reason: "" });
  process.stdout.write(`${client.entries.length} requests, ${client.failures.length} failed\n`);
  expect(client.failures.map((entry) => describeEntry(entry, startMs))).toEqual([]);
  expect(performance.now() - startMs).toBeGreaterThan(SLOW_S * 1_000);
  await stack.remove();
});

test("a sidecar answers on the published port of its main service, resolves names, and follows a restart of the main container", async () => {
  const stack = new LabStack(cluster, "pod");
  const common = { image: stack.image("v1"), stop_grace_period: "0s" };
  await stack.mustDeploy({
    main: { ...common, ports: [`${PORT}:8080`], environment: { WEB_PORT: "127.0.0.1:9000" } },
    side: {
      ...common,
      environment: { WEB_VERSION: "side" },
      network_mode: "service:main",
      "x-davit": { health: { tcp: { port: 8080 } } },
    },
  });
  expect(await fetchPage(cluster, "n1", PORT)).toContain("version=side");
  const fetchInSidecar = (url: string) =>
    cluster.coordinator.must(["service", "exec", "pod_side", "--", "wget", "-qO-", url]);
  expect(await fetchInSidecar("http://127.0.0.1:9000/")).toContain("version=v1");
  expect(await fetchInSidecar("http://main:8080/")).toContain("version=side");
  const writeResolver = ["service", "exec", "pod_side", "--", "touch", "/etc/resolv.conf"];
  expect((await cluster.coordinator.cli(writeResolver)).stderr).toContain("Read-only file system");

  const [main] = await stack.tasks("main");
  await lab.on(main?.node ?? "", `docker kill ${main?.containerId}`);
  await waitUntil("the sidecar answers in the new network", 120_000, async () => {
    const [side] = await stack.tasks("side");
    const page = await fetchPage(cluster, "n1", PORT).catch(() => "");
    return (side?.attempt ?? 0) > 1 && side?.healthy === true && page.includes("version=side");
  });
  await stack.remove();
});

test("a task listening only on loopback becomes ready after a minute with a warning, and a worker that never listens becomes ready after ten seconds", async () => {
  const stack = new LabStack(cluster, "hidden");
  const sleep = { image: stack.image("v1"), stop_grace_period: "0s", command: ["sleep", "100000"] };
  const services = {
    local: { image: stack.image("v1"), ports: [`${PORT}:8080`], environment: { WEB_PORT: "127.0.0.1:8080" } },
    // Without `expose`, a worker waits for no port.
    worker: { ...sleep, expose: ["8080"] },
    quick: { image: stack.image("v1") },
  };
  expect((await stack.deploy(services, ["--detach"])).exitCode).toBe(0);
  const order: string[] = [];
  const untilReady = async (service: string): Promise<void> => {
    await waitUntil(`${service} is ready`, 90_000, async () => {
      const [task] = await stack.tasks(service);
      if (task?.state === "running" && task.healthy !== true)
        expect(task.reason).toMatch(/^waits until it listens on port 8080(, for up to 10 s)?$/);
      return task?.healthy === true;
    });
    order.push(service);
  };
  await Promise.all(Object.keys(services).map(untilReady));
  expect(order).toEqual(["quick", "worker", "local"]);
  const { exitCode, stderr } = await stack.deploy(services);
  expect(exitCode, stderr).toBe(0);
  expect(stderr).toContain("port 8080 is open only on the container's loopback address");
  await stack.remove();
});

test("adding a port under `expose` replaces no task, and later tasks become ready only when they listen on that port", async () => {
  const stack = new LabStack(cluster, "exposed");
  const web = { image: stack.image("v1"), stop_grace_period: "0s" };
  await stack.mustDeploy({ web });
  const containers = await stack.containers("web");
  await stack.mustDeploy({ web: { ...web, expose: ["9000"] } });
  expect(await stack.containers("web")).toEqual(containers);
  await cluster.coordinator.must(["service", "scale", "exposed_web=2", "--detach"]);
  await waitUntil("the new task waits", 60_000, async () =>
    (await stack.tasks("web")).some(({ reason }) => /^waits until it listens on .*9000/.test(reason)),
  );
  await stack.remove();
});

test("a container that has just become ready reaches itself through its service address, and every bridge port is in hairpin mode", async () => {
  const stack = new LabStack(cluster, "self");
  await stack.mustDeploy({ web: { image: stack.image("v1"), ports: [`${PORT}:8080`] } });
  const [task] = await stack.tasks("web");
  const node = task?.node ?? "";
  const { address } = await cluster.coordinator.get<ServiceView>("/v1/services/self_web");
  const call = `printf "GET / HTTP/1.0\\r\\n\\r\\n" | nc -w 5 ${address} 8080`;
  const ask = `docker exec ${task?.containerId} sh -c '${call}'`;
  expect(await lab.on(node, ask)).toContain("version=v1");
  expect(await lab.on(node, "cat /sys/class/net/davit0/brif/*/hairpin_mode | sort -u")).toBe("1");
  await stack.remove();
});
