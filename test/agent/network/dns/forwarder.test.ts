// Tests how DNS queries for names outside the cluster are forwarded to upstream servers, using servers on this machine.

import { networkInterfaces } from "node:os";
import { afterEach, expect, test } from "vitest";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import { Forwarder } from "#workers/agent/network/dns/forwarder.ts";

/** A query with ID 0x0102 and one question: "a" IN A. */
const QUERY = Uint8Array.from([1, 2, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0, 1, 97, 0, 0, 1, 0, 1]);
const [NO_ERROR, SERVFAIL, NXDOMAIN, REFUSED] = [0, 2, 3, 5];

const sockets: { close(): void }[] = [];

afterEach(() => {
  for (const socket of sockets.splice(0)) socket.close();
});

/** Starts a DNS server that answers every query with this response code. Returns its port. */
async function serve(address: string, code: number, port = 0): Promise<number> {
  const socket = await Bun.udpSocket({
    hostname: address,
    port,
    socket: {
      data: (own, bytes, fromPort, from) => {
        const answer = Buffer.from(bytes);
        answer[2] = 0x81;
        answer[3] = code;
        own.send(answer, fromPort, from);
      },
    },
  });
  sockets.push(socket);
  return socket.port;
}

async function codeFrom(port: number, servers: readonly string[]): Promise<number> {
  const forwarder = new Forwarder(new FakeClock(), "/no/such/file", () => new Set(), port);
  const answer = await forwarder.forward(QUERY, "10.210.1.10", "udp", servers);
  expect(Buffer.from(answer).readUInt16BE(0)).toBe(0x0102);
  return (answer[3] ?? 0) & 0x0f;
}

test.each([
  ["the second is asked when the first fails", SERVFAIL, NO_ERROR, NO_ERROR],
  ["the second is asked when the first refuses", REFUSED, NXDOMAIN, NXDOMAIN],
  ["the first one's refusal is told when nobody knows", REFUSED, SERVFAIL, REFUSED],
  ["that there is no such name is an answer", NXDOMAIN, NO_ERROR, NXDOMAIN],
])(
  "the DNS forwarder asks the second upstream server only if the first one fails or refuses (case: %s)",
  async (_, first, second, expected) => {
    const port = await serve("127.0.0.2", first);
    await serve("127.0.0.3", second, port);
    expect(await codeFrom(port, ["127.0.0.2", "127.0.0.3"])).toBe(expected);
  },
);

test("an upstream DNS server with a plain IPv6 address is queried", async () => {
  expect(await codeFrom(await serve("::1", NO_ERROR), ["::1"])).toBe(NO_ERROR);
});

test("an upstream DNS server with an IPv6 zone is queried on that interface, and the result is SERVFAIL when nothing listens there", async () => {
  const port = await serve("::", NO_ERROR);
  const own = Object.entries(networkInterfaces()).flatMap(([link, addresses = []]) =>
    addresses.filter(({ address }) => address.startsWith("fe80:")).map(({ address }) => `${address}%${link}`),
  );
  // Use only this machine's addresses. It may have no link-local address.
  const servers = own.length > 0 ? own.slice(0, 1) : ["::1"];
  expect(await codeFrom(port, servers)).toBe(NO_ERROR);
  for (const socket of sockets.splice(0)) socket.close();
  expect(await codeFrom(port, servers)).toBe(SERVFAIL);
});
