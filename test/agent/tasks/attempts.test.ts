// Tests how the agent handles task exits and restarts of the engine, the host and itself, using an in-memory engine.
// Covers retries, attempt limits and the adoption of running containers.

import { describe, expect, test } from "vitest";
import { failedAttempts } from "#core/facts/services/tasks.ts";
import { EngineError } from "#ports/container-engine.ts";
import { AgentWorld, IMAGE, taskId, taskAssignmentOf } from "../agent-world.ts";

describe("task exits and retries", () => {
  test("a crashed task reports its last output and is restarted after the restart delay", async () => {
    const world = await new AgentWorld().start();
    await world.assign(taskAssignmentOf(1));
    world.engine.exit("c1", 3, { output: "cannot open /etc/web.conf\n" });
    await world.clock.advance(500);
    expect(world.status(1)).toMatchObject({
      state: "failed",
      attempt: 1,
      exitCode: 3,
      lastOutput: "cannot open /etc/web.conf",
    });
    await world.clock.advance(600);
    expect(world.status(1)).toMatchObject({ state: "running", attempt: 2 });
  });

  test("when a task keeps crashing right after its start, it gets fewer than 75 attempts in an hour, even with a restart delay of 0", async () => {
    const world = await new AgentWorld().start();
    await world.assign(taskAssignmentOf(1, { restart: { condition: "any", delayMs: 0, maxAttempts: 0, windowMs: 0 } }));
    for (let second = 0; second < 3_600; second++) {
      for (const container of world.engine.running) world.engine.exit(container.id, 1);
      await world.clock.advance(1_000);
    }
    expect(world.startCalls).toBeGreaterThan(50);
    expect(world.startCalls).toBeLessThan(75);
    expect(world.engine.containersById.size, "old containers are taken away").toBeLessThanOrEqual(3);
  });

  test("a rejected task is retried with the same backoff as a crashing task", async () => {
    const world = await new AgentWorld([]).start();
    await world.assign(taskAssignmentOf(1));
    await world.clock.advance(3_600_000);
    const pulls = world.engine.calls.filter((call) => call.startsWith("pullImage")).length;
    expect(pulls).toBeGreaterThan(50);
    expect(pulls).toBeLessThan(75);
    world.engine.registryImages.add(IMAGE);
    await world.clock.advance(61_000);
    expect(world.status(1)?.state).toBe("running");
  });

  test("a task that has used all its attempts stays failed and is marked as exhausted", async () => {
    const world = await new AgentWorld().start();
    await world.assign(
      taskAssignmentOf(1, { restart: { condition: "on-failure", delayMs: 0, maxAttempts: 2, windowMs: 0 } }),
    );
    for (let time = 0; time < 10; time++) {
      for (const container of world.engine.running) world.engine.exit(container.id, 1);
      await world.clock.advance(10_000);
    }
    expect(world.status(1)).toMatchObject({ state: "failed", attempt: 3, exhausted: true });
    expect(world.status(1)?.reason).toContain("no attempts left");
    expect(world.startCalls).toBe(3);
  });

  test("when a failed task is told to shut down, the agent stops retrying it and reports that no attempts are left", async () => {
    const world = await new AgentWorld().start();
    const restart = { condition: "any", delayMs: 5_000, maxAttempts: 0, windowMs: 0 } as const;
    await world.assign(taskAssignmentOf(1, { restart }));
    world.engine.exit("c1", 1);
    await world.clock.advance(100);
    expect(world.status(1)).toMatchObject({ state: "failed", exhausted: false });
    await world.assign(taskAssignmentOf(1, { restart, desired: "shutdown" }));
    await world.clock.advance(600_000);
    expect(world.status(1)).toMatchObject({ state: "failed", attempt: 1, exhausted: true });
    expect(world.createCalls).toBe(1);
  });

  test("a running task that is told to shut down is stopped once and ends in the shutdown state", async () => {
    const world = await new AgentWorld().start();
    await world.assign(taskAssignmentOf(1));
    await world.assign(taskAssignmentOf(1, { desired: "shutdown" }));
    await world.clock.advance(60_000);
    expect(world.status(1)).toMatchObject({ state: "shutdown", exitCode: 143 });
    expect(world.engine.calls.filter((call) => call === "stopContainer c1")).toHaveLength(1);
    expect(world.engine.containersById.has("c1"), "its record and logs stay").toBe(true);
  });

  test("removing a task deletes its container and its status", async () => {
    const world = await new AgentWorld().start();
    await world.assign(taskAssignmentOf(1));
    await world.assign(taskAssignmentOf(1, { desired: "remove" }));
    await world.clock.advance(1_000);
    expect(world.engine.containersById.size).toBe(0);
    expect(world.status(1)).toBeUndefined();
  });

  test("a task is restarted when its health probe keeps failing, and becomes healthy once the probe passes", async () => {
    const world = await new AgentWorld().start();
    const health = { ...taskAssignmentOf(1).health, probe: { kind: "tcp", port: 80 } } as const;
    world.probes.set(taskId(1), { ok: false, output: "connection refused" });
    await world.assign(taskAssignmentOf(1, { health }));
    await world.clock.advance(6_000);
    expect(world.core.runs.all.get(taskId(1))?.status.attempt).toBeGreaterThan(1);
    world.probes.set(taskId(1), { ok: true, output: "" });
    await world.clock.advance(20_000);
    expect(world.status(1)).toMatchObject({ state: "running", healthy: true });
  });

  test("a container that is removed outside davit is recreated", async () => {
    const world = await new AgentWorld().start();
    await world.assign(taskAssignmentOf(1));
    world.engine.removeOutside("c1");
    await world.clock.advance(2_000);
    expect(world.status(1)).toMatchObject({ state: "running", attempt: 2, containerId: "c2" });
  });
});

