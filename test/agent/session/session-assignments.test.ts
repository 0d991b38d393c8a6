// Tests how a session carries assignments and a node's answers, and what the agent saves before it acts.

import { describe, expect, test } from "vitest";
import { IMAGE, NODE, sectionsOf, taskId, taskAssignmentOf } from "../agent-world.ts";
import { agentWith, CoordinatorSide } from "../coordinator-side.ts";
import { until } from "../link.ts";
import { CHAIN, connected, keys } from "./connected-session.ts";

test("an edge node's answer is overdue 20 s after an update that it has not confirmed, and its other frames only postpone that", async () => {
  const world = await agentWith(keys).start();
  const side = new CoordinatorSide(keys, CHAIN, world.clock);
  side.edge = { site: "shop", meshKey: "key" };
  side.leaseMs = 300_000;
  const { link, opening } = side.connect(world);
  const session = await opening;
  const isOverdueAfter = async (ms: number): Promise<boolean> => {
    await world.clock.advance(ms);
    return session.isAnswerOverdue;
  };
  session.sendAssignments();
  expect(await isOverdueAfter(30_000)).toBe(false);
  link.coordinator.isCut = true;
  side.sections = sectionsOf([NODE, taskAssignmentOf(1)]);
  side.revision = 2;
  session.sendAssignments();
  expect([await isOverdueAfter(20_000), await isOverdueAfter(1_000)]).toEqual([false, true]);
  // The heartbeat at 100 s arrives, because only the direction to the node is cut.
  expect([await isOverdueAfter(60_000), await isOverdueAfter(10_000)]).toEqual([false, true]);
});

test("a node reports its facts whenever they differ from the last that the coordinator got, also in a handshake", async () => {
  const { world, side, link } = await connected();
  const reportsAfter = async ({ agent }: typeof link, protocol: number) => {
    world.protocol = protocol;
    world.core.sendNodeReport();
    await world.clock.advance(1);
    return agent.sent.flatMap((frame) => (frame.type === "node" ? [frame.node.protocol] : []));
  };
  expect(await reportsAfter(link, 3)).toEqual([3]);
  expect(await reportsAfter(link, 3)).toEqual([3]);
  world.protocol = 4;
  const next = side.connect(world);
  await next.opening;
  expect(await reportsAfter(next.link, 4)).toEqual([]);
  expect(await reportsAfter(next.link, 3)).toEqual([3]);
});

test("assignments whose sending was postponed go out before the next renewal of the lease, which names their version", async () => {
  const { world, side, link, session } = await connected();
  session.sendAssignments();
  await world.clock.advance(100);
  side.sections = sectionsOf([NODE, taskAssignmentOf(1)]);
  side.revision = 2;
  session.markAssignmentsChanged();
  const sentBefore = link.coordinator.sent.length;
  await world.clock.advance(2_000);
  expect(link.coordinator.sent.slice(sentBefore)).toMatchObject([
    { type: "assignments", delta: { generation: 2 } },
    { type: "leaseRenewal", assignmentsVersion: { generation: 2 } },
  ]);
});

test("when large assignments are sent in chunks, the next chunk waits while the stream's buffer is full", async () => {
  const { world, side, link, session } = await connected();
  session.sendAssignments();
  await until("the agent has work", () => world.core.assignments.version !== undefined);
  const { container } = taskAssignmentOf(1);
  const env = { LARGE: "x".repeat(600_000) };
  side.sections = sectionsOf([
    NODE,
    ...[1, 2].map((number) => taskAssignmentOf(number, { container: { ...container, env } })),
  ]);
  side.revision += 1;
  session.sendAssignments();
  Object.assign(link.coordinator, { hasPendingLargeFrame: true });
  await until("the first part arrived", () => world.core.assignments.tasks.size === 1);
  await world.clock.advance(100);
  expect(world.core.assignments.tasks.size).toBe(1);
  expect(world.core.assignments.version?.generation).toBe(1);
  Object.assign(link.coordinator, { hasPendingLargeFrame: false });
  world.core.sendAppliedVersions();
  await until("the second part arrived", () => world.core.assignments.tasks.size === 2);
  expect(world.core.assignments.version?.generation).toBe(2);
});

