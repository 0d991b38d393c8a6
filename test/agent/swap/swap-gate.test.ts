// Tests when the stacks that sleep may write to davit's swap, and how much memory they may hold.

import { expect, test } from "vitest";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import { silentLog } from "#test/fakes/silent-log.ts";
import { SwapGate } from "#workers/agent/swap/swap-gate.ts";

const MIB = 1024 ** 2;

/** The host has 2,000 MiB, so the stacks leave 200 of them. */
function startGate() {
  const clock = new FakeClock();
  const host = { own: 100, available: 1_000, freeSwap: 1_000, limitBytes: Infinity, state: "", writes: 0 };
  const slice = {
    read: () => ({ ownBytes: host.own * MIB, limitBytes: host.limitBytes }),
    setGate: (state: string) => void (host.state = state),
    setLimit: async (bytes: number) => void ([host.limitBytes, host.writes] = [bytes, host.writes + 1]),
  };
  const readHost = () => ({
    totalBytes: 2_000 * MIB,
    availableBytes: host.available * MIB,
    usedBytes: 0,
    freeSwapBytes: { own: 0, davit: host.freeSwap * MIB },
  });
  const gate = new SwapGate({ clock, log: silentLog }, slice, { readHost });
  gate.update(true);
  const after = async (changes: Partial<typeof host> = {}) => {
    Object.assign(host, changes);
    await clock.advance(1_000);
    return [host.state, host.limitBytes / MIB];
  };
  return { gate, host, after };
}

test.each([
  ["have room", { own: 100, available: 1_000 }, "closed", 900],
  ["come near their limit", { own: 750, available: 350 }, "open", 900],
  ["must make room for other tasks", { own: 750, available: 50 }, "open", 600],
  ["sleep on a full host", { own: 10, available: 150 }, "closed", 80],
  ["have filled the swap", { own: 750, available: 350, freeSwap: 50 }, "closed", Infinity],
])("stacks that %s", async (_what, memory, state, limit) => {
  const { after } = startGate();
  await after();
  expect(await after(memory)).toEqual([state, limit]);
});

test("the gate is open for as long as the agent writes to swap, also if that fails", async () => {
  const { gate, host, after } = startGate();
  await after();
  expect(await gate.whileOpen(after)).toEqual(["open", 900]);
  await expect(gate.whileOpen(() => Promise.reject(new Error("aborted")))).rejects.toThrow("aborted");
  expect(host.state).toBe("closed");
});

test("a small change keeps the limit, and one that systemd has reset is set again", async () => {
  const { host, after } = startGate();
  await after();
  expect([await after({ available: 990 }), host.writes]).toEqual([["closed", 900], 1]);
  expect(await after({ limitBytes: Infinity, state: "unused" })).toEqual(["closed", 890]);
});

test("without davit's swap nothing is limited, and an agent that stops closes the gate", async () => {
  const { gate, after } = startGate();
  await after({ own: 750, available: 350 });
  gate.update(false);
  expect(await gate.whileOpen(after)).toEqual(["unused", Infinity]);
  gate.update(true);
  expect(await after()).toEqual(["open", 900]);
  gate.stop();
  expect(await gate.whileOpen(after)).toEqual(["closed", 900]);
});
