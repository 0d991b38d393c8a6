// Simulates a primary coordinator and its standby, and the commands that a user runs on them. Each member belongs to a
// node, but is a machine of its own, so that faults can hit the two separately as well as together.

import { forceTakeover } from "#coordinator/pair/offline.ts";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import type { NodeId } from "#core/base/ids.ts";
import { invariant } from "#core/base/invariant.ts";
import type { StoredImage } from "#core/model/services/image.ts";
import { applyChanges, copyState, type MutableState, RECORD_KINDS, type State } from "#core/model/world.ts";
import { isPaired, isSameData, isSamePairRecord, MEMBER_FILE } from "#core/pair/pair-record.ts";
import type { PairStatus } from "#core/pair/status.ts";
import { type StoredVote, VOTES_FILE } from "#core/pair/vote-store.ts";
import type { CoordinatorFrame } from "#core/protocol/frames.ts";
import type { Commit, LoadedState } from "#ports/store.ts";
import { headOf, SimMemberStore, wipe } from "../fakes/sim-member-store.ts";
import { StoreFile } from "../fakes/sim-store.ts";
import { Lifetime } from "../kernel/scheduler.ts";
import { CoordinatorMachine, type RunningCoordinator } from "./coordinator-machine.ts";
import type { Host } from "./host.ts";
import type { Simulation } from "./simulation.ts";

const RETRY_MS = 500;
/** Enough for a coordinator to restart and ask the nodes. */
const REFUSED_AGAIN_MS = 5_000;

type PersistedCommit = { readonly running: RunningCoordinator; readonly commit: Commit; readonly revision: number };

export class SimPair {
  readonly machines: readonly [CoordinatorMachine, CoordinatorMachine];
  /** The nodes to which the two machines belong. */
  readonly hosts: readonly [Host, Host];
  /** The member on which a coordinator started last. */
  current: CoordinatorMachine;
  /** The state after all commits that count. The primary's file may be ahead of it. */
  readonly state: MutableState;
  /** The last commit that counts. */
  lastCounted: PersistedCommit | undefined;
  /** How often a user has run `davit takeover`. */
  forcedCount = 0;
  /** After a forced takeover, `standby add` has deleted the data of the other member, which nodes may have followed. */
  hasReplacedRival = false;
  /** Called when a user forces a takeover. */
  onForced: () => void = () => {};
  /** Called for each frame that a member sends to an agent, even if it never arrives. */
  onFrameSent: (host: Host, frame: CoordinatorFrame) => void = () => {};
  /** The images whose layers have been sent to a standby, and how many seconds one transfer takes. */
  readonly sentImages = new Set<string>();
  layerSeconds = 0;
  readonly #simulation: Simulation;
  readonly #nodes: readonly Host[];
  /** The commits that are on a primary's disk and do not count yet. */
  #pending: PersistedCommit[] = [];
  #isCommandRunning = false;

  constructor(simulation: Simulation, first: CoordinatorMachine, hosts: ReadonlyMap<string, Host>) {
    this.#simulation = simulation;
    this.#nodes = [...hosts.values()];
    const [firstHost, secondHost] = this.#nodes;
    invariant(firstHost !== undefined && secondHost !== undefined, "a pair needs two nodes");
    // With different rates, the wall clocks would differ by less than a jump, and no timer could be checked exactly.
    const second = new CoordinatorMachine(simulation, "second", new StoreFile(), hosts, first.clock.rate);
    second.clock.bootPrefix = "second's boot";
    second.isHalted = true;
    this.machines = [first, second];
    this.hosts = [firstHost, secondHost];
    this.current = first;
    this.state = copyState(first.file.state);
    for (const machine of this.machines) machine.pair = this;
  }

  /** Adds the standby as soon as the coordinator runs. */
  start(): void {
    if (this.current.running === undefined) this.#simulation.scheduler.after(RETRY_MS, undefined, () => this.start());
    else void this.addStandby();
  }

  get wasForced(): boolean {
    return this.forcedCount > 0;
  }

