// Implements the core of the agent: its stored state, its sessions with the coordinator, and its reconcile loop. It
// depends only on ports, so that a simulator can run all of it. main.ts adds sockets, systemd and metrics.

import { reasonOf } from "../../src/core/model/errors.ts";
import type { TaskStatus } from "../../src/core/model/records.ts";
import { STATE_COPIES } from "../../src/core/model/state-copy.ts";
import type { Welcome } from "../../src/core/protocol/frames.ts";
import type { Clock } from "../../src/ports/clock.ts";
import type { Log } from "../../src/ports/log.ts";
import type { Verifier } from "../../src/ports/signer.ts";
import type { AgentIdentity, AgentPorts } from "./agent-ports.ts";
import { AppliedWork } from "./applied.ts";
import { ConfigStore } from "./held/config-store.ts";
import { HeldRoutes } from "./held/held-routes.ts";
import { HeldWork } from "./held/held-work.ts";
import { SecretStore } from "./held/secret-store.ts";
import { RunStore } from "./held/run-store.ts";
import { type NetworkInput, NetworkLanes } from "./network/network-driver.ts";
import { endpointsOf, networkView, withStandings } from "./network/network-view.ts";
import { type PeerPorts, Peers } from "./peers/peers.ts";
import type { AgentPlan } from "./plan/types.ts";
import { ReadyTasks } from "./ready-tasks.ts";
import { AgentSession } from "./session/agent-session.ts";
import { welcomeClaims } from "./session/check-token.ts";
import { Departure, HEARD_MS, HUSH_MS } from "./session/departure.ts";
import { EpochKeeper } from "./session/epoch-keeper.ts";
import { type IssuerKeys, IssuerTime } from "./session/issuer.ts";
import { LeaseKeeper } from "./session/lease-keeper.ts";
import type { AgentStream, OpenSession, SessionShared } from "./session/shared.ts";
import { EngineOutage } from "./tasks/engine-outage.ts";
import { EngineView } from "./tasks/engine-view.ts";
import { EngineWatch, type EngineWorker } from "./tasks/engine-watch.ts";
import { Prober } from "./tasks/prober.ts";
import { Reconciler } from "./tasks/reconciler.ts";

/** The stores that are loaded from the node's disk at startup. */
type Held = {
  readonly epochs: EpochKeeper;
  readonly lease: LeaseKeeper;
  readonly held: HeldWork;
  readonly routes: HeldRoutes;
  readonly runs: RunStore;
  readonly configs: ConfigStore;
  readonly secrets: SecretStore;
};

export class AgentCore implements SessionShared {
  readonly nodeId: string;
  readonly agentVersion: string;
  readonly clock: Clock;
  readonly log: Log;
  readonly verifier: Verifier;
  readonly issuerKeys: IssuerKeys;
  readonly issuerTime: IssuerTime;
  readonly epochs: EpochKeeper;
  readonly lease: LeaseKeeper;
  readonly held: HeldWork;
  readonly routes: HeldRoutes;
  readonly runs: RunStore;
  readonly view: EngineView;
  readonly #ports: AgentPorts;
  readonly #configs: ConfigStore;
  readonly #secrets: SecretStore;
  readonly #reconciler: Reconciler;
  readonly #watch: EngineWatch;
  readonly #outage: EngineOutage;
  readonly #network: NetworkLanes;
  readonly #peers: Peers | undefined;
  readonly #ready: ReadyTasks;
  #session: OpenSession | undefined;
  #departure: Departure | undefined;
  readonly #applied: AppliedWork;
  #toldTrouble: string | undefined;

