// Tests how often davit dials a host, against a model of `ufw limit`. test/lab/nodes/rate-limit.test.ts uses the real one.

import { mkdtempSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, test } from "vitest";
import { createClient } from "#client/client.ts";
import { RateLimitError, waitingForRateLimit } from "#ports/rate-limit.ts";
import { ConnectError } from "#ssh/base/connect-error.ts";
import { userDialHistories } from "#ssh/connection/dial-history-file.ts";
import { type Dial, DialPolicy } from "#ssh/connection/dial-policy.ts";
import { remainingLimitMs } from "#ssh/connection/dial-rules.ts";
import { reconnectDelayMs } from "#ssh/links/reconnect.ts";

const target = { user: "davit", host: "n2", port: 22 };
const REFUSED = new ConnectError(target, "refused", { cause: new Error("connect ECONNREFUSED") });

function hostWith({ isLimited = true, failsUntilMs = 0, failure = REFUSED }) {
  const host = { nowMs: 0, attemptsMs: [] as number[] };
  const countedMs: number[] = [];
  const open = async () => {
    host.attemptsMs.push(host.nowMs);
    countedMs.push(host.nowMs);
    if (isLimited && countedMs.filter((atMs) => host.nowMs - atMs <= 30_000).length >= 6) {
      countedMs.push(host.nowMs);
      throw REFUSED;
    }
    if (host.nowMs < failsUntilMs) throw failure;
    return true;
  };
  const policy = new DialPolicy(
    new Map(),
    () => host.nowMs,
    (delayMs) => Promise.resolve().then(() => void (host.nowMs += delayMs)),
  );
  const dial = (changes: Partial<Dial> = {}) =>
    policy.dial(
      { target, through: undefined, hostKeyRule: { kind: "pinned", hostKey: "a" }, isForUser: false, ...changes },
      open,
    );
  /** Three callers try four times a second. Returns when the first gets in. */
  const insist = async (untilMs = 600_000) => {
    for (; host.nowMs < untilMs; host.nowMs += 250)
      if (await Promise.any([dial(), dial(), dial()]).catch(() => false)) return host.nowMs;
    return Infinity;
  };
  return { host, dial, insist };
}

test("callers that never stop trying get past a rate limit, however long the SSH server was down", async () => {
  for (let failsUntilMs = 0; failsUntilMs <= 120_000; failsUntilMs += 4_000)
    expect(await hostWith({ failsUntilMs }).insist()).toBeLessThanOrEqual(Math.max(50_000, failsUntilMs + 11_000));
});

test("a host that boots is reached within two seconds of its SSH server", async () => {
  for (let failsUntilMs = 0; failsUntilMs <= 15_000; failsUntilMs += 500)
    expect(await hostWith({ isLimited: false, failsUntilMs }).insist()).toBeLessThanOrEqual(failsUntilMs + 2_000);
});

test("a session that retries at its shortest slow delay loses no attempt", async () => {
  const { host, dial, insist } = hostWith({ isLimited: false, failsUntilMs: Infinity });
  await insist(16_000);
  const lastMs = host.attemptsMs.at(-1) ?? 0;
  host.nowMs = lastMs + reconnectDelayMs(100, 0);
  await expect(dial()).rejects.toBe(REFUSED);
  expect(host.attemptsMs.at(-1)).toBe(lastMs + 11_000);
});

test("a host that has not answered is dialled again at once", async () => {
  const failure = new ConnectError(target, "no answer", {});
  expect(await hostWith({ isLimited: false, failsUntilMs: 60_250, failure }).insist()).toBe(60_250);
});

test("a rejected login is repeated slowly, but another host key or user is tried at once", async () => {
  const failure = new ConnectError(target, "another key", { kind: "host_key_changed" });
  const { host, dial, insist } = hostWith({ isLimited: false, failsUntilMs: 60_000, failure });
  await insist(60_000);
  expect(host.attemptsMs.filter((atMs) => atMs >= 30_000)).toHaveLength(3);
  await expect(dial()).rejects.toBe(failure);
  expect(await dial({ hostKeyRule: { kind: "pinned", hostKey: "b" } })).toBe(true);
  expect(await dial({ isForUser: true })).toBe(true);
});

test("a user's sixth login says why it waits, leaves the host alone meanwhile, and succeeds", async () => {
  const { host, dial } = hostWith({});
  const messages: string[] = [];
  const logIn = () => dial({ isForUser: true });
  const sleep = async (delayMs: number) => {
    await expect(logIn()).rejects.toBeInstanceOf(RateLimitError);
    host.nowMs += delayMs;
  };
  for (let count = 0; count < 6; count++)
    await waitingForRateLimit({ sleep, onWait: (text) => messages.push(text) }, logIn);
  expect(host.attemptsMs).toEqual([0, 0, 0, 0, 0, 0, 30_001]);
  expect(messages).toEqual([expect.stringMatching(/^n2 refuses.*ufw limit.*waiting 30 s/)]);
});

test("a user does not wait for a closed port, for a limit without end, or after the clock was set back", async () => {
  await expect(hostWith({ failsUntilMs: 1 }).dial({ isForUser: true })).rejects.toBe(REFUSED);
  const limit = new RateLimitError("n2", 1);
  await expect(waitingForRateLimit({ sleep: async () => undefined }, () => Promise.reject(limit))).rejects.toBe(limit);
  expect(remainingLimitMs({ acceptedAtMs: [], limitedAtMs: 3_600_000 }, 0)).toBe(0);
});

test("a command knows the recent connections of earlier commands, and survives a damaged file", () => {
  const env = { HOME: mkdtempSync(join(tmpdir(), "davit-dials-")) };
  const history = { acceptedAtMs: [Date.now()] };
  userDialHistories(env).set("old", { acceptedAtMs: [1] });
  userDialHistories(env).set("n2", history);
  expect(["old", "n2"].map((server) => userDialHistories(env).get(server))).toEqual([undefined, history]);
  writeFileSync(join(env.HOME, ".cache/davit/ssh-connections.json"), '[["n2", {"acceptedAtMs": "x"}]]');
  expect(userDialHistories(env).get("n2")).toBeUndefined();
});

test.each([1, 2])("a request to %i limited addresses is sent after the wait", async (count) => {
  let hasWaited = false;
  const dial = () => Promise.reject(hasWaited ? new Error("dialled again") : new RateLimitError("n1", 1));
  const targets = Array.from({ length: count }, () => ({ kind: "dial", dial, displayAddress: "n1" }) as const);
  const error = await createClient(targets, { onWait: () => (hasWaited = true) })("GET /v1/nodes").catch(
    (thrown) => thrown,
  );
  expect(JSON.stringify([error.message, error.details])).toContain("dialled again");
});
