// Tests how listening ports decide when a task becomes ready for connections, and what its agent reports about them.

import { describe, expect, test } from "vitest";
import { readinessPortsOf, withExposedPorts } from "#core/assignments/readiness-ports.ts";
import type { ReadinessPorts, TaskAssignment } from "#core/model/assignments.ts";
import type { PortSpec, ServiceSpec } from "#core/model/services/service-spec.ts";
import { serviceOf } from "#test/fakes/stacks.ts";
import { template } from "#test/fakes/world-model.ts";
import { readListenersOfProcess, readSocketCounters } from "#workers/agent/host/listening.ts";
import { AgentWorld, taskAssignmentOf } from "../agent-world.ts";

async function started(changes: Partial<TaskAssignment>, ...listeners: readonly string[]): Promise<AgentWorld> {
  const world = await new AgentWorld().start();
  world.listeners = listeners;
  await world.assign(taskAssignmentOf(1, changes));
  return world;
}

/** Returns the assignment fields of a task that receives traffic on a port, by default port 80. */
function awaitingPorts(changes: Partial<ReadinessPorts> = {}): Partial<TaskAssignment> {
  return { awaits: { called: [80], declared: [], ...changes } };
}

describe("the ports that a task must listen on", () => {
  const port = (target: number, changes: Partial<PortSpec> = {}): PortSpec => ({
    target,
    published: { from: target, to: target },
    protocol: "tcp",
    mode: "ingress",
    ...changes,
  });
  const spec = (changes: Partial<ServiceSpec["template"]>, more: Partial<ServiceSpec> = {}): ServiceSpec => ({
    ...serviceOf("shop", "web", { template: changes }),
    ...more,
  });

  test("to become ready, a task must listen on its published ports and the ports of its ingress routes, except for UDP ports", () => {
    const ports = [port(443), port(80, { mode: "host" }), port(53, { protocol: "udp" })];
    const ingress = [{ host: "a.example", path: "/", port: 8080, protocol: "http", tls: "off" }] as never;
    expect(readinessPortsOf(spec({ ports }, { ingress }))).toEqual({ called: [80, 443, 8080], declared: [] });
  });

  test("the ports that wake a scale-to-zero service are not strictly required for readiness, because the task may never listen on them", () => {
    const scale = { min: 0, idleMs: 60_000, ports: [80, 9000] };
    expect(readinessPortsOf(spec({ ports: [port(80)] }, { scale }))).toEqual({ called: [80], declared: [9000] });
  });

  test("readiness waits for the ports under expose only if no other port is known, and those ports do not change the task template", () => {
    const exposing = withExposedPorts(spec({}), [9001, 9000, 9001]);
    expect(readinessPortsOf(exposing)).toEqual({ called: [], declared: [9000, 9001] });
    expect(exposing.template).toEqual(spec({}).template);
    for (const other of [
      spec({ ports: [port(80)] }),
      spec({ settleMs: 3_000 }),
      spec({}, { mode: { kind: "global-job" } }),
    ])
      expect(withExposedPorts(other, [9000])).toEqual(other);
  });

  test.each([
    ["a settle time that a user set", spec({ settleMs: 3_000 })],
    ["a health check", spec({ health: { ...template().health, probe: { kind: "tcp", port: 80 } } })],
    ["the host's network", spec({ container: { ...template().container, networkMode: "host" } })],
    ["a job", spec({}, { mode: { kind: "global-job" } })],
  ])("the readiness check waits for no port when a service has %s", (_, given) => {
    expect(readinessPortsOf(given)).toBeUndefined();
  });
});

