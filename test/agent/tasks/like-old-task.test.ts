// Tests that a new task is ready only when it does what the old one did: it listens, accepts and answers.

import { describe, expect, test } from "vitest";
import type { RouteRequest, TaskAssignment } from "#core/model/assignments.ts";
import { AgentWorld, taskAssignmentOf } from "../agent-world.ts";

const INTERNAL = { awaits: { called: [], declared: [] } } as const;
const ROUTED = { awaits: { called: [80], declared: [] }, watchedPorts: [80], requiredPorts: [80], expectedPorts: [] };

async function started(changes: Partial<TaskAssignment>, setup: Partial<AgentWorld>, exposed: number[] = []) {
  const world = Object.assign(await new AgentWorld().start(), setup);
  world.engine.declaredPorts.set(taskAssignmentOf(1).container.image, exposed);
  await world.assign(taskAssignmentOf(1, changes));
  const after = async (ms: number) => {
    await world.clock.advance(ms);
    return world.status(1);
  };
  return { world, after };
}

describe("the ports that a ready task reports", () => {
  test("are those that clients can reach, without random ones that nobody has named", async () => {
    const listeners = ["any:8000", "127.0.0.1:9229", "any:41234", "any:50051"];
    const { after } = await started(INTERNAL, { listeners }, [50_051]);
    expect((await after(100))?.listeningPorts).toEqual([8000, 50_051]);
  });

  test("include a first port however late it opens, but no further one after two minutes", async () => {
    const { world, after } = await started(INTERNAL, {});
    expect((await after(300_000))?.listeningPorts).toEqual([]);
    world.listeners = ["any:8000"];
    expect((await after(6_000))?.listeningPorts).toEqual([8000]);
    world.listeners = ["any:8000", "any:5900"];
    expect((await after(6_000))?.listeningPorts).toEqual([8000]);
    world.listeners = [];
    expect((await after(6_000))?.listeningPorts).toEqual([8000]);
  });
});

describe("a task that replaces one without a route", () => {
  const expecting = (...expectedPorts: number[]) => ({ ...INTERNAL, expectedPorts });

  test("waits for the old one's port, although its image exposes none", async () => {
    const { world, after } = await started(expecting(8000), {});
    expect(await after(16_000)).toMatchObject({ reason: "waits until it listens on port 8000" });
    world.listeners = ["any:8000"];
    expect(await after(600)).toMatchObject({ healthy: true, reason: "" });
  });

  test("is not ready while its program only listens, and gets one connection", async () => {
    const { world, after } = await started(expecting(8000), { listeners: ["any:8000"], accepts: false });
    expect(await after(30_000)).toMatchObject({ reason: "waits until it accepts connections on port 8000" });
    expect(world.status(1)?.healthy).toBeUndefined();
    world.accepts = true;
    expect([(await after(1_000))?.healthy, world.connectedPorts]).toEqual([true, [8000]]);
  });

  test("also waits up to 10 s for a port under `expose` that the old one lacked", async () => {
    const exposing = { ...expecting(8000), awaits: { called: [], declared: [9000] } };
    const never = await started(exposing, { listeners: ["any:8000"] });
    expect((await never.after(9_800))?.reason).toBe("waits until it listens on port 9000, for up to 10 s");
    expect((await never.after(400))?.healthy).toBe(true);
    const { world, after } = await started(exposing, { listeners: ["any:8000"] });
    await after(2_000);
    world.listeners = ["any:8000", "any:9000"];
    expect((await after(1_000))?.healthy).toBe(true);
  });

  test("is ready within 30 ms if it accepts at once", async () => {
    const { after } = await started(expecting(8000), { listeners: ["any:8000"] });
    expect((await after(30))?.healthy).toBe(true);
  });

  test.each<[string, Partial<AgentWorld>, number, string]>([
    ["listens on a new port", { listeners: ["any:3000"] }, 10_000, ""],
    ["lacks only a port that is not exposed", { listeners: ["any:8000"] }, 10_000, ""],
    ["lacks an exposed port", { listeners: ["any:9100"] }, 120_000, "it did not listen on port 8000"],
    [
      "listens only on a random port",
      { listeners: ["any:41234"] },
      120_000,
      "it did not listen on ports 8000 and 9100",
    ],
    ["never accepts", { listeners: ["any:8000", "any:9100"], accepts: false }, 120_000, "it did not accept"],
  ])("goes on in the end if it %s", async (_, setup, waitMs, warning) => {
    const { after } = await started(expecting(8000, 9100), setup, [8000]);
    expect((await after(waitMs - 200))?.healthy).toBeUndefined();
    const { healthy, reason = "" } = (await after(400)) ?? {};
    expect([healthy, reason.slice(0, warning.length || undefined)]).toEqual([true, warning]);
    expect((await after(60_000))?.reason).toBe(reason);
  });

  test.each<[string, Partial<AgentWorld>, true | undefined]>([
    ["opens no port", {}, undefined],
    ["listens only on its loopback address", { listeners: ["127.0.0.1:8000"] }, undefined],
    ["never accepts", { listeners: ["any:8000"], accepts: false }, undefined],
    ["has closed only one of two ports", { listeners: ["any:9100"] }, true],
  ])("in an update, is ready in the end only if it serves some port: it %s", async (_, setup, healthy) => {
    const { after } = await started({ ...expecting(8000, 9100), mustListen: true }, setup, [8000]);
    expect((await after(500_000))?.healthy).toBe(healthy);
  });

  test("gets no connection if it has a health check in its image", async () => {
    const world = await new AgentWorld().start();
    const task = taskAssignmentOf(1, expecting(8000));
    world.listeners = ["any:8000"];
    world.engine.putImageWithCheck(task.container.image, { ...task.health, argv: ["true"] });
    await world.assign({ ...task, health: { ...task.health, probe: { kind: "image" } } });
    await world.clock.advance(60_000);
    expect([world.status(1)?.state, world.connectedPorts]).toEqual(["running", []]);
  });
});