  /** Whether the current coordinator keeps restarting, because the nodes refuse it. */
  get isCurrentRefused(): boolean {
    return this.#simulation.nowMs - this.current.lastRefusedMs < REFUSED_AGAIN_MS;
  }

  get other(): CoordinatorMachine {
    return this.otherThan(this.current);
  }

  get status(): PairStatus | undefined {
    return this.current.member?.status();
  }

  get witness(): Host | undefined {
    const id = this.current.file.row?.votes.at(-1)?.witness;
    return this.#nodes.find((host) => host.id === id && !this.hosts.includes(host));
  }

  /** Whether the disks and the witness, not the members' beliefs, allow either member to continue. */
  get isTrulyProtected(): boolean {
    const { row } = this.current.file;
    const votes = JSON.parse(this.witness?.files.text(VOTES_FILE) ?? "[]") as StoredVote[];
    const isFree = votes.some(({ id, holder }) => id === row?.votes[0]?.id && holder === undefined);
    return isFree && row?.votes.length === 1 && isSamePairRecord(row, this.other.file.row);
  }

  /** Whether commits may be waiting for the standby, or for a full disk. */
  get delaysCommits(): boolean {
    const [own, other] = [this.current.file, this.other.file];
    const isBehind = this.#simulation.network.isDegraded || !isSameData(headOf(own), headOf(other));
    return own.health.isFull === true || (isPaired(own.row) && isBehind);
  }

  otherThan(machine: CoordinatorMachine): CoordinatorMachine {
    return this.machines[machine === this.machines[0] ? 1 : 0];
  }

  hostOf(machine: CoordinatorMachine): Host {
    return this.hosts[machine === this.machines[0] ? 0 : 1];
  }

  machineOf(id: NodeId): CoordinatorMachine {
    return this.machines[id === this.hosts[0].id ? 0 : 1];
  }

  /** Cuts the power of a member and of its node, which are one host in reality. */
  powerOff(machine: CoordinatorMachine): void {
    machine.powerOff();
    this.hostOf(machine).powerOff();
  }

  powerOn(machine: CoordinatorMachine): void {
    machine.powerOn();
    this.hostOf(machine).powerOn();
  }

  /** Ends a member and deletes its data. It starts again only after `addStandby`. */
  loseDisk(machine: CoordinatorMachine): void {
    machine.isHalted = true;
    machine.kill();
    wipe(machine.file);
  }