describe("readiness from a container's listening sockets", () => {
  test.each(["any:80", "10.210.1.10:80"])(
    "a task that listens on %s is ready within 20 ms, whatever other ports are declared",
    async (listener) => {
      const world = await started(awaitingPorts({ declared: [9000] }), listener);
      await world.clock.advance(20);
      expect(world.status(1)).toMatchObject({ healthy: true, reason: "" });
    },
  );

  test("a new service's task is ready once it has listened for 0.3 s", async () => {
    const world = await started({ ...awaitingPorts(), listenMs: 300 }, "any:80");
    await world.clock.advance(290);
    expect(world.status(1)?.healthy).toBeUndefined();
    await world.clock.advance(30);
    expect(world.status(1)).toMatchObject({ healthy: true, reason: "" });
  });

  test("a program that listens and exits at once is never healthy, even if Docker reports the exit late", async () => {
    const world = await started({ ...awaitingPorts(), listenMs: 300 }, "any:80");
    await world.clock.advance(50);
    world.engine.exitWithoutEvent("c1", 1);
    await world.clock.advance(400);
    expect(world.status(1)).not.toMatchObject({ healthy: true });
  });

  test("a task that listens on only some of its ports is ready after 10 s, without a warning", async () => {
    const world = await started(awaitingPorts({ called: [80, 443] }), "any:80");
    await world.clock.advance(9_000);
    expect(world.status(1)?.healthy).toBeUndefined();
    await world.clock.advance(1_100);
    expect(world.status(1)).toMatchObject({ healthy: true, reason: "" });
  });

  test.each([
    ["any:8081", "nothing listens on ports 80 and 443 in the container, only on port 8081"],
    ["127.0.0.1:80", "port 80 is open only on the container's loopback address"],
    ["00000000000000000000000001000000:443", "port 443 is open only on the container's loopback address"],
    ["000080FE000000000000000001000000:80", "port 80 is open only on an IPv6 address"],
  ])("a task that listens only on %s explains why it cannot be reached", async (listener, words) => {
    const world = await started(awaitingPorts({ called: [80, 443] }), listener);
    await world.clock.advance(61_000);
    expect(world.status(1)?.reason).toContain(words);
  });

  test.each([
    ["0.0.0.0", "tcp"],
    ["::", "tcp6"],
  ] as const)("a listener on %s is in the table %s until it stops", async (hostname, table) => {
    const server = Bun.listen({ hostname, port: 0, socket: { data: () => undefined } });
    const listener = expect.objectContaining({ port: `${server.port}/tcp`, address: "any" });
    const whileListening = readListenersOfProcess(process.pid, table);
    server.stop(true);
    expect(whileListening).toContainEqual(listener);
    // If another test starts a program right now, that holds the socket until its exec.
    await expect
      .poll(() => readListenersOfProcess(process.pid, table), { timeout: 10_000 })
      .not.toContainEqual(listener);
  });

  test("a process has socket counters until it has exited", () => {
    expect(readSocketCounters(process.pid)).toMatch(/^-?\d+ \d+$/);
    expect(readSocketCounters(2 ** 30)).toBeUndefined();
  });

  test("listening sockets are read from the network namespace of a process, and there are none for a process that has exited", () => {
    const server = Bun.listen({ hostname: "127.0.0.1", port: 0, socket: { data: () => undefined } });
    try {
      const found = readListenersOfProcess(process.pid, "tcp").find(({ port }) => port === `${server.port}/tcp`);
      expect(found).toMatchObject({ address: "127.0.0.1" });
      expect(readListenersOfProcess(2 ** 30, "tcp")).toEqual([]);
    } finally {
      server.stop(true);
    }
  });
});

