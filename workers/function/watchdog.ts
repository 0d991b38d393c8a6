// Runs in a second thread and kills a serverless function that blocks its thread or is about to run out of memory. It
// first responds to waiting clients directly on their sockets. Without a response, the ingress would retry the request
// on the other replicas, which would then fail in the same way.

import { readdirSync, readFileSync, readlinkSync, writeSync } from "node:fs";
import { parseCallers, findKillReason, type KillReason } from "./kill-reason.ts";
import { heartbeatIntervalMs, WatchdogSharedState, type WatchdogInput } from "./watchdog-shared-state.ts";

/** The check interval while requests are being handled. A program can fill about 10 MB of memory in this time. */
const CHECK_INTERVAL_MS = 10;
/** The memory limit files of cgroup v2 and v1. The limit may change while the container runs. */
const MEMORY_LIMIT_FILES = ["/sys/fs/cgroup/memory.max", "/sys/fs/cgroup/memory/memory.limit_in_bytes"];

async function runWatchdog(input: WatchdogInput): Promise<void> {
  // The function's thread reports its heartbeats and waiting clients through this shared memory.
  const sharedState = new WatchdogSharedState(input.memory);
  const killReason = waitForKillReason(sharedState, input);
  writeSync(2, `davit: ${killReason.logLine}\n`);
  respondToCallers(sharedState, input.port, killReason);
  // process.exit would end only this thread. SIGKILL has no effect on a container's PID 1, so _Exit is the fallback.
  process.kill(process.pid, "SIGKILL");
  const { dlopen } = await import("bun:ffi");
  dlopen("libc.so.6", { _Exit: { args: ["i32"] } }).symbols["_Exit"](1);
}

function waitForKillReason(sharedState: WatchdogSharedState, input: WatchdogInput): KillReason {
  const intervalMs = heartbeatIntervalMs(input.timeoutMs);
  let lastHeartbeatCount = 0;
  let unresponsiveMs = 0;
  let limitBytes = readMemoryLimit();
  for (;;) {
    const startMs = performance.now();
    sharedState.blockUntilRequest(intervalMs);
    Bun.sleepSync(CHECK_INTERVAL_MS);
    const { heartbeats } = sharedState;
    // The increment is capped, so that a pause of the whole container does not count as unresponsive time.
    unresponsiveMs =
      heartbeats === lastHeartbeatCount
        ? unresponsiveMs + Math.min(performance.now() - startMs, intervalMs + CHECK_INTERVAL_MS)
        : 0;
    if (heartbeats !== lastHeartbeatCount) limitBytes = readMemoryLimit();
    lastHeartbeatCount = heartbeats;
    const killReason = findKillReason(
      { isLoaded: heartbeats !== 0, unresponsiveMs, usedBytes: readUsedMemory(), limitBytes },
      input,
    );
    if (killReason !== undefined) return killReason;
  }
}

function readMemoryLimit(): number {
  return Math.min(...MEMORY_LIMIT_FILES.map((path) => Number(readTextOrEmpty(path)) || Infinity));
}

/** Returns the anonymous memory in use. This excludes the pages of the binary, which the kernel can drop. */
function readUsedMemory(): number {
  return Number(/RssAnon:\s*(\d+)/.exec(readTextOrEmpty("/proc/self/status"))?.[1] ?? 0) * 1_024;
}

function respondToCallers(sharedState: WatchdogSharedState, port: number, { status, body }: KillReason): void {
  const callers = parseCallers(readTextOrEmpty("/proc/self/net/tcp"), port);
  const response = `HTTP/1.1 ${status}\r\nContent-Type: text/plain\r\nContent-Length: ${body.length}\r\nConnection: close\r\n\r\n${body}`;
  for (const descriptor of callers.size === 0 ? [] : readdirSync("/proc/self/fd")) {
    try {
      const caller = callers.get(/^socket:\[(\d+)\]$/.exec(readlinkSync(`/proc/self/fd/${descriptor}`))?.[1] ?? "");
      if (caller !== undefined && sharedState.isWaiting(caller)) writeSync(Number(descriptor), response);
    } catch {
      // the connection has been closed in the meantime
    }
  }
}

/** Returns an empty string if the file cannot be read. */
function readTextOrEmpty(path: string): string {
  try {
    return readFileSync(path, "latin1");
  } catch {
    return "";
  }
}

addEventListener("message", (event) => void runWatchdog(event.data as WatchdogInput));
