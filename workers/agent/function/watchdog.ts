// Runs in a second thread and kills a function that blocks its thread or is about to run out of memory. It first
// responds to waiting clients directly on their sockets. Without a response, the ingress would retry the request on the
// other replicas and kill them too.

import { readdirSync, readFileSync, readlinkSync, writeSync } from "node:fs";
import { callersIn, judge, type Verdict } from "./verdict.ts";
import { beatMs, Vitals, type WatchOrder } from "./vitals.ts";

/** The check interval while requests are being handled. A program can fill about 10 MB of memory in this time. */
const LOOK_MS = 10;
/** The memory limit files of cgroup v2 and v1. The limit may change while the container runs. */
const LIMIT_FILES = ["/sys/fs/cgroup/memory.max", "/sys/fs/cgroup/memory/memory.limit_in_bytes"];

async function guard(order: WatchOrder): Promise<void> {
  const vitals = new Vitals(order.memory);
  const verdict = watch(vitals, order);
  writeSync(2, `davit: ${verdict.line}\n`);
  answerCallers(vitals, order.port, verdict);
  // process.exit would end only this thread. SIGKILL has no effect on a container's PID 1, so _Exit is the fallback.
  process.kill(process.pid, "SIGKILL");
  const { dlopen } = await import("bun:ffi");
  dlopen("libc.so.6", { _Exit: { args: ["i32"] } }).symbols["_Exit"](1);
}

function watch(vitals: Vitals, order: WatchOrder): Verdict {
  const pauseMs = beatMs(order.timeoutMs);
  let seen = 0;
  let silentMs = 0;
  let limitBytes = readLimit();
  for (;;) {
    const beforeMs = performance.now();
    vitals.awaitRequest(pauseMs);
    Bun.sleepSync(LOOK_MS);
    const { beats } = vitals;
    // cap the increment, so that time in which the whole container was paused does not count
    silentMs = beats === seen ? silentMs + Math.min(performance.now() - beforeMs, pauseMs + LOOK_MS) : 0;
    if (beats !== seen) limitBytes = readLimit();
    seen = beats;
    const verdict = judge({ isLoaded: beats !== 0, silentMs, usedBytes: readUsed(), limitBytes }, order);
    if (verdict !== undefined) return verdict;
  }
}

function readLimit(): number {
  return Math.min(...LIMIT_FILES.map((path) => Number(textOf(path)) || Infinity));
}

/** Returns the anonymous memory in use. This excludes the pages of the binary, which the kernel can drop. */
function readUsed(): number {
  return Number(/RssAnon:\s*(\d+)/.exec(textOf("/proc/self/status"))?.[1] ?? 0) * 1_024;
}

function answerCallers(vitals: Vitals, port: number, { status, body }: Verdict): void {
  const callers = callersIn(textOf("/proc/self/net/tcp"), port);
  const answer = `HTTP/1.1 ${status}\r\nContent-Type: text/plain\r\nContent-Length: ${body.length}\r\nConnection: close\r\n\r\n${body}`;
  for (const file of callers.size === 0 ? [] : readdirSync("/proc/self/fd")) {
    try {
      const caller = callers.get(/^socket:\[(\d+)\]$/.exec(readlinkSync(`/proc/self/fd/${file}`))?.[1] ?? "");
      if (caller !== undefined && vitals.isWaiting(caller)) writeSync(Number(file), answer);
    } catch {
      // the connection has been closed in the meantime
    }
  }
}

/** Returns an empty string if the file cannot be read. */
function textOf(path: string): string {
  try {
    return readFileSync(path, "latin1");
  } catch {
    return "";
  }
}

addEventListener("message", (event) => void guard(event.data as WatchOrder));
