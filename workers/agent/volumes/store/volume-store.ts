// Manages the volumes on this node. The store records a history with each volume's data, which shows whether the data
// is current. The store refuses to start tasks on outdated data. It also replaces a volume's data with staged data (new
// data in a temporary volume), and preserves the old data. Each operation can be killed at any point and run again.

import { DavitError } from "#core/base/errors.ts";
import { QueuesByKey } from "#core/base/queues-by-key.ts";
import { SerialQueue } from "#core/base/serial-queue.ts";
import type { VolumeAssignment } from "#core/model/assignments.ts";
import { isImageVolumeName } from "#core/model/services/mounts.ts";
import { type DataHistory, type TaskOwner, withTaskStart } from "#core/model/volumes/data-history.ts";
import type { DataLoss } from "#core/model/volumes/known-folder.ts";
import { parseStagingName } from "#core/model/volumes/staging-volume.ts";
import {
  type ActivateRequest,
  type ActivateResponse,
  type AssignRoleRequest,
  type StoredVolume,
} from "#core/protocol/volume-store-calls.ts";
import type { Clock } from "#ports/clock.ts";
import { type EngineVolume, type EngineVolumes, isInDockerFolder } from "#ports/engine-volumes.ts";
import { activeContainersOf, checkRemovable } from "../base/check-containers.ts";
import type { Mounts } from "../base/known-mounts.ts";
import { LAST_BACKUP_FILE, parseLastBackup } from "../base/last-backup.ts";
import { DatabaseFinder } from "./find-database.ts";
import { HistoryFiles, type VolumeData } from "./history-files.ts";
import {
  activatedHistory,
  checkReplaceable,
  isSourceBehindReplica,
  isSyncOntoOldCopy,
  historyWithRole,
  emptiedError,
  isDataGone,
  isOtherEmptyFolder,
  mayDeleteExistingData,
  mustKeepReplica,
  noDataFolderError,
  recreatedError,
  replacedHistory,
  unmountedError,
} from "./history-rules.ts";
import { PlaceInspector } from "./inspect-places.ts";
import { findPathsOutsideVolume } from "./outside-paths.ts";
import type { VolumeDisk } from "./volume-disk.ts";

/** How often the last-used time is saved while a container mounts the volume. Each save syncs the disk. */
const LAST_USED_SAVE_INTERVAL_MS = 60_000;

export type VolumeStoreInput = {
  readonly volumes: EngineVolumes;
  readonly disk: VolumeDisk;
  readonly mounts: Mounts;
  readonly clock: Pick<Clock, "nowMs">;
  readonly clusterId: string;
  readonly newId: () => string;
};

type OpenVolume = VolumeData & { readonly volume: EngineVolume };

export class VolumeStore {
  readonly databases: DatabaseFinder;
  readonly places: PlaceInspector;
  readonly #input: VolumeStoreInput;
  readonly #files: HistoryFiles;
  readonly #listedPaths = new Set<string>();
  readonly #queues = new QueuesByKey(() => new SerialQueue());

  constructor(input: VolumeStoreInput) {
    this.#input = input;
    this.databases = new DatabaseFinder(input.volumes);
    this.places = new PlaceInspector(input.volumes, input.mounts);
    this.#files = new HistoryFiles(input.disk);
  }

