// Tests the real agent session against the real coordinator session, with real keys. Covers authentication, epochs,
// what is saved before the agent acts, clock jumps and dropped frames.

import { beforeAll, describe, expect, test } from "vitest";
import { createIssuerKey } from "../../src/auth/keys.ts";
import type { EpochHistory } from "../../src/core/model/lease.ts";
import { encodeFrame } from "../../src/core/protocol/codec.ts";
import type { Claims } from "../../src/ports/signer.ts";
import { FakeClock } from "../fakes/fake-clock.ts";
import type { AgentWorld } from "./agent-world.ts";
import { IMAGE, NODE, sectionsOf, taskId, taskAssignmentOf } from "./agent-world.ts";
import { agentWith, CoordinatorSide, createKeys, type Keys } from "./coordinator-side.ts";
import { until } from "./link.ts";

const CHAIN: EpochHistory = [
  { epoch: 1, nonce: "a" },
  { epoch: 2, nonce: "b" },
];
const HOUR_MS = 3_600_000;

let keys: Keys;
beforeAll(async () => {
  keys = await createKeys();
});

async function connected(chain = CHAIN): Promise<{
  world: AgentWorld;
  side: CoordinatorSide;
  link: ReturnType<CoordinatorSide["connect"]>["link"];
  session: Awaited<ReturnType<CoordinatorSide["connect"]>["opening"]>;
}> {
  const world = await agentWith(keys).start();
  const side = new CoordinatorSide(keys, chain, world.clock);
  const { link, opening } = side.connect(world);
  const session = await opening;
  return { world, side, link, session };
}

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

describe("session authentication", () => {
  test("a session opens when the coordinator sends a valid token and the agent sends its signature, and the agent then has a lease", async () => {
    const { world, side } = await connected();
    await world.clock.advance(10);
    expect(world.core.isConnected).toBe(true);
    expect(side.heartbeats).toBe(1);
    expect(world.core.lease.isValid).toBe(true);
  });

  const tampered: readonly (readonly [string, Readonly<Record<string, unknown>>, string])[] = [
    ["a token for another node", { aud: "m".repeat(25) }, "another"],
    ["a token for another use", { scope: "agent:logs" }, "lacks the scope agent:work"],
    ["a token that answers another challenge", { challenge: "old" }, "another challenge"],
    ["a token without an epoch", { epoch: undefined }, "names no epoch"],
  ];
  test.each(tampered)("the agent refuses to open a session with %s and stores no epoch", async (_, claims, words) => {
    const world = await agentWith(keys).start();
    const side = new CoordinatorSide(keys, CHAIN, world.clock);
    side.tamper = (honest) => JSON.parse(JSON.stringify({ ...honest, ...claims })) as Claims;
    await expect(side.connect(world).opening).rejects.toThrow(words);
    expect(world.core.isConnected).toBe(false);
    expect(world.disk.durable.has("epoch.json")).toBe(false);
  });

  test("the agent refuses a session token that is signed with an unknown key", async () => {
    const world = await agentWith(keys).start();
    const side = new CoordinatorSide(keys, CHAIN, world.clock);
    side.signedBy = await createIssuerKey();
    await expect(side.connect(world).opening).rejects.toThrow("not signed by a known key");
    side.signedBy = { ...(await createIssuerKey()), kid: keys.issuer.kid };
    await expect(side.connect(world).opening).rejects.toThrow("not signed by a known key");
    expect(world.core.isConnected).toBe(false);
  });

  test("the coordinator refuses an agent whose key differs from the key that its node joined with", async () => {
    const stranger = { ...keys, agent: await createIssuerKey() };
    const world = await agentWith(stranger).start();
    const side = new CoordinatorSide(keys, CHAIN, world.clock);
    await expect(side.connect(world).opening).rejects.toThrow("not signed by a known key");
    await until("the agent hears of it", () => !world.core.isConnected);
    expect(side.reported).toEqual([]);
  });

  test("the agent rejects a session-opening frame that is replayed from another session", async () => {
    const { world, link } = await connected();
    const recorded = link.coordinator.sent.find((frame) => frame.type === "open");
    const side = new CoordinatorSide(keys, CHAIN, world.clock);
    const replay = side.connect(world, (other) => {
      other.coordinator.alter = (frame) => (frame.type === "open" && recorded?.type === "open" ? recorded : frame);
    });
    await expect(replay.opening).rejects.toThrow("another challenge");
    expect(world.core.isConnected, "the session that was open stays").toBe(true);
  });

  test("assignments and lease renewals that arrive before the handshake change nothing", async () => {
    const world = await agentWith(keys).start();
    const side = new CoordinatorSide(keys, CHAIN, world.clock);
    const { link, opening } = side.connect(world, (made) => {
      made.coordinator.alter = (frame) =>
        frame.type === "open"
          ? {
              type: "assignments",
              delta: { epoch: 9, generation: 9, put: sectionsOf([NODE, taskAssignmentOf(1)]), drop: [] },
            }
          : frame;
    });
    link.coordinator.send({
      type: "leaseRenewal",
      seq: 1,
      epoch: 2,
      nonce: "b",
      leaseMs: 60_000,
      coordinatorTimeMs: 0,
    });
    await expect(opening).rejects.toThrow("assignments arrived before the handshake");
    expect(world.core.lease.isValid).toBe(false);
    expect(world.disk.durable.has("work.json")).toBe(false);
  });

  test("the agent disconnects a coordinator that sends nothing for ten seconds after connecting", async () => {
    const world = await agentWith(keys).start();
    const side = new CoordinatorSide(keys, CHAIN, new FakeClock());
    const { link } = side.connect(world, (made) => {
      made.coordinator.isCut = true;
    });
    await world.clock.advance(10_001);
    expect(link.agent.closed).toBe("handshake timed out");
  });
});

