// Models what the agents do for the backups of the whole cluster, in the steps of the real ones in
// workers/agent/volumes: they hold a moment, save a snapshot, and restore one. A fault can come between any two.

import { DavitError } from "#core/base/errors.ts";
import type { VolumeId } from "#core/base/ids.ts";
import type { DataFacts } from "#core/model/cluster/cluster-backup.ts";
import { stagingName } from "#core/model/volumes/staging-volume.ts";
import type { SnapshotResult } from "#core/model/volumes/volume-backup.ts";
import type { SnapshotRequest } from "#core/protocol/backup-calls.ts";
import {
  type FolderSwap,
  incomingFolderOf,
  type InPlaceRestore,
  isHostPath,
} from "#core/protocol/cluster-backup-calls.ts";
import {
  MAX_PAUSE_MS,
  type MomentFailure,
  type MomentOutcome,
  type MomentRequest,
  type MomentStep,
} from "#core/protocol/moment-calls.ts";
import { FULL_DISK_ERROR } from "../volumes/volume-clients.ts";
import type { Host } from "../world/host.ts";
import { CLUSTER_ID } from "../world/simulation.ts";
import type { NodeOperation } from "./node-operation.ts";
import type { SimRepository } from "./repository.ts";
import type { StackData } from "./stack-data.ts";

const WATCH_MS = 300;
const COPY_MS = 300;
const DOWNLOAD_MS = 3_000;

/** `isInPlace` means that restic reads the live files, which must stay as they are in `files`. */
type Moment = { readonly files: ReadonlyMap<string, readonly string[]>; readonly isInPlace: boolean };
type Capture = ({ readonly kind: "held"; readonly moment: Moment } | MomentFailure) &
  Pick<MomentOutcome, "hasCopies" | "pauseMs">;

/** `receive` resolves with false when the coordinator has ended the input. */
export type MomentStream = {
  readonly report: (message: MomentStep | MomentOutcome) => void;
  readonly receive: () => Promise<boolean>;
};

export class NodeBackups {
  readonly #data: StackData;
  readonly #repository: SimRepository;
  readonly #moments = new Map<string, Moment>();
  readonly #lockHolders = new Map<string, NodeOperation>();
  /** The files of each complete download that have not moved to their place yet. An entry stands for the agent's mark. */
  readonly #arrivals = new Map<string, string[]>();

  constructor(data: StackData, repository: SimRepository) {
    this.#data = data;
    this.#repository = repository;
  }

  inspect({ host }: NodeOperation, source: string): DataFacts {
    const writes = this.#find(host, source);
    if (writes === undefined) return { kind: "missing" };
    return { kind: "folder", diskBytes: writes.length, isEmpty: writes.length === 0 };
  }

  /** A newer operation on the same data aborts the earlier one. */
  takeLock(operation: NodeOperation, volumeId: string): void {
    const key = `${operation.host.name} ${volumeId}`;
    const earlier = this.#lockHolders.get(key);
    if (earlier?.wasKilled === false) earlier.abort();
    this.#lockHolders.set(key, operation);
  }

  async holdMoment(operation: NodeOperation, request: MomentRequest, stream: MomentStream): Promise<void> {
    const { host } = operation;
    const { sharedId: id = "" } = request;
    const startedAtMs = host.clock.nowMs();
    const capture = await this.#capture(operation, request, stream);
    if (capture.kind !== "held") return stream.report({ ...capture, startedAtMs });
    const { moment, ...outcome } = capture;
    operation.log(`holds ${request.volumes.join(" and ")} ${moment.isInPlace ? "in place" : "as copies"}`);
    this.#moments.set(`${host.name} ${id}`, moment);
    try {
      stream.report({ ...outcome, id, startedAtMs });
      while (await stream.receive());
    } finally {
      this.#moments.delete(`${host.name} ${id}`);
    }
  }