describe("a task that replaces one with a route", () => {
  const asking = (role: RouteRequest["role"]): Partial<TaskAssignment> => ({
    ...ROUTED,
    routeRequest: { role, port: 80, path: "/", headers: {}, address: "shop.test/" },
  });
  const answering = (routeStatus: number) => ({ listeners: ["any:80"], routeStatus });

  test("never becomes ready without accepting, and gets no request until then", async () => {
    const { world, after } = await started(asking("new"), { listeners: ["any:80"], accepts: false });
    expect([(await after(300_000))?.healthy, world.routeRequestCount]).toEqual([undefined, 0]);
  });

  test.each([200, 302, 404])("is ready after one request with status %i", async (status) => {
    const { world, after } = await started(asking("new"), answering(status));
    expect((await after(30))?.healthy).toBe(true);
    await after(60_000);
    expect(world.routeRequestCount).toBe(1);
  });

  test("fails after 20 s of status 500, keeps running, and recovers when it answers", async () => {
    const { world, after } = await started(asking("new"), answering(500));
    expect(await after(19_000)).toMatchObject({ routeAnswer: 500, reason: expect.stringContaining("waits until") });
    const reason = "GET shop.test/ still gave status 500 after 20 s, unlike on the old task";
    expect(await after(1_200)).toMatchObject({ state: "running", healthy: false, reason });
    expect(world.routeRequestCount).toBeLessThan(25);
    world.routeStatus = 200;
    expect(await after(10_000)).toMatchObject({ healthy: true, attempt: 1, reason: "" });
  });

  const mounts = [{ kind: "bind", source: "/srv/shop", target: "/data", readOnly: false }] as const;
  const WITH_DATA = { watchesData: true, container: { ...taskAssignmentOf(1).container, mounts } } as const;

  test("with data is stopped once after 20 s of status 500, so that its data can be compared", async () => {
    const { after } = await started({ ...asking("new"), ...WITH_DATA }, answering(500));
    expect(await after(20_200)).toMatchObject({ state: "failed", reason: expect.stringContaining("status 500") });
    expect(await after(120_000)).toMatchObject({ state: "running", attempt: 2, healthy: false });
  });

  test("with data is also stopped once if a route in front of it fails", async () => {
    const { world, after } = await started({ ...ROUTED, ...WITH_DATA }, answering(200));
    expect((await after(30_000))?.healthy).toBe(true);
    await world.assign(taskAssignmentOf(1, { ...ROUTED, ...WITH_DATA, frontFailure: "its proxy gives status 500" }));
    expect(await after(50)).toMatchObject({ state: "failed", reason: "its proxy gives status 500" });
    expect(await after(120_000)).toMatchObject({ state: "running", attempt: 2, healthy: true });
  });

  test.each([503, 0])("gets requests after 20 s of the answer %i, and goes on reporting it", async (status) => {
    const { world, after } = await started(asking("new"), answering(status));
    expect((await after(19_000))?.healthy).toBeUndefined();
    expect(await after(1_200)).toMatchObject({ healthy: true, routeAnswer: status });
    await world.assign(taskAssignmentOf(1, asking("old")));
    world.routeStatus = 200;
    expect((await after(6_000))?.routeAnswer).toBe(200);
  });

  test("beside an old task, is ready within a second of its first good answer, however late", async () => {
    const { world, after } = await started(asking("excused"), answering(503));
    expect((await after(300_000))?.healthy).toBeUndefined();
    world.routeStatus = 200;
    expect((await after(1_000))?.healthy).toBe(true);
  });

  test("gets its 20 s only after the service that it calls has started", async () => {
    const { world, after } = await started(asking("excused"), answering(500));
    expect((await after(90_000))?.healthy).toBeUndefined();
    await world.assign(taskAssignmentOf(1, asking("new")));
    expect([(await after(19_000))?.healthy, (await after(1_200))?.healthy]).toEqual([undefined, false]);
  });

  test("is ready as soon as its request is withdrawn", async () => {
    const { world, after } = await started(asking("new"), answering(500));
    await after(5_000);
    await world.assign(taskAssignmentOf(1, ROUTED));
    expect(await after(1)).toMatchObject({ healthy: true, reason: "" });
    expect(world.status(1)).not.toHaveProperty("routeAnswer");
  });

  test("is compared with an old task that only reports its answers", async () => {
    const { world, after } = await started(asking("old"), answering(200));
    expect(await after(100)).toMatchObject({ healthy: true, routeAnswer: 200 });
    world.routeStatus = 500;
    expect(await after(60_000)).toMatchObject({ healthy: true, routeAnswer: 500, reason: "" });
  });
});

