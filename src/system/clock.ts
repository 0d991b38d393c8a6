// Implements the Clock interface with the machine's clocks and timers. Time since boot is read with
// clock_gettime(CLOCK_BOOTTIME), which keeps counting during suspend.

import { dlopen, FFIType, ptr } from "bun:ffi";
import { readFileSync } from "node:fs";
import { type Clock, MAX_TIMEOUT_MS, type Timer } from "#ports/clock.ts";

const CLOCK_BOOTTIME = 7;

/**
 * Creates the system clock. If libc cannot be loaded, time since boot is read from /proc/uptime (10 ms resolution).
 * Outside Linux, the monotonic clock is used.
 */
export function createSystemClock(): Clock {
  const bootMs = createBootClock();
  const bootId = readBootId();
  return {
    nowMs: () => Date.now(),
    bootMs,
    bootId: () => bootId,
    after: startTimer,
    sleep: (delayMs) => new Promise((resolve) => void startTimer(delayMs, resolve)),
  };
}

/** Outside Linux the monotonic clock starts with the process, so the id identifies the process instead of the boot. */
function readBootId(): string {
  if (process.platform !== "linux") return `process ${process.pid} ${Date.now()}`;
  return readFileSync("/proc/sys/kernel/random/boot_id", "utf8").trim();
}

function createBootClock(): () => number {
  if (process.platform !== "linux") return () => performance.now();
  try {
    const libc = dlopen("libc.so.6", { clock_gettime: { args: [FFIType.i32, FFIType.ptr], returns: FFIType.i32 } });
    const time = new BigInt64Array(2);
    const address = ptr(time);
    return () => {
      libc.symbols.clock_gettime(CLOCK_BOOTTIME, address);
      return Number(time[0]) * 1_000 + Number(time[1]) / 1e6;
    };
  } catch {
    return () => Number(readFileSync("/proc/uptime", "utf8").split(" ")[0]) * 1_000;
  }
}

/**
 * Starts a timer of any length. `setTimeout` takes at most 24.8 days, and runs a longer timer after one millisecond.
 * Users choose many delays, such as a service's idle time, so a loop that waits for one would never rest.
 */
function startTimer(delayMs: number, run: () => void): Timer {
  let handle: ReturnType<typeof setTimeout>;
  const wait = (remainingMs: number): void => {
    handle =
      remainingMs > MAX_TIMEOUT_MS
        ? setTimeout(() => wait(remainingMs - MAX_TIMEOUT_MS), MAX_TIMEOUT_MS)
        : setTimeout(run, remainingMs);
  };
  wait(delayMs);
  return { cancel: () => clearTimeout(handle) };
}