  private constructor(ports: AgentPorts, identity: AgentIdentity, loaded: Held) {
    this.#ports = ports;
    this.nodeId = identity.nodeId;
    this.agentVersion = identity.version;
    this.clock = ports.clock;
    this.log = ports.log;
    this.verifier = ports.verifier;
    this.issuerKeys = ports.issuerKeys;
    this.issuerTime = new IssuerTime(ports.clock);
    this.epochs = loaded.epochs;
    this.lease = loaded.lease;
    this.held = loaded.held;
    this.routes = loaded.routes;
    this.runs = loaded.runs;
    this.#configs = loaded.configs;
    this.#secrets = loaded.secrets;
    this.#ready = new ReadyTasks(loaded.held, loaded.runs);
    this.view = new EngineView(ports.engine, identity.clusterId);
    this.#network = this.#createLanes(ports);
    this.#peers = ports.peers === undefined ? undefined : this.#createPeers(ports, ports.peers);
    const prober = new Prober(ports.probes, ports.clock, () => this.#reconciler.wake());
    this.#reconciler = new Reconciler({
      ...identity,
      engine: ports.engine,
      view: this.view,
      held: this.held,
      runs: this.runs,
      prober,
      configs: loaded.configs,
      secrets: loaded.secrets,
      configSource: () => this.#configSource(),
      network: () => this.#network.state,
      clock: ports.clock,
      log: ports.log,
      portOwners: ports.portOwners,
      connections: ports.connections,
      leaseLeftMs: (leaseMs) => this.lease.leftOf(leaseMs),
      wiring: ports.wiring,
      fetchImage: ports.fetchImage,
      onEngineLost: (reason) => this.#watch.lost(reason),
      onStatuses: (changed, gone) => this.#session?.observe(changed, gone),
      onPlanned: (plan) => this.#planned(plan),
    });
    this.#outage = this.#createOutage(ports);
    this.#watch = new EngineWatch(ports.engine, this.view, this.#engineWorker(), ports.clock, ports.log);
    this.#applied = new AppliedWork({
      ...loaded,
      appliedRoutes: () => this.#network.applied,
      tell: (frame) => this.tell(frame),
      onGone: (id) => this.#session?.observe([], [id]),
    });
    this.lease.onConfirmed = () => this.#leaseConfirmed();
  }

  #leaseConfirmed(): void {
    if ([...this.held.tasks.values()].some((work) => work.leaseMs !== undefined)) this.#reconciler.wake();
  }

  #createLanes({ parts, clock, log }: AgentPorts): NetworkLanes {
    return new NetworkLanes({
      parts,
      clock,
      log: log.with({ part: "network" }),
      input: () => this.#networkInput(),
      onChange: () => this.#networkChanged(),
      // Peers depend only on the mesh, so a node still reports task readiness if its firewall rules are rejected.
      onPart: ({ name }, { mesh }) => (name === "mesh" ? this.#peers?.follow(mesh) : undefined),
    });
  }

  #createPeers({ clock, random, log, signer }: AgentPorts, peers: PeerPorts): Peers {
    return new Peers({
      ...peers,
      nodeId: this.nodeId,
      clock,
      log: log.with({ part: "peers" }),
      signer,
      newNonce: () => this.newNonce(),
      fraction: () => random.fraction(),
      isGranted: () => this.lease.isHeld,
      ready: () => this.ready,
      endpoints: () => endpointsOf(this.routes.sections),
      onChange: () => this.#network.wake(),
    });
  }

  #createOutage({ clock, liveContainers }: AgentPorts): EngineOutage {
    return new EngineOutage({
      clock,
      checkTasks: () => {
        this.#reconciler.checkWithoutEngine(liveContainers());
        // An agent that has lost its state files must not report to its peers that none of its tasks is ready.
        if (this.runs.all.size > 0) this.#tellPeers();
      },
      onChange: () => this.#tellFacts(),
    });
  }

  #engineWorker(): EngineWorker {
    return {
      resume: () => {
        // After a restart, Docker may have recreated its own firewall rules in front of davit's.
        this.#network.wake();
        this.#reconciler.resume();
        this.#outage.end();
      },
      failed: (error) => this.#outage.failed(error),
      pause: () => this.#reconciler.pause(),
      wake: () => this.#reconciler.wake(),
    };
  }

  /** Loads the state that the previous agent process stored. Rejects if a state file cannot be read. */
  static async load(ports: AgentPorts, identity: AgentIdentity): Promise<AgentCore> {
    const { disk, clock, log, hasher, sealer } = ports;
    const [epochs, lease, held, routes, runs, configs, secrets] = [
      await EpochKeeper.load(disk),
      await LeaseKeeper.load(disk, clock, log),
      await HeldWork.load(disk),
      await HeldRoutes.load(disk),
      await RunStore.load(disk, identity.bootId),
      await ConfigStore.load(disk, hasher),
      await SecretStore.load(disk, sealer),
    ];
    return new AgentCore(ports, identity, { epochs, lease, held, routes, runs, configs, secrets });
  }

  /**
   * Runs until `signal` aborts: connects to Docker, reconciles tasks, follows Docker's events, and reconnects when
   * needed.
   */
  async run(signal: AbortSignal): Promise<void> {
    this.#ports.calls?.begin(
      (waiting, active) => this.tell({ type: "called", waiting, active }),
      () => this.#network.wake(),
    );
    // Apply the stored network configuration before the first request to Docker.
    this.#network.wake();
    await this.#watch.run(signal);
    this.#outage.stop();
    this.#network.stop();
    this.#peers?.stop();
    this.#ports.calls?.stop();
  }

  /** The IDs of this node's ready tasks. Undefined until this process has checked them once. */
  get ready(): ReadonlySet<string> | undefined {
    return this.#ready.ids;
  }

  get isLeaving(): boolean {
    return this.#departure !== undefined;
  }

  /**
   * Prepares for a host shutdown. Resolves when the movable tasks have moved or timed out, and peers have stopped
   * routing requests to the remaining ones.
   */
  async leave(): Promise<void> {
    this.#departure ??= new Departure({
      clock: this.clock,
      tell: (frame) => this.tell(frame),
      isConnected: () => this.isConnected,
      isGranted: () => this.lease.isHeld,
    });
    this.log.info("the host shuts down");
    const reason = await this.#departure.over;
    this.log.info("the host may go down", { reason });
    const hadReady = this.#ready.end();
    if (this.#peers === undefined) return;
    this.#peers.changed();
    if (!hadReady) return;
    await this.#peers.heard(HEARD_MS);
    await this.clock.sleep(HUSH_MS);
  }

  moving(tasks: number): void {
    this.#departure?.hear(tasks);
  }

  /** A short status text for the agent. */
  get state(): string {
    if (this.#departure !== undefined) return this.#departure.state;
    const tasks = `${this.held.tasks.size} tasks`;
    const session = this.#session === undefined ? "no coordinator connected" : "coordinator connected";
    return this.#watch.trouble === undefined
      ? `${tasks}, ${session}`
      : `waits for the container engine: ${this.#watch.trouble}`;
  }

  get underWay(): readonly string[] {
    return this.#reconciler.underWay;
  }

  stateCopies(): Promise<readonly string[]> {
    return this.#ports.disk.list(STATE_COPIES);
  }

  get isConnected(): boolean {
    return this.#session !== undefined;
  }

  /** Starts a session for a new connection. The coordinator must authenticate first. */
  accept(stream: AgentStream): void {
    // oxlint-disable-next-line no-new -- the session lives by its stream and reports itself when open
    new AgentSession(stream, this);
  }

  tell(frame: Parameters<OpenSession["tell"]>[0]): void {
    this.#session?.tell(frame);
  }

  newNonce(): string {
    return Buffer.from(this.#ports.random.bytes(24)).toString("base64url");
  }

  signChallenge(challenge: string): Promise<string> {
    const nowMs = this.issuerTime.nowMs() ?? this.clock.nowMs();
    return this.#ports.signer.sign(welcomeClaims(this.nodeId, challenge, nowMs));
  }

  async nodeFacts(): Promise<Welcome["node"]> {
    const facts = { ...(await this.#ports.nodeFacts()), ...this.#outage.facts };
    const { trouble } = this.#network;
    return trouble === undefined ? facts : { ...facts, networkTrouble: trouble };
  }

  statuses(): readonly TaskStatus[] {
    return this.runs.statuses;
  }

  goneTasks(): readonly string[] {
    return [...this.held.tasks.values()]
      .filter((work) => work.desired === "remove" && !this.runs.all.has(work.taskId))
      .map((work) => work.taskId);
  }

  opened(session: OpenSession): void {
    const older = this.#session;
    this.#session = session;
    this.lease.beginSession();
    older?.refuse("superseded", "a newer session of the coordinator took its place");
    this.log.info("session opened", { epoch: this.epochs.newest?.epoch });
    // Tasks that were waiting for a coordinator can continue.
    this.#reconciler.wake();
  }

  ended(session: OpenSession, reason: string): void {
    if (this.#session !== session) return;
    this.#session = undefined;
    this.log.info("session ended", { reason });
  }

  workReceived(changed: readonly string[]): void {
    this.#applied.changed(changed);
    this.lease.holds(this.held.position);
    this.#network.wake();
    this.sendProgress();
    this.#reconciler.wake();
    // The node's section arrives last. Until then, tasks that use these files may still be missing.
    if (this.held.node === undefined) return;
    for (const store of [this.#configs, this.#secrets])
      store
        .retain(() => [...this.held.tasks.values()])
        .catch((error: unknown) => this.log.error("cannot drop files", { reason: reasonOf(error) }));
  }

  routesReceived(): void {
    this.#peers?.routesChanged();
    this.#network.wake();
    this.sendProgress();
  }

  #networkInput(): NetworkInput | undefined {
    const { position } = this.routes;
    const view = networkView(this.held.node, this.held.tasks, this.routes.sections);
    if (view === undefined || position === undefined) return undefined;
    const peers = this.#peers;
    const known = peers === undefined ? view : withStandings(view, (endpoint) => peers.standingOf(endpoint));
    const { calls } = this.#ports;
    return { view: calls === undefined ? known : { ...known, activations: calls.follow(known) }, position };
  }

  #networkChanged(): void {
    this.sendProgress();
    this.#reconciler.wake();
    const { trouble } = this.#network;
    if (trouble === this.#toldTrouble) return;
    this.#toldTrouble = trouble;
    this.#tellFacts();
  }

  #tellFacts(): void {
    this.nodeFacts()
      .then((node) => this.tell({ type: "node", node }))
      .catch((error: unknown) => this.log.error("cannot report the node's facts", { reason: reasonOf(error) }));
  }

  #configSource(): ((config: string) => Promise<Uint8Array>) | undefined {
    const session = this.#session;
    return session === undefined ? undefined : (config) => session.fetchConfig(config);
  }

  sendProgress(): void {
    this.#applied.tell();
  }

  /** Called after each planning pass over all tasks. */
  #planned({ unsettled }: AgentPlan): void {
    this.#tellPeers();
    this.#applied.planned(unsettled);
  }

  #tellPeers(): void {
    if (this.#peers !== undefined && this.#ready.look()) this.#peers.changed();
  }

  /** Closes the session and flushes the run records to disk before the process exits. */
  async close(): Promise<void> {
    this.#session?.close("the agent stops");
    await this.runs
      .flush()
      .catch((error: unknown) => this.log.error("cannot keep attempts", { reason: reasonOf(error) }));
  }
}
