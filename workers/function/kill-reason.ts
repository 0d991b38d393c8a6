// Decides when the watchdog must kill a serverless function, and finds its clients' connections in the kernel's TCP
// table. Has no side effects.

import { heartbeatIntervalMs, type Connection, type WatchdogLimits } from "./watchdog-shared-state.ts";

/**
 * The usable fraction of the memory limit. The rest is for the kernel, and for memory that the function allocates
 * between two checks.
 */
const USABLE_MEMORY_FRACTION = 0.85;

export type HealthSample = {
  readonly isLoaded: boolean;
  /** Time since the last heartbeat, or since the start. */
  readonly unresponsiveMs: number;
  readonly usedBytes: number;
  /** Infinity if there is no limit. */
  readonly limitBytes: number;
};

/** `status` and `body` form the HTTP response for waiting clients. */
export type KillReason = { readonly status: string; readonly body: string; readonly logLine: string };

/** Returns the reason to kill the function, or undefined if it may keep running. */
export function findKillReason(
  { isLoaded, unresponsiveMs, usedBytes, limitBytes }: HealthSample,
  limits: WatchdogLimits,
): KillReason | undefined {
  if (usedBytes > limitBytes * USABLE_MEMORY_FRACTION)
    return {
      status: "503 Service Unavailable",
      body: "The function ran out of memory.\n",
      logLine: `out of memory: the function uses ${mib(usedBytes)} of ${mib(limitBytes)} MiB and is stopped. Raise the limit with --memory or mem_limit`,
    };
  const { timeoutMs, loadTimeoutMs } = limits;
  if (unresponsiveMs <= (isLoaded ? timeoutMs + heartbeatIntervalMs(timeoutMs) : loadTimeoutMs)) return undefined;
  return {
    status: "504 Gateway Timeout",
    body: "The function did not answer in time.\n",
    logLine: isLoaded
      ? `the function has blocked its thread for ${timeoutMs / 1_000} s and is stopped. Look for an endless loop`
      : `the function cannot start: its top-level code did not finish, or started no HTTP server, within ${loadTimeoutMs / 1_000} s`,
  };
}

function mib(bytes: number): number {
  return Math.round(bytes / 1_048_576);
}

/**
 * Returns the clients connected to a local port, by socket inode. `table` is the content of /proc/net/tcp on a
 * little-endian machine.
 */
export function parseCallers(table: string, localPort: number): ReadonlyMap<string, Connection> {
  const callers = new Map<string, Connection>();
  for (const line of table.split("\n")) {
    const { 1: local = "", 2: remote = "", 4: queues = "", 9: inode = "" } = line.trim().split(/\s+/);
    if (Number.parseInt(local.slice(9), 16) !== localPort) continue;
    const address = Buffer.from(remote.slice(0, 8), "hex").toReversed().join(".");
    const hasUnreadBytes = Number.parseInt(queues.slice(9), 16) > 0;
    callers.set(inode, { address, port: Number.parseInt(remote.slice(9), 16), hasUnreadBytes });
  }
  return callers;
}