describe("assignments", () => {
  test("the agent runs a newly assigned task and then reports its assignments as applied", async () => {
    const { world, side, session } = await connected();
    side.sections = sectionsOf([NODE, taskAssignmentOf(1)]);
    side.revision = 7;
    session.sendAssignments();
    await world.clock.advance(1_100);
    expect(world.status(1)).toMatchObject({ state: "running", healthy: true });
    expect(side.reported.at(-1)).toMatchObject({ id: taskId(1), state: "running", healthy: true });
    expect(side.applied.at(-1)).toBe(7);
  });

  test("the agent does not report its assignments as applied while one of the assigned tasks is still waiting", async () => {
    const { world, side, session } = await connected();
    const hostPorts = [{ published: 8080, target: 80, protocol: "tcp" }] as const;
    world.engine.stubborn.add(IMAGE);
    side.sections = sectionsOf([NODE, taskAssignmentOf(1, { hostPorts })]);
    side.revision = 7;
    session.sendAssignments();
    await world.clock.advance(100);
    side.sections = sectionsOf([
      NODE,
      taskAssignmentOf(1, { hostPorts, desired: "shutdown" }),
      taskAssignmentOf(2, { hostPorts }),
    ]);
    side.revision = 8;
    session.sendAssignments();
    await world.clock.advance(5_000);
    expect(side.applied.at(-1)).toBe(7);
    await world.clock.advance(10_000);
    expect(world.status(2)?.state).toBe("running");
    expect(side.applied.at(-1)).toBe(8);
  });

  test("a task that is removed before its container was created is reported as gone", async () => {
    const { world, side, session, link } = await connected();
    side.sections = sectionsOf([NODE, taskAssignmentOf(1, { desired: "remove" })]);
    session.sendAssignments();
    await world.clock.advance(100);
    expect(link.agent.sent).toContainEqual({ type: "taskStatus", tasks: [], removedTaskIds: [taskId(1)] });
  });

  test("when a node's assignments change, the coordinator sends only the changed parts, and other tasks are untouched", async () => {
    const { world, side, session, link } = await connected();
    side.sections = sectionsOf([NODE, taskAssignmentOf(1), taskAssignmentOf(2)]);
    session.sendAssignments();
    await world.clock.advance(100);
    side.revision = 2;
    side.sections = sectionsOf([NODE, taskAssignmentOf(1)]);
    session.sendAssignments();
    await world.clock.advance(100);
    expect(link.coordinator.sent.at(-1)).toMatchObject({
      type: "assignments",
      delta: { put: {}, drop: [`task/${taskId(2)}`] },
    });
    expect(world.engine.running.map((container) => container.labels["davit.task"])).toEqual([taskId(1)]);
    expect(world.createCalls).toBe(2);
  });

  test("the agent requests all assignments again if a delta does not match its stored version", async () => {
    const { world, side, session, link } = await connected();
    side.sections = sectionsOf([NODE, taskAssignmentOf(1)]);
    let spoilt = 0;
    link.coordinator.alter = (frame) =>
      frame.type === "assignments" && spoilt++ === 0
        ? { ...frame, delta: { ...frame.delta, base: { epoch: 2, generation: 99 } } }
        : frame;
    session.sendAssignments();
    await world.clock.advance(100);
    expect(link.agent.sent.filter((frame) => frame.type === "resync")).toHaveLength(1);
    expect(link.coordinator.sent.filter((frame) => frame.type === "assignments")).toHaveLength(2);
    expect(world.status(1)?.state).toBe("running");
  });

  test("the agent ignores assignments that arrive late from a coordinator with an earlier epoch", async () => {
    const { world, side, session, link } = await connected();
    side.sections = sectionsOf([NODE, taskAssignmentOf(1)]);
    session.sendAssignments();
    await world.clock.advance(100);
    link.coordinator.send({ type: "assignments", delta: { epoch: 1, generation: 500, put: {}, drop: [] } });
    await world.clock.advance(100);
    expect(world.core.assignments.version).toEqual({ epoch: 2, generation: 1 });
    expect(world.engine.running).toHaveLength(1);
  });

  test("a restarted agent keeps its assignments and receives only what changed in the meantime", async () => {
    const { world, side, session } = await connected();
    side.sections = sectionsOf([NODE, taskAssignmentOf(1)]);
    session.sendAssignments();
    await world.clock.advance(100);
    await world.stop();
    await world.start();
    side.revision = 3;
    side.sections = sectionsOf([NODE, taskAssignmentOf(1), taskAssignmentOf(2)]);
    const { link, opening } = side.connect(world);
    (await opening).sendAssignments();
    await world.clock.advance(100);
    const delta = link.coordinator.sent.find((frame) => frame.type === "assignments");
    expect(delta?.type === "assignments" && Object.keys(delta.delta.put)).toEqual([`task/${taskId(2)}`]);
    expect(world.createCalls).toBe(2);
  });
});
