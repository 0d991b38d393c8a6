// Simulates what a host's containers take of its disk and memory. Each service grows as a test says, while it runs.

import type { DiskReader } from "#workers/agent/host/task-folders.ts";
import type { MemoryReader } from "#workers/agent/host/task-memory.ts";
import type { MachineEngine, SimContainer } from "./machine-engine.ts";

export const MIB = 1024 ** 2;
export const DISK_MIB = 2_000;
const MEMORY_MIB = 1_000;

/** The sizes in MiB after so many seconds of a run. Files add to those of the container's earlier runs. */
export type Appetite = {
  readonly files?: (seconds: number) => number;
  readonly memory?: (seconds: number) => number;
  readonly program?: string;
};

export class SimUsage {
  readonly appetites = new Map<string, Appetite>();
  readonly scores = new Map<string, number>();
  /** In MiB: the volume "data", and the disk and memory of all that is no task. */
  volume = 0;
  otherFiles = 200;
  otherMemory = 200;
  stalledMs = 0;
  measurements = 0;
  readonly #engine: MachineEngine;
  readonly #files = new Map<string, Map<number, number>>();

  constructor(engine: MachineEngine) {
    this.#engine = engine;
  }

  #appetiteOf(container: SimContainer | undefined) {
    return this.appetites.get(container?.request?.task.serviceName ?? "");
  }

  #secondsOf({ startedMs = 0 }: SimContainer) {
    return (this.#engine.scheduler.nowMs - startedMs) / 1_000;
  }

  #filesOf(container: SimContainer) {
    const runs = this.#files.get(container.id) ?? new Map<number, number>();
    this.#files.set(container.id, runs);
    if (container.state === "running")
      runs.set(container.startedMs ?? 0, this.#appetiteOf(container)?.files?.(this.#secondsOf(container)) ?? 0);
    return runs.values().reduce((sum, size) => sum + size, 0);
  }

  #memoryOf(container: SimContainer | undefined) {
    return container?.state === "running"
      ? (this.#appetiteOf(container)?.memory?.(this.#secondsOf(container)) ?? 1)
      : 0;
  }

  get freeDisk() {
    return this.#engine.containers
      .values()
      .reduce((free, one) => free - this.#filesOf(one), DISK_MIB - this.otherFiles - this.volume);
  }

  get freeMemory() {
    return this.#engine.running.reduce((free, one) => free - this.#memoryOf(one), MEMORY_MIB - this.otherMemory);
  }

  readonly disk: DiskReader = {
    capacity: () => ({ free: Math.max(0, this.freeDisk) * MIB, total: DISK_MIB * MIB }),
    ownFilesOf: ({ id, state }) => (state === "running" ? id : undefined),
    dataOf: ({ volumes }) => volumes.map(({ name }) => ({ kind: "volume", name, path: name })),
    measure: async (disk, paths) => {
      this.measurements++;
      const sizeOf = (id: string) => {
        const container = this.#engine.containers.get(id);
        return container === undefined ? 0 : this.#filesOf(container);
      };
      return new Map(paths.keys().map((key) => [key, (disk === "data" ? this.volume : sizeOf(key)) * MIB]));
    },
    largestFiles: async () => [{ path: "/var/app.log", bytes: 900 * MIB }],
  };

  readonly memory: MemoryReader = {
    readHost: () => ({
      totalBytes: MEMORY_MIB * MIB,
      availableBytes: this.freeMemory * MIB,
      usedBytes: (MEMORY_MIB - this.freeMemory) * MIB,
      freeSwapBytes: { own: 0, davit: 0 },
    }),
    readStalledMs: () => this.stalledMs,
    readContainer: ({ id }) => ({
      residentBytes: this.#memoryOf(this.#engine.containers.get(id)) * MIB,
      swappedBytes: 0,
    }),
    isFrozen: () => false,
    programsOf: ({ id }) => [this.#appetiteOf(this.#engine.containers.get(id))?.program ?? "app"],
    setOomScore: ({ id }, score) =>
      void this.scores.set(this.#engine.containers.get(id)?.request?.task.serviceName ?? "", score),
    kill: ({ id }) => {
      const container = this.#engine.containers.get(id);
      if (container?.state === "running") this.#engine.exit(container, 137);
    },
  };
}
