// Tests the tunnel that carries the dashboard's connections from an agent to the coordinator.

import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { Duplex, PassThrough } from "node:stream";
import { expect, test } from "vitest";
import { MAX_TUNNEL_CONNECTIONS, Tunnel } from "#core/protocol/tunnel.ts";
import { socketPair } from "#test/dashboard/shared-dashboard.ts";

/** The destination of each connection sends back what it receives. */
async function echoTunnel() {
  const [near, far] = await socketPair();
  const [agent, coordinator] = [new Tunnel(near), new Tunnel(far, () => new PassThrough())];
  const connect = async () => {
    const [client, accepted] = await socketPair();
    agent.forward(accepted);
    return client;
  };
  return { agent, coordinator, near, connect };
}

test("a tunnel connection that does not read blocks no other connection, and later gets all its data in order", async () => {
  const { connect } = await echoTunnel();
  const [slow, quick, sent] = [await connect(), await connect(), randomBytes(20 * 1024 * 1024)];
  slow.write(sent);
  quick.write("hello");
  expect(String(await once(quick, "data"))).toBe("hello");
  const chunks: Buffer[] = [];
  let receivedBytes = 0;
  for await (const chunk of slow as AsyncIterable<Buffer>) {
    chunks.push(chunk);
    receivedBytes += chunk.length;
    if (receivedBytes === sent.length) break;
  }
  expect(Buffer.concat(chunks).equals(sent)).toBe(true);
});

test("the tunnel pauses a sender whose receiver does not read", async () => {
  const [near, far] = await socketPair();
  const source = new Duplex({ read: () => undefined, write: (_bytes, _encoding, done) => done() });
  const tunnels = [new Tunnel(near), new Tunnel(far, () => source)];
  tunnels[0]?.forward(new Duplex({ read: () => undefined, write: () => undefined, highWaterMark: 1 }));
  source.push("x");
  await once(source, "pause");
  expect(source.isPaused()).toBe(true);
});

test("an invalid frame closes the tunnel and its connections", async () => {
  const { agent, near, connect } = await echoTunnel();
  const closed = once((await connect()).resume(), "close");
  near.write(new Uint8Array([1, 0, 0, 0, 1, 0]));
  await Promise.all([agent.closed, closed]);
  const late = new PassThrough();
  agent.forward(late);
  expect(late.destroyed).toBe(true);
});

test("a tunnel that has reached its connection limit refuses further connections", async () => {
  const { agent } = await echoTunnel();
  const sockets = Array.from({ length: MAX_TUNNEL_CONNECTIONS + 1 }, () => new PassThrough());
  for (const socket of sockets) agent.forward(socket);
  expect(sockets.findIndex(({ destroyed }) => destroyed)).toBe(MAX_TUNNEL_CONNECTIONS);
});
