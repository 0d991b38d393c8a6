// After the agent starts, finds out whether the data of its tasks is still current. Until a coordinator confirms the
// stored assignments, it asks the other agents (peers) whether they know of newer data. It also answers their questions.
// src/core/volumes/data-wait.ts has the rules.

import { reasonOf } from "#core/base/errors.ts";
import type { NodeId } from "#core/base/ids.ts";
import type { OtherCopies, TaskAssignment } from "#core/model/assignments.ts";
import type { MeshNode } from "#core/model/network/routes.ts";
import { type DataHistory, lineagesOf } from "#core/model/volumes/data-history.ts";
import type { WaitingVolume } from "#core/protocol/local-status.ts";
import { type DataVersion, MAX_PEER_VOLUMES, type PeerDataAnswer } from "#core/protocol/peer-frames.ts";
import { type DataWait, dataWaitOf, describeDataWait, mayHaveNewerCopy } from "#core/volumes/data-wait.ts";
import type { Clock, Timer } from "#ports/clock.ts";
import type { Log } from "#ports/log.ts";
import type { AgentDisk } from "../os/disk.ts";

/** A confirmation from this long before the agent's start still counts, so that a restart of the agent delays nothing. */
const CONFIRMATION_LOOKBACK_MS = 10_000;
const ASK_INTERVAL_MS = 1_000;
/** A peer that has stopped answering may have got newer data since. */
const ANSWER_LIFETIME_MS = 5_000;
/** Keeps the reports of newer data, because their peer may be off after the next reboot. */
const SUPERSEDED_FILE = "superseded-data.json";

export type DataConfirmationContext = {
  readonly nodeId: string;
  readonly clock: Clock;
  readonly log: Log;
  readonly disk: AgentDisk;
  readonly readHistory?: ((volume: string) => Promise<DataHistory | undefined>) | undefined;
  readonly tasks: () => readonly TaskAssignment[];
  readonly isRunning: (task: TaskAssignment) => boolean;
  readonly nodes: () => readonly MeshNode[] | undefined;
  /** When a coordinator last confirmed the assignments. */
  readonly confirmedBootMs: () => number;
  readonly hasCoordinator: () => boolean;
  /** Asks the connected peers. */
  readonly askPeers: (volumes: readonly DataVersion[]) => void;
  /** Called when a wait may have changed. */
  readonly onChange: () => void;
};

type UnconfirmedData = DataVersion & { readonly otherCopies: OtherCopies | undefined };
type Answer = { readonly atMs: number; readonly keys: ReadonlySet<string>; readonly hasCoordinator: boolean };

export class DataConfirmation {
  readonly #context: DataConfirmationContext;
  readonly #startedBootMs: number;
  readonly #answers = new Map<NodeId, Answer>();
  /** The keys of the data that a task already runs on, or that a user has chosen. */
  readonly #acceptedKeys = new Set<string>();
  /** The name of the peer that knows of newer data, by the key of the old data. */
  readonly #superseded: Map<string, string>;
  #timer: Timer | undefined;
  #saving = Promise.resolve();

  constructor(context: DataConfirmationContext, superseded: ReadonlyMap<string, string>) {
    this.#context = context;
    this.#superseded = new Map(superseded);
    this.#startedBootMs = context.clock.bootMs();
  }