  /** Runs `davit standby add` for the other machine. If that is not a member of the pair yet, its data is replaced. */
  addStandby(witness?: Host): Promise<void> {
    const [primary, standby] = [this.current, this.other];
    return this.#run("standby add", async () => {
      const nodes = { primary: this.hostOf(primary).id, standby: this.hostOf(standby).id };
      const identity = await memberOf(primary).addStandby({ ...nodes, ...(witness && { witness: witness.id }) });
      if (standby.file.files.get(MEMBER_FILE) === identity) return;
      this.hasReplacedRival ||= this.wasForced;
      this.loseDisk(standby);
      // A refused coordinator may have started again during the command.
      if (this.current === standby) this.#turnTo(primary);
      standby.file.files.set(MEMBER_FILE, identity);
      standby.isHalted = false;
      standby.start();
    });
  }

  /** While nodes refuse one of two coordinators, the owner does not overwrite the other one's data. */
  addStandbyUnlessDisputed(): void {
    const isRefused =
      this.isCurrentRefused ||
      this.#nodes.some(({ id }) => this.current.running?.coordinator.refusalReasonOf(id) !== undefined);
    if (!(this.wasForced && isRefused && this.other.running !== undefined)) void this.addStandby();
  }

  /** Turns to the other of two coordinators, and runs the commands that its status names. */
  keepOther(): void {
    this.#turnTo(this.other);
    this.resetRefusingNodes();
    void this.addStandby();
  }

  /** Runs the manual's command on each node that has followed another coordinator. */
  resetRefusingNodes(): void {
    for (const host of this.#nodes)
      if (this.current.running?.coordinator.refusalReasonOf(host.id) !== undefined) host.forgetCoordinator();
  }

  /** Runs `davit standby rm`. The former standby keeps running, as if it could not be reached. */
  removeStandby(): Promise<void> {
    return this.#run("standby rm", () => memberOf(this.current).removeStandby());
  }

  switchRoles(): Promise<void> {
    return this.#run("standby switch", async () => memberOf(this.current).switchRoles());
  }

  /** Runs `davit takeover --force`, which also adopts the epochs of the nodes that it reaches. */
  async takeOver(machine: CoordinatorMachine): Promise<void> {
    if (this.#isCommandRunning || !machine.isUp || machine.file.row === undefined) return;
    const { scheduler, network } = this.#simulation;
    this.#isCommandRunning = true;
    this.forcedCount += 1;
    this.onForced();
    machine.isHalted = true;
    machine.kill();
    await this.#run(`takeover on ${machine.address}`, async () => {
      const store = new SimMemberStore(machine.file, scheduler, machine.chance, new Lifetime("takeover"));
      await forceTakeover(store);
      for (const { address, core } of this.#nodes)
        if (core !== undefined && network.isOpen([machine.address, address, machine.address]))
          await store.addMissingEpochs(await core.epochs.epochHistory());
    });
    this.#isCommandRunning = false;
    machine.isHalted = false;
    machine.start();
  }

  async sendLayers(
    lifetime: Lifetime,
    to: NodeId,
    images: readonly StoredImage[],
    onProgress: () => void,
  ): Promise<void> {
    for (let second = 0; second < this.layerSeconds; second++)
      await this.#simulation.scheduler.later(1_000, lifetime, onProgress);
    for (const { id } of images) this.sentImages.add(`${id} to ${this.hostOf(this.machineOf(to)).name}`);
  }

  commitPersisted(running: RunningCoordinator, commit: Commit, revision: number): void {
    this.#pending.push({ running, commit, revision });
  }

  commitCounted(commit: Commit): void {
    const counted = this.#pending.find((pending) => pending.commit === commit);
    this.#pending = this.#pending.filter((pending) => pending !== counted);
    if (counted !== undefined) this.#count(counted);
  }

  /** A coordinator starts. The pending commits that its file contains count now, and the others never will. */
  loaded(machine: CoordinatorMachine, { state }: LoadedState): void {
    for (const pending of this.#pending.splice(0)) if (contains(machine.file, pending)) this.#count(pending);
    this.#turnTo(machine, state);
  }

  /** The first commit after a takeover is saved before the coordinator runs, so `commitPersisted` misses it. */
  initialized(machine: CoordinatorMachine, { takeoverChanges = [] }: LoadedState): void {
    if (machine === this.current) applyChanges(this.state, takeoverChanges);
  }

  #turnTo(machine: CoordinatorMachine, state: State = machine.file.state): void {
    this.current = machine;
    replaceRecords(this.state, state);
  }

  #count(counted: PersistedCommit): void {
    const { running, commit, revision } = counted;
    this.lastCounted = counted;
    if (running.machine === this.current) applyChanges(this.state, commit.changes);
    for (const observer of this.#simulation.observers) observer.commitCounted(running, commit, revision);
  }

  async #run(what: string, command: () => Promise<void>): Promise<void> {
    const { journal } = this.#simulation;
    try {
      await command();
      journal.write("operator", `${what}: done`);
    } catch (error) {
      if (!(error instanceof DavitError)) throw error;
      journal.write("operator", `${what}: ${reasonOf(error)}`);
    }
  }
}

export function contains(file: StoreFile, { running, revision }: PersistedCommit): boolean {
  return (file.lastRevisions[running.nonce] ?? 0) >= revision;
}

function memberOf({ member, running, isPaused }: CoordinatorMachine): NonNullable<CoordinatorMachine["member"]> {
  if (member === undefined || running === undefined || isPaused)
    throw new DavitError("unavailable", "no coordinator answers");
  return member;
}

function replaceRecords(target: MutableState, source: State): void {
  for (const kind of RECORD_KINDS) {
    const records = target[kind] as Map<string, unknown>;
    records.clear();
    for (const [id, record] of source[kind]) records.set(id, record);
  }
}
