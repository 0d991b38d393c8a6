// Tests host shutdown. The agent delays the shutdown while tasks move to other nodes, but gives up if the coordinator
// is disconnected or does not answer.

import { beforeAll, describe, expect, test } from "vitest";
import { createVerifier } from "#auth/verifier.ts";
import type { NodeSession } from "#coordinator/sessions/node-session.ts";
import type { PeerLinks } from "#ports/peer-links.ts";
import { isHostStopping } from "#workers/agent/host/host-stopping.ts";
import {
  FIRST_RESPONSE_TIMEOUT_MS,
  PEER_REROUTE_MS,
  MAX_SHUTDOWN_DELAY_MS,
} from "#workers/agent/session/host-shutdown.ts";
import { type AgentWorld, NODE, sectionsOf, taskAssignmentOf } from "../agent-world.ts";
import { agentWith, CoordinatorSide, createKeys, type Keys } from "../coordinator-side.ts";

let keys: Keys;
beforeAll(async () => {
  keys = await createKeys();
});

type Connected = { readonly world: AgentWorld; readonly side: CoordinatorSide; readonly session: NodeSession };

/** Peer links that reach no peer. The tests only check what the agent would publish. */
const SILENT: PeerLinks = {
  dial: () => Promise.reject(new Error("no peer answers")),
  listenAt: async () => {},
  isReachable: async () => true,
  countOtherPackets: () => 0,
  close: () => {},
};

async function connected(): Promise<Connected> {
  const unstarted = agentWith(keys);
  unstarted.peers = { links: SILENT, verifierOf: (jwk) => createVerifier(() => [jwk]) };
  const world = await unstarted.start();
  const side = new CoordinatorSide(keys, [{ epoch: 1, nonce: "a" }], world.clock);
  side.sections = sectionsOf([NODE, taskAssignmentOf(1)]);
  const session = await side.connect(world).opening;
  session.sendAssignments();
  await world.clock.advance(5_000);
  expect(world.core.readyTaskIds?.size).toBe(1);
  return { world, side, session };
}

/**
 * Starts the departure. `waitedMs` returns how long the shutdown was delayed, or undefined while it is still delayed.
 */
function leave({ core, clock }: AgentWorld): { readonly waitedMs: () => number | undefined } {
  const startMs = clock.bootMs();
  let waitedMs: number | undefined;
  void core.prepareShutdown().then(() => (waitedMs = clock.bootMs() - startMs));
  return { waitedMs: () => waitedMs };
}

/** Advances the clock in steps, so that promises that depend on each other can settle. */
async function advanceInSteps({ clock }: AgentWorld, ms: number): Promise<void> {
  for (let passed = 0; passed < ms; passed += 500) await clock.advance(500);
}

describe("host shutdown", () => {
  test("during a host shutdown, the agent waits for its tasks to move to other nodes, then reports to those nodes that it has no ready tasks", async () => {
    const { world, side, session } = await connected();
    const { waitedMs } = leave(world);
    await advanceInSteps(world, 1_000);
    expect(side.isShuttingDown).toBe(true);
    session.sendMovingTaskCount(2);
    await advanceInSteps(world, 20_000);
    expect(waitedMs()).toBeUndefined();
    expect(world.core.statusText).toContain("before the host shuts down: 2");
    expect(world.core.readyTaskIds?.size).toBe(1);
    session.sendMovingTaskCount(0);
    await advanceInSteps(world, 500);
    expect(world.core.readyTaskIds?.size).toBe(0);
    expect(waitedMs()).toBeUndefined();
    await advanceInSteps(world, PEER_REROUTE_MS);
    expect(waitedMs()).toBeDefined();
  });

  test("during a host shutdown, the agent announces the shutdown again when the coordinator reconnects", async () => {
    const { world, side, session } = await connected();
    const { waitedMs } = leave(world);
    await advanceInSteps(world, 500);
    session.sendMovingTaskCount(1);
    side.isShuttingDown = false;
    const next = await side.connect(world).opening;
    await advanceInSteps(world, 500);
    expect(side.isShuttingDown).toBe(true);
    expect(waitedMs()).toBeUndefined();
    next.sendMovingTaskCount(0);
    await advanceInSteps(world, 500 + PEER_REROUTE_MS);
    expect(waitedMs()).toBeDefined();
  });

  test("a host shutdown does not wait for a coordinator that is disconnected or that closes the session", async () => {
    const alone = await agentWith(keys).start();
    const first = leave(alone);
    await advanceInSteps(alone, 500);
    expect(first.waitedMs()).toBe(0);

    const left = await connected();
    const second = leave(left.world);
    left.session.sendMovingTaskCount(1);
    await advanceInSteps(left.world, 2_000);
    left.session.close("the coordinator stops", true);
    await advanceInSteps(left.world, 1_000 + PEER_REROUTE_MS);
    expect(second.waitedMs()).toBeLessThanOrEqual(3_000 + PEER_REROUTE_MS);
  });

  test("a host shutdown waits at most a few seconds for the coordinator to answer, and at most a minute for tasks to move", async () => {
    const older = await connected();
    const first = leave(older.world);
    await advanceInSteps(older.world, FIRST_RESPONSE_TIMEOUT_MS + 2 * PEER_REROUTE_MS);
    expect(first.waitedMs()).toBe(FIRST_RESPONSE_TIMEOUT_MS + PEER_REROUTE_MS);

    const stuck = await connected();
    const second = leave(stuck.world);
    await advanceInSteps(stuck.world, 500);
    stuck.session.sendMovingTaskCount(1);
    await advanceInSteps(stuck.world, MAX_SHUTDOWN_DELAY_MS + 2 * PEER_REROUTE_MS);
    expect(second.waitedMs()).toBe(MAX_SHUTDOWN_DELAY_MS + PEER_REROUTE_MS);
  });
});

test("the agent asks systemd whether the host is shutting down, and assumes that it is not if there is no answer", async () => {
  const saying = (exitCode: number, stdout: string) => isHostStopping(async () => ({ exitCode, stdout, stderr: "" }));
  expect(await saying(1, "stopping\n")).toBe(true);
  expect(await saying(0, "running\n")).toBe(false);
  expect(await saying(1, "degraded\n")).toBe(false);
  expect(await saying(127, "")).toBe(false);
});
