// Accumulates traffic counters per service. HAProxy counts per worker and backend, and loses the counters when a worker
// exits, so each increase since the previous sample is added to the backend's service. The last sample and the totals
// share one file, so an agent restart neither loses nor duplicates counts. Traffic that an old worker handles after its
// last sample is not counted.

import {
  addCounts,
  countsSince,
  type IngressCounts,
  type IngressFigures,
  NO_FIGURES,
  type NodeIngressFigures,
  sumFigures,
} from "../../../../src/core/model/ingress-figures.ts";
import type { IngressFiles } from "./ingress-files.ts";
import type { BackendSample } from "./running.ts";

export const FIGURES_FILE = "ingress-figures.json";
/**
 * The file may be this much out of date. Nothing is lost while the workers run, because their counters keep growing.
 */
const KEEP_EVERY_MS = 60_000;

type Kept = {
  /** The counters at the previous sample, keyed by worker and backend. */
  readonly seen: Readonly<Record<string, IngressCounts>>;
  /** The totals, keyed by service id. */
  readonly sums: Readonly<Record<string, IngressCounts>>;
};

export type MeterContext = {
  readonly files: IngressFiles;
  /** A monotonic clock, in milliseconds. */
  readonly bootMs: () => number;
};

export class Meter {
  readonly #context: MeterContext;
  #kept: Kept | undefined;
  #keptAtMs = 0;
  #now: ReadonlyMap<string, readonly IngressFigures[]> = new Map();

  constructor(context: MeterContext) {
    this.#context = context;
  }

  /**
   * Adds a set of samples, keyed by worker and backend. `serviceOf` returns the service of a backend. `services` lists
   * the services that have routes; the totals of all others are dropped.
   */
  async take(
    samples: ReadonlyMap<string, BackendSample>,
    serviceOf: (backend: string) => string | undefined,
    services: ReadonlySet<string>,
  ): Promise<void> {
    const before = await this.#load();
    const sums: Record<string, IngressCounts> = {};
    for (const id of services) sums[id] = before.sums[id] ?? NO_FIGURES;
    const seen: Record<string, IngressCounts> = {};
    const now = new Map<string, IngressFigures[]>();
    for (const [key, sample] of samples) {
      const { counts, open, firstByteMs, tookMs } = sample;
      if (isNone(counts)) continue;
      seen[key] = counts;
      const id = serviceOf(key.slice(key.indexOf("/") + 1));
      const sum = id === undefined ? undefined : sums[id];
      if (id === undefined || sum === undefined) continue;
      sums[id] = addCounts(sum, countsSince(counts, before.seen[key] ?? NO_FIGURES));
      now.set(id, [...(now.get(id) ?? []), { ...counts, open, firstByteMs, tookMs }]);
    }
    const hasEnded = Object.keys(before.seen).some((key) => seen[key] === undefined);
    this.#kept = { seen, sums };
    this.#now = now;
    if (hasEnded || this.#context.bootMs() - this.#keptAtMs >= KEEP_EVERY_MS) await this.keep();
  }

  /** Saves the counters. Call it before reporting them, so that a reported total never decreases after a restart. */
  async keep(): Promise<void> {
    if (this.#kept === undefined) return;
    await this.#context.files.write(FIGURES_FILE, JSON.stringify(this.#kept));
    this.#keptAtMs = this.#context.bootMs();
  }

  /** The statistics as of the last sample. */
  get figures(): NodeIngressFigures {
    return Object.entries(this.#kept?.sums ?? {}).map(([serviceId, counts]) => {
      const { open, firstByteMs, tookMs } = sumFigures(this.#now.get(serviceId) ?? []);
      return { serviceId, figures: { ...counts, open, firstByteMs, tookMs } };
    });
  }

  /** Discards all counters. Called when no service has routes. */
  async forget(): Promise<void> {
    this.#kept = { seen: {}, sums: {} };
    this.#now = new Map();
    await this.#context.files.remove(FIGURES_FILE);
  }

  async #load(): Promise<Kept> {
    if (this.#kept !== undefined) return this.#kept;
    try {
      const text = await this.#context.files.read(FIGURES_FILE);
      if (text !== undefined) return JSON.parse(text) as Kept;
    } catch {
      // The file is damaged. Counting restarts as on a new node.
    }
    return { seen: {}, sums: {} };
  }
}

function isNone({ requests, bytesIn, rejected }: IngressCounts): boolean {
  return requests === 0 && bytesIn === 0 && rejected === 0;
}
