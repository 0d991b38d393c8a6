// Decides when the watchdog ends a function, and finds the connections of its callers in the kernel's table. Pure.

import { beatMs, type Caller, type WatchLimits } from "./vitals.ts";

/** The rest is for the kernel's own needs, and for what the function takes between two looks. */
const USABLE_SHARE = 0.85;

export type Signs = {
  readonly isLoaded: boolean;
  /** Since the last heartbeat, or since the start. */
  readonly silentMs: number;
  readonly usedBytes: number;
  /** Infinity without a limit. */
  readonly limitBytes: number;
};

/** `status` and `body` are for callers, `line` for the log. */
export type Verdict = { readonly status: string; readonly body: string; readonly line: string };

/** Undefined if the function may go on. */
export function judge({ isLoaded, silentMs, usedBytes, limitBytes }: Signs, limits: WatchLimits): Verdict | undefined {
  if (usedBytes > limitBytes * USABLE_SHARE)
    return {
      status: "503 Service Unavailable",
      body: "The function ran out of memory.\n",
      line: `out of memory: the function uses ${mib(usedBytes)} of ${mib(limitBytes)} MiB and is stopped. Raise the limit with --memory or mem_limit`,
    };
  const { timeoutMs, loadWithinMs } = limits;
  if (silentMs <= (isLoaded ? timeoutMs + beatMs(timeoutMs) : loadWithinMs)) return undefined;
  return {
    status: "504 Gateway Timeout",
    body: "The function did not answer in time.\n",
    line: isLoaded
      ? `the function has blocked its thread for ${timeoutMs / 1_000} s and is stopped. Look for an endless loop`
      : `the function cannot start: its top-level code did not finish within ${loadWithinMs / 1_000} s`,
  };
}

function mib(bytes: number): number {
  return Math.round(bytes / 1_048_576);
}

/** Who is connected to a local port, by the inode of the socket. `table`: /proc/net/tcp of a little-endian machine. */
export function callersIn(table: string, localPort: number): ReadonlyMap<string, Caller> {
  const callers = new Map<string, Caller>();
  for (const line of table.split("\n")) {
    const { 1: local = "", 2: remote = "", 9: inode = "" } = line.trim().split(/\s+/);
    if (Number.parseInt(local.slice(9), 16) !== localPort) continue;
    const address = Buffer.from(remote.slice(0, 8), "hex").toReversed().join(".");
    callers.set(inode, { address, port: Number.parseInt(remote.slice(9), 16) });
  }
  return callers;
}