describe("the chain of epochs", () => {
  test("the agent accepts a restarted coordinator whose epoch follows the last known one, and saves the new epoch before it answers", async () => {
    const { world } = await connected();
    expect(JSON.parse(world.disk.durable.get("epoch.json") ?? "")).toEqual({ epoch: 2, nonce: "b" });
    const next = new CoordinatorSide(keys, [...CHAIN, { epoch: 3, nonce: "c" }], world.clock);
    const release = world.disk.blockWrites();
    const { link, opening } = next.connect(world);
    await until("the opening arrived", () => link.coordinator.sent.length === 1);
    for (let turn = 0; turn < 200; turn++) await new Promise((resolve) => setImmediate(resolve));
    expect(
      link.agent.sent.map((frame) => frame.type),
      "no welcome before the disk has it",
    ).toEqual(["challenge"]);
    release();
    await opening;
    expect(JSON.parse(world.disk.durable.get("epoch.json") ?? "")).toEqual({ epoch: 3, nonce: "c" });
  });

  const forks: readonly (readonly [string, EpochHistory])[] = [
    ["data from before the last start", [{ epoch: 1, nonce: "a" }]],
    [
      "another coordinator's start of the same number",
      [CHAIN[0] ?? { epoch: 1, nonce: "a" }, { epoch: 2, nonce: "x" }],
    ],
    [
      "more starts, but not this one",
      [
        { epoch: 1, nonce: "a" },
        { epoch: 2, nonce: "x" },
        { epoch: 3, nonce: "y" },
      ],
    ],
  ];
  test.each(forks)(
    "the agent refuses a coordinator with %s because their histories have diverged, and keeps its current session",
    async (_, chain) => {
      const { world } = await connected();
      const copy = new CoordinatorSide(keys, chain, world.clock);
      await expect(copy.connect(world).opening).rejects.toMatchObject({ code: "forked_history" });
      expect(copy.forked).toHaveLength(1);
      expect(JSON.parse(world.disk.durable.get("epoch.json") ?? "")).toEqual({ epoch: 2, nonce: "b" });
      expect(world.core.isConnected).toBe(true);
      await world.clock.advance(60_000);
      expect(world.core.lease.isValid, "beats and grants went on").toBe(true);
    },
  );

  test("after a restart, the agent still knows the coordinator epoch that it last accepted", async () => {
    const { world } = await connected();
    await world.stop();
    await world.start();
    const copy = new CoordinatorSide(keys, [{ epoch: 1, nonce: "a" }], world.clock);
    await expect(copy.connect(world).opening).rejects.toMatchObject({ code: "forked_history" });
  });

  test("when the agent accepts a newer coordinator session, it closes the older session with the reason 'superseded'", async () => {
    const { world, side, link } = await connected();
    await world.clock.advance(10);
    const newer = new CoordinatorSide(keys, [...CHAIN, { epoch: 3, nonce: "c" }], world.clock);
    await newer.connect(world).opening;
    await until("the older is told", () => side.closed.length === 1);
    expect(side.closed[0]).toContain("a newer session of the coordinator replaced it");
    expect(link.agent.sent.at(-1)).toMatchObject({ type: "refuse", code: "superseded" });
    expect(world.core.isConnected).toBe(true);
  });
});

