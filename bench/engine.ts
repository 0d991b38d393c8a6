// Calls the Docker engines of lab hosts directly through their sockets. Benchmarks use this to measure baselines and to
// check independently of davit which containers run.

import { waitUntil } from "../test/lab/cluster.ts";
import type { Lab } from "../test/lab/lab.ts";

/** Interval for polling the engines. The measurement error is half of it. */
const POLL_INTERVAL_MS = 25;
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
 * milliseconds.
 */
export async function untilRunning(
  engines: readonly DirectEngine[],
  label: string,
  count: number,
  timeoutMs = 60_000,
  replaced: ReadonlySet<string> = new Set(),
): Promise<number> {
  const started = performance.now();
  for (;;) {
    const ids = (await Promise.all(engines.map((engine) => engine.running(label)))).flat();
    if (ids.length === count && !ids.some((id) => replaced.has(id))) return performance.now() - started;
    if (performance.now() - started > timeoutMs) throw new Error(`${count} containers with ${label} do not run`);
    await Bun.sleep(POLL_INTERVAL_MS);
  }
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
    clean: async () => void (await Promise.all(containers.map(({ engine, id }) => engine.remove(id)))),
  };
}
