// The engines of lab hosts asked directly, over their own sockets: what davit's times are compared with and checked by.

import { waitUntil } from "../test/lab/cluster.ts";
import type { Lab } from "../test/lab/lab.ts";

/** Between two looks at the engines. Half of it is the error of a time. */
const LOOK_MS = 25;
/** For an engine that starts on a busy machine. */
const START_MS = 60_000;

/** One host's engine. Reopen it after the host was off. */
export class DirectEngine {
  readonly host: string;
  readonly #socket: string;

  private constructor(lab: Lab, host: string) {
    this.host = host;
    this.#socket = lab.engineSocket(host);
  }

  static async open(lab: Lab, host: string): Promise<DirectEngine> {
    const engine = new DirectEngine(lab, host);
    await waitUntil(`the engine of ${host} answers`, START_MS, () => engine.#answers());
    return engine;
  }

  #answers(): Promise<boolean> {
    return this.call("GET", "/_ping").then(
      () => true,
      () => false,
    );
  }

  /** The parsed answer; throws with the engine's words on an error. */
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

  /** Ids of running containers with a label. */
  async running(label: string): Promise<readonly string[]> {
    const filters = encodeURIComponent(JSON.stringify({ label: [label], status: ["running"] }));
    const list = (await this.call("GET", `/containers/json?filters=${filters}`)) as readonly { readonly Id: string }[];
    return list.map(({ Id }) => Id);
  }

  /** Creates and starts a container on a network; its id. */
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

  /** As an orchestrator does: SIGTERM, and SIGKILL after so many seconds. */
  async stop(id: string, graceSeconds: number): Promise<void> {
    await this.call("POST", `/containers/${id}/stop?t=${graceSeconds}`);
  }

  async remove(id: string): Promise<void> {
    await this.call("DELETE", `/containers/${id}?force=1`);
  }
}

/** Milliseconds until exactly `count` containers with a label run, and none of those that are to be `replaced`. */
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
    await Bun.sleep(LOOK_MS);
  }
}

export type Containers = {
  readonly tookMs: number;
  readonly containers: readonly { readonly engine: DirectEngine; readonly id: string }[];
  readonly clean: () => Promise<void>;
};

/** Containers straight through the engines, each with its share, `parallel` at once on each. */
export async function runMany(
  engines: readonly DirectEngine[],
  wanted: { readonly image: string; readonly network: string; readonly count: number; readonly parallel: number },
): Promise<Containers> {
  const share = wanted.count / engines.length;
  const started = performance.now();
  const made = await Promise.all(
    engines.map(async (engine) => {
      const ids: string[] = [];
      let next = 0;
      const lane = async (): Promise<void> => {
        while (next < share) ids.push(await engine.run(`floor-${next++}`, wanted.image, wanted.network));
      };
      await Promise.all(Array.from({ length: wanted.parallel }, lane));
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
