// Tests that the agent starts a task's container again, after the checks of a first start, and when it tries a new one.

import { describe, expect, test } from "vitest";
import { failedAttempts } from "#core/facts/services/tasks.ts";
import type { TaskAssignment } from "#core/model/assignments.ts";
import { AgentWorld, taskAssignmentOf, taskId } from "../agent-world.ts";

const { container: CONTAINER, resources: RESOURCES, restart: RESTART } = taskAssignmentOf(1);
const VOLUME = { name: "data", driver: "local", driverOpts: {}, labels: {}, external: false, mustExist: false };

/** Starts task 1 and the others, and lets them run for a minute. */
async function startWith(changes: Partial<TaskAssignment> = {}, ...others: TaskAssignment[]): Promise<AgentWorld> {
  const world = await new AgentWorld().start();
  await world.assign(taskAssignmentOf(1, changes), ...others);
  await world.clock.advance(60_000);
  return world;
}

async function exit(world: AgentWorld, code = 1, afterMs = 0): Promise<void> {
  world.engine.exit(world.status(1)?.containerId ?? "", code);
  await world.clock.advance(afterMs);
}

async function untilRunning(world: AgentWorld): Promise<void> {
  for (let count = 0; count < 1_000 && world.status(1)?.state !== "running"; count++) await world.clock.advance(100);
}

/** Ends the running attempt, and returns the container of the next. */
async function nextContainer(world: AgentWorld, code = 1): Promise<string | undefined> {
  await exit(world, code);
  await untilRunning(world);
  return world.status(1)?.containerId;
}

describe("the same container", () => {
  test("starts again after crashes and reboots, whatever the exit code", async () => {
    const world = await startWith();
    for (const code of [1, 0, 137]) {
      expect(await nextContainer(world, code)).toBe("c1");
      await world.clock.advance(60_000);
    }
    for (const code of [255, 1, 1]) {
      await world.reboot(code);
      await untilRunning(world);
    }
    expect(world.status(1)).toMatchObject({ state: "running", attempt: 7, containerId: "c1" });
    expect(world.createCalls).toBe(1);
  });

  test("reports the output and the cause of its last run only", async () => {
    const world = await startWith();
    world.engine.signalOutside("c1", 15);
    world.engine.exit("c1", 143, { output: "stopping\n" });
    await world.clock.advance(1_100);
    world.engine.exit("c1", 137, { output: "working\n" });
    await world.clock.advance(0);
    expect(world.status(1)).toMatchObject({
      attempt: 2,
      lastOutput: "working",
      reason: "exit code 137: ended by SIGKILL",
    });
  });

  test("does not start while its volume is gone, and is not replaced for that", async () => {
    const world = await startWith({ volumes: [VOLUME] });
    await world.assign(taskAssignmentOf(1, { volumes: [{ ...VOLUME, mustExist: true }] }));
    world.engine.volumes.clear();
    await exit(world, 1, 30_000);
    expect([world.status(1)?.failureCause, world.startCalls]).toEqual(["volume", 1]);
    world.engine.volumes.add("data");
    await untilRunning(world);
    expect(world.status(1)?.containerId).toBe("c1");
  });

  test("waits after a reboot while its volume is on hold", async () => {
    const world = await startWith({ volumes: [VOLUME] });
    await world.assign(taskAssignmentOf(1, { volumes: [{ ...VOLUME, isOnHold: true }] }));
    await world.reboot();
    await world.clock.advance(60_000);
    expect([world.status(1)?.reason, world.startCalls]).toEqual([expect.stringContaining("newer data"), 1]);
    await world.assign(taskAssignmentOf(1, { volumes: [VOLUME], desired: "shutdown" }));
    expect([world.status(1)?.state, world.engine.containersById.has("c1")]).toEqual(["shutdown", true]);
  });

  test("gets the limits that have changed while it was down before it starts", async () => {
    const world = await startWith();
    await exit(world);
    const resources = { ...RESOURCES, limits: { ...RESOURCES.limits, memoryBytes: 2 ** 30 } };
    await world.assign(taskAssignmentOf(1, { resources, specVersion: 2 }));
    await untilRunning(world);
    const calls = world.engine.calls.filter((call) => /^(update|start)Container/.test(call));
    expect(calls).toEqual(["startContainer c1", "updateContainer c1", "startContainer c1"]);
    expect(world.status(1)?.limitsOf).toBe(2);
  });

  test("is adopted if a user has started it first", async () => {
    const world = await startWith();
    await exit(world);
    await world.engine.startContainer("c1");
    await world.clock.advance(5_000);
    expect(world.status(1)).toMatchObject({ state: "running", attempt: 2, containerId: "c1" });
    expect(world.engine.calls).not.toContain("stopContainer c1");
  });

  test.each([0, 500, 1_001, 1_050, 1_200])("starts once if the agent dies %i ms after the crash", async (afterMs) => {
    const world = await startWith();
    world.engine.startDelayMs = 100;
    await exit(world, 1, afterMs);
    await world.stop();
    await world.clock.advance(1_000);
    await world.start();
    await world.clock.advance(10_000);
    expect(world.status(1)).toMatchObject({ state: "running", attempt: 2, containerId: "c1" });
    expect(world.startCalls).toBe(2);
  });

  test("keeps the task's replacement waiting while Docker is starting it", async () => {
    const world = await startWith();
    world.engine.startDelayMs = 5_000;
    await exit(world, 1, 1_100);
    world.engine.startDelayMs = 0;
    const replacement = taskAssignmentOf(2, { onlyPrepare: true, after: [taskId(1)] });
    await world.assign(taskAssignmentOf(1, { desired: "shutdown" }), replacement);
    await world.clock.advance(1_000);
    expect(world.status(2)?.state).toBe("ready");
    await world.clock.advance(10_000);
    expect(world.engine.running.map(({ id }) => id)).toEqual(["c2"]);
  });

  test("of a sidecar starts again when its main container has, even if that took no time", async () => {
    const container = { ...CONTAINER, networkMode: "service" } as const;
    const world = await startWith(
      {},
      taskAssignmentOf(2, { serviceName: "vpn", slot: 1, mainService: "web", container }),
    );
    await world.stop();
    world.engine.exitWithoutEvent("c1", 1);
    await world.engine.startContainer("c1");
    await world.start();
    await world.clock.advance(5_000);
    expect(world.status(2)).toMatchObject({ state: "running", attempt: 2, interrupted: 1, containerId: "c2" });
  });
});

