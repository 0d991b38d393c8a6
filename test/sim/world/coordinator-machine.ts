// Simulates the coordinator's machine, which runs the real coordinator on a fake store, clock and network. The
// coordinator can be killed, lose power and be restarted. In a pair there are two such machines (see pair.ts).

import type { CommitQueue } from "#coordinator/base/commit-queue.ts";
import { assembleCoordinator, initializeState } from "#coordinator/control/assemble.ts";
import type { Coordinator } from "#coordinator/control/coordinator.ts";
import type { Controller, ControllerContext } from "#coordinator/controllers/controller.ts";
import { ControllerRunner } from "#coordinator/controllers/runner.ts";
import type { AgentAuth } from "#coordinator/keys/trust.ts";
import { PairMember } from "#coordinator/pair/member.ts";
import { DavitError } from "#core/base/errors.ts";
import { ID_BYTES, idFromBytes, idSourceFrom } from "#core/base/ids.ts";
import type { Command, CommandContext } from "#core/commands/base/command.ts";
import { gatewaysOf, leaseMsOf } from "#core/facts/nodes/sites.ts";
import type { EpochHistory } from "#core/model/nodes/lease.ts";
import type { IssuerKey, Node } from "#core/model/records.ts";
import type { Clock } from "#ports/clock.ts";
import type { AgentDialer, ControlStream } from "#ports/node-session.ts";
import type { AcceptedStream, DialedStream, PairNetwork } from "#ports/pair.ts";
import type { Store } from "#ports/store.ts";
import { nextRunTime } from "../fakes/calendar.ts";
import { Connection } from "../fakes/connection.ts";
import type { NetworkMachine } from "../fakes/network.ts";
import { SimMemberStore } from "../fakes/sim-member-store.ts";
import { SIM_SCHEMA, SimStore, type StoreFile } from "../fakes/sim-store.ts";
import { issuerKey, signerBy, simHasher, verifierOf } from "../fakes/trust.ts";
import { CrashPoints } from "../kernel/crash-points.ts";
import { HostClock } from "../kernel/host-clock.ts";
import { Lifetime } from "../kernel/scheduler.ts";
import type { SeededRandom } from "../kernel/seeded-random.ts";
import type { Host } from "./host.ts";
import type { SimPair } from "./pair.ts";
import type { Simulation } from "./simulation.ts";

const RESTART_MS = 1_000;
/** The coordinator always detects a pause longer than this, and then restarts all leases. */
const NOTICED_PAUSE_MS = 2_010;
/** Far more than can delay the end of one lease. */
const MAX_KEPT_PAUSES = 100;
/** A pause of this length always makes the check of the leases late, so the coordinator knows of its own delay. */
const DELAYING_PAUSE_MS = 400;
/** The same connect timeout as in src/ssh. */
const CONNECT_TIMEOUT_MS = 3_000;
/** Round trips to open a stream: TCP, key exchange, authentication and the socket. */
const HANDSHAKE_ROUND_TRIPS = 4;

/** One coordinator process, from its start to its end. */
export type RunningCoordinator = {
  readonly machine: CoordinatorMachine;
  readonly lifetime: Lifetime;
  readonly chain: EpochHistory;
  readonly epoch: number;
  readonly nonce: string;
  readonly queue: CommitQueue;
  readonly coordinator: Coordinator;
  readonly runner: ControllerRunner;
  readonly trust: AgentAuth;
  readonly store: Store;
  readonly clock: Clock;
  readonly startedMs: number;
};

export class CoordinatorMachine implements NetworkMachine {
  readonly address: string;
  readonly file: StoreFile;
  readonly clock: HostClock;
  readonly chance: SeededRandom;
  /** "submitted": a transaction was handed to the store. "durable": it is on disk but not yet acknowledged. */
  readonly crashPoints = new CrashPoints<"submitted" | "durable">();
  readonly #simulation: Simulation;
  readonly #hosts: ReadonlyMap<string, Host>;
  readonly #connections = new Set<Connection>();
  #machine: Lifetime | undefined = new Lifetime("coordinator's machine");
  #process: Lifetime | undefined;
  #running: RunningCoordinator | undefined;
  /** The connections that the other member of a pair has opened to this one. */
  readonly #accepted = new Set<Connection>();
  #member: PairMember | undefined;
  #isEnding = false;
  /** Set if this machine is one of the two members of a pair. */
  pair: SimPair | undefined;
  /** The newest schema of this machine's davit. */
  newestSchema = SIM_SCHEMA;
  /** Whether the coordinator is restarted when it exits. */
  isSupervised = true;
  /** While set, the coordinator does not start. */
  isHalted = false;
  /** Creates further controllers for each process. */
  moreControllers: (context: ControllerContext, lifetime: Lifetime, coordinator: Coordinator) => readonly Controller[] =
    () => [];
  /** The simulation time at which the coordinator last resumed from a pause. */
  resumedMs = 0;
  #pausedMs = 0;
  /** The latest pauses of the present process, in simulation time. They do not overlap. */
  readonly #delays: { readonly fromMs: number; untilMs: number }[] = [];
  /** The error with which the coordinator exited for good, because the agents had accepted another one. */
  refused: string | undefined;
  /** When the nodes last refused this member of a pair. Unlike a single coordinator, it starts again. */
  lastRefusedMs = -Infinity;

