// Checks whether a container listens on its published ports and on the ports that ingress routes lead to. This probe is
// for tasks without a health check. It reads the kernel's socket table instead of connecting, because the program might
// count or log a connection.

import { isLoopback, type ListeningSocket, readListenersOfProcess } from "../host/listening.ts";
import { awaitedPorts, formatPorts, PARTIAL_LISTEN_GRACE_MS } from "../plan/health.ts";
import type { ListenProbe } from "../plan/types.ts";
import type { ProbeResult } from "./prober.ts";

/**
 * How long to wait if none of the published ports is reachable. Such a task cannot serve clients, so the longer wait
 * gives the user time to see the reason.
 */
const NO_LISTEN_GRACE_MS = 60_000;

/** Reads no more tables than necessary, because for each one the kernel walks all connections of the host. */
export function probeListening(probe: ListenProbe): ProbeResult {
  const sockets: ListeningSocket[] = [];
  for (const table of ["tcp", "tcp6"] as const)
    if (!evaluateListening(probe, sockets).ok) sockets.push(...readListenersOfProcess(probe.pid, table));
  return evaluateListening(probe, sockets);
}

/**
 * Checks whether a container listens on the ports that the probe waits for. `probe.called` is the list of ports that
 * clients connect to: the published and routed ones. The result's `output` is the warning for the user, if any.
 */
export function evaluateListening(probe: ListenProbe, sockets: readonly ListeningSocket[]): ProbeResult {
  const expectedPorts = awaitedPorts(probe);
  const reachablePorts = new Set(sockets.filter(({ address }) => isReachable(address)).map(({ port }) => port));
  const missingPorts = expectedPorts.filter((port) => !reachablePorts.has(`${port}/tcp`));
  if (missingPorts.length === 0) return { ok: true, output: "" };
  const { called: publishedOrRoutedPorts } = probe;
  if (publishedOrRoutedPorts.length === 0 || missingPorts.length < expectedPorts.length)
    return { ok: false, output: "", graceMs: PARTIAL_LISTEN_GRACE_MS };
  return { ok: false, output: explainMissingPorts(missingPorts, sockets), graceMs: NO_LISTEN_GRACE_MS };
}

/**
 * Whether clients can reach a socket that is bound to this address. Clients connect to the container's own IPv4
 * address.
 */
function isReachable(address: string): boolean {
  return address === "any" || (address.includes(".") && !isLoopback(address));
}

function explainMissingPorts(missingPorts: readonly number[], sockets: readonly ListeningSocket[]): string {
  const unreachableSocket = sockets.find(({ port }) =>
    missingPorts.some((missingPort) => port === `${missingPort}/tcp`),
  );
  if (unreachableSocket === undefined)
    return `nothing listens on ${formatPorts(missingPorts)} in the container${otherPortsNote(sockets)}: correct the published port, or the program's settings`;
  const location = isLoopback(unreachableSocket.address)
    ? "only on the container's loopback address"
    : "only on an IPv6 address";
  return `${formatPorts([Number.parseInt(unreachableSocket.port, 10)])} is open ${location}, which clients cannot reach: make the program listen on 0.0.0.0`;
}

/** Names the first few TCP ports that clients could reach, because one of them is probably the right one. */
function otherPortsNote(sockets: readonly ListeningSocket[]): string {
  const reachable = sockets.filter(({ address, port }) => isReachable(address) && port.endsWith("/tcp"));
  const ports = [...new Set(reachable.map(({ port }) => Number.parseInt(port, 10)))].toSorted((a, b) => a - b);
  return ports.length === 0 ? "" : `, only on ${formatPorts(ports.slice(0, 3))}`;
}
