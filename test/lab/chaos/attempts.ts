// Repeats the requests of a chaos run at a fixed rate, and records their results.

import { readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import type { Attempt } from "./report.ts";

const BOOT_OFFSET_MS = Number.parseFloat(readFileSync("/proc/uptime", "utf8")) * 1_000 - performance.now();

/** Milliseconds since this machine has booted. Containers can read the same clock. */
export function nowMs(): number {
  return BOOT_OFFSET_MS + performance.now();
}

/** Returns early if `signal` is aborted. */
export async function pause(ms: number, signal: AbortSignal): Promise<void> {
  await sleep(ms, undefined, { signal }).catch(() => undefined);
}

/** Throws an error with `message` unless `work` ends in time. The work itself goes on. */
export async function within<Value>(timeoutMs: number, message: string, work: Promise<Value>): Promise<Value> {
  const late = Promise.withResolvers<never>();
  const timer = setTimeout(() => late.reject(new Error(message)), timeoutMs);
  try {
    return await Promise.race([work, late.promise]);
  } finally {
    clearTimeout(timer);
  }
}

export class Attempts {
  readonly #byName = new Map<string, Attempt[]>();
  readonly #onFailure: (line: string) => void;
  readonly #stop = new AbortController();
  readonly #pending = new Set<Promise<unknown>>();

  /** `onFailure` gets a line with the time, the address and the error of each failed attempt. */
  constructor(onFailure: (line: string) => void) {
    this.#onFailure = onFailure;
  }

  get byName(): ReadonlyMap<string, readonly Attempt[]> {
    return new Map([...this.#byName].map(([name, list]) => [name, list.toSorted((a, b) => a.startMs - b.startMs)]));
  }

  /** Calls `step` again and again, with a pause after each call has ended. */
  repeat(pauseMs: number, step: (count: number) => unknown): void {
    const { signal } = this.#stop;
    const loop = async (): Promise<void> => {
      for (let count = 0; !signal.aborted; count++) {
        await step(count);
        await pause(pauseMs, signal);
      }
    };
    this.#pending.add(loop());
  }

  /** Starts an attempt without waiting for it, so that slow answers do not lower the rate. It fails by throwing. */
  start(name: string, address: string, attempt: () => Promise<unknown>): void {
    const list = this.#byName.get(name) ?? [];
    this.#byName.set(name, list);
    const startMs = nowMs();
    const startedAt = new Date().toISOString();
    const record = (isOk: boolean): void => {
      list.push({ startMs, isOk });
      this.#pending.delete(result);
    };
    const result: Promise<void> = attempt().then(
      () => record(true),
      (error: unknown) => {
        record(false);
        this.#onFailure(`${startedAt} ${name} at ${address}: ${String(error).replaceAll("\n", " ")}`);
      },
    );
    this.#pending.add(result);
  }

  async stop(): Promise<void> {
    this.#stop.abort();
    await Promise.all(this.#pending);
  }
}
