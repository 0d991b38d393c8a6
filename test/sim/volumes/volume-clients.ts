// Implements the clients of the volume controllers on the model. A request takes time, needs a route to a living agent,
// and may fail after it has had its effect.

import type { VolumeClients, VolumeControllers } from "#coordinator/volumes/volume-controllers.ts";
import { DavitError } from "#core/base/errors.ts";
import type { VolumeId } from "#core/base/ids.ts";
import { BROKEN_INVARIANT } from "#core/base/invariant.ts";
import type { Node } from "#core/model/records.ts";
import { parseStagingName, stagingName } from "#core/model/volumes/staging-volume.ts";
import type { VolumeNode } from "#test/fakes/volume-node.ts";
import type { Lifetime } from "../kernel/scheduler.ts";
import type { Cluster } from "../world/cluster.ts";
import type { Host } from "../world/host.ts";
import { CLUSTER_ID } from "../world/simulation.ts";
import type { DataChecks } from "./data-checks.ts";
import type { SimSnapshot, VolumeModel } from "./volume-model.ts";

/** What a full disk answers. The checks look for it in the records. */
export const FULL_DISK_ERROR = "No space left on device";
const CALL_MS = 20;
const COPY_MS = 1_500;
/** How soon the coordinator notices that a request gets no answer. */
const TIMEOUT_MS = 8_000;
const MAX_PAUSE_MS = 10_000;

/** Learns of the requests that give up data. */
export type DataWitness = Pick<DataChecks, "userChose" | "snapshotForgotten" | "delete">;

/** The clients of one coordinator process. */
export class SimVolumeClients implements VolumeClients {
  readonly #cluster: Cluster;
  readonly #model: VolumeModel;
  readonly #checks: DataWitness;
  readonly #lifetime: Lifetime;
  /** The staging volumes of the imports that are being uploaded. */
  readonly #uploads = new Set<string>();
  /** Set as soon as the controllers, which need these clients, exist. */
  stagingCleanup: VolumeControllers["stagingCleanup"] | undefined;

  constructor(cluster: Cluster, model: VolumeModel, checks: DataWitness, lifetime: Lifetime) {
    this.#cluster = cluster;
    this.#model = model;
    this.#checks = checks;
    this.#lifetime = lifetime;
  }

