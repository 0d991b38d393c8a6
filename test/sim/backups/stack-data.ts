// Models the data of stacks: the volumes of the simulation of volumes, and folders of hosts. All writes of a run are
// numbered in one sequence, so a check can tell whether the snapshots of several nodes show one moment.

import type { TaskTemplate } from "#core/model/services/service-spec.ts";
import { isHostPath } from "#core/protocol/cluster-backup-calls.ts";
import type { SimContainer } from "../fakes/machine-engine.ts";
import { VolumeModel } from "../volumes/volume-model.ts";
import type { Cluster } from "../world/cluster.ts";
import type { Host } from "../world/host.ts";

/** A busy service gets paused for a moment. A quiet one is read in place, and sometimes writes just then. */
const WRITE_INTERVALS_MS = [200, 1_000, 10_000] as const;

/** `source` is the name of a volume or the path of a folder. `release` is that of the container that has written. */
export type Write = {
  readonly number: number;
  readonly stack: string;
  readonly service: string;
  readonly source: string;
  readonly release: number;
};

/** The acknowledged writes that the cluster should have. The data holds their numbers as text. */
export type WriteLog = { count: number; writes: Write[] };

type Pause = { readonly starts: ReadonlySet<string>; readonly untilMs: number };

export class StackData extends VolumeModel {
  readonly #cluster: Cluster;
  readonly #log: WriteLog;
  readonly #folders = new Map<string, string[]>();
  readonly #pauses = new Set<Pause>();

  constructor(cluster: Cluster, log: WriteLog) {
    super(cluster);
    this.#cluster = cluster;
    this.#log = log;
  }

  /** Returns the list itself, or undefined if the host has no such volume or folder. */
  find(host: Host, source: string): string[] | undefined {
    return isHostPath(source) ? this.#folders.get(`${host.name} ${source}`) : this.diskOf(host).writesOf(source);
  }

  findOrCreate(host: Host, source: string, labels: Readonly<Record<string, string>> = {}): string[] {
    if (this.find(host, source) === undefined) {
      if (isHostPath(source)) this.#folders.set(`${host.name} ${source}`, []);
      else this.diskOf(host).put(source, [], labels);
    }
    return this.find(host, source) ?? [];
  }

  /** Without `to`, it deletes the folder. A container that has mounted it goes on writing to the same files. */
  moveFolder(host: Host, from: string, to?: string): void {
    const files = this.find(host, from);
    this.#folders.delete(`${host.name} ${from}`);
    if (files !== undefined && to !== undefined) this.#folders.set(`${host.name} ${to}`, files);
  }

  /** Pauses the containers that write to the sources. The result resumes them, and says whether the same ones run. */
  pause(host: Host, sources: readonly string[], limitMs: number): () => boolean {
    const writers = (): ReadonlySet<string> =>
      new Set(host.engine.running.filter((one) => sourcesOf(one).some((own) => sources.includes(own))).map(startOf));
    const pause = { starts: writers(), untilMs: this.#cluster.simulation.nowMs + limitMs };
    this.#pauses.add(pause);
    return () => {
      this.#pauses.delete(pause);
      return writers().symmetricDifference(pause.starts).size === 0;
    };
  }

  override containerStarted(host: Host, container: SimContainer): void {
    const { scheduler } = this.#cluster.simulation;
    const { startedMs } = container;
    const places = sourcesOf(container).map((source) => ({ source, data: this.findOrCreate(host, source) }));
    const everyMs = host.chance.oneOf(...WRITE_INTERVALS_MS);
    const writeLater = (): void =>
      void scheduler.after(host.chance.exponential(everyMs), undefined, () => {
        if (container.startedMs !== startedMs) return;
        for (const { source, data } of this.#isPaused(host, container) ? [] : places) {
          const number = ++this.#log.count;
          this.#log.writes.push({ number, source, ...writerOf(container) });
          data.push(`${number}`);
        }
        writeLater();
      });
    if (places.length > 0) writeLater();
  }

  #isPaused(host: Host, container: SimContainer): boolean {
    const { nowMs } = this.#cluster.simulation;
    return (
      this.#pauses.values().some(({ starts, untilMs }) => nowMs < untilMs && starts.has(startOf(container))) ||
      sourcesOf(container).some((source) => nowMs < (this.pausedUntilMs.get(`${host.name} ${source}`) ?? 0))
    );
  }
}

function startOf({ id, startedMs }: SimContainer): string {
  return `${id} ${startedMs}`;
}

export function sourcesOf({ request, imageVolumes = {} }: SimContainer): readonly string[] {
  return [...sourcesIn(request?.task.container ?? { mounts: [] }), ...Object.values(imageVolumes)];
}

export function sourcesIn({ mounts }: Pick<TaskTemplate["container"], "mounts">): readonly string[] {
  return mounts.flatMap((mount) => {
    if (mount.kind === "volume") return mount.volume;
    return mount.kind === "bind" ? mount.source : [];
  });
}

/** The owner of the stacks sets these variables. */
export function writerOf({ request }: SimContainer): Pick<Write, "stack" | "service" | "release"> {
  const { STACK: stack = "", SERVICE: service = "", RELEASE: release } = request?.task.container.env ?? {};
  return { stack, service, release: Number(release) };
}