  constructor(
    simulation: Simulation,
    address: string,
    file: StoreFile,
    hosts: ReadonlyMap<string, Host>,
    clockRate: number,
  ) {
    this.#simulation = simulation;
    this.address = address;
    this.file = file;
    this.#hosts = hosts;
    this.chance = simulation.chance.fork(address);
    this.clock = new HostClock(simulation.scheduler, clockRate, this.chance.between(10_000, 10_000_000));
    simulation.network.add(this);
    file.onEpoch = (chain) => simulation.observers.forEach((witness) => witness.epochStarted(chain));
    file.onSubmit = (commit) => {
      const { running } = this;
      if (running !== undefined) for (const witness of simulation.observers) witness.commitSubmitted(running, commit);
      this.crashPoints.reach("submitted");
    };
    file.onDurable = (commit, revision, state) => {
      const running = this.#running;
      if (running !== undefined && running.lifetime === this.#process) {
        for (const witness of simulation.observers) witness.commitPersisted(running, commit, revision, state);
        if (this.pair !== undefined) this.pair.commitPersisted(running, commit, revision);
        else for (const witness of simulation.observers) witness.commitCounted(running, commit, revision);
      }
      this.crashPoints.reach("durable");
    };
  }

  get isUp(): boolean {
    return this.#machine !== undefined;
  }

  /** The coordinator once it has started its epoch, or undefined if none is running. */
  get running(): RunningCoordinator | undefined {
    // While a new process is still starting, #running refers to the previous one.
    const isCurrent = this.#process?.isAlive === true && this.#running?.lifetime === this.#process;
    return isCurrent && !this.#isEnding ? this.#running : undefined;
  }

  /** The member of a pair, once the process has read its files. */
  get member(): PairMember | undefined {
    return this.#process?.isAlive === true ? this.#member : undefined;
  }

