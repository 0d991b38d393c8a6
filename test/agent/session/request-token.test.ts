// Tests which tokens give access to the agent's logs and terminals. Expiry is checked against the issuer's last
// reported time, never against the node's wall clock.

import { beforeAll, describe, expect, test } from "vitest";
import { createIssuerKey, type IssuerKeyPair } from "#auth/keys.ts";
import { createSigner } from "#auth/signer.ts";
import { createVerifier } from "#auth/verifier.ts";
import type { Claims } from "#ports/signer.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import { checkRequestToken, type RequestContext } from "#workers/agent/session/check-token.ts";
import { CoordinatorClock } from "#workers/agent/session/issuer.ts";
import { NODE_ID } from "../agent-world.ts";

const ISSUER_MS = 1_900_000_000_000;
const EPOCH = { epoch: 4, nonce: "d" };
const CLAIMS: Claims = {
  iss: "cluster",
  sub: "coordinator",
  aud: NODE_ID,
  scope: "agent:logs",
  iat: ISSUER_MS / 1_000,
  exp: ISSUER_MS / 1_000 + 60,
  epoch: EPOCH.epoch,
  epochNonce: EPOCH.nonce,
};

let key: IssuerKeyPair;
beforeAll(async () => {
  key = await createIssuerKey();
});

function tokenOf(claims: Partial<Claims> = {}, by = key): Promise<string> {
  return createSigner(() => [{ ...by, createdAtMs: 0 }]).sign({ ...CLAIMS, ...claims });
}

function nodeAt(clock: FakeClock): RequestContext {
  const coordinatorClock = new CoordinatorClock(clock);
  coordinatorClock.sync(ISSUER_MS);
  return { verifier: createVerifier(() => [key.publicJwk]), nodeId: NODE_ID, newestEpoch: EPOCH, coordinatorClock };
}

describe("request tokens", () => {
  test("the agent accepts an unexpired request token that the coordinator issued for this node with the right scope and epoch", async () => {
    expect(await checkRequestToken(nodeAt(new FakeClock()), await tokenOf(), "agent:logs")).toMatchObject({
      aud: NODE_ID,
    });
  });

  test.each([
    ["for another node", { aud: "m".repeat(25) }, "unauthenticated", "another audience"],
    ["for another use", { scope: "agent:exec" }, "forbidden", "lacks the scope agent:logs"],
    ["of an earlier epoch", { epoch: 3 }, "unauthenticated", "another epoch"],
    ["of another start with the same number", { epochNonce: "x" }, "unauthenticated", "another epoch"],
    ["that has expired", { exp: ISSUER_MS / 1_000 - 10 }, "unauthenticated", "expired"],
  ])("the agent refuses an invalid request token (case: a token %s)", async (_, claims, code, words) => {
    const checking = checkRequestToken(nodeAt(new FakeClock()), await tokenOf(claims), "agent:logs");
    await expect(checking).rejects.toMatchObject({ code, message: expect.stringContaining(words) });
  });

  test("the agent refuses a request token that is signed with an unknown key, altered or unsigned", async () => {
    const node = nodeAt(new FakeClock());
    const strange = await tokenOf({}, await createIssuerKey());
    await expect(checkRequestToken(node, strange, "agent:logs")).rejects.toMatchObject({ code: "unauthenticated" });
    const [header, , signature] = (await tokenOf()).split(".");
    const claims = Buffer.from(JSON.stringify({ ...CLAIMS, scope: "agent:exec" })).toString("base64url");
    const forged = `${header}.${claims}.${signature}`;
    await expect(checkRequestToken(node, forged, "agent:exec")).rejects.toMatchObject({ code: "unauthenticated" });
    const unsigned = `${Buffer.from('{"alg":"none"}').toString("base64url")}.${claims}.`;
    await expect(checkRequestToken(node, unsigned, "agent:exec")).rejects.toMatchObject({ code: "unauthenticated" });
  });

  test("a request token expires with elapsed time, even if the node's wall clock is set back", async () => {
    const clock = new FakeClock();
    const node = nodeAt(clock);
    const token = await tokenOf();
    clock.stepWall(3_600_000);
    await clock.advance(55_000);
    expect(await checkRequestToken(node, token, "agent:logs")).toBeDefined();
    clock.stepWall(-7_200_000);
    await clock.advance(10_000);
    await expect(checkRequestToken(node, token, "agent:logs")).rejects.toThrow("expired");
  });

  test("the agent refuses request tokens until a coordinator has sent its time, so that an old token is not accepted after a restart", async () => {
    const node = { ...nodeAt(new FakeClock()), coordinatorClock: new CoordinatorClock(new FakeClock()) };
    await expect(checkRequestToken(node, await tokenOf(), "agent:logs")).rejects.toMatchObject({ code: "not_yet" });
  });
});
