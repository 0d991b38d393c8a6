// Tests the mesh between hosts that meet over public addresses, behind a cloud's NAT.

import { expect, test } from "vitest";
import { keepLearnedEndpoints } from "#workers/agent/network/mesh/changes.ts";
import { renderWireguardConfig, type WireguardPeer } from "#workers/agent/network/mesh/plan-mesh.ts";
import { mtuTowards } from "#workers/agent/network/mesh/underlay.ts";

test("the mesh uses jumbo frames only if all nodes have private addresses", () => {
  expect(mtuTowards(["172.31.0.7", "fd00::7"], 9_001)).toBe(9_001);
  expect(mtuTowards(["172.31.0.7", "192.0.2.7"], 9_001)).toBe(1_500);
  expect(mtuTowards(["2001:db8::7"], 9_001)).toBe(1_500);
  expect(mtuTowards(["192.0.2.7"], 1_400)).toBe(1_400);
});

test("a learned endpoint stays until the peer falls silent or the user sets another one", () => {
  const peer: WireguardPeer = { publicKey: "key=", path: "site", allowedIps: [], endpoint: "10.0.0.7:51820" };
  const previous = renderWireguardConfig({ port: 51_820, mtu: 1_420, peers: [peer] }, "private");
  const learned = { allowedIps: [], endpoint: "192.0.2.7:51820", handshakeAt: 1_000, receivedBytes: 1, sentBytes: 1 };
  const state = { publicKey: "own", port: 51_820, peers: new Map([[peer.publicKey, learned]]) };
  const written = (planned: WireguardPeer, nowMs: number): string | undefined =>
    keepLearnedEndpoints([planned], previous, state, nowMs)[0]?.endpoint;
  expect(written(peer, 1_100_000)).toBeUndefined();
  expect(written(peer, 1_200_000)).toBe(peer.endpoint);
  expect(written({ ...peer, endpoint: "10.0.0.8:51820" }, 1_100_000)).toBe("10.0.0.8:51820");
});