  get isPaused(): boolean {
    return (this.#process?.pausedUntilMs ?? 0) > this.#simulation.nowMs;
  }

  get lifetime(): Lifetime | undefined {
    return this.#process;
  }

  start(): void {
    if (this.#machine === undefined || this.#process?.isAlive === true || this.refused !== undefined || this.isHalted)
      return;
    const lifetime = new Lifetime("coordinator", this.#machine);
    this.#process = lifetime;
    this.resumedMs = 0;
    this.#delays.length = 0;
    [this.#member, this.#isEnding] = [undefined, false];
    this.#startProcess(lifetime).catch((error: unknown) => {
      if (!lifetime.isAlive || this.#isEnding) return;
      this.#log(`cannot start: ${String(error)}`);
      this.kill();
    });
  }

  async #startProcess(lifetime: Lifetime): Promise<void> {
    const { scheduler, journal } = this.#simulation;
    const clock = this.clock.portOf(lifetime);
    const chance = this.chance.fork(`life ${scheduler.count}`);
    const store =
      this.pair === undefined
        ? new SimStore(this.file, scheduler, chance.fork("store"), lifetime)
        : await this.#untilPrimary(this.pair, lifetime, chance);
    const loaded = await store.load();
    this.pair?.loaded(this, loaded);
    const member = this.#member;
    const onFatalError = (error: DavitError): void => this.#handleFatalError(lifetime, error);
    const begun = await initializeState({ store, loaded, clock, random: chance.port, onFatalError });
    this.pair?.initialized(this, loaded);
    const { queue, epochHistory, epoch } = begun;
    const log = journal.logOf(this.address);
    let keys = 0;
    const { coordinator, controllers, trust } = assembleCoordinator({
      ...begun,
      clock,
      random: chance.fork("plan").port,
      hasher: simHasher,
      nextRunTime,
      log,
      dialer: this.dialer(lifetime),
      signerOf: (known) => signerBy(() => newestKey(known())),
      verifierOf: (jwk) => verifierOf(() => [jwk]),
      newIssuerKey: async () => issuerKey(`issuer-${epoch.epoch}-${++keys}`, clock.nowMs()),
      decrypt: (encrypted) => encrypted,
      onNodeRemoved: () => {},
      confirmPrimary: () => member?.confirmPrimary(),
      whenTakeoverLostChanges: member?.whenTakeoverLostChanges(),
      hasStandby: () => this.pair !== undefined && this.file.row !== undefined,
      onFatalError,
    });
    if (this.#isEnding) return;
    const runner = new ControllerRunner(
      [...controllers, ...this.moreControllers(coordinator.context, lifetime, coordinator)],
      log,
    );
    this.#running = {
      machine: this,
      lifetime,
      chain: epochHistory,
      ...epoch,
      queue,
      coordinator,
      runner,
      trust,
      store,
      clock,
      startedMs: scheduler.nowMs,
    };
    for (const witness of this.#simulation.observers) witness.coordinatorStarted(this.#running);
    this.#log(`begins epoch ${epoch.epoch}`);
    runner.start();
  }

  async #untilPrimary(pair: SimPair, lifetime: Lifetime, chance: SeededRandom): Promise<Store> {
    const { scheduler, journal } = this.#simulation;
    const own = new SimMemberStore(this.file, scheduler, chance.fork("store"), lifetime, this.newestSchema);
    own.onReplay = (step) => this.crashPoints.reach(step);
    const network: PairNetwork = {
      dialMember: (node) => this.#dialMember(lifetime, pair.machineOf(node.id)),
      dialAgent: (node) => this.#dial(lifetime, node, undefined),
      signerOf: (known) => signerBy(() => newestKey(known())),
      sendLayers: (node, images, _state, onProgress) => pair.sendLayers(lifetime, node.id, images, onProgress),
    };
    this.#member = await PairMember.start({
      store: own,
      network,
      clock: this.clock.portOf(lifetime),
      random: chance.fork("pair").port,
      log: journal.logOf(this.address),
      restart: (error) => this.#handleFatalError(lifetime, error),
    });
    const store = await this.#member.untilPrimary();
    return {
      ...store,
      commit: async (commit) => {
        const result = await store.commit(commit);
        pair.commitCounted(commit);
        return result;
      },
    };
  }

