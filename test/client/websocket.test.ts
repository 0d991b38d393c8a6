// Tests the end of the WebSocket that carries `davit exec`.

import { Duplex } from "node:stream";
import { expect, test } from "vitest";
import { openWebSocket } from "#client/websocket.ts";

test("a WebSocket closes when its stream ends only in one direction, as an SSH channel does", async () => {
  const channel = new Duplex({ read: () => undefined, write: (_bytes, _encoding, done) => done() });
  const closed = Promise.withResolvers<string>();
  openWebSocket(channel, new Uint8Array(), { onMessage: () => undefined, onClose: closed.resolve });
  channel.push(null);
  expect([await closed.promise, channel.destroyed]).toEqual(["the connection was closed", true]);
});
