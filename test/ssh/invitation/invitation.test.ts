// Tests a device's side of an invitation: the token, and its requests to a gateway, which is an SSH server on loopback.

import * as fc from "fast-check";
import { afterEach, expect, test } from "vitest";
import { readHostKey } from "#ssh/connection/connection.ts";
import { createCoordinatorCalls } from "#ssh/invitation/coordinator-calls.ts";
import { type SignedRequest, signMessage, verifyMessage } from "#ssh/invitation/messages.ts";
import { decodeToken, encodeToken, type JoinToken, loginKeyOf } from "#ssh/invitation/token.ts";
import { closeFakeHosts, startFakeHost } from "../fake-host.ts";

const secret = "the secret";
const TOKEN: JoinToken = { secret, expiresAtMs: 1_000, gateways: [{ host: "a.test", port: 22, hostKey: "k" }] };

afterEach(closeFakeHosts);

async function startGateway(reply: (request: SignedRequest) => string, keySecret = secret) {
  const host = await startFakeHost({
    authorized: [loginKeyOf(keySecret).publicKey],
    onInput: (line) => `${reply(verifyMessage(secret, "request", line.trimEnd()) ?? expect.fail("not signed"))}\n`,
  });
  return { host: host.target.host, port: host.target.port, hostKey: host.hostKey };
}

const echo = ({ nonce, call }: SignedRequest): string => signMessage(secret, "reply", { nonce, body: call });

function callsThrough(gateways: JoinToken["gateways"], nowMs = 0) {
  return createCoordinatorCalls({ ...TOKEN, gateways }, { nowMs: () => nowMs, sleep: async () => undefined });
}

function greetThrough(gateways: JoinToken["gateways"], nowMs = 0): Promise<unknown> {
  const call = callsThrough(gateways, nowMs);
  return call("hello", {});
}

test("a token survives line breaks", () => {
  expect(decodeToken(` ${encodeToken(TOKEN).replaceAll(/.{20}/g, "$&\r\n")}`)).toEqual(TOKEN);
});

test("a token that is cut or mistyped at any place is refused", async () => {
  const token = encodeToken(TOKEN);
  await fc.assert(
    fc.property(fc.integer({ min: 7, max: token.length - 1 }), (at) => {
      expect(() => decodeToken(token.slice(0, at))).toThrow("incomplete or mistyped");
      const mistyped = `${token.slice(0, at)}${token[at] === "a" ? "b" : "a"}${token.slice(at + 1)}`;
      expect(() => decodeToken(mistyped)).toThrow("incomplete or mistyped");
    }),
  );
  expect(() => decodeToken("eyJhbGciOi")).toThrow("not a token for joining");
});

test.each([
  ["forges a reply", ({ nonce }: SignedRequest) => signMessage("guess", "reply", { nonce, body: "forged" })],
  ["repeats an earlier reply", () => signMessage(secret, "reply", { nonce: "earlier", body: "forged" })],
  ["returns the request", (request: SignedRequest) => signMessage(secret, "request", request)],
])("a device ignores a gateway that %s, and asks the next one", async (_title, reply) => {
  const [bad, good] = [await startGateway(reply), await startGateway(echo)];
  await expect(greetThrough([bad])).rejects.toMatchObject({
    details: [{ message: "the reply does not come from the cluster's coordinator" }],
  });
  expect(await greetThrough([bad, good])).toBe("hello");
});

test("a refused token is called expired only if the device's clock agrees", async () => {
  const gateway = await startGateway(echo, "another secret");
  await expect(greetThrough([gateway], 2_000)).rejects.toThrow("the token expired at 1970-01-01T00:00:01");
  await expect(greetThrough([gateway])).rejects.toThrow("the gateways do not accept this token");
  expect(await greetThrough([await startGateway(echo)], 2_000)).toBe("hello");
});

test("after the first answer, a device repeats a request that gets none", async () => {
  let requestCount = 0;
  const call = callsThrough([await startGateway((request) => (++requestCount % 3 === 1 ? echo(request) : ""))]);
  await call("hello", {});
  expect(await call("status", {})).toBe("status");
  expect(requestCount).toBe(4);
});

test("a device shows the coordinator's error with its hint", async () => {
  const error = { code: "conflict", message: "no", hint: "invite it again" } as const;
  const gateway = await startGateway(({ nonce }) => signMessage(secret, "reply", { nonce, error }));
  await expect(greetThrough([gateway])).rejects.toMatchObject(error);
});

test("the host key of an SSH server can be read without a login", async () => {
  const { target, hostKey, keysTried } = await startFakeHost({ authorized: [] });
  expect(await readHostKey(target)).toBe(hostKey);
  expect(keysTried).toEqual([]);
});