describe("restarts of the agent, the engine and the host", () => {
  test("a restarted agent adopts the running containers and leaves them untouched", async () => {
    const world = await new AgentWorld().start();
    await world.assign(taskAssignmentOf(1), taskAssignmentOf(2));
    await world.clock.advance(2_000);
    const before = world.engine.running.map((container) => container.id);
    await world.stop();
    await world.start();
    await world.clock.advance(120_000);
    expect(world.engine.running.map((container) => container.id)).toEqual(before);
    expect(world.createCalls).toBe(2);
    expect(world.status(1)).toMatchObject({ state: "running", attempt: 1, healthy: true });
  });

  test("an agent that lost its attempts.json file recognises existing containers by their labels and adopts them", async () => {
    const world = await new AgentWorld().start();
    await world.assign(taskAssignmentOf(1));
    world.engine.exit("c1", 1);
    await world.clock.advance(2_000);
    await world.stop();
    world.disk.durable.delete("attempts.json");
    await world.start();
    await world.clock.advance(2_000);
    expect(world.startCalls).toBe(2);
    expect(world.status(1)).toMatchObject({ state: "running", containerId: "c1" });
  });

  test("after a host reboot all tasks restart immediately without a coordinator, and the reboot does not count as a failure", async () => {
    const world = await new AgentWorld().start();
    const restart = { condition: "on-failure", delayMs: 30_000, maxAttempts: 1, windowMs: 0 } as const;
    await world.assign(taskAssignmentOf(1, { restart }), taskAssignmentOf(2, { restart }));
    for (let time = 1; time <= 3; time++) {
      await world.reboot();
      await world.clock.advance(100);
      expect(world.engine.running).toHaveLength(2);
      expect(world.status(1)).toMatchObject({ state: "running", attempt: 1 + time, interrupted: time });
    }
  });

  test("after a host reboot no task is reported as healthy until Docker responds", async () => {
    const world = await new AgentWorld().start();
    await world.assign(taskAssignmentOf(1));
    await world.clock.advance(2_000);
    expect(world.core.taskStatuses()).toMatchObject([{ state: "running", healthy: true }]);
    world.engine.fail("ping", "unreachable", "connection refused");
    await world.reboot();
    expect(world.core.taskStatuses()).not.toMatchObject([{ healthy: true }]);
    world.engine.heal("ping");
    await world.clock.advance(5_000);
    expect(world.core.taskStatuses()).toMatchObject([{ state: "running", healthy: true, attempt: 2 }]);
  });

  test("a stopped agent does not restart a container that exits", async () => {
    const world = await new AgentWorld().start();
    await world.assign(taskAssignmentOf(1));
    await world.stop();
    world.engine.exit("c1", 1);
    await world.clock.advance(120_000);
    expect(world.createCalls).toBe(1);
  });

  test("the agent creates no container while Docker is unreachable, and resumes when Docker is back", async () => {
    const world = await new AgentWorld().start();
    await world.assign(taskAssignmentOf(1));
    world.engine.fail("ping", "unreachable", "connection refused");
    world.engine.disconnect();
    await world.assign(taskAssignmentOf(1), taskAssignmentOf(2));
    await world.clock.advance(30_000);
    expect(world.createCalls).toBe(1);
    expect(world.core.statusText).toContain("waiting for the container engine");
    world.engine.heal("ping");
    await world.clock.advance(2_000);
    expect(world.status(1)).toMatchObject({ state: "running", attempt: 1 });
    expect(world.status(2)).toMatchObject({ state: "running", attempt: 1 });
  });

  test("the agent saves its task assignments to disk before it acts on them", async () => {
    const world = await new AgentWorld().start();
    const release = world.disk.blockWrites();
    const receiving = world.assign(taskAssignmentOf(1));
    await world.clock.advance(1_000);
    expect(world.engine.calls.filter((call) => /^(create|inspectImage)/.test(call))).toEqual([]);
    release();
    await receiving;
    expect(world.disk.durable.get("work.json")).toContain(taskId(1));
    expect(world.status(1)?.state).toBe("running");
  });

  test("the agent does not act on new assignments until they are saved, even when a container exits in the meantime", async () => {
    const world = await new AgentWorld().start();
    await world.assign(taskAssignmentOf(1));
    const release = world.disk.blockWrites();
    const receiving = world.assign(taskAssignmentOf(1), taskAssignmentOf(2));
    await world.clock.advance(1_000);
    world.engine.exit("c1", 1);
    await world.clock.advance(120_000);
    expect(world.status(2)).toBeUndefined();
    release();
    await receiving;
    await world.clock.advance(1_000);
    expect(world.status(2)?.state).toBe("running");
  });

  test("when a host reboot interrupts a job with restart condition none, the job reports the reboot and does not run again", async () => {
    const world = await new AgentWorld().start();
    const restart = { condition: "none", delayMs: 0, maxAttempts: 0, windowMs: 0 } as const;
    await world.assign(taskAssignmentOf(1, { isJob: true, restart }));
    await world.reboot();
    await world.clock.advance(1_000);
    expect(world.createCalls).toBe(1);
    expect(world.status(1)).toMatchObject({
      state: "failed",
      exhausted: true,
      reason: "the host rebooted; it gets no further attempt",
    });
  });

  test("the agent records a task's new attempt on disk before it starts the container again", async () => {
    const world = await new AgentWorld().start();
    await world.assign(taskAssignmentOf(1));
    const release = world.disk.blockWrites();
    world.engine.exit("c1", 1);
    await world.clock.advance(30_000);
    expect(world.startCalls, "the second attempt is not written down yet").toBe(1);
    release();
    await world.clock.advance(1_000);
    expect(world.startCalls).toBe(2);
    expect(JSON.parse(world.disk.durable.get("attempts.json") ?? "")).toMatchObject([{ status: { attempt: 2 } }]);
  });
});