  /** Call this when tasks or containers may have changed. It asks the peers for as long as any data is unconfirmed. */
  update(): void {
    if (this.#isConfirmed) return;
    const { tasks, isRunning, askPeers, clock, onChange } = this.#context;
    for (const task of tasks()) if (this.#unconfirmedDataOf(task).length > 0 && isRunning(task)) this.#accept(task);
    const volumes = [...this.#unconfirmedData().values()];
    if (this.#timer !== undefined || volumes.length === 0) return;
    askPeers(volumes.slice(0, MAX_PEER_VOLUMES));
    this.#timer = clock.after(ASK_INTERVAL_MS, () => {
      this.#timer = undefined;
      this.update();
      onChange();
    });
  }

  /** Call this when a coordinator has confirmed the assignments. That overrules what the peers have said. */
  onConfirmed(): void {
    if (this.#timer !== undefined) this.#context.onChange();
    if (this.#superseded.size === 0) return;
    this.#superseded.clear();
    this.#save();
  }

  stop(): void {
    this.#timer?.cancel();
  }

  /** Returns why the task must wait, or undefined if it may start. */
  waitReasonOf(task: TaskAssignment): string | undefined {
    return this.#waitingVolumeOf(task)?.reason;
  }

  get waitingVolumes(): readonly WaitingVolume[] {
    return this.#independentTasks().flatMap((task) => this.#waitingVolumeOf(task) ?? []);
  }

  /**
   * Ends the wait of the tasks that mount the volume, for all their volumes, unless a peer knows of newer data. Returns
   * what these tasks waited for.
   */
  use(volume: string): readonly WaitingVolume[] {
    const tasks = this.#independentTasks().filter(({ volumes }) => volumes.some(({ name }) => name === volume));
    const waits = tasks.flatMap((task) => this.#waitingVolumeOf(task) ?? []);
    if (waits.length === 0 || waits.some(({ canUse }) => !canUse)) return waits;
    this.#context.log.warn("a user starts tasks on unconfirmed data", { volume });
    for (const task of tasks) this.#accept(task);
    this.#context.onChange();
    return waits;
  }

  recordAnswer(peer: MeshNode, { current, superseded, hasCoordinator }: PeerDataAnswer): void {
    const { clock, log, onChange } = this.#context;
    this.#answers.set(peer.nodeId, { atMs: clock.bootMs(), keys: new Set(current.map(keyOf)), hasCoordinator });
    const asked = this.#unconfirmedData();
    for (const data of superseded) {
      if (!asked.has(keyOf(data)) || this.#superseded.has(keyOf(data))) continue;
      log.warn("a peer knows of newer data", { volume: data.name, peer: peer.name });
      this.#superseded.set(keyOf(data), peer.name);
      this.#save();
    }
    if (asked.size > 0) onChange();
  }

  /** Answers a peer. Rejects if a history cannot be read, as while Docker is down. */
  async answer(volumes: readonly DataVersion[]): Promise<PeerDataAnswer> {
    const { readHistory, tasks, hasCoordinator } = this.#context;
    const [current, superseded]: [DataVersion[], DataVersion[]] = [[], []];
    for (const data of volumes) {
      const history = await readHistory?.(data.name);
      // A task may be assigned a new generation before the history has it.
      const assigned = tasks().flatMap((task) => task.volumes.find(({ name }) => name === data.name)?.lineage ?? []);
      const lineages = [...assigned, ...(history === undefined ? [] : lineagesOf(history))];
      (lineages.some(({ supersedes }) => supersedes.includes(data.generation)) ? superseded : current).push(data);
    }
    return { type: "dataAnswer", current, superseded, hasCoordinator: hasCoordinator() };
  }

  get #isConfirmed(): boolean {
    return this.#context.confirmedBootMs() > this.#startedBootMs - CONFIRMATION_LOOKBACK_MS;
  }

  /** Returns the tasks that can start without a coordinator. */
  #independentTasks(): readonly TaskAssignment[] {
    return this.#context
      .tasks()
      .filter(({ leaseMs, onlyPrepare }) => leaseMs === undefined && onlyPrepare !== true)
      .filter(({ volumes }) => !volumes.some(({ isOnHold }) => isOnHold === true));
  }

  #accept(task: TaskAssignment): void {
    for (const data of this.#unconfirmedDataOf(task)) this.#acceptedKeys.add(keyOf(data));
  }

  #unconfirmedData(): ReadonlyMap<string, DataVersion> {
    const all = this.#context.tasks().flatMap((task) => this.#unconfirmedDataOf(task));
    return new Map(all.map((data) => [keyOf(data), { name: data.name, generation: data.generation }]));
  }

  #unconfirmedDataOf({ volumes, desired }: TaskAssignment): readonly UnconfirmedData[] {
    if (desired !== "running" || this.#isConfirmed) return [];
    return volumes
      .flatMap(({ name, mustExist, lineage, otherCopies }) =>
        mustExist && lineage !== undefined ? { name, generation: lineage.generation, otherCopies } : [],
      )
      .filter((data) => mayHaveNewerCopy(data.otherCopies) && !this.#acceptedKeys.has(keyOf(data)));
  }

  #waitingVolumeOf(task: TaskAssignment): WaitingVolume | undefined {
    const waits = this.#unconfirmedDataOf(task).flatMap((data) => {
      const wait = this.#waitOf(data);
      return wait === undefined ? [] : { name: data.name, wait };
    });
    const first = waits.find(({ wait }) => wait.kind === "superseded") ?? waits[0];
    if (first === undefined) return undefined;
    const { name, wait } = first;
    return {
      name,
      service: task.serviceName,
      reason: describeDataWait(name, wait),
      canUse: wait.kind !== "superseded",
    };
  }

  #waitOf(data: UnconfirmedData): DataWait | undefined {
    const { clock, nodeId: ownId, nodes, hasCoordinator } = this.#context;
    const nowMs = clock.bootMs();
    const answers = [...this.#answers].filter(
      ([, { atMs, keys }]) => nowMs - atMs < ANSWER_LIFETIME_MS && keys.has(keyOf(data)),
    );
    return dataWaitOf({
      otherCopies: data.otherCopies,
      site: nodes()?.find(({ nodeId }) => nodeId === ownId)?.site,
      otherNodes: nodes()?.filter(({ nodeId }) => nodeId !== ownId),
      supersededOn: this.#superseded.get(keyOf(data)),
      answeredIds: new Set(answers.map(([id]) => id)),
      hasCoordinator: hasCoordinator() || answers.some(([, answer]) => answer.hasCoordinator),
      waitedMs: nowMs - this.#startedBootMs,
    });
  }

  #save(): void {
    const { disk, log } = this.#context;
    this.#saving = this.#saving
      .then(() => disk.write(SUPERSEDED_FILE, JSON.stringify([...this.#superseded])))
      .catch((error: unknown) => log.error("cannot save which data is old", { reason: reasonOf(error) }));
  }
}

/** A damaged file counts as empty, because the peers are asked again. */
export async function loadSupersededData(disk: AgentDisk): Promise<ReadonlyMap<string, string>> {
  const text = await disk.read(SUPERSEDED_FILE);
  try {
    return new Map(JSON.parse(text ?? "[]") as [string, string][]);
  } catch {
    return new Map();
  }
}

function keyOf({ name, generation }: DataVersion): string {
  return `${name} ${generation}`;
}
