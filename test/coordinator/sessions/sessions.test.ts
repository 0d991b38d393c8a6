// Tests what the coordinator does when two connections to one node overlap, and when it updates many nodes. The test
// plays the agents.

import { expect, test } from "vitest";
import { MAX_TURN_WAIT_MS, Sessions } from "#coordinator/sessions/sessions.ts";
import { asId } from "#core/base/ids.ts";
import { type AgentFrame, HANDSHAKE_VERSION } from "#core/protocol/frames.ts";
import { CoordinatorSide, createKeys } from "#test/agent/coordinator-side.ts";
import { createLink, type Link, until } from "#test/agent/link.ts";
import { nodeId, nodes } from "#test/core/place/placing.ts";
import { on, Site } from "#test/core/place/sleeping-site.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";

const WELCOME = { type: "welcome", node: {}, tasks: [], assignmentHashes: {} } as unknown as AgentFrame;

/** Starts sessions with nodes whose agents send their challenge. `isSlow` says which connections get no welcome. */
async function startSessions(nodeCount: number, isSlow: (connection: number) => boolean = () => false) {
  const clock = new FakeClock();
  const coordinator = new CoordinatorSide(await createKeys(), [{ epoch: 1, nonce: "one" }], clock);
  const { context } = coordinator;
  const { state } = nodes(nodeCount);
  const links: Link[] = [];
  const sessions = new Sessions({
    dialer: {
      async openControlStream({ id }) {
        const link = createLink();
        link.agent.send({ type: "challenge", protocol: HANDSHAKE_VERSION, nodeId: id, nonce: "n", agentVersion: "1" });
        if (!isSlow(links.push(link))) link.agent.send(WELCOME);
        return link.coordinator;
      },
    },
    random: { bytes: (length) => new Uint8Array(length), fraction: () => 0 },
    reconnectMs: () => 0,
    state: () => state,
    context: { ...context, trust: { ...context.trust, checkWelcome: async () => {} } },
    onConnected: () => {},
    pauseReason: () => undefined,
  });
  sessions.sync();
  await clock.advance(1);
  return { clock, coordinator, state, links, sessions };
}

test("two probes that reach a node at once open one session, so that both sides keep the same", async () => {
  const { links, sessions } = await startSessions(3);
  await until("all are connected", () => ["n1", "n2", "n3"].every((name) => sessions.isOpen(nodeId(name))));
  expect(await sessions.probeThrough(nodeId("n1"))).toBe(true);

  const probes = links.slice(3).map(({ coordinator }) => coordinator);
  expect(probes.map(({ sent }) => sent.some(({ type }) => type === "open"))).toEqual([true, false]);
  expect(probes.map(({ closed }) => closed)).toEqual([undefined, "the node is connected already"]);
});

test("a handshake that waits for another one goes on at once when that one fails", async () => {
  const { clock, links, sessions } = await startSessions(2, (connection) => connection === 1);
  await until("n2 is connected", () => sessions.isOpen(nodeId("n2")));
  const probing = sessions.probeThrough(nodeId("n1"));
  await clock.advance(1);
  expect(links[2]?.coordinator.sent).toEqual([]);

  links[0]?.agent.close("the link has failed");
  expect(await probing).toBe(true);
});

test("a late report from a replaced connection ends the open session, so that the agent reports again", async () => {
  const { clock, links, sessions } = await startSessions(2, (connection) => connection === 1);
  await until("n2 is connected", () => sessions.isOpen(nodeId("n2")));
  const probing = sessions.probeThrough(nodeId("n1"));
  await until("the probe waits for its turn", () => sessions.waitsForCoordinator(nodeId("n1")));
  await clock.advance(MAX_TURN_WAIT_MS);
  expect(await probing).toBe(true);
  const [slow, , probe] = links;
  expect(probe?.coordinator.closed).toBeUndefined();

  slow?.agent.send(WELCOME);
  slow?.agent.send({ type: "refuse", code: "superseded", message: "a newer session replaced it" });
  await until("the open session ends", () => probe?.coordinator.closed !== undefined);
  expect(probe?.coordinator.closed).toBe("an overlapping connection has ended");
});

test.each([
  [50, 50],
  [51, 0],
])(
  "a change that nothing waits for on %i nodes goes to %i at once, and to the others with a heartbeat",
  async (nodeCount, atOnceCount) => {
    const { clock, coordinator, state, links, sessions } = await startSessions(nodeCount);
    const ids = [...state.node.values()].map(({ id }) => id);
    await until("all nodes are connected", () => ids.every((id) => sessions.isOpen(id)));
    const updatedCount = (): number =>
      links.filter((link) => link.coordinator.sent.filter(({ type }) => type === "assignments").length === 2).length;

    coordinator.sections = {};
    sessions.pushAssignmentsSoon(new Set(ids));
    expect(updatedCount()).toBe(atOnceCount);
    for (const { agent } of links) agent.send({ type: "heartbeat", seq: 1 });
    await clock.advance(1);
    expect(updatedCount()).toBe(nodeCount);
  },
);

test("a node hears when connections wait on another node for its stack that sleeps", async () => {
  const { links, sessions } = await startSessions(2);
  await until("both are connected", () => ["n1", "n2"].every((name) => sessions.isOpen(nodeId(name))));
  const site = new Site();
  site.deployFile({ web: on("node.hostname == n2") });
  const serviceIds = [asId<"service">(site.idOf("web"))];
  for (const from of ["n1", "n2"]) sessions.passOnRequests(site.state, nodeId(from), serviceIds);
  expect(links.map(({ coordinator }) => coordinator.sent.filter(({ type }) => type === "requested"))).toEqual([
    [],
    [{ type: "requested", serviceIds }],
  ]);
});