describe("readiness of a task without a health check", () => {
  test("a task is ready as soon as it listens on its port, and stays ready with a warning when it stops listening", async () => {
    const world = await new AgentWorld().start();
    await world.assign(taskAssignmentOf(1, awaitingPorts()));
    await world.clock.advance(10_000);
    expect(world.status(1)).toMatchObject({ state: "running", reason: "waits until it listens on port 80" });
    expect(world.status(1)?.healthy).toBeUndefined();
    world.listeners = ["any:80"];
    await world.clock.advance(1_000);
    expect(world.status(1)).toMatchObject({ healthy: true, reason: "" });
    world.listeners = [];
    await world.clock.advance(30_000);
    expect(world.status(1)).toMatchObject({ healthy: true, reason: "nothing listens on port 80 in the container" });
  });

  test("a task that listens on no port is ready after a minute, with a warning that survives an agent restart", async () => {
    const world = await new AgentWorld().start();
    await world.assign(taskAssignmentOf(1, awaitingPorts()));
    await world.clock.advance(59_000);
    expect(world.status(1)?.healthy).toBeUndefined();
    await world.clock.advance(2_500);
    const warned = {
      state: "running",
      attempt: 1,
      healthy: true,
      reason: "nothing listens on port 80 in the container",
    };
    expect(world.status(1)).toMatchObject(warned);
    await world.stop();
    await world.start();
    expect(world.status(1)).toMatchObject(warned);
    world.listeners = ["any:80"];
    await world.clock.advance(2_000);
    expect(world.status(1), "it listens by now").toMatchObject({ healthy: true, reason: "" });
  });

  test("a task waits for the ports that its image declares, and a task without any port waits for its minimum ready time", async () => {
    const world = await new AgentWorld().start();
    world.engine.declaredPorts.set(taskAssignmentOf(1).container.image, [6379]);
    await world.assign(taskAssignmentOf(1, awaitingPorts({ called: [] })));
    await world.clock.advance(9_000);
    expect(world.status(1)).toMatchObject({ reason: "waits until it listens on port 6379, for up to 10 s" });
    await world.clock.advance(2_500);
    expect(world.status(1)).toMatchObject({ healthy: true, reason: "" });
    world.engine.declaredPorts.clear();
    await world.assign(taskAssignmentOf(1), taskAssignmentOf(2, awaitingPorts({ called: [] })));
    expect(world.status(2)?.healthy).toBeUndefined();
    await world.clock.advance(1_010);
    expect(world.status(2)?.healthy).toBe(true);
  });

  test("when a container exits before it listens on its port, the task's next attempt gets the full readiness timeout again", async () => {
    const world = await new AgentWorld().start();
    await world.assign(taskAssignmentOf(1, awaitingPorts()));
    await world.clock.advance(50_000);
    world.engine.exit("c1", 1);
    await world.clock.advance(50_000);
    expect(world.status(1)).toMatchObject({ state: "running", attempt: 2 });
    expect(world.status(1)?.healthy).toBeUndefined();
  });

  test("when a container is restarted outside davit, it gets the full timeout again to start listening", async () => {
    const world = await new AgentWorld().start();
    await world.assign(taskAssignmentOf(1, awaitingPorts()));
    await world.clock.advance(50_000);
    const [container] = world.engine.running;
    if (container !== undefined) world.engine.addContainer({ ...container, pid: 4711 });
    await world.core.engineView.inspect("c1");
    world.core.onAssignmentsReceived([]);
    await world.clock.advance(20_000);
    expect(world.status(1)?.healthy, "20 s after its restart").toBeUndefined();
    await world.clock.advance(42_000);
    expect(world.status(1)?.healthy).toBe(true);
  });
});

const { health } = taskAssignmentOf(1);

describe.each<[string, Partial<TaskAssignment>]>([
  ["without a health check", { ...awaitingPorts(), watchedPorts: [80] }],
  ["with a health check that passes", { health: { ...health, probe: { kind: "tcp", port: 81 } }, watchedPorts: [80] }],
  ["with a settle time", { settleMs: 2_000, watchedPorts: [80] }],
])("the watched ports of a task %s", (_, watched) => {
  const required = { ...watched, requiredPorts: [80] };
  const closed = { open: [], closed: [{ port: 80 }] };

  test("a task that lacks a required port is unhealthy after a minute, keeps running, and recovers when it listens", async () => {
    const world = await started(required, "127.0.0.1:80");
    await world.clock.advance(59_000);
    expect(world.status(1)?.healthy).toBeUndefined();
    await world.clock.advance(4_000);
    const failed = { healthy: false, reason: expect.stringMatching(/loopback.*start_period/), ports: closed };
    expect(world.status(1)).toMatchObject(failed);
    await world.stop();
    await world.start();
    await world.clock.advance(5_000);
    expect(world.status(1)).toMatchObject(failed);
    world.listeners = ["any:80"];
    await world.clock.advance(5_000);
    expect(world.status(1)).toMatchObject({ healthy: true, attempt: 1, reason: "", ports: { open: [80] } });
  });

  test("a slow starter neither fails nor reports a closed port within its start period", async () => {
    const world = await started({ ...required, health: { ...health, ...watched.health, startPeriodMs: 180_000 } });
    await world.clock.advance(170_000);
    expect([world.status(1)?.healthy, world.status(1)?.ports]).toEqual([undefined, undefined]);
    world.listeners = ["any:80"];
    await world.clock.advance(1_000);
    expect(world.status(1)?.healthy).toBe(true);
  });

  test("a port is no longer required after a restart of a task that has listened on it", async () => {
    const world = await started(required, "any:80");
    await world.clock.advance(10_000);
    world.listeners = [];
    world.engine.exit("c1", 1);
    await world.clock.advance(80_000);
    expect(world.status(1)).toMatchObject({ attempt: 2, healthy: true, ports: closed });
  });

  test("a port that never opens is reported within 30 s", async () => {
    const world = await started(watched);
    await world.clock.advance(26_000);
    expect(world.status(1)?.ports).toMatchObject(closed);
  });

  test("a port that closes is reported within 30 s, but not at once", async () => {
    const world = await started(watched, "any:80");
    await world.clock.advance(60_100);
    world.listeners = [];
    await world.clock.advance(19_000);
    expect(world.status(1)).toMatchObject({ reason: "", ports: { open: [80], closed: [] } });
    await world.clock.advance(7_000);
    expect(world.status(1)).toMatchObject({ healthy: true, ports: closed });
  });

  test("no socket table is read while the counters show no change", async () => {
    const world = await started(watched, "any:80");
    await world.clock.advance(10_000);
    world.socketTableReads = 0;
    await world.clock.advance(120_000);
    expect(world.socketTableReads).toBe(0);
  });
});

