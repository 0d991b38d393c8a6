// Models the volumes of all hosts and one backup repository. Data is a list of numbered writes, which running containers
// extend. Each agent runs its real volume store on its host's model.

import { VolumeNode } from "#test/fakes/volume-node.ts";
import type { VolumeStore } from "#workers/agent/volumes/store/volume-store.ts";
import type { SimContainer } from "../fakes/machine-engine.ts";
import type { Lifetime } from "../kernel/scheduler.ts";
import type { Cluster } from "../world/cluster.ts";
import type { Host } from "../world/host.ts";
import { BaseObserver, CLUSTER_ID } from "../world/simulation.ts";

const WRITE_INTERVAL_MS = 4_000;
const DISK_CALL_MS = 5;
/** Containers write nothing to a volume whose name ends with this. */
export const UNWRITTEN_SUFFIX = "_uploads";

export type SimSnapshot = { readonly id: string; readonly atMs: number; readonly writes: readonly string[] };

export class VolumeModel extends BaseObserver {
  /** The snapshots in the repository, oldest first, by the name of their volume. */
  readonly snapshots = new Map<string, SimSnapshot[]>();
  /** The hosts on which staging new data fails for lack of space. */
  readonly fullHosts = new Set<Host>();
  /** The hosts on which most copies and backups end with a read error. */
  readonly failingHosts = new Set<Host>();
  /** The time until which the containers of a volume are paused, keyed by host and volume. */
  readonly pausedUntilMs = new Map<string, number>();
  /** The volumes that somebody or davit has ever deleted, keyed by host and volume. */
  readonly deletedVolumes = new Set<string>();
  /** The folders that somebody has created with Docker, under the name of one of the cluster's volumes. */
  readonly foreignFolders = new WeakSet<readonly string[]>();
  onWrite: (volume: string, write: string) => void = () => {};
  readonly #cluster: Cluster;
  readonly #disks = new Map<Host, VolumeNode>();
  readonly #stores = new WeakMap<Lifetime, VolumeStore>();
  #count = 0;

  constructor(cluster: Cluster) {
    super();
    this.#cluster = cluster;
    for (const host of cluster.nodes) {
      const disk = new VolumeNode(host.name, host.clock, CLUSTER_ID);
      disk.inUse = { has: (name) => this.usersOf(host, name).some(({ state }) => state === "running") };
      this.#disks.set(host, disk);
      host.engine.volumes = {
        has: (name) => disk.entries.has(name),
        add: (name, hasLabels) =>
          disk.entries.has(name) || disk.put(name, [], hasLabels ? { "davit.cluster": CLUSTER_ID } : {}),
      };
      host.admitTask = (volumes, owner) => this.storeOf(host).admitTask(volumes, owner);
      host.readHistory = (name) => this.storeOf(host).readHistory(name);
      host.releaseTask = (volumes) => this.storeOf(host).releaseTask(volumes);
    }
  }

  diskOf(host: Host): VolumeNode {
    const disk = this.#disks.get(host);
    if (disk === undefined) throw new Error(`${host.name} has no disk`);
    return disk;
  }

  /** Returns the store of the host's present agent. Its operations end wherever the agent is killed. */
  storeOf(host: Host): VolumeStore {
    const { agentLife: life, chance } = host;
    if (life === undefined) throw new Error(`${host.name} has no agent`);
    const store =
      this.#stores.get(life) ??
      this.diskOf(host).createStore(() =>
        this.#cluster.simulation.scheduler.later(chance.exponential(DISK_CALL_MS), life, () => {
          if (!host.engine.daemon.isAlive) throw new Error("Docker does not answer");
          host.crashPoints.reach("asked");
          return life.isAlive ? undefined : new Promise<never>(() => {});
        }),
      );
    this.#stores.set(life, store);
    return store;
  }

  /** Returns the containers that mount the volume, running or not. */
  usersOf(host: Host, name: string): readonly SimContainer[] {
    return [...host.engine.containers.values()].filter((container) => volumesOf(container).includes(name));
  }

  nextId(prefix: string): string {
    return `${prefix}${++this.#count}`;
  }

  override containerStarted(host: Host, container: SimContainer): void {
    const { scheduler } = this.#cluster.simulation;
    const { startedMs } = container;
    // A container keeps the folders that it started with, even if they are renamed.
    const folders = volumesOf(container)
      .filter((name) => !name.endsWith(UNWRITTEN_SUFFIX))
      .map((name) => ({ name, writes: this.diskOf(host).writesOf(name) }));
    const writeLater = (): void =>
      void scheduler.after(host.chance.exponential(WRITE_INTERVAL_MS), undefined, () => {
        if (container.startedMs !== startedMs) return;
        for (const { name, writes } of folders) {
          if (scheduler.nowMs < (this.pausedUntilMs.get(`${host.name} ${name}`) ?? 0)) continue;
          const write = this.nextId("w");
          writes?.push(write);
          this.onWrite(name, write);
        }
        writeLater();
      });
    if (folders.length > 0) writeLater();
  }
}

export function volumesOf({ request, imageVolumes = {} }: SimContainer): readonly string[] {
  return [...(request?.task.volumes.map(({ name }) => name) ?? []), ...Object.values(imageVolumes)];
}
