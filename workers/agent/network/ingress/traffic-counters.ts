// Accumulates traffic counters per service. HAProxy keeps counters for each worker process and backend, and loses them
// when the worker exits. So each increase since the previous sample is added to a total for the backend's service. The
// last sample and the totals share one file, so an agent restart neither loses nor duplicates counts. Traffic that an
// old worker handles after its last sample is not counted.

import {
  addCounts,
  countsSince,
  type TrafficCounts,
  type TrafficStats,
  NO_TRAFFIC,
  type NodeTrafficStats,
  sumTrafficStats,
} from "#core/model/network/traffic-stats.ts";
import type { Counters } from "#core/model/nodes/usage-counters.ts";
import type { IngressFiles } from "./ingress-files.ts";
import type { BackendSample } from "./parse-runtime.ts";

export const TRAFFIC_STATS_FILE = "ingress-figures.json";
/**
 * Time between saves. Unsaved counts are not lost while the workers run, because they can be read from the workers
 * again.
 */
const SAVE_INTERVAL_MS = 60_000;

type CounterState = {
  /** The counters at the previous sample, keyed by worker and backend. */
  readonly seen: Readonly<Record<string, TrafficCounts>>;
  /** The totals, keyed by service id. */
  readonly sums: Readonly<Record<string, TrafficCounts>>;
  readonly routes?: Readonly<Record<string, Counters>>;
};

export type TrafficCountersContext = {
  readonly files: IngressFiles;
  /** A monotonic clock, in milliseconds. */
  readonly bootMs: () => number;
};

export class TrafficCounters {
  readonly #context: TrafficCountersContext;
  #state: CounterState | undefined;
  #savedAtMs = 0;
  #currentByService: ReadonlyMap<string, readonly TrafficStats[]> = new Map();

  constructor(context: TrafficCountersContext) {
    this.#context = context;
  }

  /**
   * Adds a set of samples, keyed by worker and backend. `routeOf` returns the route key of a backend. `services` lists
   * the services that have routes; the totals of all others are dropped.
   */
  async addSamples(
    samples: ReadonlyMap<string, BackendSample>,
    routeOf: (backend: string) => string | undefined,
    serviceByRoute: ReadonlyMap<string, string>,
    services: ReadonlySet<string>,
  ): Promise<void> {
    const previousState = await this.#load();
    const totals: Record<string, TrafficCounts> = {};
    for (const id of services) totals[id] = previousState.sums[id] ?? NO_TRAFFIC;
    const routes: Record<string, Counters> = {};
    for (const siblings of Map.groupBy(serviceByRoute, ([, id]) => id).values())
      if (siblings.length > 1)
        for (const [route] of siblings) routes[route] = previousState.routes?.[route] ?? { requests: 0, errors: 0 };
    const lastCounts: Record<string, TrafficCounts> = {};
    const currentByService = new Map<string, TrafficStats[]>();
    for (const [key, sample] of samples) {
      const { counts, open, firstByteMs, tookMs } = sample;
      if (hasNoTraffic(counts)) continue;
      lastCounts[key] = counts;
      const route = routeOf(key.slice(key.indexOf("/") + 1)) ?? "";
      const id = serviceByRoute.get(route);
      const sum = id === undefined ? undefined : totals[id];
      if (id === undefined || sum === undefined) continue;
      const added = countsSince(counts, previousState.seen[key] ?? NO_TRAFFIC);
      totals[id] = addCounts(sum, added);
      if (routes[route] !== undefined) routes[route] = addToRoute(routes[route], added);
      currentByService.set(id, [...(currentByService.get(id) ?? []), { ...counts, open, firstByteMs, tookMs }]);
    }
    const hasCounterDisappeared = Object.keys(previousState.seen).some((key) => lastCounts[key] === undefined);
    this.#state = { seen: lastCounts, sums: totals, routes };
    this.#currentByService = currentByService;
    if (hasCounterDisappeared || this.#context.bootMs() - this.#savedAtMs >= SAVE_INTERVAL_MS) await this.save();
  }

  /** Saves the counters. Call it before reporting them, so that a reported total never decreases after a restart. */
  async save(): Promise<void> {
    if (this.#state === undefined) return;
    await this.#context.files.write(TRAFFIC_STATS_FILE, JSON.stringify(this.#state));
    this.#savedAtMs = this.#context.bootMs();
  }

  /** The statistics (`figures`) of each service as of the last sample. */
  get stats(): NodeTrafficStats {
    return Object.entries(this.#state?.sums ?? {}).map(([serviceId, counts]) => {
      const { open, firstByteMs, tookMs } = sumTrafficStats(this.#currentByService.get(serviceId) ?? []);
      return { serviceId, figures: { ...counts, open, firstByteMs, tookMs } };
    });
  }

  /** The totals of each route whose service has several, so that a busy route cannot hide the errors of another. */
  get routes(): Readonly<Record<string, Counters>> {
    return this.#state?.routes ?? {};
  }

  /** Discards all counters. Called when no service has routes. */
  async clear(): Promise<void> {
    this.#state = { seen: {}, sums: {} };
    this.#currentByService = new Map();
    await this.#context.files.remove(TRAFFIC_STATS_FILE);
  }

  async #load(): Promise<CounterState> {
    if (this.#state !== undefined) return this.#state;
    try {
      const text = await this.#context.files.read(TRAFFIC_STATS_FILE);
      if (text !== undefined) return JSON.parse(text) as CounterState;
    } catch {
      // The file is damaged. Counting restarts as on a new node.
    }
    return { seen: {}, sums: {} };
  }
}

function addToRoute({ requests = 0, errors = 0 }: Counters, added: TrafficCounts): Counters {
  return { requests: requests + added.requests, errors: errors + added.answers["5"] };
}

function hasNoTraffic({ requests, bytesIn, rejected }: TrafficCounts): boolean {
  return requests === 0 && bytesIn === 0 && rejected === 0;
}
