// Tests how the connection between two nodes is rated from measurements. Each problem comes with a hint.

import { expect, test } from "vitest";
import { evaluatePeer, type PeerMeasurement } from "#core/mesh/evaluate-peer.ts";

const good: PeerMeasurement = {
  nodeId: "n2",
  name: "n2",
  endpoint: "192.0.2.2:51820",
  encryption: "wireguard",
  hasKey: true,
  handshakeAgoS: 12,
  hostAnswers: true,
  small: { sent: 10, back: 10, medianMs: 0.5 },
  full: { sent: 5, back: 5, bytes: 1_420 },
};
const silent = { small: { sent: 10, back: 0 }, full: { sent: 5, back: 0, bytes: 1_420 } } as const;

function without<Key extends keyof PeerMeasurement>(key: Key): Omit<PeerMeasurement, Key> {
  const { [key]: _, ...rest } = good;
  return rest;
}

test("a peer connection that loses at most one packet in ten is rated good", () => {
  expect(evaluatePeer("n1", good)).toEqual({ verdict: "good", problem: "", hint: "" });
  expect(evaluatePeer("n1", { ...good, small: { sent: 10, back: 9 } }).verdict).toBe("good");
});

test.each([
  ["no key", { ...good, ...silent, hasKey: false }, "n2 has not sent its WireGuard key", "journalctl -u davit-agent"],
  ["no host", { ...good, ...silent, hostAnswers: false }, "does not answer n1 at 192.0.2.2", "davit node inspect n2"],
  [
    "a host that drops all input",
    { ...good, ...silent, hostAnswers: false },
    "does not answer",
    "allow UDP port 51820",
  ],
  [
    "no handshake",
    { ...without("handshakeAgoS"), ...silent },
    "packets to UDP 192.0.2.2:51820 or their replies are lost",
    "open UDP port 51820 in both directions",
  ],
  [
    "a handshake, and then nothing",
    { ...good, ...silent },
    "n1 gets no answer from n2 through the mesh, although there was a handshake 12 s ago",
    "nft list ruleset",
  ],
  [
    "full packets lost",
    { ...good, full: { sent: 5, back: 0, bytes: 1_420 } },
    "large packets (1420 bytes) from n1 to n2 are lost, small ones arrive",
    "lower the MTU",
  ],
] as const)("a peer connection with %s is rated bad, with a hint", (_what, measured, problem, hint) => {
  const verdict = evaluatePeer("n1", measured);
  expect(verdict.verdict).toBe("bad");
  expect(verdict.problem).toContain(problem);
  expect(verdict.hint).toContain(hint);
});

test("a peer connection that loses three packets in ten is rated poor", () => {
  expect(evaluatePeer("n1", { ...good, small: { sent: 10, back: 7 } })).toMatchObject({
    verdict: "poor",
    problem: "30 % of the packets from n1 to n2 are lost",
  });
});

test("in an unencrypted mesh, a missing WireGuard handshake is not reported as the cause of a connection problem", () => {
  const { problem } = evaluatePeer("n1", { ...without("handshakeAgoS"), ...silent, encryption: "off" });
  expect(problem).toBe("n1 gets no answer from n2 through the mesh");
});

test.each([
  [silent, "no packets from n1 to n2 through the gateway n3 come back", "davit site ls"],
  [{ full: { sent: 5, back: 0, bytes: 1_280 } }, "large packets (1280 bytes)", "UDP packets of 1360 bytes"],
  [{ small: { sent: 10, back: 7 } }, "30 % of the packets", "the site's uplink"],
])(
  "a problem between sites names the relay and points to the uplink, not to a host's address (%#)",
  (seen, problem, hint) => {
    const evaluation = evaluatePeer("n1", { ...good, ...seen, betweenSites: { relay: "n3" } });
    expect(evaluation.problem).toContain(problem);
    expect(evaluation.hint).toContain(hint);
  },
);

test("an edge node that does not reach another of its site is told to check the site and the address", () => {
  expect(evaluatePeer("n1", { ...good, ...silent }, "shop").hint).toMatch(/n2 --site SITE.*--address/);
});
