// Reads the cluster's state from the coordinator for all clients of one Docker API socket. A docker command that waits
// for an update sends 13 requests a second, so concurrent requests share one read. No response is stale, because each
// request waits for a read that starts after the request has arrived.

import type { DavitClient } from "#client/types.ts";
import type { ServiceDetailView } from "#contract/services/services.ts";
import { DavitError } from "#core/base/errors.ts";
import type { References } from "./conventions.ts";

export type Timers = {
  readonly nowMs: () => number;
  /** Calls `run` once after the delay. Returns a function that cancels the timer. */
  readonly setTimer: (delayMs: number, run: () => void) => () => void;
};

/** The minimum interval between two reads of a list. The delay is too short for a person to notice. */
const READ_GAP_MS = 50;
/**
 * The minimum interval between two reads of the tasks for docker commands that show an update's progress. Those
 * commands poll in a loop, so this delay slows their other requests too.
 */
const PROGRESS_GAP_MS = 1_000;
const MAX_PARALLEL_READS = 8;
/** The cache is emptied above this number of services, because it does not learn of removed ones. */
const MAX_CACHED_SERVICES = 2_000;

/** A service's specifications, with the objects that they refer to. */
export type ServiceSpecs = Pick<ServiceDetailView, "index" | "spec" | "versions"> & { readonly references: References };

export class ClusterReader {
  readonly services;
  readonly nodes;
  readonly tasks;
  readonly tasksForProgress;
  readonly #client: DavitClient;
  readonly #specs = new Map<string, ServiceSpecs>();

  constructor(client: DavitClient, timers: Timers) {
    this.#client = client;
    this.services = sharedRead(timers, READ_GAP_MS, () => client("GET /v1/services"));
    this.nodes = sharedRead(timers, READ_GAP_MS, () => client("GET /v1/nodes"));
    this.tasks = sharedRead(timers, READ_GAP_MS, () => client("GET /v1/tasks", { all: true }));
    this.tasksForProgress = sharedRead(timers, PROGRESS_GAP_MS, () => client("GET /v1/tasks", { all: true }));
  }

  async references(): Promise<References> {
    const [networks, secrets, configs] = await Promise.all([
      this.#client("GET /v1/networks"),
      this.#client("GET /v1/secrets"),
      this.#client("GET /v1/configs"),
    ]);
    return { networks, secrets, configs };
  }

  /**
   * Returns the specifications of the items' services, by ID. They are read again only if `isCurrent` rejects the
   * cached ones. Removed services are absent.
   */
  async specsOf<Item>(
    items: readonly Item[],
    serviceIdOf: (item: Item) => string,
    isCurrent: (specs: ServiceSpecs, item: Item) => boolean,
  ): Promise<ReadonlyMap<string, ServiceSpecs>> {
    if (this.#specs.size > MAX_CACHED_SERVICES) this.#specs.clear();
    const found = new Map<string, ServiceSpecs>();
    const missing = new Set<string>();
    for (const item of items) {
      const cached = this.#specs.get(serviceIdOf(item));
      if (cached !== undefined && isCurrent(cached, item)) found.set(serviceIdOf(item), cached);
      else missing.add(serviceIdOf(item));
    }
    if (missing.size === 0) return found;
    const details: ServiceDetailView[] = [];
    const ids = missing.values();
    const readAll = async (): Promise<void> => {
      for (const ref of ids) {
        const detail = await unlessMissing(this.#client("GET /v1/services/{ref}", { ref }));
        if (detail !== undefined) details.push(detail);
      }
    };
    await Promise.all(Array.from({ length: MAX_PARALLEL_READS }, readAll));
    // A network, secret or config exists before a service uses it. These objects are read after the services, so the
    // result has every object that the specifications name.
    const references = await this.references();
    for (const { id, index, spec, versions } of details) {
      const specs = { index, spec, versions, references };
      this.#specs.set(id, specs);
      found.set(id, specs);
    }
    return found;
  }
}

export async function unlessMissing<Value>(request: Promise<Value>): Promise<Value | undefined> {
  try {
    return await request;
  } catch (error) {
    if (error instanceof DavitError && error.code === "not_found") return undefined;
    throw error;
  }
}

/** Wraps `read` so that it starts at most once in `gapMs`. Calls that arrive in between share the next read. */
function sharedRead<Value>({ nowMs, setTimer }: Timers, gapMs: number, read: () => Promise<Value>) {
  let lastStartMs = -Infinity;
  let next: Promise<Value> | undefined;
  const start = (): Promise<Value> => {
    next = undefined;
    lastStartMs = nowMs();
    return read();
  };
  return (): Promise<Value> => {
    if (next !== undefined) return next;
    // The limit holds even if the clock is set back.
    const delayMs = Math.min(gapMs, lastStartMs + gapMs - nowMs());
    if (delayMs <= 0) return start();
    next = new Promise<void>((resolve) => void setTimer(delayMs, resolve)).then(start);
    return next;
  };
}
