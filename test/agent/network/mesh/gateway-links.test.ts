// Tests how edge nodes and gateways watch and repair the WireGuard links between them.

import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import { silentLog } from "#test/fakes/silent-log.ts";
import { GatewayLinks } from "#workers/agent/network/mesh/gateway-links.ts";
import type { WireguardPeer } from "#workers/agent/network/mesh/plan-mesh.ts";

const [RIGHT, WRONG] = ["192.0.2.1:51820", "192.0.2.99:51820"];
const EDGE_NODE: WireguardPeer = { publicKey: "key=", path: "toEdgeNode", allowedIps: ["10.210.4.0/24"] };

/** A host whose WireGuard interface has the peer `key=`, and the peer `other=` for tests that plan it. */
function host() {
  const clock = new FakeClock();
  const wireguardDirectory = mkdtempSync(join(tmpdir(), "davit-links-"));
  onTestFinished(() => rmSync(wireguardDirectory, { recursive: true }));
  const peer = { endpoint: "(none)", handshakeAt: 0, received: 0, sent: 0 };
  const other = { isWorking: false };
  const changes: string[] = [];
  const run = (argv: readonly string[]) => {
    const [setting, value = ""] = argv.slice(5);
    if (argv[1] === "set") changes.push(argv.slice(5).join(" "));
    if (setting === "endpoint") peer.endpoint = value;
    if (setting === "remove") Object.assign(peer, { endpoint: "(none)", handshakeAt: 0 });
    const stdout = `private\tpublic\t51820\nkey=\t(none)\t${peer.endpoint}\t10.210.4.0/24\t${peer.handshakeAt}\t${peer.received}\t${peer.sent}\n`;
    const otherLine = `other=\t(none)\t${WRONG}\t(none)\t${other.isWorking ? clock.nowMs() / 1_000 : 0}\n`;
    return Promise.resolve({ exitCode: 0, stdout: stdout + otherLine, stderr: "" });
  };
  const startAgent = () => new GatewayLinks({ run, clock, log: silentLog, wireguardDirectory });
  const handshake = (endpoint: string) => Object.assign(peer, { endpoint, handshakeAt: clock.nowMs() / 1_000 });
  const planGateway = (links: GatewayLinks, endpoint: string) => {
    peer.endpoint = endpoint;
    links.setPeers([{ ...EDGE_NODE, path: "toGateway", endpoint }], true);
  };
  const checkAfter = async (links: GatewayLinks, seconds: number) => {
    await clock.advance(seconds * 1_000);
    await links.check();
  };
  return { wireguardDirectory, peer, other, changes, startAgent, handshake, planGateway, checkAfter };
}

test("a gateway counts as reached only after a handshake at its current address, and stays so through an outage", async () => {
  const { startAgent, handshake, planGateway, checkAfter } = host();
  const links = startAgent();
  planGateway(links, RIGHT);
  await checkAfter(links, 1);
  expect(links.hasAnswered("key=")).toBe(false);
  handshake(RIGHT);
  await checkAfter(links, 1);
  expect([links.hasAnswered("key="), links.isWorking("key=")]).toEqual([true, true]);
  await checkAfter(links, 600);
  expect([links.hasAnswered("key="), links.isWorking("key=")]).toEqual([true, false]);
  handshake(RIGHT);
  await checkAfter(links, 30);
  planGateway(links, WRONG);
  await checkAfter(links, 30);
  expect(links.hasAnswered("key=")).toBe(false);
});

test("an edge node alternates between a silent gateway's new address and the last working one, also after a restart", async () => {
  const { changes, startAgent, handshake, planGateway, checkAfter } = host();
  const before = startAgent();
  planGateway(before, RIGHT);
  handshake(RIGHT);
  await checkAfter(before, 200);
  handshake(RIGHT);
  await checkAfter(before, 30);
  const links = startAgent();
  planGateway(links, WRONG);
  await checkAfter(links, 30);
  expect(changes).toEqual([]);
  for (const seconds of [150, 2, 30, 30]) await checkAfter(links, seconds);
  expect(changes).toEqual([RIGHT, WRONG, RIGHT].map((address) => `endpoint ${address}`));
});

test("a gateway stores an edge node's address for its next boot, and recreates the peer once after three silent minutes", async () => {
  const { wireguardDirectory, changes, startAgent, handshake, checkAfter } = host();
  const links = startAgent();
  links.setPeers([EDGE_NODE], true);
  handshake("198.51.100.7:40123");
  await checkAfter(links, 180);
  expect(readFileSync(join(wireguardDirectory, "endpoints.conf"), "utf8")).toBe(
    "[Peer]\nPublicKey = key=\nEndpoint = 198.51.100.7:40123\n",
  );
  expect(changes).toEqual([]);
  for (const seconds of [30, 30]) await checkAfter(links, seconds);
  expect(changes).toEqual(["remove", "allowed-ips 10.210.4.0/24"]);
});

test("a gateway no longer counts as reached when it stays silent while another one answers", async () => {
  const { other, startAgent, handshake, checkAfter } = host();
  const links = startAgent();
  const gateway = { ...EDGE_NODE, path: "toGateway", endpoint: RIGHT } as const;
  links.setPeers([gateway, { ...gateway, publicKey: "other=", endpoint: WRONG }], true);
  handshake(RIGHT);
  for (const seconds of [1, 7 * 86_400, 30]) await checkAfter(links, seconds);
  other.isWorking = true;
  await checkAfter(links, 30);
  expect(links.hasAnswered("key=")).toBe(true);
  await checkAfter(links, 30);
  expect(links.hasAnswered("key=")).toBe(false);
  handshake(RIGHT);
  await checkAfter(links, 1);
  expect(links.hasAnswered("key=")).toBe(true);
});

test("a gateway also recreates the peer of an edge node whose handshake was begun but never completed", async () => {
  const { peer, changes, startAgent, checkAfter } = host();
  const links = startAgent();
  links.setPeers([EDGE_NODE], true);
  await checkAfter(links, 600);
  peer.endpoint = "198.51.100.7:40123";
  for (const seconds of [30, 180]) await checkAfter(links, seconds);
  expect(changes).toEqual([]);
  for (const seconds of [30, 30, 600]) await checkAfter(links, seconds);
  expect(changes).toEqual(["remove", "allowed-ips 10.210.4.0/24"]);
});

test("a link that the routes call missed counts as recovered only after a new handshake", async () => {
  const { startAgent, handshake, checkAfter } = host();
  const links = startAgent();
  links.setPeers([EDGE_NODE], true);
  handshake(RIGHT);
  await checkAfter(links, 30);
  expect(links.findRecovered(["key="])).toEqual([]);
  handshake(RIGHT);
  await checkAfter(links, 30);
  expect(links.findRecovered(["key="])).toEqual(["key="]);
  await checkAfter(links, 180);
  expect(links.findRecovered(["key="])).toEqual([]);
});

test("a link stops working when data stays unanswered, but not because of keep-alives", async () => {
  const { peer, startAgent, handshake, planGateway, checkAfter } = host();
  const links = startAgent();
  planGateway(links, RIGHT);
  handshake(RIGHT);
  const worksWith = async (received: number, sent: number): Promise<boolean> => {
    Object.assign(peer, { received, sent });
    await checkAfter(links, 30);
    return links.isWorking("key=");
  };
  expect([await worksWith(92, 5_000), await worksWith(92, 5_600), await worksWith(92, 6_100)]).toEqual([
    true,
    true,
    false,
  ]);
  expect(await worksWith(124, 9_000)).toBe(true);
});
