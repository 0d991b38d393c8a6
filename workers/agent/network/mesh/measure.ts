// Measures the connection to a peer (another node). Checks whether small and MTU-sized packets are echoed through the
// mesh (the network between nodes), measures TCP throughput, and reads the age of the last WireGuard handshake. If no
// echo arrives, also pings the peer's host without using the mesh.

import { readFileSync } from "node:fs";
import { networkInterfaces } from "node:os";
import { DavitError } from "#core/base/errors.ts";
import { isIpv6, withoutBrackets } from "#core/base/ip-address.ts";
import { optionalField } from "#core/base/optional-field.ts";
import type { PeerMeasurement } from "#core/mesh/evaluate-peer.ts";
import { isMissedLink, MTU_BETWEEN_SITES, pathBetween } from "#core/mesh/paths.ts";
import type { MeshNode, MeshRoutes } from "#core/model/network/routes.ts";
import type { RunHostCommand } from "../../os/run-command.ts";
import { trySend } from "../../os/udp-server.ts";
import { WIREGUARD_LINK, VXLAN_LINK, ECHO_PORT } from "../base/mesh-names.ts";
import { SILENT_AFTER_SECONDS } from "./gateway-links.ts";
import { parseWireguard } from "./read-state.ts";

const SMALL_PACKET_BYTES = 64;
const SMALL_PACKET_COUNT = 10;
const LARGE_PACKET_COUNT = 5;
const PACKET_INTERVAL_MS = 20;
/** How long to wait for the last echoes. A first handshake adds one round trip. */
const ECHO_TIMEOUT_MS = 1_500;
/** Together a little more than the 5 s after which WireGuard repeats a handshake. */
const POLLS = 12;
const POLL_INTERVAL_MS = 500;
const STREAM_DURATION_MS = 1_000;
/** The throughput measurement fails if it has not finished within this time. */
const STREAM_TIMEOUT_MS = 8_000;
const CHUNK = new Uint8Array(64 * 1024);
/** Size of the IPv4 and UDP headers. */
const HEADER_BYTES = 28;

/**
 * Measures the connection to a peer. `withThroughput` also measures throughput, which takes a second and saturates the
 * link.
 */
export async function measurePeer(
  run: RunHostCommand,
  mesh: MeshRoutes,
  self: MeshNode,
  peer: MeshNode,
  withThroughput: boolean,
): Promise<PeerMeasurement> {
  const link = mesh.encryption === "wireguard" ? WIREGUARD_LINK : VXLAN_LINK;
  const path = pathBetween(mesh, self, peer);
  await waitForMeshAddress(self, link);
  const mtuBytes =
    path.kind !== "site" ? MTU_BETWEEN_SITES : Number(readFileSync(`/sys/class/net/${link}/mtu`, "utf8"));
  if (path.kind === "site" && link === WIREGUARD_LINK) await waitForFirstHandshake(run, self, peer);
  const smallEchoes = await measureRoundTrips(
    self.meshAddress,
    peer.meshAddress,
    SMALL_PACKET_BYTES,
    SMALL_PACKET_COUNT,
  );
  const largeEchoes =
    smallEchoes.roundTripsMs.length === 0
      ? { roundTripsMs: [] }
      : await measureRoundTrips(self.meshAddress, peer.meshAddress, mtuBytes - HEADER_BYTES, LARGE_PACKET_COUNT);
  const bitsPerSecond =
    withThroughput && largeEchoes.roundTripsMs.length > 0 ? await measureThroughput(peer.meshAddress) : undefined;
  const handshakeAgoS = await secondsSinceHandshake(run, peer);
  const isHostReachable =
    smallEchoes.roundTripsMs.length > 0 ||
    (path.kind === "site" ? await respondsToPing(run, peer.endpoint.host) : undefined);
  const endpoint = path.kind === "toGateway" ? path.endpoint : peer.endpoint;
  const relay = path.kind === "relayed" ? path.relay : undefined;
  const sortedTimes = smallEchoes.roundTripsMs.toSorted((a, b) => a - b);
  const medianMs = sortedTimes[Math.floor(sortedTimes.length / 2)];
  return {
    nodeId: peer.nodeId,
    name: peer.name,
    endpoint: `${endpoint.host}:${endpoint.port}`,
    ...(path.kind === "site" ? {} : { betweenSites: relay === undefined ? {} : { relay: relay.name } }),
    encryption: mesh.encryption,
    hasKey: peer.meshKey !== undefined,
    ...optionalField("handshakeAgoS", handshakeAgoS),
    ...optionalField("hostAnswers", isHostReachable),
    small: { sent: SMALL_PACKET_COUNT, back: sortedTimes.length, ...optionalField("medianMs", medianMs) },
    full: { sent: LARGE_PACKET_COUNT, back: largeEchoes.roundTripsMs.length, bytes: mtuBytes },
    ...optionalField("bitsPerSecond", bitsPerSecond),
  };
}

/** Whether the gateway echoes any small packet, and not only through another gateway. */
export async function answersDirectly(run: RunHostCommand, self: MeshNode, gateway: MeshNode): Promise<boolean> {
  if (isMissedLink(self, gateway) && ((await secondsSinceHandshake(run, gateway)) ?? Infinity) > SILENT_AFTER_SECONDS)
    return false;
  return await measureRoundTrips(self.meshAddress, gateway.meshAddress, SMALL_PACKET_BYTES, SMALL_PACKET_COUNT).then(
    ({ roundTripsMs }) => roundTripsMs.length > 0,
    // The node has no mesh address yet.
    () => false,
  );
}

