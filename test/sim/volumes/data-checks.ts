// Checks that no data is lost or outdated. It knows only the writes, the users' commands and the faults, and never reads
// the histories that davit keeps.
//
// D1: every write is on some disk or in some backup, unless a command named its data or its only disk was lost.
// D2: a new task finds all writes of the task before it, unless a user has chosen other data in between. A task that
//     a copy or backup superseded while its host was off stays down, unless nobody could be asked and no `auto_promote` is set.
// D3: a backup never pushes out one with writes that it lacks.
// D5: a move, an import or a restore is not tried again after its third failure.

import { parseStagingName } from "#core/model/volumes/staging-volume.ts";
import type { VolumeTransfer } from "#core/model/volumes/volume-transfer.ts";
import type { Commit } from "#ports/store.ts";
import type { ViolationRecorder } from "../checks/violation.ts";
import type { SimContainer } from "../fakes/machine-engine.ts";
import type { Cluster } from "../world/cluster.ts";
import type { RunningCoordinator } from "../world/coordinator-machine.ts";
import type { Host } from "../world/host.ts";
import { BaseObserver } from "../world/simulation.ts";
import { type SimSnapshot, type VolumeModel, volumesOf } from "./volume-model.ts";

/** The events with which the coordinator confirms that a user, or `auto_promote`, has chosen other data. */
const CHOICE_EVENTS = new Set(["volume.promoted", "volume.forgotten", "volume.removed"]);
const COUNTED_EVENTS = /^(volume\.(promoted|moved|imported|copied|backed_up|conflict|transfer_ended)|service\.asleep)$/;

/** A host has been able to answer another one if nothing has been in its way for this long. */
const ANSWER_TIME_MS = 10_000;

/** A task whose host was off when `volume` came into use on `successor`. */
type SupersededTask = {
  readonly host: Host;
  readonly volume: string;
  readonly successor: Host;
  readonly isAutomatic: boolean;
  /** When the host with the newer data was last seen unable to answer. */
  silentAtMs: number;
};

/** The data that the newest task of a volume got. `writes` is the folder's own list, so it grows with it. */
type CurrentData = { readonly host: Host; readonly writes: readonly string[]; readonly isDestroyed?: true };

export class DataChecks extends BaseObserver {
  /** How often each event about volumes and sleep has happened, by its type. */
  readonly eventCounts = new Map<string, number>();
  /** Called when a volume comes into use while the host of its earlier task is off. */
  onSuperseded: () => void = () => {};
  readonly #findings: ViolationRecorder;
  readonly #cluster: Cluster;
  readonly #model: VolumeModel;
  /** The writes that must exist, with the names of their volumes. */
  readonly #required = new Map<string, string>();
  /** The folders, as lists of writes, that a command has named for deletion. */
  readonly #namedFolders = new WeakSet<readonly string[]>();
  readonly #current = new Map<string, CurrentData>();
  /** The writes that a user has deleted inside a volume. Later backups may push out those that have them. */
  readonly #deletedInContainers = new Set<string>();
  /** Tasks and choices are numbered in the order in which they happen. */
  #counter = 0;
  readonly #taskNumbers = new Map<string, number>();
  readonly #choiceNumbers = new Map<string, number>();
  /** The host and the volumes of each task that has started. */
  readonly #taskPlaces = new Map<string, { readonly host: Host; readonly volumes: readonly string[] }>();
  readonly #superseded = new Map<string, SupersededTask>();
  /** The volumes whose last choice was the promotion of their second copy. */
  readonly #promoted = new Set<string>();
  /** The failed attempts of each transfer. A coordinator that is killed may lose the record of its last one. */
  readonly #failureCounts = new WeakMap<RunningCoordinator, Map<string, Set<number | undefined>>>();

  constructor(findings: ViolationRecorder, cluster: Cluster, model: VolumeModel) {
    super();
    this.#findings = findings;
    this.#cluster = cluster;
    this.#model = model;
    model.onWrite = (volume, write) => this.#required.set(write, volume);
  }

