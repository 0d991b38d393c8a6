// Tells whether the tasks of a stack were nearly idle. An import or a queue's worker gets no connections, and must not
// be frozen for that. A database's timers and polling stay below the limits. Health checks need not, so the meter
// stands still while one runs. That can be in any task, because a check may call the others.

import type { Counters } from "#core/model/nodes/usage-counters.ts";
import type { Clock } from "#ports/clock.ts";

const MAX_CORES = 0.05;
const MAX_BYTES_PER_SECOND = 64 * 1024;

/** The time, and the totals of all tasks. */
type Reading = { readonly ms: number; readonly cpuMs: number; readonly bytes: number };

export class WorkMeter {
  readonly #clock: Pick<Clock, "bootMs">;
  readonly #readCounters: () => readonly Counters[];
  readonly #idleMs: number;
  /** Those that cover the last `idleMs`. */
  #samples: readonly { readonly atMs: number; readonly reading: Reading }[] = [];
  #usedByChecks: Reading = { ms: 0, cpuMs: 0, bytes: 0 };
  /** Set while health checks run. */
  #standstill: { readonly reading: Reading; checks: number } | undefined;

  constructor(clock: Pick<Clock, "bootMs">, readCounters: () => readonly Counters[], idleMs: number) {
    this.#clock = clock;
    this.#readCounters = readCounters;
    this.#idleMs = idleMs;
  }

  /** Call it before a health check, and call its result afterwards. */
  standStill(): () => void {
    const standstill = (this.#standstill ??= { reading: this.#read(), checks: 0 });
    standstill.checks++;
    return () => {
      if (--standstill.checks > 0) return;
      this.#usedByChecks = minus(this.#readTotals(), standstill.reading);
      this.#standstill = undefined;
    };
  }

  /** Takes a sample. The last interval counts by itself too, because work that has just begun hardly changes the average. */
  isNearlyIdle(): boolean {
    const [atMs, reading] = [this.#clock.bootMs(), this.#standstill?.reading ?? this.#read()];
    const first = this.#samples.findLastIndex((sample) => atMs - sample.atMs >= this.#idleMs);
    const earlier = this.#samples.slice(Math.max(0, first));
    this.#samples = [...earlier, { atMs, reading }];
    return [earlier[0], earlier.at(-1)].every((one) => one !== undefined && isLittle(minus(reading, one.reading)));
  }

  #read(): Reading {
    return minus(this.#readTotals(), this.#usedByChecks);
  }

  #readTotals(): Reading {
    const counters = this.#readCounters();
    const sum = (name: keyof Counters): number => counters.reduce((total, one) => total + (one[name] ?? 0), 0);
    return {
      ms: this.#clock.bootMs(),
      cpuMs: sum("cpuSeconds") * 1_000,
      bytes: sum("receivedBytes") + sum("sentBytes"),
    };
  }
}

function minus(a: Reading, b: Reading): Reading {
  return { ms: a.ms - b.ms, cpuMs: a.cpuMs - b.cpuMs, bytes: a.bytes - b.bytes };
}

function isLittle({ ms, cpuMs, bytes }: Reading): boolean {
  return ms > 0 && cpuMs <= MAX_CORES * ms && bytes <= (MAX_BYTES_PER_SECOND * ms) / 1_000;
}
