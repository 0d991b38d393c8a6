// Tests which short names the node's name server looks up in the host's search domains, with servers on this machine.

import { createSocket, type Socket } from "node:dgram";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type Answer, decode, type DecodedPacket, encode, type RecordType } from "dns-packet";
import { expect, onTestFinished, test, vi } from "vitest";
import { asId } from "#core/base/ids.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import { Forwarder } from "#workers/agent/network/dns/forwarder.ts";
import { listen } from "#workers/agent/network/dns/name-server.ts";
import { parseSearchDomains } from "#workers/agent/network/dns/resolv-conf.ts";
import { Responder } from "#workers/agent/network/dns/respond.ts";
import { Zone } from "#workers/agent/network/dns/zone.ts";
import { endpoint, meshOf, serviceRoutes } from "../network-fixtures.ts";

const [APP, OWN_SEARCH, INTERNAL] = ["127.0.0.2", "127.0.0.3", "127.0.0.4"];
const RECORDS: Readonly<Record<string, readonly string[]>> = {
  "mail.a.test": ["192.0.2.1"],
  "mail.b.test": ["192.0.2.2"],
  "wiki.a.test": [],
  "wiki.b.test": ["192.0.2.3"],
  "web.a.test": ["192.0.2.4"],
  "other.a.test": ["192.0.2.5"],
  "many.a.test": Array.from({ length: 40 }, (_, at) => `192.0.2.${at}`),
};

async function bound(address: string): Promise<Socket> {
  const socket = createSocket("udp4").bind(0, address);
  onTestFinished(() => void socket.close());
  await once(socket, "listening");
  return socket;
}

function zoneOfShop(): Zone {
  const at = (...addresses: string[]) => addresses.map((address) => ({ ...endpoint(1, 10), address }));
  const services = [
    serviceRoutes("shop", "web", { address: "10.210.224.1", endpoints: at(APP, OWN_SEARCH) }),
    serviceRoutes("shop", "vault", { endpoints: at(INTERNAL), networks: [{ network: "closed", aliases: [] }] }),
    serviceRoutes("blog", "other", { address: "10.210.224.2" }),
  ];
  const view = {
    mesh: meshOf(1),
    services,
    node: { nodeId: asId<"node">("n1") },
    networks: [{ name: "closed", internal: true }],
  };
  return new Zone(view as never, (items) => items);
}

async function setUp() {
  const [upstream, clock, folder] = [
    await bound("127.0.0.1"),
    new FakeClock(),
    mkdtempSync(join(tmpdir(), "davit-dns-")),
  ];
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const outside = { asked: [] as string[], isDead: false };
  upstream.on("message", (bytes, from) => {
    const { id, questions = [] } = decode(bytes);
    const { name = "", type } = questions[0] ?? {};
    outside.asked.push(name);
    const answers = (type === "A" ? (RECORDS[name] ?? []) : []).map((data): Answer => ({ type: "A", name, data }));
    const response = encode({ type: "response", id, flags: name in RECORDS ? 0 : 3, questions, answers });
    if (!outside.isDead) upstream.send(response, from.port, from.address);
  });
  writeFileSync(join(folder, "resolv.conf"), "nameserver 127.0.0.1\nsearch a.test b.test\n");
  const forwarder = new Forwarder(clock, join(folder, "resolv.conf"), () => new Set(), upstream.address().port);
  const zone = zoneOfShop();
  const state = {
    zone,
    responder: new Responder(zone),
    customDnsServersOf: () => undefined,
    withOwnSearch: new Set([OWN_SEARCH]),
  };
  const probe = Bun.listen({ hostname: "127.0.0.1", port: 0, socket: { data: () => {} } });
  const { port } = probe;
  probe.stop(true);
  onTestFinished((await listen("127.0.0.1", port, () => state, forwarder, clock)).close);
  const ask = async (name: string, from = APP, type: RecordType = "A"): Promise<DecodedPacket> => {
    const socket = await bound(from);
    socket.send(encode({ type: "query", id: 7, questions: [{ type, name }] }), port, "127.0.0.1");
    return decode((await once(socket, "message"))[0]);
  };
  return { ask, outside, clock };
}

const NXDOMAIN = { rcode: "NXDOMAIN" };

test("a short name gets the addresses of the first search domain that has some, also when it is asked again", async () => {
  const { ask } = await setUp();
  const answers = [{ name: "mail", data: "mail.a.test" }, { data: "192.0.2.1" }];
  for (let turn = 0; turn < 2; turn++)
    expect(await ask("mail")).toMatchObject({ id: 7, questions: [{ name: "mail" }], answers });
  expect((await ask("wiki")).answers).toMatchObject([{ data: "wiki.b.test" }, { data: "192.0.2.3" }]);
  expect(await ask("mail", APP, "AAAA")).toMatchObject({ rcode: "NOERROR", answers: [] });
  expect(await ask("many")).toMatchObject({ flag_tc: true });
  expect(await ask("nothing")).toMatchObject(NXDOMAIN);
});

test("a service wins over a search domain, but not one of another stack that the task cannot reach", async () => {
  const { ask, outside } = await setUp();
  expect([(await ask("web")).answers?.length, outside.asked]).toEqual([1, []]);
  expect((await ask("other")).answers?.at(-1)).toMatchObject({ data: "192.0.2.5" });
});

test.each([
  ["a task with dns_search", "mail", OWN_SEARCH],
  ["a task with only internal networks", "mail", INTERNAL],
  ["a service of the same stack on another network", "vault", APP],
  ["the tasks of an unknown service", "tasks.mail", APP],
  ["localhost", "localhost", APP],
])("no search domain is asked for %s", async (_, name, from) => {
  const { ask, outside } = await setUp();
  expect([await ask(name, from), outside.asked]).toMatchObject([NXDOMAIN, []]);
});

test("after a search that a dead name server has failed, the next waits only briefly, and finds it when it is back", async () => {
  const { ask, outside, clock } = await setUp();
  outside.isDead = true;
  for (const [index, waitMs] of [1_500, 200].entries()) {
    const answer = ask("mail");
    await vi.waitFor(() => expect(outside.asked).toHaveLength(2 * (index + 1)));
    await clock.advance(waitMs);
    expect(await answer).toMatchObject(NXDOMAIN);
  }
  outside.isDead = false;
  expect((await ask("mail")).answers).toHaveLength(2);
});

test.each([
  ["search .\n", []],
  ["domain a.test\nsearch b.test. c.test b.test # d.test\r\n", ["b.test", "c.test"]],
  ["search b.test\ndomain a.test\n# search c.test", ["a.test"]],
  ["search a..test ~b.test\tc.test\r\n", ["c.test"]],
])("the search domains of %j are %j", (text, domains) => {
  expect(parseSearchDomains(text)).toEqual(domains);
});
