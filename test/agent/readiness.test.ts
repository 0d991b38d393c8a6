// Tests when a task without a health check becomes ready for connections: once it listens on its ports, or after a
// timeout.

import fc from "fast-check";
import { describe, expect, test } from "vitest";
import { readinessPortsOf, withExposedPorts } from "../../src/core/assignments/readiness-ports.ts";
import type { PortSpec, ServiceSpec } from "../../src/core/model/service-spec.ts";
import type { ReadinessPorts, TaskAssignment } from "../../src/core/model/assignments.ts";
import { type ListeningSocket, readListenersOfProcess } from "../../workers/agent/host/listening.ts";
import type { ListenProbe } from "../../workers/agent/plan/types.ts";
import { evaluateListening, probeListening } from "../../workers/agent/tasks/probe-listening.ts";
import { serviceOf } from "../fakes/stacks.ts";
import { template } from "../fakes/world-model.ts";
import { AgentWorld, taskId, taskAssignmentOf } from "./agent-world.ts";

function listen(called: readonly number[], declared: readonly number[] = []): ListenProbe {
  return { kind: "listen", pid: 1, called, declared };
}

function sockets(...places: readonly string[]): readonly ListeningSocket[] {
  return places.map((place) => {
    const at = place.lastIndexOf(":");
    return { port: `${place.slice(at + 1)}/tcp`, address: place.slice(0, at), inode: "1" };
  });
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
  test("a container is ready when it listens on all ports that receive traffic, whatever other ports its image declares", () => {
    expect(evaluateListening(listen([80], [9000]), sockets("any:80"))).toEqual({ ok: true, output: "" });
    expect(evaluateListening(listen([80]), sockets("10.210.1.10:80")).ok).toBe(true);
  });

  test("the readiness check waits up to 10 s, without a warning, for a container that listens on only some required ports or lacks only optional ones", () => {
    const late = { ok: false, output: "", graceMs: 10_000 };
    expect(evaluateListening(listen([80, 443]), sockets("any:80"))).toEqual(late);
    expect(evaluateListening(listen([], [5671, 5672]), sockets())).toEqual(late);
  });

  test.each([
    [sockets("any:8081"), "nothing listens on ports 80 and 443 in the container, only on port 8081"],
    [sockets("127.0.0.1:80"), "port 80 is open only on the container's loopback address"],
    [sockets("00000000000000000000000001000000:443"), "port 443 is open only on the container's loopback address"],
    [sockets("000080FE000000000000000001000000:80"), "port 80 is open only on an IPv6 address"],
  ])(
    "when a container is reachable on none of its required ports, readiness waits up to a minute and explains why: %#",
    (found, words) => {
      const judged = evaluateListening(listen([80, 443]), found);
      expect(judged).toMatchObject({ ok: false, graceMs: 60_000 });
      expect(judged.output).toContain(words);
    },
  );

  test("a container that listens on an additional port is never rated as less ready than without that port", () => {
    const number = fc.integer({ min: 1, max: 6 });
    const numbers = fc.uniqueArray(number, { maxLength: 4 });
    const place = fc.tuple(fc.constantFrom("any", "127.0.0.1", "10.0.0.2", "0".repeat(31) + "1"), number);
    const excuse = (found: readonly ListeningSocket[], probe: ListenProbe): number => {
      const judged = evaluateListening(probe, found);
      return judged.ok ? 0 : (judged.graceMs ?? Infinity);
    };
    fc.assert(
      fc.property(numbers, numbers, fc.array(place), place, (calledPorts, declared, places, more) => {
        const probe = listen(calledPorts, declared);
        const found = sockets(...places.map(([address, port]) => `${address}:${port}`));
        const after = [...found, ...sockets(`${more[0]}:${more[1]}`)];
        expect(excuse(after, probe)).toBeLessThanOrEqual(excuse(found, probe));
      }),
      { numRuns: 300 },
    );
  });

  test.each(["0.0.0.0", "::"])(
    "a process that listens on %s passes the probe, and fails it after it has stopped",
    (hostname) => {
      const server = Bun.listen({ hostname, port: 0, socket: { data: () => undefined } });
      const probe = { ...listen([server.port]), pid: process.pid };
      const whileListening = probeListening(probe);
      server.stop(true);
      expect([whileListening.ok, probeListening(probe).ok]).toEqual([true, false]);
    },
  );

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
  const closed = { ok: false, output: "nothing listens on port 80", graceMs: 60_000 };

  test("a task is ready as soon as it listens on its port, and is not checked again afterwards", async () => {
    const world = await new AgentWorld().start();
    world.probes.set(taskId(1), closed);
    await world.assign(taskAssignmentOf(1, awaitingPorts()));
    await world.clock.advance(10_000);
    expect(world.status(1)).toMatchObject({ state: "running", reason: "waits until it listens on port 80" });
    expect(world.status(1)?.healthy).toBeUndefined();
    world.probes.delete(taskId(1));
    await world.clock.advance(1_000);
    expect(world.status(1)).toMatchObject({ healthy: true, reason: "" });
    world.probes.set(taskId(1), closed);
    await world.clock.advance(120_000);
    expect(world.status(1)).toMatchObject({ healthy: true, reason: "" });
  });

  test("a task that listens immediately is ready within 20 ms", async () => {
    const world = await new AgentWorld().start();
    await world.assign(taskAssignmentOf(1, awaitingPorts()));
    await world.clock.advance(20);
    expect(world.status(1)?.healthy).toBe(true);
  });

  test("a task that listens on no port is ready after a minute, with a warning that survives an agent restart", async () => {
    const world = await new AgentWorld().start();
    world.probes.set(taskId(1), closed);
    await world.assign(taskAssignmentOf(1, awaitingPorts()));
    await world.clock.advance(59_000);
    expect(world.status(1)?.healthy).toBeUndefined();
    await world.clock.advance(2_500);
    const warned = { state: "running", attempt: 1, healthy: true, reason: "nothing listens on port 80" };
    expect(world.status(1)).toMatchObject(warned);
    await world.stop();
    await world.start();
    expect(world.status(1)).toMatchObject(warned);
    world.probes.delete(taskId(1));
    await world.clock.advance(2_000);
    expect(world.status(1), "it listens by now").toMatchObject({ healthy: true, reason: "" });
  });

  test("a task waits for the ports that its image declares, and a task without any port waits for its minimum ready time", async () => {
    const world = await new AgentWorld().start();
    world.engine.declaredPorts.set(taskAssignmentOf(1).container.image, [6379]);
    world.probes.set(taskId(1), { ok: false, output: "", graceMs: 10_000 });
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
    world.probes.set(taskId(1), closed);
    await world.assign(taskAssignmentOf(1, awaitingPorts()));
    await world.clock.advance(50_000);
    world.engine.exit("c1", 1);
    await world.clock.advance(50_000);
    expect(world.status(1)).toMatchObject({ state: "running", attempt: 2 });
    expect(world.status(1)?.healthy).toBeUndefined();
  });

  test("when a container is restarted outside davit, it gets the full timeout again to start listening", async () => {
    const world = await new AgentWorld().start();
    world.probes.set(taskId(1), closed);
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