describe("a task in front of an update", () => {
  const request = (address: string) => ({ role: "front", port: 80, path: "/", headers: {}, address }) as const;
  const asking = (id: string) => ({ ...ROUTED, frontRequests: { id, requests: ["a.test/", "b.test/"].map(request) } });

  test("reports status 500 as lasting after 20 s in a row, and stays healthy", async () => {
    const { world, after } = await started(asking("1"), { listeners: ["any:80"], routeStatus: 502 });
    await after(60_000);
    world.routeStatus = 500;
    const answers = ["a.test/", "b.test/"].map((address) => ({ address, status: 500 }));
    expect((await after(19_000))?.frontReply).toEqual({ id: "1", answers });
    const lasting = { answers: [{ isLasting: true }, { isLasting: true }] };
    expect(await after(2_500)).toMatchObject({ healthy: true, frontReply: lasting });
  });

  test("asks anew for another question, and forgets its answers with the last one", async () => {
    const { world, after } = await started(asking("1"), { listeners: ["any:80"], routeStatus: 500 });
    await after(30_000);
    await world.assign(taskAssignmentOf(1, asking("2")));
    expect((await after(1))?.frontReply?.answers[0]).toEqual({ address: "a.test/", status: 500 });
    await world.assign(taskAssignmentOf(1, ROUTED));
    const count = world.routeRequestCount;
    expect([(await after(60_000))?.frontReply, world.routeRequestCount]).toEqual([undefined, count]);
  });
});

describe("a task of a version that is not yet stable", () => {
  const monitored = () => started({ ...ROUTED, monitorMs: 5_000 }, { listeners: ["any:80"] });

  test("is reported as monitored until it has been ready for that time", async () => {
    const { after } = await monitored();
    expect(await after(4_900)).toMatchObject({ healthy: true, isMonitored: true });
    expect(await after(200)).not.toHaveProperty("isMonitored");
    expect(await after(60_000)).not.toHaveProperty("isMonitored");
  });

  test("stays so if its process has ended, and Docker has not said it yet", async () => {
    const { world, after } = await monitored();
    await after(4_900);
    for (const { id } of world.engine.withProcess) world.engine.exitWithoutEvent(id, 3);
    expect(await after(200)).toMatchObject({ state: "running", isMonitored: true });
  });
});