describe("engine timeouts while a container starts", () => {
  test("when Docker times out while starting a container, the agent inspects the container instead of creating or starting it again", async () => {
    const world = await new AgentWorld().start();
    world.engine.fail("inspectContainer", "timeout", "inspect container: no answer within 30 s");
    await world.assign(taskAssignmentOf(1));
    await world.clock.advance(100);
    expect(world.status(1)).toMatchObject({
      state: "starting",
      attempt: 1,
      reason: expect.stringContaining("no answer"),
    });
    world.engine.heal("inspectContainer");
    await world.clock.advance(60_000);
    expect(world.status(1)).toMatchObject({ state: "running", attempt: 1, healthy: true, reason: "" });
    expect(world.createCalls).toBe(1);
    expect(world.engine.calls.filter((call) => call.startsWith("startContainer"))).toHaveLength(1);
  });

  test("the agent does not retry a timed-out start if the task is shut down while its container is being inspected", async () => {
    const world = await new AgentWorld().start();
    world.engine.fail("startContainer", "timeout", "start container: no answer within 30 s");
    const looked = Promise.withResolvers<void>();
    const inspect = world.engine.inspectContainer.bind(world.engine);
    world.engine.inspectContainer = async (id) => {
      await looked.promise;
      return await inspect(id);
    };
    await world.assign(taskAssignmentOf(1));
    await world.clock.advance(100);
    world.engine.heal("startContainer");
    await world.assign(taskAssignmentOf(1, { desired: "shutdown" }));
    await world.clock.advance(100);
    looked.resolve();
    await world.clock.advance(10_000);
    expect(world.engine.calls.filter((call) => call.startsWith("startContainer"))).toHaveLength(1);
    expect(world.status(1)).toMatchObject({ state: "shutdown" });
  });
});