  async #capture(
    operation: NodeOperation,
    { volumes, earlier }: MomentRequest,
    stream: MomentStream,
  ): Promise<Capture> {
    const { host } = operation;
    const copy = (): Moment["files"] => new Map(volumes.map((source) => [source, [...this.#require(host, source)]]));
    const awaitOthers = (kind: MomentStep["kind"]): Promise<boolean> => (stream.report({ kind }), stream.receive());
    await operation.spend(COPY_MS);
    const first = copy();
    await operation.spend(WATCH_MS);
    if (earlier === undefined && volumes.every((source) => !this.#hasChanged(host, source, first)))
      return { kind: "held", moment: { files: first, isInPlace: true } };
    if (this.#data.fullHosts.has(host)) return { kind: "impossible", reason: FULL_DISK_ERROR, hasCopies: true };
    await operation.spend(COPY_MS);
    const interrupted = { kind: "changed", reason: "the pause was interrupted", hasCopies: true } as const;
    if (!(await awaitOthers("ready"))) return interrupted;
    await operation.spend(COPY_MS);
    const pausedAtMs = host.clock.bootMs();
    const resume = this.#data.pause(host, volumes, MAX_PAUSE_MS);
    const files = copy();
    const [, others] = await Promise.allSettled([operation.spend(COPY_MS), awaitOthers("paused")]);
    const [isUnbroken, pauseMs] = [resume(), host.clock.bootMs() - pausedAtMs];
    if (others.status === "rejected" || !others.value) return { ...interrupted, pauseMs };
    if (pauseMs >= MAX_PAUSE_MS)
      return { kind: "impossible", reason: "the pause is too long", hasCopies: true, pauseMs };
    if (!isUnbroken) return { ...interrupted, pauseMs };
    return { kind: "held", moment: { files, isInPlace: false }, hasCopies: true, pauseMs };
  }

  async createSnapshot(
    operation: NodeOperation,
    label: string,
    { volume, momentId }: SnapshotRequest,
  ): Promise<SnapshotResult> {
    const { host } = operation;
    const live = this.#require(host, volume);
    const held = (): Moment | undefined => (momentId === undefined ? undefined : this.#requireMoment(host, momentId));
    const moment = held();
    const files = (moment?.isInPlace === false && moment.files.get(volume)) || live;
    const isUnreadable = this.#data.failingHosts.has(host) && host.chance.happens(0.6);
    const read = (): readonly string[] => (isUnreadable ? files.slice(1) : files);
    const { id, content } = await this.#repository.save(operation, { label, tags: [] }, read);
    const hasChanged = held()?.isInPlace === true && this.#hasChanged(host, volume, moment?.files);
    return {
      snapshot: id,
      bytes: content.length,
      addedBytes: 0,
      warnings: [],
      notes: [],
      ...(hasChanged && { change: `${volume} has changed` }),
      ...(isUnreadable && { readFailure: "Input/output error" }),
    };
  }

  /** A killed agent leaves a part of the data in the staging volume. */
  async restoreSnapshot(operation: NodeOperation, volumeId: string, snapshot: string): Promise<void> {
    const { host } = operation;
    const [disk, staging] = [this.#data.diskOf(host), stagingName("incoming", volumeId as VolumeId)];
    await operation.spend(COPY_MS);
    this.#checkDocker(host, staging);
    disk.entries.delete(staging);
    const files = this.#data.findOrCreate(host, staging, { "davit.cluster": CLUSTER_ID });
    try {
      const missing = [...this.#repository.read(snapshot)];
      for (const share of [0.5, 1]) {
        await operation.spend(DOWNLOAD_MS / 2);
        if (this.#data.fullHosts.has(host)) throw new DavitError("conflict", FULL_DISK_ERROR, { kind: "no_space" });
        files.push(...missing.splice(0, missing.length * share));
      }
    } catch (error) {
      disk.entries.delete(staging);
      throw error;
    }
    operation.log(`has restored ${staging} from ${snapshot}`);
  }

  async restoreInPlace(
    operation: NodeOperation,
    { source, snapshot, labels }: InPlaceRestore,
  ): Promise<"restored" | "occupied"> {
    const { host } = operation;
    this.#checkDocker(host, source);
    const place = this.#data.findOrCreate(host, source, { ...labels, "davit.cluster": CLUSTER_ID });
    const key = `${host.name} ${source} ${snapshot}`;
    if (!this.#arrivals.has(key)) {
      if (place.length > 0) return "occupied";
      await operation.spend(DOWNLOAD_MS);
      if (this.#data.fullHosts.has(host)) throw new DavitError("conflict", FULL_DISK_ERROR);
      this.#arrivals.set(key, [...this.#repository.read(snapshot)]);
    }
    const arrival = this.#arrivals.get(key) ?? [];
    for (const share of [0.5, 1]) {
      await operation.spend(COPY_MS);
      place.push(...arrival.splice(0, arrival.length * share));
    }
    operation.log(`has restored ${source} from ${snapshot}`);
    return "restored";
  }

  clearIncomingFolder({ host }: NodeOperation, source: string): undefined {
    this.#data.moveFolder(host, incomingFolderOf(source));
    for (const key of this.#arrivals.keys())
      if (key.startsWith(`${host.name} ${incomingFolderOf(source)} `)) this.#arrivals.delete(key);
  }

  async swapFolder(operation: NodeOperation, { source, keepAs }: FolderSwap): Promise<{ readonly keptAs?: string }> {
    const { host } = operation;
    const exists = (path: string): boolean => this.#data.find(host, path) !== undefined;
    if (exists(incomingFolderOf(source))) {
      if (!exists(keepAs)) this.#data.moveFolder(host, source, keepAs);
      await operation.spend(COPY_MS);
      this.#data.moveFolder(host, incomingFolderOf(source), source);
    } else if (!exists(keepAs) || !exists(source))
      throw new DavitError("conflict", "the new data is not there any more", { kind: "staged_data_missing" });
    operation.log(`has exchanged ${source}`);
    return exists(keepAs) ? { keptAs: keepAs } : {};
  }

  #requireMoment(host: Host, id: string): Moment {
    const moment = this.#moments.get(`${host.name} ${id}`);
    if (moment !== undefined) return moment;
    throw new DavitError("unavailable", "the connection to the coordinator was interrupted during the backup");
  }

  #hasChanged(host: Host, source: string, files: Moment["files"] | undefined): boolean {
    return this.#data.find(host, source)?.length !== files?.get(source)?.length;
  }

  #checkDocker({ engine }: Host, source: string): void {
    if (!isHostPath(source) && !engine.daemon.isAlive) throw new DavitError("unavailable", "Docker does not answer");
  }

  #find(host: Host, source: string): readonly string[] | undefined {
    this.#checkDocker(host, source);
    return this.#data.find(host, source);
  }

  #require(host: Host, source: string): readonly string[] {
    const writes = this.#find(host, source);
    if (writes === undefined) throw new DavitError("not_found", `there is no volume ${source}`);
    return writes;
  }
}
