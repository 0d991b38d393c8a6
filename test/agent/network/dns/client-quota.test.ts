// Tests how the name server shares its pending queries and connections among its clients.

import { once } from "node:events";
import { connect, type Socket } from "node:net";
import { streamEncode } from "dns-packet";
import { expect, onTestFinished, test } from "vitest";
import { asId } from "#core/base/ids.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import { ClientQuota } from "#workers/agent/network/dns/client-quota.ts";
import { Forwarder } from "#workers/agent/network/dns/forwarder.ts";
import { listen } from "#workers/agent/network/dns/name-server.ts";
import { Responder } from "#workers/agent/network/dns/respond.ts";
import { Zone } from "#workers/agent/network/dns/zone.ts";
import { endpoint, meshOf, serviceRoutes } from "../network-fixtures.ts";

const LIMITS = { shared: 20, perClient: 10, guaranteed: 2 };

/** Takes as many places as the client can get. */
function takeAll(quota: ClientQuota, client: string): readonly (() => void)[] {
  return Array.from({ length: 100 }, () => quota.take(client)).filter((release) => release !== undefined);
}

test("a DNS client keeps its guaranteed places while others have taken all shared ones, and gets more when they are free", () => {
  const quota = new ClientQuota(LIMITS);
  const [first, second] = [takeAll(quota, "a"), takeAll(quota, "b")];
  expect([first.length, second.length, takeAll(quota, "c").length]).toEqual([10, 10, 2]);
  for (const release of first) release();
  expect(takeAll(quota, "c")).toHaveLength(8);
});

test("the places of all DNS clients together are limited, however many clients there are", () => {
  const quota = new ClientQuota(LIMITS);
  const places = Array.from({ length: 1_000 }, (_, at) => takeAll(quota, `client ${at}`)).flat();
  expect(places).toHaveLength(20 + 2 * 256);
});

test("the name server answers a container over TCP while another one holds all the connections that it can get", async () => {
  const [flooder, other] = ["127.0.0.2", "127.0.0.3"];
  const endpoints = [flooder, other].map((address) => ({ ...endpoint(1, 10), address }));
  const services = [serviceRoutes("shop", "web", { address: "10.210.224.1", endpoints })];
  const zone = new Zone({ mesh: meshOf(1), services, node: { nodeId: asId<"node">("n1") } as never }, (items) => items);
  const state = {
    zone,
    responder: new Responder(zone),
    customDnsServersOf: () => [],
    withOwnSearch: new Set<string>(),
  };
  const clock = new FakeClock();
  const probe = Bun.listen({ hostname: "127.0.0.1", port: 0, socket: { data: () => {} } });
  const { port } = probe;
  probe.stop(true);
  const server = await listen(
    "127.0.0.1",
    port,
    () => state,
    new Forwarder(clock, "/no/such/file", () => new Set()),
    clock,
  );
  onTestFinished(server.close);
  const isAnswered = (localAddress: string): Promise<boolean> => {
    const socket: Socket = connect({ host: "127.0.0.1", port, localAddress });
    socket.write(streamEncode({ type: "query", id: 1, questions: [{ type: "A", name: "web" }] }));
    return Promise.race([once(socket, "data").then(() => true), once(socket, "close").then(() => false)]).catch(
      () => false,
    );
  };
  const flood = await Promise.all(Array.from({ length: 300 }, () => isAnswered(flooder)));
  expect(flood).toContain(true);
  expect(await isAnswered(other)).toBe(true);
});