  /**
   * Lists all volumes that have data. Also updates the last-used time of those that a running container uses. In the
   * result, `isMounted` marks a volume whose data is outside Docker's own folder, because it has a non-local driver or
   * the `device` option.
   */
  async list(): Promise<readonly StoredVolume[]> {
    const result: StoredVolume[] = [];
    const volumes = await this.#input.volumes.list();
    const hasImageVolumes = volumes.some(({ name }) => isImageVolumeName(name));
    for (const volume of volumes) {
      const { name, labels } = volume;
      if (!isInDockerFolder(volume)) {
        result.push({ name, labels, isMounted: true });
        continue;
      }
      const data = await this.#withLock(name, () => this.#files.read(volume));
      if (data === undefined || isDataGone(data)) continue;
      const { folder, history } = data;
      if (await this.#isHiddenData(volume, data)) continue;
      const isUnmarked = history === undefined && (await this.#files.isUnmarked(volume));
      const marks = { ...(history && { history }), ...(isUnmarked && { unmarked: { isEmpty: folder.isEmpty } }) };
      const isTemporary = isImageVolumeName(name) || parseStagingName(name) !== undefined;
      const isLegacyData = history === undefined && !isUnmarked && !isTemporary;
      const lastBackup = parseLastBackup(await this.#input.disk.readFile(volume, LAST_BACKUP_FILE));
      const outsidePaths =
        hasImageVolumes && history?.role === "primary"
          ? await findPathsOutsideVolume(this.#input.volumes, name, this.#files)
          : [];
      result.push({
        name,
        labels,
        ...(outsidePaths.length > 0 && { outsidePaths }),
        ...(lastBackup && { lastBackup }),
        modifiedAtMs: isLegacyData ? await this.#lastChangeMs(volume, data) : folder.modifiedAtMs,
        ...(folder.isEmpty && { isEmpty: true }),
        ...marks,
      });
      if (
        history !== undefined &&
        this.#shouldSaveLastUsed(history) &&
        (await this.#runningContainersUsing(name)).length > 0
      )
        await this.#saveLastUsed(name);
    }
    return result;
  }

  async readHistory(name: string): Promise<DataHistory | undefined> {
    return (await this.#withLock(name, () => this.#open(name)))?.history;
  }

  /** Tells what is in the place of a volume's data, if that is gone although Docker has the volume. */
  async findLoss({ name, mustExist, hadHistory }: VolumeAssignment): Promise<DataLoss | undefined> {
    const volume = mustExist ? await this.#input.volumes.inspect(name) : undefined;
    if (volume === undefined || !isInDockerFolder(volume)) return undefined;
    const data = await this.#withLock(name, () => this.#files.read(volume));
    if (data === undefined) return "missing";
    if (hadHistory !== true) return undefined;
    if (isOtherEmptyFolder(data)) return "empty";
    const missingMount = await this.#input.mounts.findMissing(volume.path);
    return missingMount === undefined ? undefined : { missingMount };
  }

  /** Call it before a task's container starts. Rejects with `conflict` if a volume's data is superseded or gone. */
  async admitTask(volumes: readonly VolumeAssignment[], owner?: TaskOwner): Promise<void> {
    for (const { name, lineage, hadHistory, hadGeneration, mustExist } of volumes) {
      const assignment = {
        role: "primary",
        ...(lineage && { lineage }),
        ...(hadHistory && { hadHistory }),
        ...(hadGeneration && { hadGeneration }),
      } as const;
      const history = await this.#assignRole({ volume: name, assignment });
      if (history === undefined)
        await this.#withLock(name, () => this.#ensureDataFolder({ volume: name, assignment }, mustExist));
    }
    const start = owner && { owner, atMs: this.#input.clock.nowMs() };
    // The task does not wait for these times to be saved, because that would delay each wake-up.
    for (const { name } of volumes) void this.#saveLastUsed(name, start);
  }

  /** Call it when a task's container has stopped. Records that the volumes were used until now. Never rejects. */
  async releaseTask(volumes: readonly VolumeAssignment[]): Promise<void> {
    for (const { name } of volumes) await this.#saveLastUsed(name);
  }

  /** Returns the new history. Rejects with `conflict` if the volume is gone, or if it may not become the primary data. */
  async assignRole(request: AssignRoleRequest): Promise<DataHistory> {
    const history = await this.#assignRole(request);
    if (history !== undefined) return history;
    throw new DavitError("conflict", `volume ${request.volume} is not on this node's disk`, {
      hint: "see `davit volume ls`",
    });
  }

  /**
   * Replaces the volume's data with the staged data. Rejects with `conflict` if that is impossible or unsafe. `keepAs`
   * names the volume that receives the old data, if it is kept. With `mayBeUnchanged`, the staging volume may be
   * absent, because the volume already equals its source.
   */
  async activate(request: ActivateRequest): Promise<ActivateResponse> {
    const { volumes, disk } = this.#input;
    // This reads every file's attributes, so it runs without the lock. Otherwise `list` would have to wait.
    const keptBytes = await this.#prepareToKeepReplica(request);
    const digest = await this.#digestOfNextReplica(request);
    const target = await this.#withLock(request.volume, () => this.#replaceData(request, keptBytes, digest));
    await this.#input.mounts.accept(target.path);
    await disk.emptyTrash(target);
    await volumes.remove(request.staging);
    return (await this.#open(request.keepAs))?.history === undefined ? {} : { keptAs: request.keepAs };
  }

  /**
   * A volume has no data folder if `activate` was killed after it had moved the old data away, and was not run again.
   * Rejects with `conflict` if the task needs that data. Otherwise the volume gets an empty folder.
   */
  async #ensureDataFolder(request: AssignRoleRequest, mustExist: boolean): Promise<void> {
    const { volumes, disk, newId } = this.#input;
    const volume = await volumes.inspect(request.volume);
    if (volume === undefined || !isInDockerFolder(volume) || (await disk.statData(volume)) !== undefined) return;
    if (mustExist) throw noDataFolderError(request.volume);
    const folder = await disk.createData(volume);
    // The earlier history must not apply to the new folder, which may have got the inode of a deleted one.
    await this.#files.write(volume, { folder, history: historyWithRole(undefined, request, newId()) });
  }

  #assignRole(request: AssignRoleRequest): Promise<DataHistory | undefined> {
    return this.#withLock(request.volume, async () => {
      const opened = await this.#open(request.volume);
      if (opened === undefined) return undefined;
      const { volume, ...data } = opened;
      const hadHistory = request.assignment.role === "primary" && request.assignment.hadHistory === true;
      if (hadHistory && data.history === undefined && (await this.#files.isUnmarked(volume)))
        throw recreatedError(request.volume);
      if (hadHistory && isOtherEmptyFolder(data)) throw emptiedError(request.volume);
      if (request.assignment.role === "primary") await this.#checkMount(volume, hadHistory);
      const assigned = historyWithRole(data.history, request, this.#input.newId());
      // Old data has no time of the last use, and a power failure leaves an earlier one. The files show the truth.
      const isSupersededNow = assigned.role === "stale" && (data.history?.role ?? "primary") === "primary";
      const history = isSupersededNow
        ? { ...assigned, usedAtMs: Math.max(assigned.usedAtMs ?? 0, await this.#lastChangeMs(volume, data)) }
        : assigned;
      if (history !== data.history) await this.#files.write(volume, { ...data, history });
      const isCopied = request.assignment.role === "primary" && request.assignment.isCopied === true;
      return isCopied ? await this.#countCopy(volume, { ...data, history }) : history;
    });
  }

  /** Without `hadHistory`, the volume is new here, or its owner has adopted whatever it has now. */
  async #checkMount({ name, path }: EngineVolume, hadHistory: boolean): Promise<void> {
    if (!hadHistory) await this.#input.mounts.accept(path);
    const { missingMount } = await this.#input.mounts.watch(path);
    if (missingMount !== undefined) throw unmountedError(name, missingMount);
  }

  /** Whether the files are those that the volume's disk used to hide. The first listing also notes that disk. */
  async #isHiddenData({ path }: EngineVolume, { history }: VolumeData): Promise<boolean> {
    if ((history?.role ?? "primary") !== "primary") return false;
    if (history !== undefined && !this.#listedPaths.has(path)) await this.#input.mounts.watch(path);
    this.#listedPaths.add(path);
    return (await this.#input.mounts.findMissing(path)) !== undefined;
  }

  /**
   * Increments the history's `copyCount`, and returns the new history. If saving fails, returns the history without
   * `copyCount`, because a full disk must not prevent copying the volume.
   */
  async #countCopy(volume: EngineVolume, data: VolumeData & { readonly history: DataHistory }): Promise<DataHistory> {
    const { copyCount = 0, ...uncounted } = data.history;
    const history = { ...uncounted, copyCount: copyCount + 1 };
    return await this.#files.write(volume, { ...data, history }).then(
      () => history,
      () => uncounted,
    );
  }

  /**
   * Checks whether the existing replica (the standby copy) must be preserved. That is the case if the staged copy is
   * older than the replica or lacks most of its data, or if somebody has changed the replica. If so, breaks the hard
   * links between the two, and returns the replica's size.
   */
  async #prepareToKeepReplica(request: ActivateRequest): Promise<number | undefined> {
    const { disk } = this.#input;
    const [staged, existing] = [await this.#open(request.staging), await this.#open(request.volume)];
    if (staged === undefined || existing === undefined || existing.folder.isEmpty) return undefined;
    const isSourceBehind = isSourceBehindReplica(existing, request);
    const isOldCopy = isSyncOntoOldCopy(existing, request);
    if (!isSourceBehind && !isOldCopy && !mayDeleteExistingData(existing, request, false)) return undefined;
    const comparison = await disk.compareData(existing.volume, staged.volume);
    const isChanged =
      !isOldCopy && existing.digest !== undefined && existing.digest !== (await disk.digestData(existing.volume));
    if (!isSourceBehind && !mustKeepReplica({ ...comparison, isChanged }, await this.#keptReplicaSizes(request.volume)))
      return undefined;
    await disk.breakHardLinks(existing.volume, staged.volume);
    return comparison.bytes;
  }

  /** Only the sync of a replica sets `mayBeUnchanged`. A move needs no digest, and its services would wait for it. */
  async #digestOfNextReplica({ volume, staging, mayBeUnchanged }: ActivateRequest): Promise<string | undefined> {
    if (mayBeUnchanged !== true) return undefined;
    const next = (await this.#open(staging)) ?? (await this.#open(volume));
    const recorded = next?.history?.role === "replica" ? next.digest : undefined;
    return recorded ?? (next && (await this.#input.disk.digestData(next.volume)));
  }

  async #keptReplicaSizes(name: string): Promise<readonly number[]> {
    const others = (await this.#input.volumes.list()).filter((volume) => volume.name.startsWith(`${name}.`));
    const histories = await Promise.all(others.map(async (volume) => (await this.#files.read(volume))?.history));
    return histories.flatMap((history) => (history?.volume === name ? (history.keptBytes ?? []) : []));
  }

  /** If `keptBytes` (the size of the existing replica) is given, that replica is kept instead of deleted. */
  async #replaceData(
    request: ActivateRequest,
    keptBytes: number | undefined,
    digest: string | undefined,
  ): Promise<EngineVolume> {
    const { volumes, disk, clock, clusterId } = this.#input;
    const { volume: name, operationId } = request;
    const [staged, existing] = [await this.#open(request.staging), await this.#open(name)];
    if (staged === undefined && existing?.operationId === operationId) return existing.volume;
    const containerNames = await this.#runningContainersUsing(name);
    if (containerNames.length > 0)
      throw new DavitError("conflict", `container ${containerNames.join(", ")} uses volume ${name}`);
    if (existing !== undefined) checkReplaceable(existing, request);
    if (staged === undefined) {
      if (existing === undefined || request.mayBeUnchanged !== true)
        throw new DavitError("conflict", "the new data is not there any more", { kind: "staged_data_missing" });
      const history = activatedHistory(request, existing.folder, clock.nowMs());
      await this.#files.write(existing.volume, { folder: existing.folder, history, operationId, digest });
      return existing.volume;
    }
    await checkRemovable(volumes, request.staging);
    const history = activatedHistory(request, staged.folder, clock.nowMs());
    const target = await volumes.create(name, { ...request.labels, "davit.cluster": clusterId });
    if (!isInDockerFolder(target))
      throw new DavitError(
        "conflict",
        `volume ${name} uses a non-local driver or the 'device' option on this node, so davit cannot replace its data`,
      );
    await disk.emptyTrash(target);
    if (existing !== undefined) {
      if (keptBytes === undefined && mayDeleteExistingData(existing, request, staged.folder.isEmpty))
        await disk.moveDataToTrash(target);
      else await this.#preserveOldData(existing, history, request.keepAs, keptBytes);
    }
    await this.#files.write(target, { folder: staged.folder, history, operationId, digest });
    await disk.moveData(staged.volume, target);
    return target;
  }

  /**
   * Moves the old data to a separate volume called `name`. If that volume already has data from an earlier attempt, a
   * suffix is added to the name.
   */
  async #preserveOldData(
    existing: OpenVolume,
    successor: DataHistory,
    name: string,
    keptBytes: number | undefined,
  ): Promise<void> {
    const { volumes, disk, newId } = this.#input;
    const isTaken = (await this.#open(name))?.folder.isEmpty === false;
    // Data that this cluster has not created must not get its label, or the expiry of a preview would delete that data.
    const { labels } = existing.volume;
    const oldDataVolume = await volumes.create(isTaken ? `${name}-${newId().slice(0, 4)}` : name, labels);
    const history = {
      ...replacedHistory(existing, successor, newId()),
      ...(keptBytes === undefined ? {} : { keptBytes }),
    };
    await this.#files.write(oldDataVolume, { folder: existing.folder, history });
    await disk.moveData(existing.volume, oldDataVolume);
  }

  /** Returns undefined unless the volume exists and has its data on this node's disk. */
  async #open(name: string): Promise<OpenVolume | undefined> {
    const volume = await this.#input.volumes.inspect(name);
    if (volume === undefined || !isInDockerFolder(volume)) return undefined;
    const data = await this.#files.read(volume);
    return data && { ...data, volume };
  }

  async #lastChangeMs(volume: EngineVolume, { folder }: VolumeData): Promise<number> {
    return Math.max(folder.modifiedAtMs, await this.#input.disk.lastChangeMs(volume));
  }

  /** Returns the names of the running containers that use the volume. */
  async #runningContainersUsing(name: string): Promise<readonly string[]> {
    return (await activeContainersOf(this.#input.volumes, name)).map((user) => user.name);
  }

  #shouldSaveLastUsed({ role, usedAtMs = 0 }: DataHistory): boolean {
    return role === "primary" && Math.abs(this.#input.clock.nowMs() - usedAtMs) >= LAST_USED_SAVE_INTERVAL_MS;
  }

  /** Never rejects, so that a full disk does not keep a task from starting. */
  async #saveLastUsed(name: string, start?: { readonly owner: TaskOwner; readonly atMs: number }): Promise<void> {
    await this.#withLock(name, async () => {
      const opened = await this.#open(name);
      // For a replica, `usedAtMs` is the time at which the data was copied.
      if (opened?.history === undefined || opened.history.role === "replica") return;
      const { volume, history, ...data } = opened;
      const used = { ...history, usedAtMs: this.#input.clock.nowMs() };
      await this.#files.write(volume, {
        ...data,
        history: start === undefined ? used : withTaskStart(used, start.owner, start.atMs),
      });
    }).catch(() => undefined);
  }

  #withLock<Result>(name: string, call: () => Promise<Result>): Promise<Result> {
    return this.#queues.run(name, call);
  }
}