  /** Checks D1. */
  poll(): void {
    this.#noteSilentHosts();
    const existing = this.#existingWrites();
    if (this.#required.size > 0) this.#findings.count("D1 writes exist");
    for (const [write, volume] of this.#required)
      if (!existing.has(write))
        return this.#findings.report("D1", `${write} of ${volume} is on no disk and in no backup`);
  }

  override commitSubmitted(coordinator: RunningCoordinator, { changes, events }: Commit): void {
    for (const { type } of events)
      if (COUNTED_EVENTS.test(type)) this.eventCounts.set(type, (this.eventCounts.get(type) ?? 0) + 1);
    for (const change of changes)
      if (change.kind === "volumeTransfer" && change.op === "put" && change.record.lastError !== undefined)
        this.#attemptFailed(coordinator, change.record);
    for (const { type, subject } of events) if (CHOICE_EVENTS.has(type)) this.userChose(subject.name);
    for (const { type, subject } of events) if (type === "volume.promoted") this.#promoted.add(subject.name);
    // Bringing back replaced data also switches the other volumes of its services, and davit must say so.
    if (events.some(({ type }) => type === "volume.imported"))
      for (const { type, subject } of events) if (type === "volume.located") this.userChose(subject.name);
    for (const change of changes)
      if (change.kind === "task" && change.op === "put" && !this.#taskNumbers.has(change.record.id))
        this.#taskNumbers.set(change.record.id, ++this.#counter);
  }

  /** Checks D5. A failure that a full disk kept the coordinator from saving is submitted again with the same number. */
  #attemptFailed(coordinator: RunningCoordinator, { id, failedAttempts }: VolumeTransfer): void {
    const counts = this.#failureCounts.get(coordinator) ?? new Map<string, Set<number | undefined>>();
    const numbers = (counts.get(id) ?? new Set()).add(failedAttempts);
    this.#failureCounts.set(coordinator, counts.set(id, numbers));
    this.#findings.check(
      "D5 three failures",
      numbers.size < 3,
      () => `transfer ${id} goes on after ${numbers.size} failures`,
    );
  }

  /** Checks D2. A node that is cut off cannot know of a choice, so tasks from before the choice are exempt. */
  override containerStarted(host: Host, container: SimContainer): void {
    const taskId = container.request?.task.taskId;
    if (taskId === undefined) return;
    if (this.#taskPlaces.has(taskId)) return this.#checkRestart(host, taskId, container);
    this.#taskPlaces.set(taskId, { host, volumes: volumesOf(container) });
    for (const name of volumesOf(container)) {
      if (
        this.#findings.exempts(
          "D2 task older than a choice",
          (this.#taskNumbers.get(taskId) ?? 0) < (this.#choiceNumbers.get(name) ?? 0),
        )
      )
        continue;
      const writes = this.#model.diskOf(host).writesOf(name) ?? [];
      const previous = this.#current.get(name);
      const found = new Set(writes);
      const missing = previous?.writes.filter((write) => !found.has(write)) ?? [];
      this.#findings.check(
        "D2 new task",
        missing.length === 0,
        () =>
          `${container.name} starts on ${host.name} without ${missing.length} writes of ${name} from ${previous?.host.name}`,
      );
      this.#current.set(name, { host, writes });
      this.#supersedeTasks(name, host, found);
    }
  }

  #supersedeTasks(volume: string, successor: Host, writes: ReadonlySet<string>): void {
    const { state } = this.#cluster;
    const { copy } = [...state.volume.values()].find(({ name }) => name === volume) ?? {};
    const isAutomatic = this.#promoted.has(volume) && copy?.promoteMs !== undefined;
    const countBefore = this.#superseded.size;
    for (const [taskId, { host, volumes }] of this.#taskPlaces) {
      if (host.isUp || !volumes.includes(volume) || this.#superseded.has(taskId)) continue;
      const oldWrites = this.#model.diskOf(host).writesOf(volume) ?? [];
      const isCopy = this.#promoted.has(volume) || oldWrites.some((write) => writes.has(write));
      if (isCopy) this.#superseded.set(taskId, { host, volume, successor, isAutomatic, silentAtMs: -Infinity });
    }
    if (this.#superseded.size === countBefore) return;
    this.#findings.count("D2 superseded task");
    this.onSuperseded();
  }

  #noteSilentHosts(): void {
    const { network, nowMs } = this.#cluster.simulation;
    for (const task of this.#superseded.values()) {
      const { host = task.successor } = this.#current.get(task.volume) ?? {};
      const way = [task.host.address, host.address];
      const isCut = task.host.isUp && !(network.isOpen(way) && network.isOpen(way.toReversed()));
      const isSilent = isCut || host.core === undefined || !host.engine.daemon.isAlive;
      task.silentAtMs = Math.max(isSilent ? nowMs : task.silentAtMs, host.disturbedMs);
    }
  }

  #checkRestart(host: Host, taskId: string, { name, request }: SimContainer): void {
    this.#noteSilentHosts();
    const task = this.#superseded.get(taskId);
    this.#superseded.delete(taskId);
    const current = task && this.#current.get(task.volume);
    if (task === undefined || current === undefined || current.host === host || current.isDestroyed === true) return;
    // A node cannot protect a volume of which its assignments do not yet say that it exists.
    if (request?.task.volumes.some(({ mustExist, lineage }) => mustExist && lineage) !== true) return;
    const couldAsk =
      Number.isFinite(host.core?.lease.confirmedBootMs) ||
      this.#cluster.simulation.nowMs - task.silentAtMs > ANSWER_TIME_MS;
    if (!this.#findings.exempts("D2 nobody to ask", !couldAsk && !task.isAutomatic))
      this.#findings.report("D2", `${name} starts again after a reboot, although ${current.host.name} has newer data`);
  }

  /** The next task of the volume may start from any data. */
  userChose(volume: string): void {
    this.#choiceNumbers.set(volume, ++this.#counter);
    this.#current.delete(volume);
    this.#promoted.delete(volume);
  }

  /** A user has given up a host. A coordinator that is restored cannot learn what data it has. */
  hostGivenUp(host: Host): void {
    for (const [name, data] of this.#current)
      if (data.host === host) this.#current.set(name, { ...data, isDestroyed: true });
  }

  /** A restored coordinator knows nothing of data that is gone or given up. */
  coordinatorRestored(): void {
    for (const [name, data] of this.#current) if (data.isDestroyed === true) this.userChose(name);
  }

  userNamed(host: Host, name: string): void {
    const writes = this.#model.diskOf(host).writesOf(name);
    if (writes !== undefined) this.#namedFolders.add(writes);
  }

  /** Checks D1 for data that davit has selected by itself. */
  prunedWithoutName(host: Host, name: string, currentWrites: readonly string[]): void {
    const writes = this.#model.diskOf(host).writesOf(name) ?? [];
    const lost = writes.filter((write) => !currentWrites.includes(write));
    this.#findings.check(
      "D1 prune without a name",
      lost.length === 0,
      () => `a prune deletes ${name} on ${host.name} with ${lost.length} writes that the current data lacks`,
    );
    this.#namedFolders.add(writes);
  }

  /** Deletes a volume for davit. Returns false if it does not exist. */
  delete(host: Host, name: string): boolean {
    const disk = this.#model.diskOf(host);
    const writes = disk.writesOf(name);
    const existed = disk.entries.delete(name);
    this.#model.deletedVolumes.add(`${host.name} ${name}`);
    if (writes !== undefined && this.#findings.exempts("D1 named by a command", this.#namedFolders.has(writes)))
      this.#release(writes);
    return existed;
  }

  /** Deletes a volume as `docker volume prune` on its host would. */
  destroy(host: Host, name: string): void {
    this.poll();
    const disk = this.#model.diskOf(host);
    const [writes = [], current] = [disk.writesOf(name), this.#current.get(name)];
    if (current?.writes === writes) this.#current.set(name, { ...current, isDestroyed: true });
    if (current?.writes === writes && this.#isUnknownAfterRestore(name)) this.userChose(name);
    disk.entries.delete(name);
    this.#model.deletedVolumes.add(`${host.name} ${name}`);
    this.#release(writes);
  }

  /** Whether a restored coordinator still waits for nodes, and none has told it of the volume's data yet. */
  #isUnknownAfterRestore(name: string): boolean {
    const { restoreWait, volume, volumePin } = this.#cluster.state;
    return restoreWait.size > 0 && ![...volume.values()].some((one) => one.name === name && volumePin.has(one.id));
  }

  /** Deletes a volume's files as `rm -rf` in its container would. If it regrows quickly, its backups may push out older ones. */
  empty(host: Host, name: string): void {
    this.poll();
    const writes = this.#model.diskOf(host).writesOf(name)?.splice(0) ?? [];
    for (const write of writes) this.#deletedInContainers.add(write);
    this.#release(writes);
  }

  /** Checks D3. Otherwise `keep` has named the snapshot. */
  snapshotForgotten(volume: string, forgotten: SimSnapshot, newest: SimSnapshot): void {
    const lost = forgotten.writes.filter(
      (write) =>
        !newest.writes.includes(write) &&
        !this.#findings.exempts("D3 deleted in the container", this.#deletedInContainers.has(write)),
    );
    this.#findings.check(
      "D3 backup pushed out",
      lost.length === 0,
      () => `a backup of ${volume} pushes out one with ${lost.length} writes that it lacks`,
    );
    this.#release(forgotten.writes);
  }

  /** Allows these writes to be gone. Those that exist elsewhere must stay. */
  #release(writes: readonly string[]): void {
    const existing = this.#existingWrites();
    for (const write of writes) if (!existing.has(write)) this.#required.delete(write);
  }

  #existingWrites(): ReadonlySet<string> {
    const existing = new Set<string>();
    for (const host of this.#cluster.nodes)
      for (const [name, { data }] of this.#model.diskOf(host).entries)
        if (parseStagingName(name) === undefined) for (const write of data?.writes ?? []) existing.add(write);
    for (const snapshots of this.#model.snapshots.values())
      for (const { writes } of snapshots) for (const write of writes) existing.add(write);
    return existing;
  }
}