/** If only one of two nodes can send to the other's address, their first handshake may wait for its next attempt. */
async function waitForFirstHandshake(run: RunHostCommand, self: MeshNode, peer: MeshNode): Promise<void> {
  if (isIpv6(withoutBrackets(self.endpoint.host)) === isIpv6(withoutBrackets(peer.endpoint.host))) return;
  await pollUntil(async () => (await secondsSinceHandshake(run, peer)) !== undefined);
}

/** A node is ready a moment before it has set up its interface. Rejects with `not_yet` if that does not happen. */
async function waitForMeshAddress({ name, meshAddress }: MeshNode, link: string): Promise<void> {
  const hasAddress = (): boolean => networkInterfaces()[link]?.some(({ address }) => address === meshAddress) === true;
  if (await pollUntil(hasAddress)) return;
  throw new DavitError("not_yet", `cannot measure the mesh: ${name} has not set up its interface ${link}`, {
    hint: `see why: \`davit node inspect ${name}\``,
  });
}

/** Returns false if the condition is still not met after the last poll. */
async function pollUntil(isMet: () => boolean | Promise<boolean>): Promise<boolean> {
  for (let pollsLeft = POLLS; pollsLeft > 0; pollsLeft--) {
    if (await isMet()) return true;
    await Bun.sleep(POLL_INTERVAL_MS);
  }
  return false;
}

/** Sends UDP packets to the peer's echo server. Returns the round-trip times of the echoed ones, in milliseconds. */
async function measureRoundTrips(
  from: string,
  to: string,
  bytes: number,
  count: number,
): Promise<{ readonly roundTripsMs: readonly number[] }> {
  const sentAt = new Map<number, number>();
  const roundTripsMs: number[] = [];
  const { promise: allEchoed, resolve } = Promise.withResolvers<void>();
  const socket = await Bun.udpSocket({
    hostname: from,
    socket: {
      data(_, packet, port, address) {
        const sequence = packet[0] ?? 0;
        const timestamp = sentAt.get(sequence);
        if (timestamp === undefined || port !== ECHO_PORT || address !== to || packet.length !== bytes) return;
        sentAt.delete(sequence);
        roundTripsMs.push(performance.now() - timestamp);
        if (roundTripsMs.length === count) resolve();
      },
      // A rejected or oversized packet counts as lost.
      error() {},
    },
  });
  try {
    for (let sequence = 0; sequence < count; sequence++) {
      const packet = new Uint8Array(bytes);
      packet[0] = sequence;
      sentAt.set(sequence, performance.now());
      trySend(() => socket.send(packet, ECHO_PORT, to));
      await Bun.sleep(PACKET_INTERVAL_MS);
    }
    await Promise.race([allEchoed, Bun.sleep(ECHO_TIMEOUT_MS)]);
    return { roundTripsMs };
  } finally {
    socket.close();
  }
}

/**
 * Returns the throughput of one TCP connection in bits per second, based on the bytes that the peer received. Returns
 * undefined on failure.
 */
async function measureThroughput(to: string): Promise<number | undefined> {
  const { promise, resolve } = Promise.withResolvers<number | undefined>();
  const startedMs = performance.now();
  const untilMs = startedMs + STREAM_DURATION_MS;
  let reply = "";
  const writeUntilFull = (socket: {
    write(bytes: Uint8Array): number;
    end(): unknown;
    shutdown(half?: boolean): void;
  }): void => {
    while (performance.now() < untilMs) if (socket.write(CHUNK) < CHUNK.length) return;
    socket.shutdown();
  };
  try {
    const socket = await Bun.connect({
      hostname: to,
      port: ECHO_PORT,
      allowHalfOpen: true,
      socket: {
        open: writeUntilFull,
        drain: writeUntilFull,
        data(_, bytes) {
          reply += Buffer.from(bytes).toString("latin1");
          if (!reply.endsWith("\n")) return;
          resolve((Number(reply) * 8) / ((performance.now() - startedMs) / 1_000));
        },
        close: () => resolve(undefined),
        error: () => resolve(undefined),
      },
    });
    const rate = await Promise.race([promise, Bun.sleep(STREAM_TIMEOUT_MS).then(() => undefined)]);
    socket.terminate();
    return rate;
  } catch {
    return undefined;
  }
}

async function secondsSinceHandshake(run: RunHostCommand, peer: MeshNode): Promise<number | undefined> {
  const result = await run(["wg", "show", WIREGUARD_LINK, "dump"]);
  const timestamp = parseWireguard(result.stdout)?.peers.get(peer.meshKey ?? "")?.handshakeAt ?? 0;
  return timestamp === 0 ? undefined : Math.max(0, Date.now() / 1_000 - timestamp);
}

/** Whether the host responds to ping. Returns undefined if `ping` is not installed, or has no route there. */
async function respondsToPing(run: RunHostCommand, host: string): Promise<boolean | undefined> {
  const result = await run(["ping", "-n", "-q", "-c", "2", "-i", "0.3", "-W", "1", withoutBrackets(host)]);
  return result.exitCode > 1 ? undefined : result.exitCode === 0;
}
