// Tests that SSH sessions beyond the server's limit wait for a free one, and that other failures do not wait.

import { EventEmitter } from "node:events";
import { expect, test } from "vitest";
import { waitingForFreeSession } from "#ssh/connection/session-limit.ts";

/** A server that allows `limit` sessions at once, and refuses further ones as ssh2 reports it. */
function serverWith(limit: number) {
  const server = { openCount: 0, isConnected: true };
  const open = waitingForFreeSession(async () => {
    await Promise.resolve();
    if (!server.isConnected) throw new Error("Not connected");
    if (server.openCount >= limit) throw Object.assign(new Error("open failed"), { reason: 2 });
    server.openCount += 1;
    return new EventEmitter().once("close", () => (server.openCount -= 1));
  });
  return { server, open };
}

test.each([1, 10])("40 sessions at once all get their turn on a server that allows %i", async (limit) => {
  const { open } = serverWith(limit);
  const use = async () => {
    const session = await open();
    await new Promise(setImmediate);
    return session.emit("close");
  };
  expect(await Promise.all(Array.from({ length: 40 }, use))).toEqual(Array(40).fill(true));
});

test("all sessions fail if the server allows none", async () => {
  const { open } = serverWith(0);
  const results = await Promise.allSettled([open(), open(), open()]);
  expect(results.map(({ status }) => status)).toEqual(["rejected", "rejected", "rejected"]);
});

test("all waiting sessions fail when the connection breaks", async () => {
  const { server, open } = serverWith(1);
  const first = await open();
  const others = Promise.allSettled([open(), open()]);
  await new Promise(setImmediate);
  server.isConnected = false;
  first.emit("close");
  expect(await others).toMatchObject([
    { reason: { message: "Not connected" } },
    { reason: { message: "Not connected" } },
  ]);
});
