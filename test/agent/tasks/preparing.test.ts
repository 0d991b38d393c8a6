// Tests tasks that are prepared now and started later. The agent creates their containers while the tasks that they
// replace are still running.

import { expect, test } from "vitest";
import { AgentWorld, IMAGE, taskId, taskAssignmentOf } from "../agent-world.ts";

const PORT = { published: 8080, target: 80, protocol: "tcp" } as const;

test("when a task is prepared ahead of its start, the agent creates its container, keeps it across an agent restart, and starts it on request", async () => {
  const world = await new AgentWorld().start();
  await world.assign(taskAssignmentOf(1, { onlyPrepare: true }));
  await world.clock.advance(60_000);
  expect([world.status(1)?.state, world.createCalls, world.engine.running]).toEqual(["ready", 1, []]);
  await world.stop();
  await world.start();
  await world.clock.advance(1_000);
  expect([world.status(1)?.state, world.createCalls, world.engine.running]).toEqual(["ready", 1, []]);
  await world.assign(taskAssignmentOf(1));
  await world.clock.advance(2_000);
  expect(world.status(1)).toMatchObject({ state: "running", attempt: 1, healthy: true });
  expect(world.createCalls).toBe(1);
});

test("a task's container can be created in advance while the task that it replaces still uses the same host port", async () => {
  const world = await new AgentWorld().start();
  await world.assign(taskAssignmentOf(1, { hostPorts: [PORT] }));
  await world.clock.advance(2_000);
  world.portOwners.set("8080/tcp", "docker-proxy (pid 7)");
  await world.assign(
    taskAssignmentOf(1, { hostPorts: [PORT] }),
    taskAssignmentOf(2, { hostPorts: [PORT], onlyPrepare: true }),
  );
  await world.clock.advance(2_000);
  expect([world.status(1)?.state, world.status(2)?.state]).toEqual(["running", "ready"]);
});

test("when a task's container cannot be created in advance because its image is missing, the agent reports that reason and retries", async () => {
  const world = await new AgentWorld([]).start();
  await world.assign(taskAssignmentOf(1, { onlyPrepare: true }));
  await world.clock.advance(100);
  expect(world.status(1)?.state).toBe("rejected");
  expect(world.status(1)?.reason).toMatch(/image registry\.lab\/web:v1/);
  world.engine.registryImages.add("registry.lab/web:v1");
  await world.clock.advance(60_000);
  expect([world.status(1)?.state, world.engine.running]).toEqual(["ready", []]);
});

test("a container created ahead of its start is recreated without counting a failure if it is removed outside davit, and deleted when its task shuts down", async () => {
  const world = await new AgentWorld().start();
  await world.assign(taskAssignmentOf(1, { onlyPrepare: true }));
  await world.clock.advance(1_000);
  world.engine.removeOutside("c1");
  await world.clock.advance(2_000);
  expect(world.status(1)).toMatchObject({ state: "ready", attempt: 2, interrupted: 1 });
  await world.assign(taskAssignmentOf(1, { onlyPrepare: true, desired: "shutdown" }));
  await world.clock.advance(1_000);
  expect(world.status(1)?.state).toBe("shutdown");
  expect(world.engine.containersById.size).toBe(0);
  expect(world.core.runs.all.has(taskId(1))).toBe(true);
});

test("when a container is created before a reboot and crashes after a later start, the crash counts as a failure and is not blamed on the reboot", async () => {
  const world = await new AgentWorld().start();
  await world.assign(taskAssignmentOf(1, { onlyPrepare: true }));
  await world.clock.advance(1_000);
  await world.reboot();
  await world.assign(taskAssignmentOf(1));
  await world.clock.advance(1_000);
  world.engine.exit("c1", 137);
  await world.clock.advance(100);
  const status = world.status(1);
  expect(status).toMatchObject({ state: "failed", attempt: 1 });
  expect([status?.interrupted, status?.reason]).toEqual([undefined, "exit code 137: ended by SIGKILL"]);
});

test("a container created in advance starts as soon as the task that it replaces has ended, without another message from the coordinator", async () => {
  const world = await new AgentWorld().start();
  await world.assign(taskAssignmentOf(1, { hostPorts: [PORT] }));
  await world.clock.advance(2_000);
  const next = taskAssignmentOf(2, { hostPorts: [PORT], onlyPrepare: true, after: [taskId(1)] });
  await world.assign(taskAssignmentOf(1, { hostPorts: [PORT] }), next);
  await world.clock.advance(60_000);
  expect([world.status(1)?.state, world.status(2)?.state]).toEqual(["running", "ready"]);
  // between two attempts the predecessor has not ended, because it should still run
  world.engine.exit("c1", 1);
  await world.clock.advance(100);
  expect(world.engine.running).toEqual([]);
  await world.clock.advance(5_000);
  expect([world.status(1)?.state, world.status(2)?.state]).toEqual(["running", "ready"]);
  await world.assign(taskAssignmentOf(1, { hostPorts: [PORT], desired: "shutdown" }), next);
  await world.clock.advance(2_000);
  expect(world.status(1)?.state).toBe("shutdown");
  expect(world.status(2)).toMatchObject({ state: "running", attempt: 1, healthy: true });
  // once started, it is restarted like any other task
  world.engine.exit("c2", 1);
  await world.clock.advance(5_000);
  expect(world.status(2)).toMatchObject({ state: "running", attempt: 2 });
  await world.assign(next);
  await world.clock.advance(1_000);
  await world.reboot();
  await world.clock.advance(2_000);
  expect(world.status(2)?.state).toBe("running");
});

test("an agent that restarts while an old task is stopping starts the replacement task only after the old one has stopped", async () => {
  const world = await new AgentWorld().start();
  world.engine.stubborn.add(IMAGE);
  await world.assign(taskAssignmentOf(1), taskAssignmentOf(2, { onlyPrepare: true }));
  await world.clock.advance(2_000);
  await world.assign(
    taskAssignmentOf(1, { desired: "shutdown" }),
    taskAssignmentOf(2, { onlyPrepare: true, after: [taskId(1)] }),
  );
  await world.stop();
  await world.start();
  await world.clock.advance(1_000);
  expect(world.engine.running.map(({ id }) => id)).toEqual(["c1"]);
  await world.clock.advance(20_000);
  expect(world.engine.running.map(({ id }) => id)).toEqual(["c2"]);
});

test("the agent pulls the image for a move without a task, or says why it cannot", async () => {
  const world = await new AgentWorld([]).start();
  const prepare = async (mayPull: boolean): Promise<string> => {
    const outcome = world.core.prepareImage({ image: IMAGE, mayPull }).then(() => "present", String);
    await world.clock.advance(1_000);
    return await outcome;
  };
  expect(await prepare(true)).toContain(`image ${IMAGE}`);
  world.engine.registryImages.add(IMAGE);
  expect(await prepare(false)).toContain("its pull policy is 'never'");
  expect([await prepare(true), await prepare(false), world.createCalls]).toEqual(["present", "present", 0]);
});