describe("a Docker that answers too slowly", () => {
  const volume = { name: "data", driver: "local", driverOpts: {}, labels: {}, external: false, mustExist: false };
  const once = { ...taskAssignmentOf(1).restart, condition: "none" } as const;

  test.each(["inspectVolume", "createVolume", "inspectImage", "createContainer"] as const)(
    "is asked again after a timeout of %s, and no attempt has failed, also of a job that runs only once",
    async (call) => {
      const world = await new AgentWorld().start();
      const answer = world.engine[call].bind(world.engine);
      const timeOut = async () => {
        await world.clock.sleep(30_000);
        throw new EngineError("timeout", "no answer within 30 s");
      };
      Object.assign(world.engine, { [call]: timeOut });
      await world.assign(taskAssignmentOf(1, { volumes: [volume], isJob: true, restart: once }));
      await world.clock.advance(70_000);
      Object.assign(world.engine, { [call]: answer });
      await world.clock.advance(30_000);
      expect([world.status(1)?.state, failedAttempts(world.status(1))]).toEqual(["running", 0]);
    },
  );

  test("is asked once a second if it fails at once, and no attempt reuses the last answer", async () => {
    const world = await new AgentWorld().start();
    let calls = 0;
    const inspectVolume = () => (calls++, Promise.reject(new EngineError("timeout", "no answer within 30 s")));
    Object.assign(world.engine, { inspectVolume });
    await world.assign(taskAssignmentOf(1, { volumes: [volume] }));
    await world.clock.advance(9_500);
    expect([calls, world.status(1)?.attempt]).toEqual([10, 10]);
  });

  test("restarts a container that has died meanwhile as soon as it answers again", async () => {
    const world = await new AgentWorld().start();
    await world.assign(taskAssignmentOf(1));
    await world.clock.advance(5_000);
    const { engine } = world;
    const [list, listed] = [
      engine.listContainers.bind(engine),
      await engine.listContainers(world.core.engineView.clusterLabel),
    ];
    // Until it has cleaned up, Docker lists the container as running, and does not answer about it.
    engine.listContainers = async () => listed;
    engine.fail("inspectContainer", "timeout", "no answer within 30 s");
    engine.exit(world.status(1)?.containerId ?? "", 137);
    await world.clock.advance(7_000);
    engine.listContainers = list;
    engine.heal("inspectContainer");
    await world.clock.advance(5_000);
    expect(world.status(1)).toMatchObject({ state: "running", attempt: 2 });
  });
});

describe("a wall clock that is set back by an hour", () => {
  test("setting the wall clock back by an hour neither delays a pending attempt nor causes a flood of volume checks", async () => {
    const world = await new AgentWorld([]).start();
    world.engine.isRegistryDown = true;
    const volume = { name: "data", driver: "local", driverOpts: {}, labels: {}, external: false, mustExist: false };
    world.engine.fail("inspectVolume", "failed", "the volume driver is broken");
    await world.assign(taskAssignmentOf(1, { volumes: [volume] }));
    world.clock.stepWall(-3_600_000);
    world.engine.isRegistryDown = false;
    world.engine.heal("inspectVolume");
    world.engine.registryImages.add(IMAGE);
    await world.clock.advance(30_000);
    expect(world.status(1)).toMatchObject({ state: "running", healthy: true });
    const looks = world.engine.calls.filter((call) => call.startsWith("inspectVolume")).length;
    expect(looks).toBeLessThan(20);
  });

  test("an attempt that began before the wall clock was set back counts as begun now", async () => {
    const world = await new AgentWorld([]).start();
    world.engine.registryImages.add(IMAGE);
    world.engine.duringPull = async () => world.clock.stepWall(-3_600_000);
    await world.assign(taskAssignmentOf(1));
    await world.clock.advance(2_000);
    expect(world.status(1)).toMatchObject({ state: "running", attempt: 1 });
    expect(world.core.runs.all.get(taskId(1))?.attemptAtMs).toBeLessThanOrEqual(world.clock.nowMs());
  });
});