describe("a new container", () => {
  test.each([
    ["exit code 1", 1, RESTART],
    ["exit code 0", 0, RESTART],
    ["a policy that allows one restart", 1, { ...RESTART, condition: "on-failure", maxAttempts: 1 } as const],
  ])("follows at once if the same one fails at its start, with %s", async (_, code, restart) => {
    const world = await startWith({ restart });
    expect(await nextContainer(world)).toBe("c1");
    await exit(world, code);
    expect(world.status(1)).toMatchObject({ state: "running", containerId: "c2", keptContainer: "web.1.t1000000.1" });
    expect(failedAttempts(world.status(1))).toBe(1);
  });

  test("follows if Docker refuses to start the same one, but not for a taken port", async () => {
    const world = await startWith();
    world.engine.fail("startContainer", "port_taken", "port is already allocated");
    await exit(world, 1, 10_000);
    expect(world.createCalls).toBe(1);
    world.engine.fail("startContainer", "not_found", "network 1f3a not found");
    await world.clock.advance(10_000);
    expect(world.createCalls).toBe(2);
  });

  test("is given up if it fails too, so that the task keeps its files over an outage", async () => {
    const world = await startWith();
    const containers: (string | undefined)[] = [];
    for (let count = 0; count < 7; count++) containers.push(await nextContainer(world));
    expect(containers).toEqual(["c1", "c2", "c1", "c3", "c1", "c4", "c1"]);
    await world.clock.advance(60_000);
    expect([...world.engine.containersById.keys()]).toEqual(["c1", "c4"]);
  });

  test("does not follow while a dependency is not ready", async () => {
    const db = taskAssignmentOf(2, { serviceName: "db", settleMs: 600_000 });
    const world = await startWith({ dependsOn: ["db", "stopped"] }, db);
    for (let count = 0; count < 4; count++) expect(await nextContainer(world)).toBe("c1");
    await world.clock.advance(600_000);
    expect([await nextContainer(world), await nextContainer(world)]).toEqual(["c1", "c3"]);
  });

  test("does not follow for a program whose new container ends just as soon with exit code 0", async () => {
    const world = await new AgentWorld().start();
    await world.assign(taskAssignmentOf(1));
    for (let count = 0; count < 4; count++) expect(await nextContainer(world, 0)).toBe("c1");
  });

  test("does not follow for a worker that is told to end soon after its restart", async () => {
    const world = await startWith();
    await nextContainer(world, 0);
    await world.clock.advance(6_000);
    expect(await nextContainer(world, 0)).toBe("c1");
  });

  test("does not hide from the coordinator that the program has ended with exit code 0", async () => {
    const world = await startWith();
    await nextContainer(world);
    expect([await nextContainer(world, 0), world.status(1)?.hasExitedCleanly]).toEqual(["c2", true]);
  });

  test("does not repeat a migration that has succeeded in its second attempt", async () => {
    const world = await startWith({ restart: { ...RESTART, condition: "on-failure" } });
    await nextContainer(world);
    await exit(world, 0, 60_000);
    expect(world.status(1)).toMatchObject({ state: "complete", attempt: 2, exhausted: true });
  });

  test("replaces one that was removed or has another address, and that is no failure", async () => {
    const world = await startWith();
    await exit(world);
    world.engine.removeOutside("c1");
    await world.clock.advance(60_000);
    await world.assign(taskAssignmentOf(1, { address: "10.210.1.99" }));
    await untilRunning(world);
    expect(world.status(1)).toMatchObject({ state: "running", attempt: 3, interrupted: 1, containerId: "c3" });
  });

  test("keeps the first and the last replaced container until an update, but not a mere stop, ends the task", async () => {
    const world = await startWith();
    for (let count = 0; count < 4; count++) {
      await nextContainer(world);
      await nextContainer(world);
      await world.clock.advance(60_000);
    }
    await world.assign(taskAssignmentOf(1, { desired: "shutdown" }));
    expect([...world.engine.containersById.keys()]).toEqual(["c1", "c4", "c5"]);
    await world.assign(taskAssignmentOf(1, { desired: "shutdown", isUpdated: true }));
    expect([...world.engine.containersById.keys()]).toEqual(["c5"]);
  });
});

