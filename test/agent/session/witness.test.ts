// Tests the agent as the witness of a pair, and the proof with which it refuses a coordinator, with real keys.

import { beforeAll, expect, test } from "vitest";
import { createIssuerKey } from "#auth/keys.ts";
import { createSigner } from "#auth/signer.ts";
import type { AgentFrame } from "#core/protocol/frames.ts";
import type { Claims } from "#ports/signer.ts";
import { type AgentWorld, NODE_ID } from "../agent-world.ts";
import { agentWith, CoordinatorSide, createKeys, type Keys } from "../coordinator-side.ts";
import { createLink } from "../link.ts";

const CHAIN = [
  { epoch: 1, nonce: "a" },
  { epoch: 2, nonce: "b" },
];

let keys: Keys;
beforeAll(async () => {
  keys = await createKeys();
});

async function connected(): Promise<AgentWorld> {
  const world = agentWith(keys);
  await world.start();
  await new CoordinatorSide(keys, CHAIN, world.clock).connect(world).opening;
  return world;
}

/** Asks the agent to create a vote on a new stream, and returns its answer. */
function createVote(world: AgentWorld, changes: Partial<Claims> = {}, key = keys.issuer): Promise<AgentFrame> {
  const link = createLink();
  const { promise, resolve } = Promise.withResolvers<AgentFrame>();
  link.coordinator.onFrame((frame) => {
    if (frame.type !== "challenge") return resolve(frame);
    const claims = { iss: "c", sub: "coordinator", aud: NODE_ID, scope: "agent:vote", iat: 0, exp: 0 };
    void createSigner(() => [{ ...key, createdAtMs: 0 }])
      .sign({ ...claims, challenge: frame.nonce, ...changes })
      .then((token) => link.coordinator.send({ type: "voteRequest", seq: 1, token, action: { kind: "create" } }));
  });
  world.core.accept(link.agent);
  return promise;
}

test("the witness (the tie-breaking agent) saves a new vote to disk, and keeps its epoch and its session with the primary", async () => {
  const world = await connected();
  const answer = await createVote(world);
  const [saved] = JSON.parse(world.disk.durable.get("votes.json") ?? "") as unknown[];
  expect(answer).toEqual({ type: "vote", seq: 1, vote: saved, hasCoordinator: true });
  expect([world.core.isConnected, world.core.epochs.newest]).toEqual([true, CHAIN[1]]);
});

test.each([
  ["another scope", { scope: "agent:held" }],
  ["another challenge", { challenge: "recorded" }],
  ["another node", { aud: "other" }],
])("the tie-breaking witness node refuses a token for %s", async (_, changes) => {
  const world = await connected();
  expect(await createVote(world, changes)).toMatchObject({ type: "refuse", code: "unauthenticated" });
  expect(world.disk.durable.has("votes.json")).toBe(false);
});

test("the tie-breaking witness node refuses a token that is signed with another key", async () => {
  expect(await createVote(await connected(), {}, await createIssuerKey())).toMatchObject({ type: "refuse" });
});

test("after a restart, the agent proves to an outdated coordinator which epoch it has accepted", async () => {
  const world = await connected();
  await world.stop();
  await world.start();
  const outdated = new CoordinatorSide(keys, CHAIN.slice(0, 1), world.clock);
  const { link, opening } = outdated.connect(world);
  await expect(opening).rejects.toMatchObject({ code: "forked_history" });
  const proof = link.agent.sent.find((frame) => frame.type === "refuse")?.otherCoordinatorToken ?? "";
  const { trust, node } = outdated;
  expect(await trust.epochNonceOf(node, proof)).toBe("b");
  expect(await trust.epochNonceOf(node, `${proof.slice(0, -8)}AAAAAAAA`)).toBeUndefined();
  expect(await trust.epochNonceOf({ ...node, id: `${NODE_ID}2` as typeof NODE_ID }, proof)).toBeUndefined();
});
