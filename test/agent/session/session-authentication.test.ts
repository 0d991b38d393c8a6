// Tests whom an agent and a coordinator accept at the other end of a session: signatures, epochs and issuer keys.

import { describe, expect, test } from "vitest";
import { createIssuerKey } from "#auth/keys.ts";
import type { EpochHistory } from "#core/model/nodes/lease.ts";
import type { Claims } from "#ports/signer.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import { NODE, sectionsOf, taskAssignmentOf } from "../agent-world.ts";
import { agentWith, CoordinatorSide } from "../coordinator-side.ts";
import { until } from "../link.ts";
import { CHAIN, connected, keys } from "./connected-session.ts";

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
