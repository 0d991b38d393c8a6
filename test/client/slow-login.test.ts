// Tests that a slow SSH login is waited for, and is not taken for a stopped coordinator.

import { Duplex } from "node:stream";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { createClient } from "#client/client.ts";
import type { DialTarget, LoginState } from "#client/dial.ts";
import { DavitError } from "#core/base/errors.ts";

const ANSWER = "HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\n[]";

beforeEach(() => void vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout", "setInterval", "clearInterval"] }));
afterEach(() => void vi.useRealTimers());

function request(state: LoginState, addressCount = 1) {
  const login = Promise.withResolvers<Duplex>();
  const notices: string[] = [];
  const target: DialTarget = {
    kind: "dial",
    displayAddress: "ssh://h",
    dial: () => login.promise,
    loginState: () => state,
  };
  const client = createClient(
    Array.from({ length: addressCount }, () => target),
    { onWait: (message) => notices.push(message) },
  );
  return { login, notices, result: client("GET /v1/nodes").catch((error: unknown) => error) };
}

test.each([
  ["running", 100_000, ["waiting for the SSH login at ssh://h …"]],
  ["asking", 900_000, []],
] as const)("a login that is %s for %d ms succeeds, with the notices %j", async (state, delayMs, expected) => {
  const { login, notices, result } = request(state);
  await vi.advanceTimersByTimeAsync(delayMs);
  const stream: Duplex = new Duplex({ read: () => undefined, write: () => stream.push(ANSWER) });
  login.resolve(stream);
  expect([await result, notices]).toEqual([[], expected]);
});

test.each([
  ["running", 1, 120_000],
  ["running", 2, 121_000],
  ["done", 1, 10_000],
] as const)(
  "with a login that is %s at %d silent addresses, the error after %d ms names SSH",
  async (state, count, delayMs) => {
    const { result } = request(state, count);
    await vi.advanceTimersByTimeAsync(delayMs);
    expect(await result).toMatchObject({ hint: expect.stringContaining("journalctl -u ssh") });
  },
);

test("a host that never answers gives a timeout with SSH's reason, so that waiting commands try again", async () => {
  const { login, result } = request("running");
  await vi.advanceTimersByTimeAsync(10_000);
  login.reject(new DavitError("ssh_failed", "cannot connect to h", { kind: "host_unreachable" }));
  expect(await result).toMatchObject({ code: "timeout", message: "cannot connect to h" });
});