  /** Ends a member as the real main.ts does: it stops the controllers, hands over, and exits. */
  #endMember(reason: string): void {
    if (this.#isEnding) return;
    const [running, lifetime] = [this.running, this.#process];
    this.#isEnding = true;
    running?.runner.stop(reason);
    const exit = (): void => void this.#simulation.scheduler.after(1, lifetime, () => this.kill());
    void Promise.resolve(this.#member?.stop()).then(exit);
  }

  /** Handles a fatal error of the coordinator. */
  #handleFatalError(lifetime: Lifetime, error: DavitError): void {
    if (!lifetime.isAlive) return;
    this.#log(`ends: ${error.message}`);
    if (error.code === "forked_history") this.lastRefusedMs = this.#simulation.nowMs;
    if (this.pair !== undefined) return queueMicrotask(() => this.#endMember(error.message));
    if (error.code === "forked_history") this.refused = error.message;
    // The real main.ts stops the controllers and then exits.
    this.#simulation.scheduler.after(1, lifetime, () => this.kill());
  }

  /** Runs a user's command. Rejects if no coordinator runs, and never settles if it dies meanwhile. */
  command<Result>(command: Command<Result>): Promise<{ readonly result: Result; readonly revision: number }> {
    const { running } = this;
    if (running === undefined) return Promise.reject(new DavitError("unavailable", "no coordinator answers"));
    const context: CommandContext = {
      nowMs: running.clock.nowMs(),
      newId: idSourceFrom(idFromBytes(this.chance.port.bytes(ID_BYTES))),
      hash: (text) => simHasher.hash(text),
      hashBytes: (bytes) => simHasher.hashBytes(bytes),
      nextRunTime,
    };
    return running.queue.commit((state) => command(state, context));
  }

  /** Simulates SIGKILL. Data already written to the operating system survives. */
  kill(afterMs: number = RESTART_MS): void {
    const lifetime = this.#process;
    if (lifetime?.isAlive !== true) return;
    this.file.processEnded();
    lifetime.end();
    for (const connection of this.#connections) connection.processEnded("coordinator");
    this.#connections.clear();
    for (const connection of this.#accepted) connection.processEnded("agent");
    this.#accepted.clear();
    if (this.isSupervised) this.#simulation.scheduler.after(afterMs, this.#machine, () => this.start());
  }

  /** Simulates SIGTERM. The coordinator notifies the nodes before it exits. */
  stop(): void {
    const { pair, lifetime } = this;
    if (pair !== undefined)
      return void this.#simulation.scheduler.after(0, lifetime, () => this.#endMember("stopping"));
    const { running } = this;
    if (running === undefined) return;
    running.runner.stop("the coordinator is stopping; containers keep running");
    this.#simulation.scheduler.after(20, running.lifetime, () => this.kill());
  }

  pause(forMs: number): void {
    this.#pausedMs = this.#simulation.nowMs;
    if (!this.isPaused) this.#delays.push({ fromMs: this.#pausedMs, untilMs: this.#pausedMs + forMs });
    if (this.#delays.length > MAX_KEPT_PAUSES) this.#delays.shift();
    this.#process?.pauseUntil(this.#simulation.nowMs + forMs);
    if (forMs > NOTICED_PAUSE_MS) this.resumedMs = Math.max(this.resumedMs, this.#simulation.nowMs + forMs);
  }

  /** Returns for how long the coordinator knows that it was paused between these simulation times. */
  delayMsBetween(startMs: number, endMs: number): number {
    if (this.clock.hasStoodStillWithin(this.#simulation.nowMs - startMs)) return 0;
    return this.#delays
      .filter(({ fromMs, untilMs }) => untilMs - fromMs >= DELAYING_PAUSE_MS)
      .reduce((sum, { fromMs, untilMs }) => sum + Math.max(0, Math.min(untilMs, endMs) - Math.max(fromMs, startMs)), 0);
  }

  resume(): void {
    this.#machine?.unpause();
    this.#process?.unpause();
    this.#simulation.scheduler.releasePostponed();
    const { nowMs } = this.#simulation;
    for (const delay of this.#delays) delay.untilMs = Math.min(delay.untilMs, nowMs);
    if (this.resumedMs <= nowMs) return;
    // A pause that ends early may be too short to be detected.
    this.resumedMs = nowMs - this.#pausedMs > NOTICED_PAUSE_MS ? nowMs : 0;
  }

  powerOff(): void {
    if (this.#machine === undefined) return;
    this.#log("loses its power");
    this.file.powerLost(this.chance.happens(0.5));
    this.#loseUnsavedClockStep();
    this.#machine.end();
    this.#machine = undefined;
    this.#connections.clear();
    this.#accepted.clear();
    this.#simulation.network.notifyChange();
  }

  powerOn(): void {
    if (this.#machine !== undefined) return;
    this.#log("boots");
    this.#machine = new Lifetime("coordinator's machine");
    this.clock.reboot();
    this.#simulation.network.notifyChange();
    if (this.isSupervised)
      this.#simulation.scheduler.after(this.chance.between(500, 3_000), this.#machine, () => this.start());
  }

  /**
   * Whether the coordinator can detect a wall clock step. It cannot while the power is off, or before it has saved both
   * clocks after a boot.
   */
  get canDetectClockSteps(): boolean {
    const [cluster] = this.file.state.cluster.values();
    return this.isUp && cluster?.clock?.bootId === this.clock.bootId();
  }

  /**
   * After a power loss, an unsaved forward step looks like elapsed time. A backward step at most makes the coordinator
   * wait a little longer.
   */
  #loseUnsavedClockStep(): void {
    const [cluster] = this.file.state.cluster.values();
    const noted = cluster?.clock;
    if (noted?.bootId !== this.clock.bootId()) return;
    const stepMs = Math.max(0, this.clock.nowMs() - noted.wallMs - (this.clock.bootMs() - noted.bootMs));
    for (const { clock } of this.pair?.machines ?? [this]) clock.countStepAsElapsed(stepMs);
  }

  dialer(lifetime: Lifetime): AgentDialer<Node> {
    return {
      openControlStream: (target, via) => this.#dial(lifetime, target, via),
    };
  }

  /** A connection holds on to the processes and sessions at its ends, which would look like a leak of theirs. */
  forgetEndedConnections(): void {
    for (const connections of [this.#connections, ...[...this.#hosts.values()].map((host) => host.connections)])
      for (const connection of connections) if (connection.releaseIfEnded()) connections.delete(connection);
  }

  /** Delivers the last messages between the members again. */
  repeatMessages(): void {
    for (const connection of this.#accepted) connection.repeat();
  }

  /** The members' messages are not frames, but they travel in the same way. */
  async #dialMember(lifetime: Lifetime, other: CoordinatorMachine): Promise<DialedStream> {
    const way = [this.address, other.address];
    await this.#logIn(lifetime, way, other.address);
    const [member, listener] = [other.member, other.lifetime];
    if (member === undefined || listener === undefined)
      throw new DavitError("ssh_failed", `reach ${other.address}: connection refused`);
    const connection = new Connection(
      this.#simulation.network,
      way,
      { coordinator: lifetime, agent: listener },
      () => {},
    );
    this.#connections.add(connection);
    other.#accepted.add(connection);
    this.#simulation.scheduler.after(0, listener, () => member.accept(connection.agent as unknown as AcceptedStream));
    return connection.coordinator as unknown as DialedStream;
  }

  async #logIn(
    lifetime: Lifetime,
    way: readonly string[],
    name: string,
    timeoutMs = CONNECT_TIMEOUT_MS,
  ): Promise<void> {
    const { scheduler, network } = this.#simulation;
    const back = way.toReversed();
    const isOpen = (): boolean => network.isOpen(way) && network.isOpen(back);
    const untilMs = scheduler.nowMs + timeoutMs;
    for (let step = 0; step < HANDSHAKE_ROUND_TRIPS; step++) {
      const tripMs = network.delayMs(way) + network.delayMs(back);
      if (!isOpen() || scheduler.nowMs + tripMs > untilMs) {
        await scheduler.later(untilMs - scheduler.nowMs, lifetime, () => undefined);
        throw new DavitError("ssh_failed", `connect to ${name}: no answer within ${timeoutMs / 1_000} s`);
      }
      await scheduler.later(tripMs, lifetime, () => undefined);
    }
  }

  /** Tries one gateway after the other, as src/ssh does, and returns the path that works. */
  async #logInThroughGateway(lifetime: Lifetime, target: Node, via: Node | undefined): Promise<readonly string[]> {
    const timeoutMs = Math.max(5_000, leaseMsOf(target) / 6);
    for (const gateway of via === undefined ? gatewaysOf(this.file.state) : [via]) {
      const way = [this.address, gateway.address.host, target.address.host];
      const isLoggedIn = await this.#logIn(lifetime, way, target.name, timeoutMs).then(
        () => true,
        () => false,
      );
      if (isLoggedIn) return way;
    }
    throw new DavitError("ssh_failed", `reach ${target.name}: no gateway leads there`);
  }

  async #dial(lifetime: Lifetime, target: Node, via: Node | undefined): Promise<ControlStream> {
    const { network } = this.#simulation;
    let way: readonly string[] = [this.address, ...(via === undefined ? [] : [via.address.host]), target.address.host];
    if (target.edge === undefined) await this.#logIn(lifetime, way, target.name);
    else way = await this.#logInThroughGateway(lifetime, target, via);
    const host = this.#hosts.get(target.address.host);
    const agent = host?.agentLife;
    if (host?.core === undefined || agent === undefined)
      throw new DavitError("ssh_failed", `reach the agent of ${target.name}: connection refused`);
    const { observers } = this.#simulation;
    const connection: Connection = new Connection(network, way, { coordinator: lifetime, agent }, (side, frame) => {
      const running = this.#running;
      if (side === "coordinator" && running?.lifetime === lifetime)
        for (const witness of observers)
          witness.coordinatorReceived(running, target.id, frame as Parameters<typeof witness.coordinatorReceived>[2]);
      if (side === "agent" && running?.lifetime === lifetime)
        for (const witness of observers)
          witness.agentReceived(
            host,
            { epoch: running.epoch, nonce: running.nonce },
            frame as Parameters<typeof witness.agentReceived>[2],
          );
    });
    if (target.edge !== undefined) connection.edgeLeaseMs = leaseMsOf(target);
    this.#connections.add(connection);
    host.connections.add(connection);
    host.accept(connection.agent);
    const [stream, { pair }] = [connection.coordinator, this];
    if (pair === undefined) return stream;
    const send = stream.send.bind(stream);
    stream.send = (frame) => {
      pair.onFrameSent(host, frame);
      send(frame);
    };
    return stream;
  }

  #log(what: string): void {
    this.#simulation.journal.write(this.address, what);
  }
}

function newestKey(keys: readonly IssuerKey[]): string {
  return keys.toSorted((a, b) => b.createdAtMs - a.createdAtMs)[0]?.id ?? "";
}
