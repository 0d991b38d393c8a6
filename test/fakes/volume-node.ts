// Models the Docker volumes and the disk of one node in memory, and runs the agent's real volume store on them. Data is
// a list of writes.

import type { Clock } from "#ports/clock.ts";
import type { EngineVolume, EngineVolumes, MountingContainer } from "#ports/engine-volumes.ts";
import type { VolumeDisk } from "#workers/agent/volumes/store/volume-disk.ts";
import { VolumeStore, type VolumeStoreInput } from "#workers/agent/volumes/store/volume-store.ts";

type Folder = { readonly inode: number; writes: string[] };
type Entry = { readonly volume: EngineVolume; readonly files: Map<string, string>; data: Folder | undefined };

export class VolumeNode {
  readonly store: VolumeStore;
  readonly entries = new Map<string, Entry>();
  /** The names of the volumes that a running container has. */
  inUse: Pick<ReadonlySet<string>, "has"> = new Set();
  /** The mounts of that container. */
  mounts: NonNullable<MountingContainer["mounts"]> = [];
  /** How many more changes succeed before the agent is killed. */
  changesLeft = Infinity;
  #counter = 0;

  readonly #input: VolumeStoreInput;

  constructor(name: string, clock: Pick<Clock, "nowMs">, clusterId = "cluster") {
    const newId = (): string => `${++this.#counter}-${name}`;
    const mounts = {
      findMissing: async () => undefined,
      watch: async () => ({ hasFiles: false }),
      accept: async () => {},
    };
    this.#input = { volumes: this.#volumes(), disk: this.#disk(), mounts, clock, clusterId, newId };
    this.store = new VolumeStore(this.#input);
  }

  /** Returns the store of another agent process, which awaits `before` ahead of each call to Docker or the disk. */
  createStore(before: () => Promise<unknown>): VolumeStore {
    const delayed = <Port extends object>(port: Port): Port =>
      Object.fromEntries(
        Object.entries(port as Record<string, (...args: unknown[]) => unknown>).map(([name, call]) => [
          name,
          (...args: unknown[]) => before().then(() => call(...args)),
        ]),
      ) as Port;
    return new VolumeStore({ ...this.#input, volumes: delayed(this.#input.volumes), disk: delayed(this.#input.disk) });
  }

  /** Creates a volume, or replaces its data folder behind the store's back. */
  put(name: string, writes: readonly string[], labels: Readonly<Record<string, string>> = {}): Entry {
    const volume = { name, path: name, driver: "local", labels, options: {} };
    const entry = this.entries.get(name) ?? { volume, files: new Map<string, string>(), data: undefined };
    entry.data = { inode: ++this.#counter, writes: [...writes] };
    this.entries.set(name, entry);
    return entry;
  }

  writesOf(name: string): string[] | undefined {
    return this.entries.get(name)?.data?.writes;
  }

  get allWrites(): readonly string[] {
    return [...this.entries.values()].flatMap(({ data }) => data?.writes ?? []);
  }

  #change(): void {
    if (this.changesLeft-- <= 0) throw new Error("the agent was killed");
  }

  #entry({ name }: EngineVolume): Entry {
    const entry = this.entries.get(name);
    if (entry === undefined) throw new Error(`no such volume: ${name}`);
    return entry;
  }

  #volumes(): EngineVolumes {
    return {
      containersWriting: async () => [],
      list: async () => [...this.entries.values()].map(({ volume }) => volume),
      inspect: async (name) => this.entries.get(name)?.volume,
      create: async (name, labels) => {
        this.#change();
        return (this.entries.get(name) ?? this.put(name, [], labels)).volume;
      },
      remove: async (name) => {
        this.#change();
        this.entries.delete(name);
      },
      containersUsing: async (name) =>
        this.inUse.has(name) ? [{ id: "c", name: "db.1", state: "running", labels: {}, mounts: this.mounts }] : [],
    };
  }

  #disk(): VolumeDisk {
    return {
      statData: async ({ name }) => {
        const data = this.entries.get(name)?.data;
        return data && { inode: String(data.inode), isEmpty: data.writes.length === 0, modifiedAtMs: 1 };
      },
      lastChangeMs: async () => 1,
      createData: async ({ name }) => {
        this.#change();
        return { inode: String(this.put(name, []).data?.inode), isEmpty: true, modifiedAtMs: 1 };
      },
      readFile: async (volume, name) => this.entries.get(volume.name)?.files.get(name),
      writeFile: async (volume, name, text) => {
        this.#change();
        this.#entry(volume).files.set(name, text);
      },
      // Each write counts as a file of one byte.
      compareData: async (previous, next) => {
        const [writes = [], nextWrites] = [this.writesOf(previous.name), new Set(this.writesOf(next.name))];
        const [files, removedFiles] = [writes.length, writes.filter((write) => !nextWrites.has(write)).length];
        return { files, bytes: files, removedFiles, removedBytes: removedFiles, unchangedFiles: files - removedFiles };
      },
      digestData: async ({ name }) => JSON.stringify(this.writesOf(name) ?? []),
      breakHardLinks: async () => this.#change(),
      moveData: async (from, to) => {
        this.#change();
        const [source, target] = [this.#entry(from), this.#entry(to)];
        if ((target.data?.writes.length ?? 0) > 0) throw new Error("directory not empty");
        [target.data, source.data] = [source.data, undefined];
      },
      moveDataToTrash: async (volume) => {
        this.#change();
        this.#entry(volume).data = undefined;
      },
      emptyTrash: async () => this.#change(),
    };
  }
}