test("a task that listens after 3 s is ready within 150 ms", async () => {
  const world = await started(awaitingPorts());
  await world.clock.advance(3_000);
  world.listeners = ["any:80"];
  await world.clock.advance(150);
  expect(world.status(1)).toMatchObject({ healthy: true });
});

test("a task reports that it is a server once it listens on an exposed port, even long after it was ready", async () => {
  const world = await started(
    { ...awaitingPorts({ called: [], declared: [80] }), watchesExposedPorts: true },
    "any:9100",
  );
  await world.clock.advance(60_000);
  expect(world.status(1)).not.toHaveProperty("isListening");
  world.listeners = ["any:80"];
  await world.clock.advance(5_000);
  expect(world.status(1)).toMatchObject({ healthy: true, isListening: true });
});

test("a worker does not wait for the ports of its image, until one of its attempts has listened there", async () => {
  const world = await new AgentWorld().start();
  world.engine.declaredPorts.set(taskAssignmentOf(1).container.image, [3000]);
  const worker = { ...awaitingPorts({ called: [] }), expectedPorts: [], watchesExposedPorts: true } as const;
  await world.assign(taskAssignmentOf(1, worker));
  expect(world.status(1)?.healthy).toBeUndefined();
  await world.clock.advance(1_010);
  expect(world.status(1)).toMatchObject({ healthy: true, reason: "" });
  world.listeners = ["any:3000"];
  await world.clock.advance(2_000);
  expect(world.status(1)?.listeningPorts).toEqual([3000]);
  world.listeners = [];
  world.engine.exit("c1", 1);
  await world.clock.advance(9_000);
  expect(world.status(1)).toMatchObject({ attempt: 2, reason: "waits until it listens on port 3000" });
});

test("a task whose process has ended does not become ready, however late Docker reports the exit", async () => {
  const world = await started({});
  world.engine.exitWithoutEvent("c1", 0);
  await world.clock.advance(5_000);
  expect(world.status(1)?.healthy).toBeUndefined();
  world.engine.exit("c1", 0);
  await world.clock.advance(5);
  expect(world.status(1)).toMatchObject({ state: "complete", attempt: 1 });
});

test.each([
  ["a port", [3000], true, undefined],
  ["no port", [], undefined, true],
])(
  "a worker whose image exposes %s reports any wait that it skips, and skips none after a crash",
  async (_, ports, hasSkipped, isReadyAgain) => {
    const world = await new AgentWorld().start();
    world.engine.declaredPorts.set(taskAssignmentOf(1).container.image, ports);
    await world.assign(taskAssignmentOf(1, { ...awaitingPorts({ called: [] }), expectedPorts: [] }));
    await world.clock.advance(1_010);
    expect([world.status(1)?.healthy, world.status(1)?.hasSkippedPortWait]).toEqual([true, hasSkipped]);
    world.engine.exit("c1", 1);
    await world.clock.advance(9_000);
    expect([world.status(1)?.attempt, world.status(1)?.healthy]).toEqual([2, isReadyAgain]);
  },
);

test("the time that Docker takes to start a container does not count as its uptime", async () => {
  const world = await new AgentWorld().start();
  world.engine.startDelayMs = 3_000;
  await world.assign(taskAssignmentOf(1, { settleMs: 1_000 }));
  await world.clock.advance(3_900);
  expect([world.status(1)?.state, world.status(1)?.healthy]).toEqual(["running", undefined]);
  await world.clock.advance(200);
  expect(world.status(1)?.healthy).toBe(true);
});