describe("issuer keys", () => {
  test("the agent accepts the coordinator's new token key in a handshake signed with the old key, and keeps the new key across a restart", async () => {
    const { world, side } = await connected();
    const rotated = await createIssuerKey();
    side.issuer = rotated;
    side.signedBy = keys.issuer;
    await side.connect(world).opening;
    await world.stop();
    await world.start();
    side.signedBy = undefined;
    await side.connect(world).opening;
    expect(world.core.isConnected).toBe(true);
    side.signedBy = keys.issuer;
    await expect(side.connect(world).opening, "the old key is no longer trusted").rejects.toThrow("known key");
  });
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

describe("clock jumps and network cuts", () => {
  test.each([HOUR_MS, -HOUR_MS])(
    "sessions and tasks survive a wall clock jump of %i ms on the agent or the coordinator",
    async (step) => {
      const world = await agentWith(keys).start();
      const theirs = new FakeClock();
      const side = new CoordinatorSide(keys, CHAIN, theirs);
      const { opening, link } = side.connect(world);
      const session = await opening;
      side.sections = sectionsOf([NODE, taskAssignmentOf(1)]);
      session.sendAssignments();
      await world.clock.advance(3_000);
      for (const clock of [world.clock, theirs]) {
        clock.stepWall(step);
        for (let time = 0; time < 10; time++) {
          await world.clock.advance(2_000);
          await theirs.advance(2_000);
          expect(world.core.lease.isValid).toBe(true);
        }
      }
      expect(side.closed).toEqual([]);
      expect(link.agent.closed).toBeUndefined();
      expect(world.status(1)).toMatchObject({ state: "running", attempt: 1, healthy: true });
      expect(world.createCalls).toBe(1);
    },
  );

  test.each([HOUR_MS, -HOUR_MS])(
    "a session opens even if the clocks of agent and coordinator are %i ms apart",
    async (apart) => {
      const world = await agentWith(keys).start();
      const theirs = new FakeClock();
      theirs.stepWall(apart);
      await new CoordinatorSide(keys, CHAIN, theirs).connect(world).opening;
      await world.clock.advance(10);
      expect(world.core.lease.isValid).toBe(true);
    },
  );

  test("without valid renewals, a node's lease expires six seconds after the last acknowledged heartbeat, even if other messages arrive", async () => {
    const { world, side, session, link } = await connected();
    await world.clock.advance(2_010);
    const lastGranted = world.core.lease.endsBootMs;
    link.coordinator.alter = (frame) => (frame.type === "leaseRenewal" ? { ...frame, seq: 0 } : frame);
    for (let time = 0; time < 5; time++) {
      side.revision++;
      side.sections = sectionsOf([NODE, taskAssignmentOf(time + 1)]);
      session.sendAssignments();
      await world.clock.advance(1_000);
    }
    expect(world.core.lease.endsBootMs).toBe(lastGranted);
    await world.clock.advance(1_500);
    expect(world.core.lease.isValid).toBe(false);
    expect(world.engine.running.length, "tasks go on without a lease").toBeGreaterThan(0);
  });

  test.each([{ epoch: 3 }, { nonce: "x" }])(
    "a lease renewal from another coordinator epoch (%j) is ignored",
    async (other) => {
      const { world, link } = await connected();
      await world.clock.advance(10);
      const { endsBootMs } = world.core.lease;
      link.coordinator.alter = (frame) => (frame.type === "leaseRenewal" ? { ...frame, ...other } : frame);
      await world.clock.advance(4_000);
      expect(world.core.lease.endsBootMs).toBe(endsBootMs);
    },
  );

  test("a node's lease expires when its agent's messages do not reach the coordinator", async () => {
    const { world, link, side } = await connected();
    await world.clock.advance(10);
    link.agent.isCut = true;
    const heartbeats = side.heartbeats;
    await world.clock.advance(6_100);
    expect(side.heartbeats).toBe(heartbeats);
    expect(world.core.lease.isValid).toBe(false);
  });

  test("a node's lease keeps its remaining time after an agent restart, but is lost after a host reboot", async () => {
    const { world } = await connected();
    await world.clock.advance(10);
    const endsBootMs = world.core.lease.endsBootMs;
    await world.stop();
    await world.clock.advance(3_000);
    await world.start();
    expect(world.core.lease.endsBootMs).toBe(endsBootMs);
    expect(world.core.lease.isValid).toBe(true);
    await world.clock.advance(3_000);
    expect(world.core.lease.isValid).toBe(false);
    await world.reboot();
    expect(world.core.lease.endsBootMs).toBe(0);
  });
});

describe("heartbeats of a node with a longer lease", () => {
  async function connectedWithLease(leaseMs: number): ReturnType<typeof connected> {
    const world = await agentWith(keys).start();
    const side = new CoordinatorSide(keys, CHAIN, world.clock);
    side.leaseMs = leaseMs;
    const { link, opening } = side.connect(world);
    const session = await opening;
    await world.clock.advance(10);
    return { world, side, link, session };
  }

  test("the agent sends a heartbeat every third of the lease that it was last granted", async () => {
    const { world, side } = await connectedWithLease(60_000);
    await world.clock.advance(59_000);
    expect(side.heartbeats).toBe(3);
    side.leaseMs = 15_000;
    await world.clock.advance(12_000);
    expect(side.heartbeats).toBe(6);
  });

  test("a task whose lease is shorter than its node's makes the agent send heartbeats sooner", async () => {
    const { world, side, session } = await connectedWithLease(600_000);
    side.revision++;
    side.sections = sectionsOf([NODE, taskAssignmentOf(1, { leaseMs: 30_000 })]);
    session.sendAssignments();
    await world.clock.advance(95_000);
    expect(side.heartbeats).toBe(10);
    expect(world.status(1)).toMatchObject({ state: "running", attempt: 1 });
  });

  test("the heartbeats of an idle edge node and their answers have less than 1 MB a day", async () => {
    const { world, link, session } = await connectedWithLease(60_000);
    session.sendAssignments();
    await world.clock.advance(1_000);
    const sentBytes = (): number =>
      [...link.agent.sent, ...link.coordinator.sent].reduce((sum, frame) => sum + encodeFrame(frame).length, 0);
    const bytesBefore = sentBytes();
    await world.clock.advance(HOUR_MS / 6);
    expect((sentBytes() - bytesBefore) * 6 * 24).toBeLessThan(1_000_000);
  });
});