describe("a program that may finish", () => {
  const DONE = { state: "complete", exhausted: true, isDone: true };

  test("is done after exit code 0, also over a reboot", async () => {
    const world = await startWith({ mayFinish: true });
    await exit(world, 0, 60_000);
    await world.reboot();
    await world.clock.advance(60_000);
    expect(world.status(1)).toMatchObject({ ...DONE, attempt: 1 });
  });

  test("is done if it has failed only at its start before", async () => {
    const world = await new AgentWorld().start();
    await world.assign(taskAssignmentOf(1, { mayFinish: true }));
    await nextContainer(world);
    await exit(world, 0, 60_000);
    expect(world.status(1)).toMatchObject({ ...DONE, attempt: 2 });
  });

  test.each<[string, (world: AgentWorld) => Promise<unknown>]>([
    ["after more than five minutes", (world) => world.clock.advance(241_000).then(() => exit(world, 0))],
    ["after docker stop", async (world) => world.engine.stopOutside("c1", 15, 0)],
    [
      "a minute after a signal",
      async (world) => {
        world.engine.signalOutside("c1", 15);
        await world.clock.advance(60_000);
        await exit(world, 0);
      },
    ],
    ["at a reboot", (world) => world.reboot(0)],
    [
      "after a crash",
      (world) => nextContainer(world).then(() => world.clock.advance(60_000).then(() => exit(world, 0))),
    ],
    [
      "after it has served a port",
      async (world) => {
        world.listeners = ["any:80"];
        await world.clock.advance(60_000);
        await exit(world, 0);
      },
    ],
  ])("is restarted if it ends with 0 %s, and at its next exit too", async (_, end) => {
    const world = await startWith({ mayFinish: true });
    await end(world);
    await world.clock.advance(60_000);
    expect(world.status(1)?.state).toBe("running");
    await exit(world, 0, 60_000);
    expect(world.status(1)).toMatchObject({ state: "running", hasExitedCleanly: true, containerId: "c1" });
  });
});
