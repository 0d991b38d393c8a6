// Manages the memory that a serverless function's thread shares with its watchdog thread: a heartbeat counter, and the
// clients that wait for a response. Messages would not work, because a thread in an endless loop cannot send any.

import { parseIpv4 } from "#core/base/ip-address.ts";

/** `loadTimeoutMs` is the time limit for the function's top-level code. */
export type WatchdogLimits = { readonly port: number; readonly timeoutMs: number; readonly loadTimeoutMs: number };
export type WatchdogInput = WatchdogLimits & { readonly memory: SharedArrayBuffer };
type Caller = { readonly address: string; readonly port: number };
export type Connection = Caller & { readonly hasUnreadBytes: boolean };

/**
 * The shared memory starts with one cell for each TCP port number. While a client waits for a response, its IPv4
 * address is stored in the cell for its source port.
 */
const PORT_CELLS = 65_536;
const HEARTBEAT_CELL = PORT_CELLS;
const REQUEST_COUNT_CELL = PORT_CELLS + 1;
/** 1 while the watchdog waits for a request. Waking it costs time even when it is awake. */
const IS_ASLEEP_CELL = PORT_CELLS + 2;

/** A caller in the form of the shared memory. */
export type CallerMark = { readonly cell: number; readonly value: number };
/**
 * Stands for a caller whose address was not looked up. The watchdog then answers on idle connections too, so no
 * response may be under way. No client has port 0.
 */
export const ANY_CALLER: CallerMark = { cell: 0, value: 1 };

/** `null` is a caller that has gone. */
export function markOf(caller: Caller | null): CallerMark {
  // The cells hold signed 32-bit numbers.
  return { cell: caller?.port ?? 0, value: (parseIpv4(caller?.address ?? "") ?? 0) | 0 };
}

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
    const memory = new SharedArrayBuffer((IS_ASLEEP_CELL + 1) * Int32Array.BYTES_PER_ELEMENT);
    const path = import.meta.url.includes("/$bunfs/") ? "./workers/function/watchdog.js" : "./watchdog.ts";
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

  /** Marks the caller as waiting, until `endRequest`. */
  beginRequest({ cell, value }: CallerMark): void {
    this.lastRequestAtMs = performance.now();
    this.#cells[cell] = value;
    Atomics.add(this.#cells, REQUEST_COUNT_CELL, 1);
    if (this.#cells[IS_ASLEEP_CELL] === 1) Atomics.notify(this.#cells, REQUEST_COUNT_CELL);
  }

  endRequest({ cell }: CallerMark): void {
    this.#cells[cell] = 0;
    Atomics.sub(this.#cells, REQUEST_COUNT_CELL, 1);
  }

  /** A request that the function has not read is not to blame, and the ingress may try it elsewhere. */
  isWaiting(caller: Connection): boolean {
    const isSet = ({ cell, value }: CallerMark): boolean => Atomics.load(this.#cells, cell) === value;
    return caller.port !== 0 && (isSet(markOf(caller)) || (isSet(ANY_CALLER) && !caller.hasUnreadBytes));
  }

  /** Blocks this thread until a request is being handled, or until the timeout. */
  blockUntilRequest(timeoutMs: number): void {
    Atomics.store(this.#cells, IS_ASLEEP_CELL, 1);
    Atomics.wait(this.#cells, REQUEST_COUNT_CELL, 0, timeoutMs);
    Atomics.store(this.#cells, IS_ASLEEP_CELL, 0);
  }
}
