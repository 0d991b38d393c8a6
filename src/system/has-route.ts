// Finds out whether this machine can send to an IP address. A host with only IPv4 has no route to IPv6 addresses, and
// the other way round. Bun reports a TCP connection to such an address as refused.

import { createSocket } from "node:dgram";
import { isIPv6 } from "node:net";

const ANY_PORT = 9;

/** Connecting a UDP socket looks up the route, and sends nothing. */
export function hasRouteTo(address: string): Promise<boolean> {
  const socket = createSocket(isIPv6(address) ? "udp6" : "udp4");
  return new Promise<boolean>((resolve) => {
    socket.on("error", () => resolve(false));
    socket.connect(ANY_PORT, address, (error?: unknown) => resolve(error == null));
  }).finally(() => socket.close());
}
