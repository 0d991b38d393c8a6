// Evaluates a node's measurements of its mesh connection to another node, and gives a hint for each problem. Pure.

import { withoutBrackets } from "../base/ip-address.ts";
import { WIREGUARD_OVERHEAD_BYTES } from "./paths.ts";

/** One agent's measurements of its connection to one peer. */
export type PeerMeasurement = {
  readonly nodeId: string;
  readonly name: string;
  /** The peer's endpoint, such as "192.0.2.7:51820". */
  readonly endpoint: string;
  readonly encryption: "wireguard" | "off";
  /** Set if the peer is in another site. `relay` names the gateway between the two, unless one of them is a gateway. */
  readonly betweenSites?: { readonly relay?: string };
  /** False if the peer's agent has not reported its WireGuard key yet. */
  readonly hasKey: boolean;
  /** Seconds since the last handshake. Absent if there was none or encryption is off. */
  readonly handshakeAgoS?: number;
  /** Whether the peer's host answers a ping outside the mesh. Absent if this could not be tried. */
  readonly hostAnswers?: boolean;
  /**
   * Small packets through the mesh: the number sent, the number of replies (`back`), and the median round-trip time.
   */
  readonly small: { readonly sent: number; readonly back: number; readonly medianMs?: number };
  /** The same counts for the largest packets that the link supports. */
  readonly full: { readonly sent: number; readonly back: number; readonly bytes: number };
  /** One-way throughput of a single TCP connection. Absent if the measurement failed or was not tried. */
  readonly bitsPerSecond?: number;
};

export type PeerEvaluation = {
  readonly verdict: "good" | "poor" | "bad";
  /** Empty if the connection is good. */
  readonly problem: string;
  readonly hint: string;
};

const GOOD: PeerEvaluation = { verdict: "good", problem: "", hint: "" };
/** Loss of small packets is reported only above this fraction. */
const MAX_TOLERATED_LOSS = 0.1;

/**
 * Rates the connection from a node to a peer, and describes any problem in one sentence. `edgeSite` is the node's site,
 * if it is an edge node.
 */
export function evaluatePeer(sourceName: string, measurement: PeerMeasurement, edgeSite?: string): PeerEvaluation {
  const { small: smallPackets, full: largePackets, name } = measurement;
  if (measurement.betweenSites !== undefined) return evaluateBetweenSites(sourceName, measurement);
  if (smallPackets.back === 0 && edgeSite !== undefined)
    return {
      verdict: "bad",
      problem: `${sourceName} gets no answer from ${name} at ${measurement.endpoint}, although both are in site ${edgeSite}`,
      hint: `if ${name} is in another place, run \`davit node update ${name} --site SITE\`. If its address has changed, use --address. Otherwise check that it is on, and that no firewall in the site drops UDP to that port`,
    };
  if (smallPackets.back === 0) return diagnoseUnreachablePeer(sourceName, measurement);
  if (largePackets.back === 0)
    return {
      verdict: "bad",
      problem: `large packets (${largePackets.bytes} bytes) from ${sourceName} to ${name} are lost, small ones arrive: something between them has a smaller MTU`,
      hint: `lower the MTU of the hosts' links (\`ip link set dev LINK mtu 1400\` on both hosts, and the same in their network configuration); the mesh adjusts its own MTU within a minute`,
    };
  const lossRate = 1 - smallPackets.back / smallPackets.sent;
  if (lossRate > MAX_TOLERATED_LOSS)
    return {
      verdict: "poor",
      problem: `${Math.round(lossRate * 100)} % of the packets from ${sourceName} to ${name} are lost`,
      hint: `check the connection between them: \`ping -f ${withoutBrackets(measurement.endpoint.replace(/:\d+$/, ""))}\` on ${sourceName}`,
    };
  return GOOD;
}

/** The usual hints do not apply between sites: one end has no public address, and its uplink is the likely cause. */
function evaluateBetweenSites(
  sourceName: string,
  { name, small, full, betweenSites }: PeerMeasurement,
): PeerEvaluation {
  const relay = betweenSites?.relay;
  const path = `from ${sourceName} to ${name}${relay === undefined ? "" : ` through the gateway ${relay}`}`;
  if (small.back === 0)
    return {
      verdict: "bad",
      problem: `no packets ${path} come back`,
      hint: "`davit site ls` shows which sites are online, and which gateways they have reached. A site needs outgoing UDP to each gateway's mesh port",
    };
  if (full.back === 0)
    return {
      verdict: "bad",
      problem: `large packets (${full.bytes} bytes) ${path} are lost, small ones arrive`,
      hint: `check that the site's uplink carries UDP packets of ${full.bytes + WIREGUARD_OVERHEAD_BYTES} bytes, or their fragments`,
    };
  const lossRate = 1 - small.back / small.sent;
  if (lossRate <= MAX_TOLERATED_LOSS) return GOOD;
  const problem = `${Math.round(lossRate * 100)} % of the packets ${path} are lost`;
  return { verdict: "poor", problem, hint: "check the site's uplink" };
}

function diagnoseUnreachablePeer(
  sourceName: string,
  { name, endpoint, encryption, hasKey, handshakeAgoS, hostAnswers: respondsToPing }: PeerMeasurement,
): PeerEvaluation {
  const host = endpoint.replace(/:\d+$/, "");
  const port = endpoint.slice(host.length + 1);
  if (encryption === "wireguard" && !hasKey)
    return {
      verdict: "bad",
      problem: `${name} has not sent its WireGuard key yet`,
      hint: `see why: \`davit node ls\`, and \`journalctl -u davit-agent\` on ${name}`,
    };
  if (respondsToPing === false)
    return {
      verdict: "bad",
      problem: `${name} does not answer ${sourceName} at ${host}, neither through the mesh nor outside of it`,
      hint: `if \`davit node ls\` shows ${name} as connected, a firewall drops the packets: allow UDP port ${port} in the hosts' firewalls and security groups. Otherwise check that ${name} is running at ${host} (\`davit node inspect ${name}\`)`,
    };
  if (encryption === "wireguard" && handshakeAgoS === undefined)
    return {
      verdict: "bad",
      problem: `there was never a WireGuard handshake between ${sourceName} and ${name}: packets to UDP ${endpoint} or their replies are lost`,
      hint: `open UDP port ${port} in both directions, in the hosts' firewalls, security groups and routers. A host behind NAT needs a public endpoint (\`davit node update --endpoint\`)`,
    };
  return {
    verdict: "bad",
    problem: `${sourceName} gets no answer from ${name} through the mesh${handshakeAgoS === undefined ? "" : `, although there was a handshake ${Math.round(handshakeAgoS)} s ago`}`,
    hint: `check on both nodes that davit-agent is running, and that no firewall drops UDP port ${port} or packets from davit-wg (\`nft list ruleset\`)`,
  };
}
