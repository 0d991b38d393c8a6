// Reads a container's sockets from the text of /proc/PID/net/tcp, udp and their forms for IPv6. Pure.

import { parseCidr } from "#core/base/ip-address.ts";

const LISTEN_STATE = "0A";
/** ESTABLISHED, SYN_RECV and CLOSE_WAIT: the client may be waiting for an answer. */
const CLIENT_STATES: ReadonlySet<string> = new Set(["01", "03", "08"]);
const LOOPBACK = /7F$|^0{24}01000000$/;

type Socket = Readonly<Record<"local" | "port" | "peer" | "peerPort" | "state", string>>;

function parseSockets(tables: string): readonly Socket[] {
  const lines = tables.matchAll(
    /^ *\d+: (?<local>\w+):(?<port>\w{4}) (?<peer>\w+):(?<peerPort>\w{4}) (?<state>\w\w) /gm,
  );
  return [...lines].map(({ groups }) => groups as Socket);
}

/** The kernel prints an address as little-endian words. An IPv4 client of an IPv6 socket is in the last one. */
function wordOf(address: string): string {
  const bytes = Buffer.alloc(4);
  bytes.writeUInt32LE(parseCidr(`${address}/32`).base);
  return bytes.toString("hex").toUpperCase();
}

/** Whether a client that is neither the container itself nor an insider is connected to a listening port. */
export function hasTcpClients(tables: string, insiders: readonly string[]): boolean {
  const sockets = parseSockets(tables);
  const ports = new Set(sockets.filter(({ state }) => state === LISTEN_STATE).map(({ port }) => port));
  const insiderWords = new Set(insiders.map(wordOf));
  const isOutside = ({ local, peer }: Socket): boolean =>
    peer !== local && !LOOPBACK.test(peer) && !insiderWords.has(peer.slice(-8));
  return sockets.some((one) => ports.has(one.port) && CLIENT_STATES.has(one.state) && isOutside(one));
}

/** Returns the ports of the UDP sockets that take packets from anyone. */
export function servedUdpPorts(tables: string): readonly number[] {
  const served = parseSockets(tables).filter(({ local, peerPort }) => peerPort === "0000" && !LOOPBACK.test(local));
  return [...new Set(served.map(({ port }) => Number.parseInt(port, 16)))];
}