  readonly store: VolumeClients["store"] = {
    list: (node) =>
      this.#call(node, undefined, async (_, host) => {
        const volumes = await this.#model.storeOf(host).list();
        return new Map(volumes.map((volume) => [volume.name, volume]));
      }),
    assignRole: (node, request) =>
      this.#call(node, `${request.volume} is ${request.assignment.role}`, (_, host) =>
        this.#model.storeOf(host).assignRole(request),
      ),
    // The model has no files of deployments, only writes.
    checkFiles: (node, { volume }) =>
      this.#call(node, `check ${volume}`, async (_, host) => {
        const writes = this.#model.diskOf(host).writesOf(volume);
        return writes === undefined ? {} : { content: writes.length === 0 ? "sent" : "written" };
      }),
    inspectImage: async () => ({ isPresent: true, volumes: [] }),
    findDatabases: async () => [],
    // The model's hosts never lose a folder.
    inspectPlaces: (node, paths) =>
      this.#call(
        node,
        undefined,
        () => new Map(paths.map((path) => [path, { directory: path, hasFiles: true, writers: [] }])),
      ),
    prepareImage: (node) => this.#call(node, undefined, () => undefined),
    swapInStagedData: (node, request) =>
      this.#call(node, `activate ${request.volume} (${request.content.kind})`, (_, host) => {
        if (request.content.kind === "new") this.#checks.userChose(request.volume);
        return this.#model.storeOf(host).activate(request);
      }),
  };

  readonly volumes: VolumeClients["volumes"] = {
    checkMove: async (from, to, volumes, hasData) => {
      await this.#call(from, undefined, (disk) => volumes.map(({ name }) => dataOf(disk, name)));
      await this.#call(to, undefined, (disk, host) => {
        this.#checkSpace(host);
        const foreign = volumes.find((volume) => !hasData(volume) && (disk.writesOf(volume.name)?.length ?? 0) > 0);
        if (foreign !== undefined) throw new DavitError("conflict", `${foreign.name} has other data on ${to.name}`);
      });
    },
    copy: async (from, to, { id, name }, isLast) => {
      const writes = await this.#call(from, `read ${name}`, (disk) => {
        if (isLast && disk.inUse.has(name)) throw new DavitError("conflict", `a container uses ${name}`);
        return dataOf(disk, name);
      });
      await this.#stage(to, stagingName("incoming", id), writes, from);
      return true;
    },
    discardStaging: async (node, { id }) => {
      if (!this.#uploads.has(stagingName("incoming", id))) await this.#discard(node, stagingName("incoming", id));
    },
    cleanUpSource: async () => undefined,
    recordedSnapshots: async () => [],
    listStaging: (node) => this.#call(node, undefined, (disk) => [...disk.entries.keys()].filter(parseStagingName)),
    removeStaging: async (node, name) =>
      !this.#uploads.has(name) &&
      (await this.#call(node, `remove ${name}`, (disk) => disk.entries.delete(name) || true)),
  };

  readonly replicas: VolumeClients["replicas"] = {
    sync: async (from, to, { id, name }) => {
      const staging = stagingName("copying", id);
      const writes = await this.#call(from, undefined, (disk) => dataOf(disk, name));
      const present = await this.#call(to, undefined, (disk) => disk.writesOf(staging) ?? disk.writesOf(name));
      if (present?.join() === writes.join()) return false;
      await this.#stage(to, staging, writes, from);
      return true;
    },
    pause: (from, volumes) =>
      this.#call(from, undefined, (_, host) => {
        const untilMs = this.#cluster.simulation.nowMs + MAX_PAUSE_MS;
        for (const { name } of volumes) this.#model.pausedUntilMs.set(`${host.name} ${name}`, untilMs);
      }),
    resume: (from, volumes) =>
      this.#call(from, undefined, (_, host) => {
        for (const { name } of volumes) this.#model.pausedUntilMs.delete(`${host.name} ${name}`);
      }),
    verify: (_from, to) => this.#call(to, undefined, () => undefined),
    discard: (to, id) => this.#discard(to, stagingName("copying", id)),
  };

  readonly restic: VolumeClients["restic"] = {
    requireInstalled: (node) => this.#call(node, undefined, () => undefined),
    readFiles: () => {
      throw new Error(`${BROKEN_INVARIANT}: no user copies single files`);
    },
    createRepository: ({ node }) => this.#call(node, undefined, () => undefined),
    backUp: ({ node, sourceVolumeName }, { retentionPolicy, refuseIfEmpty, heldUntilMs }) =>
      this.#call(node, `back up ${sourceVolumeName}`, (disk) => {
        this.#checkReadable(node);
        const writes = dataOf(disk, sourceVolumeName);
        if (refuseIfEmpty && writes.length === 0) throw new DavitError("conflict", `${sourceVolumeName} is empty`);
        const snapshot = {
          id: this.#model.nextId("5").padEnd(64, "a"),
          atMs: this.#cluster.machine.clock.nowMs(),
          writes,
        };
        const snapshots = [...this.#snapshotsOf(sourceVolumeName), snapshot];
        const keptCount = retentionPolicy["last"] ?? Infinity;
        const untilMs = heldUntilMs({ bytes: writes.length });
        const forgotten = snapshots
          .slice(0, Math.max(0, snapshots.length - keptCount))
          .filter(({ atMs }) => atMs > untilMs);
        this.#model.snapshots.set(
          sourceVolumeName,
          snapshots.filter((kept) => !forgotten.includes(kept)),
        );
        for (const old of forgotten) this.#checks.snapshotForgotten(sourceVolumeName, old, snapshot);
        return {
          snapshot: snapshot.id,
          bytes: writes.length,
          addedBytes: 0,
          warnings: [],
          notes: [],
          hasRecoveryPassword: true,
        };
      }),
    listSnapshots: ({ node, sourceVolumeName }) =>
      this.#call(node, undefined, () =>
        this.#snapshotsOf(sourceVolumeName).map(({ id, atMs, writes }) => ({ id, atMs, bytes: writes.length })),
      ),
    restore: async ({ node, sourceVolumeName, volumeId }, _volume, wanted) => {
      const snapshot = this.#snapshotsOf(sourceVolumeName).findLast(({ id }) => wanted === "latest" || id === wanted);
      if (snapshot === undefined) throw new DavitError("not_found", `${sourceVolumeName} has no such backup`);
      await this.#stage(node, stagingName("incoming", volumeId as VolumeId), snapshot.writes);
      return snapshot;
    },
    verify: ({ node }) => this.#call(node, undefined, () => ({ files: 1, bytes: 1 })),
  };

  /** The model's writes have no times. */
  readonly filesSince: VolumeClients["filesSince"] = async () => ({ files: 1, olderFiles: 1, isChanged: false });

  readonly deleteOnNode: VolumeClients["deleteOnNode"] = async (id, name) => {
    const node = this.#cluster.state.node.get(id);
    if (node === undefined) return false;
    return await this.#call(node, `delete ${name}`, (_, host) => {
      if (this.#model.usersOf(host, name).length > 0) throw new DavitError("in_use", "a container uses it");
      return this.#checks.delete(host, name);
    });
  };

  /** Stages the data of an import as the API does, and discards it unless `commit` succeeds. */
  async upload(node: Node, staging: string, writes: readonly string[], commit: () => Promise<boolean>): Promise<void> {
    if (this.#uploads.has(staging)) return;
    this.#uploads.add(staging);
    const isStaged = await this.#stage(node, staging, writes).then(
      () => true,
      () => false,
    );
    this.#uploads.delete(staging);
    if (isStaged && (await commit())) return;
    await this.#discard(node, staging);
    this.stagingCleanup?.checkAgain(node.id);
  }

  /** Fills a staging volume in two steps, so that a failure can leave a part of the data. */
  async #stage(node: Node, staging: string, writes: readonly string[], source?: Node): Promise<void> {
    for (const part of [writes.slice(0, writes.length / 2), writes]) {
      if (source !== undefined && part === writes) this.#checkReadable(source);
      await this.#sleep(COPY_MS / 2);
      await this.#call(node, `stage ${part.length} writes in ${staging}`, (disk, host) => {
        this.#checkSpace(host);
        disk.put(staging, part, { "davit.cluster": CLUSTER_ID });
      });
    }
  }

  #snapshotsOf(name: string): readonly SimSnapshot[] {
    return this.#model.snapshots.get(name) ?? [];
  }

  #checkSpace(host: Host): void {
    if (this.#model.fullHosts.has(host)) throw new DavitError("conflict", FULL_DISK_ERROR, { kind: "no_space" });
  }

  #checkReadable({ address }: Node): void {
    const host = this.#cluster.hosts.get(address.host);
    if (host !== undefined && this.#model.failingHosts.has(host) && host.chance.happens(0.6))
      throw new DavitError("conflict", "Input/output error");
  }

  #discard(node: Node, staging: string): Promise<void> {
    return this.#call(node, `discard ${staging}`, (disk) => void disk.entries.delete(staging)).catch(() => undefined);
  }

  #sleep(meanMs: number): Promise<void> {
    const { simulation, machine } = this.#cluster;
    return simulation.scheduler.later(machine.chance.exponential(meanMs), this.#lifetime, () => undefined);
  }

  /** Runs `work` in the node's agent. `action` is written to the journal. */
  #call<Result>(
    node: Node,
    action: string | undefined,
    work: (disk: VolumeNode, host: Host) => Result | Promise<Result>,
  ): Promise<Result> {
    const { simulation, machine, hosts } = this.#cluster;
    const { scheduler, network, journal } = simulation;
    const host = hosts.get(node.address.host);
    return new Promise((resolve, reject) => {
      const timeout = scheduler.after(TIMEOUT_MS, this.#lifetime, () =>
        reject(new DavitError("unavailable", `cannot reach the agent of ${node.name}`)),
      );
      const route = [machine.address, node.address.host];
      if (host?.core === undefined || !host.engine.daemon.isAlive || !network.isOpen(route)) return;
      const respond = (settle: () => void): void => {
        if (!network.isOpen(route.toReversed())) return;
        scheduler.after(network.delayMs(route), this.#lifetime, () => (timeout.cancel(), settle()));
      };
      const serve = async (): Promise<void> => {
        if (action !== undefined) journal.write(host.name, action);
        try {
          const result = await work(this.#model.diskOf(host), host);
          respond(() => resolve(result));
        } catch (error) {
          respond(() => reject(error));
        }
      };
      scheduler.after(network.delayMs(route) + host.chance.exponential(CALL_MS), host.agentLife, () => void serve());
    });
  }
}

/** Returns a copy of the volume's writes. */
function dataOf(disk: VolumeNode, name: string): readonly string[] {
  const writes = disk.writesOf(name);
  if (writes === undefined) throw new DavitError("conflict", `there is no volume ${name}`);
  return [...writes];
}
