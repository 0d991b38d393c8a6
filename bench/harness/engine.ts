// Calls the Docker engines of lab hosts directly through their sockets. Benchmarks use this to measure baselines and to
// check independently of davit which containers run.

import { waitUntil } from "#test/lab/harness/cluster.ts";
import type { Lab } from "#test/lab/harness/lab.ts";

/** An engine can report an event before its list of containers shows the change, so the list is then read once more. */
const RECHECK_MS = 25;
/** Without events, a list is read this often. */
const POLL_INTERVAL_MS = 500;
/** Long enough for an engine to start on a busy machine. */
const START_TIMEOUT_MS = 60_000;

/** A client for the engine of one host. Reopen it after the host was powered off. */
export class DirectEngine {
  readonly host: string;
  readonly #socket: string;

  private constructor(lab: Lab, host: string) {
    this.host = host;
    this.#socket = lab.engineSocket(host);
  }

  static async open(lab: Lab, host: string): Promise<DirectEngine> {
    const engine = new DirectEngine(lab, host);
    await waitUntil(`the engine of ${host} answers`, START_TIMEOUT_MS, () => engine.#ping());
    return engine;
  }

  #ping(): Promise<boolean> {
    return this.call("GET", "/_ping").then(
      () => true,
      () => false,
    );
  }

  /** Returns the parsed response. Throws with the engine's message on an error. */
  async call(method: string, path: string, body?: unknown): Promise<unknown> {
    const answer = await fetch(`http://engine${path}`, {
      unix: this.#socket,
      method,
      ...(body === undefined ? {} : { body: JSON.stringify(body), headers: { "content-type": "application/json" } }),
    });
    const text = await answer.text();
    if (!answer.ok) throw new Error(`${this.host}: ${method} ${path}: ${answer.status} ${text}`);
    return text.startsWith("{") || text.startsWith("[") ? JSON.parse(text) : text;
  }

  /** Returns the IDs of the running containers that have the label. */
  async running(label: string): Promise<readonly string[]> {
    const filters = encodeURIComponent(JSON.stringify({ label: [label], status: ["running"] }));
    const list = (await this.call("GET", `/containers/json?filters=${filters}`)) as readonly { readonly Id: string }[];
    return list.map(({ Id }) => Id);
  }

  /** Calls `onChange` whenever a container with the label starts or ends, until `signal` aborts. */
  async watch(label: string, signal: AbortSignal, onChange: () => void): Promise<void> {
    const filters = encodeURIComponent(JSON.stringify({ label: [label], event: ["start", "die", "stop"] }));
    const { body } = await fetch(`http://engine/events?filters=${filters}`, { unix: this.#socket, signal });
    for await (const _ of body ?? []) onChange();
  }

  /** Creates and starts a container on a network, and returns its ID. */
  async run(name: string, image: string, network: string): Promise<string> {
    const created = await this.call("POST", `/containers/create?name=${name}`, {
      Image: image,
      Labels: { "bench.floor": "1" },
      HostConfig: { NetworkMode: network },
    });
    const { Id } = created as { readonly Id: string };
    await this.call("POST", `/containers/${Id}/start`);
    return Id;
  }

  /** Stops a container as an orchestrator does: SIGTERM, then SIGKILL after `graceSeconds`. */
  async stop(id: string, graceSeconds: number): Promise<void> {
    await this.call("POST", `/containers/${id}/stop?t=${graceSeconds}`);
  }

  async remove(id: string): Promise<void> {
    await this.call("DELETE", `/containers/${id}?force=1`);
  }
}

/**
 * Waits until exactly `count` containers with the label run and none of them is in `replaced`. Returns the elapsed
 * milliseconds. It follows the engines' events, because frequent polling would slow down the engines that it measures.
 */
export async function untilRunning(
  engines: readonly DirectEngine[],
  label: string,
  count: number,
  timeoutMs = 60_000,
  replaced: ReadonlySet<string> = new Set(),
): Promise<number> {
  const started = performance.now();
  const ended = new AbortController();
  const lists = new Map<DirectEngine, readonly string[]>();
  const follow = async (engine: DirectEngine): Promise<number> => {
    let changed = Promise.withResolvers<boolean>();
    // If the events fail, so does the next request for the list.
    engine.watch(label, ended.signal, () => changed.resolve(true)).catch(() => undefined);
    for (let hadEvent = true; !ended.signal.aborted;) {
      changed = Promise.withResolvers();
      lists.set(engine, await engine.running(label));
      const ids = [...lists.values()].flat();
      const tookMs = performance.now() - started;
      if (lists.size === engines.length && ids.length === count && !ids.some((id) => replaced.has(id))) return tookMs;
      if (tookMs > timeoutMs) break;
      hadEvent = await Promise.race([
        changed.promise,
        Bun.sleep(hadEvent ? RECHECK_MS : POLL_INTERVAL_MS).then(() => false),
      ]);
    }
    throw new Error(`${count} containers with ${label} do not run`);
  };
  return await Promise.race(engines.map(follow)).finally(() => ended.abort());
}

export type StartedContainers = {
  readonly tookMs: number;
  readonly containers: readonly { readonly engine: DirectEngine; readonly id: string }[];
  readonly clean: () => Promise<void>;
};

/** Starts containers directly on the engines, evenly distributed, with `parallel` concurrent starts per engine. */
export async function runMany(
  engines: readonly DirectEngine[],
  wanted: { readonly image: string; readonly network: string; readonly count: number; readonly parallel: number },
): Promise<StartedContainers> {
  const share = wanted.count / engines.length;
  const started = performance.now();
  const made = await Promise.all(
    engines.map(async (engine) => {
      const ids: string[] = [];
      let next = 0;
      const worker = async (): Promise<void> => {
        while (next < share) ids.push(await engine.run(`floor-${next++}`, wanted.image, wanted.network));
      };
      await Promise.all(Array.from({ length: wanted.parallel }, worker));
      return ids.map((id) => ({ engine, id }));
    }),
  );
  const containers = made.flat();
  return {
    tookMs: performance.now() - started,
    containers,
    clean: async () => {
      await Promise.all(containers.map(({ engine, id }) => engine.remove(id)));
    },
  };
}
