// Decides on which ports the container of a trial must listen: those of its live task. A database often has neither a
// health check nor a published port, and runs for a long time before its recovery fails. Pure.

import { formatPorts, sortedPorts } from "#core/facts/services/served-ports.ts";
import { FIRST_RANDOM_PORT, isLoopback, type ListeningSocket, reachablePorts } from "../host/listening.ts";

/** `declared` are the ports that the image or the Compose file names. */
export function lastingListeners(
  live: readonly ListeningSocket[],
  declared: readonly number[],
): readonly ListeningSocket[] {
  return live.filter(
    (socket) =>
      declared.includes(portOf(socket)) || (portOf(socket) < FIRST_RANDOM_PORT && !isLoopback(socket.address)),
  );
}

/** Returns undefined if the trial has all of the live task's listeners. */
export function describeMissingListeners(
  live: readonly ListeningSocket[],
  trial: readonly ListeningSocket[],
): string | undefined {
  const reachable = reachablePorts(trial);
  // In a trial, the container's own address is the loopback address. But a database's temporary server uses that too.
  const missing = live.filter((socket) =>
    socket.address === "any" ? !reachable.has(portOf(socket)) : !trial.some(({ port }) => port === socket.port),
  );
  if (missing.length === 0) return undefined;
  return `it does not listen on ${formatPorts(sortedPorts(missing.map(portOf)))}, as the running service does`;
}

function portOf({ port }: ListeningSocket): number {
  return Number.parseInt(port, 10);
}
