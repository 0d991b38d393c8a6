// Manages the memory that a serverless function's thread shares with its watchdog thread: a heartbeat counter, and the
// clients that wait for a response. Messages would not work, because a thread in an endless loop cannot send any.

import { parseIpv4 } from "../../../src/core/model/ip-address.ts";

/** `loadTimeoutMs` is the time limit for the function's top-level code. */
export type WatchdogLimits = { readonly port: number; readonly timeoutMs: number; readonly loadTimeoutMs: number };
export type WatchdogInput = WatchdogLimits & { readonly memory: SharedArrayBuffer };
export type Caller = { readonly address: string; readonly port: number };

/**
 * The shared memory starts with one cell for each TCP port number. While a client waits for a response, its IPv4
 * address is stored in the cell for its source port.
 */
const PORT_CELLS = 65_536;
const HEARTBEAT_CELL = PORT_CELLS;
const REQUEST_COUNT_CELL = PORT_CELLS + 1;

/** Returns the interval between heartbeats. */
export function heartbeatIntervalMs(timeoutMs: number): number {
  return Math.min(1_000, timeoutMs / 4);
}

export class WatchdogSharedState {
  readonly #cells: Int32Array;
  readonly #thread: Worker | undefined;
  /** When this thread began its latest request, by `performance.now`. */
  lastRequestAtMs = -Infinity;

  constructor(memory: SharedArrayBuffer, thread?: Worker) {
    this.#cells = new Int32Array(memory);
    this.#thread = thread;
  }

  /** Creates the shared memory and starts the watchdog thread, which has its own entry point in the binary. */
  static startWatchdog(limits: WatchdogLimits): WatchdogSharedState {
    const memory = new SharedArrayBuffer((REQUEST_COUNT_CELL + 1) * Int32Array.BYTES_PER_ELEMENT);
    const path = import.meta.url.includes("/$bunfs/") ? "./workers/agent/function/watchdog.js" : "./watchdog.ts";
    const watchdog = new Worker(new URL(path, import.meta.url), { smol: true });
    watchdog.addEventListener("error", ({ message }) => console.error(`davit: the watchdog failed: ${message}`));
    watchdog.postMessage({ ...limits, memory } satisfies WatchdogInput, []);
    return new WatchdogSharedState(memory, watchdog);
  }

  startHeartbeat(timeoutMs: number): void {
    Atomics.add(this.#cells, HEARTBEAT_CELL, 1);
    setInterval(() => Atomics.add(this.#cells, HEARTBEAT_CELL, 1), heartbeatIntervalMs(timeoutMs)).unref();
  }

  /** Runs `wait`. Meanwhile the watchdog does not keep the event loop alive, so `beforeExit` can occur. */
  async whileUnreferenced<Result>(wait: () => Promise<Result>): Promise<Result> {
    this.#thread?.unref();
    try {
      return await wait();
    } finally {
      this.#thread?.ref();
    }
  }

  /** The number of heartbeats so far. It is 0 while the function is loading. */
  get heartbeats(): number {
    return Atomics.load(this.#cells, HEARTBEAT_CELL);
  }

  /** Marks the caller as waiting while `respond` runs. */
  async trackRequest<Result>(caller: Caller | null, respond: () => Promise<Result>): Promise<Result> {
    const { address, port } = caller ?? { address: "", port: 0 };
    this.lastRequestAtMs = performance.now();
    Atomics.store(this.#cells, port, ipv4ToNumber(address));
    if (Atomics.add(this.#cells, REQUEST_COUNT_CELL, 1) === 0) Atomics.notify(this.#cells, REQUEST_COUNT_CELL);
    try {
      return await respond();
    } finally {
      Atomics.store(this.#cells, port, 0);
      Atomics.sub(this.#cells, REQUEST_COUNT_CELL, 1);
    }
  }

  isWaiting({ address, port }: Caller): boolean {
    return port !== 0 && Atomics.load(this.#cells, port) === ipv4ToNumber(address);
  }

  /** Blocks this thread until a request is being handled, or until the timeout. */
  blockUntilRequest(timeoutMs: number): void {
    Atomics.wait(this.#cells, REQUEST_COUNT_CELL, 0, timeoutMs);
  }
}

function ipv4ToNumber(address: string): number {
  // The cells hold signed 32-bit numbers.
  return (parseIpv4(address) ?? 0) | 0;
}
