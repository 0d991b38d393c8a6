// Implements the core of the agent: its stored state, its sessions with the coordinator, and its reconcile loop. It
// depends only on injected interfaces (ports), so that a simulator can run all of it. main.ts adds sockets, systemd and
// metrics.

import { deepEqual } from "#core/base/canonical.ts";
import { reasonOf } from "#core/base/errors.ts";
import type { ServiceId } from "#core/base/ids.ts";
import { edgeSiteOf } from "#core/mesh/paths.ts";
import type { TaskAssignment } from "#core/model/assignments.ts";
import { STATE_BACKUPS_FOLDER } from "#core/model/cluster/state-backup.ts";
import { isServerlessFunction } from "#core/model/functions/function.ts";
import type { TaskStatus } from "#core/model/records.ts";
import type { VoteStore } from "#core/pair/vote-store.ts";
import type { Welcome } from "#core/protocol/frames.ts";
import type { PrepareImageRequest } from "#core/protocol/image-calls.ts";
import type { Clock } from "#ports/clock.ts";
import type { ContainerRequest } from "#ports/container-engine.ts";
import type { Log } from "#ports/log.ts";
import type { Verifier } from "#ports/signer.ts";
import { TaskFence, watchdogStatus } from "../fence/task-fence.ts";
import { ConditionMonitor } from "../monitors/condition-monitor.ts";
import type { RunningFunction } from "../network/activator/service-activity.ts";
import { endpointsOf, meshOf, networkView, serviceRoutesOf, withEndpointStates } from "../network/base/network-view.ts";
import { preferOwnSite } from "../network/base/site-preference.ts";
import { type NetworkInput, NetworkStages } from "../network/network-driver.ts";
import { DataConfirmation, loadSupersededData } from "../peers/data-confirmation.ts";
import { type PeerDeps, Peers } from "../peers/peers.ts";
import type { AgentPlan } from "../plan/base/types.ts";
import { AgentSession } from "../session/agent-session.ts";
import { welcomeClaims } from "../session/check-token.ts";
import { EpochStore } from "../session/epoch-store.ts";
import { BALANCER_NOTICE_MS, HostShutdown, PEER_ACK_TIMEOUT_MS, PEER_REROUTE_MS } from "../session/host-shutdown.ts";
import { type IssuerKeys, CoordinatorClock } from "../session/issuer.ts";
import { LeaseStore } from "../session/lease-store.ts";
import type { AgentStream, OpenSession, SharedSessionState } from "../session/shared.ts";
import { createVoteStore } from "../session/witness.ts";
import type { Freezer } from "../sleep/freezer.ts";
import { LightSleep } from "../sleep/light-sleep.ts";
import type { RunningContainer } from "../sleep/sleep-groups.ts";
import { StackQueue } from "../sleep/stack-queue.ts";
import { AssignmentStore } from "../state/assignment-store.ts";
import { ConfigStore } from "../state/config-store.ts";
import { ImagePushStore } from "../state/image-push-store.ts";
import { NodeStart } from "../state/node-start.ts";
import { RoutesStore } from "../state/routes-store.ts";
import { RunStore } from "../state/run-store.ts";
import { SecretStore } from "../state/secret-store.ts";
import { EngineOutageMonitor } from "../tasks/engine-outage.ts";
import { EngineView } from "../tasks/engine-view.ts";
import { EngineWatch, type EngineListener } from "../tasks/engine-watch.ts";
import { createContainer } from "../tasks/execute.ts";
import { Pauses } from "../tasks/pauses.ts";
import { PortWatcher } from "../tasks/port-watcher.ts";
import { Prober } from "../tasks/prober.ts";
import type { AgentIdentity } from "../tasks/reconciler-ports.ts";
import { Reconciler } from "../tasks/reconciler.ts";
import { RouteRequests } from "../tasks/route-requests.ts";
import type { AgentPorts } from "./agent-ports.ts";
import { AppliedVersions } from "./applied-versions.ts";
import { HostGuards } from "./host-guards.ts";
import { ReadyTasks } from "./ready-tasks.ts";

const KEPT_IMAGES_TIMEOUT_MS = 5_000;
/** A coordinator that restores a backup waits 5 s for this node's report, which must arrive even if Docker hangs. */
const LIST_IMAGES_TIMEOUT_MS = 3_000;

/**
 * The stores that are loaded from the node's disk at startup. `epochs` holds the coordinator's epochs; an epoch
 * identifies one start of the coordinator. `routes` holds the network configuration. `runs` holds the agent's record of
 * each task that it runs.
 */
type LoadedStores = {
  readonly epochs: EpochStore;
  readonly lease: LeaseStore;
  readonly assignments: AssignmentStore;
  readonly routes: RoutesStore;
  readonly runs: RunStore;
  readonly configs: ConfigStore;
  readonly secrets: SecretStore;
  readonly superseded: ReadonlyMap<string, string>;
  readonly nodeStart: NodeStart;
};

type NetworkFacts = Pick<Welcome["node"], "networkError" | "ingressFault" | "reachedGateways">;

export class AgentCore implements SharedSessionState {
  readonly nodeId: string;
  readonly agentVersion: string;
  readonly clock: Clock;
  readonly log: Log;
  readonly verifier: Verifier;
  /** The issuer is the coordinator, which issues the tokens that this agent verifies. */
  readonly issuerKeys: IssuerKeys;
  readonly issuerTime: CoordinatorClock;
  readonly imagePushes: ImagePushStore;
  readonly votes: VoteStore;
  readonly epochs: EpochStore;
  readonly lease: LeaseStore;
  readonly assignments: AssignmentStore;
  readonly routes: RoutesStore;
  readonly runs: RunStore;
  readonly engineView: EngineView;
  readonly pauses: Pauses;
  readonly lightSleep: LightSleep | undefined;
  readonly dataConfirmation: DataConfirmation;
  readonly #ports: AgentPorts;
  readonly #configs: ConfigStore;
  readonly #secrets: SecretStore;
  readonly #nodeStart: NodeStart;
  readonly #fence: TaskFence;
  readonly #stackQueue: StackQueue;
  readonly #reconciler: Reconciler;
  readonly #engineWatch: EngineWatch;
  readonly #outage: EngineOutageMonitor;
  readonly #conditions: ConditionMonitor | undefined;
  readonly #guards: HostGuards | undefined;
  readonly #network: NetworkStages;
  readonly #peers: Peers | undefined;
  readonly #readyTasks: ReadyTasks;
  #session: OpenSession | undefined;
  #hostShutdown: HostShutdown | undefined;
  readonly #appliedVersions: AppliedVersions;
  #resolveKeptImages: ((images: readonly string[]) => void) | undefined;
  onHeartbeat: SharedSessionState["onHeartbeat"] = () => {};
  #reportedNetworkFacts: NetworkFacts = {};

  private constructor(ports: AgentPorts, identity: AgentIdentity, loaded: LoadedStores) {
    this.#ports = ports;
    this.nodeId = identity.nodeId;
    this.agentVersion = identity.version;
    this.clock = ports.clock;
    this.log = ports.log;
    this.verifier = ports.verifier;
    this.issuerKeys = ports.issuerKeys;
    this.issuerTime = new CoordinatorClock(ports.clock);
    this.epochs = loaded.epochs;
    this.imagePushes = new ImagePushStore(ports.disk, ports.log);
    this.votes = createVoteStore(ports.disk, () => this.newNonce());
    this.lease = loaded.lease;
    this.assignments = loaded.assignments;
    this.routes = loaded.routes;
    this.runs = loaded.runs;
    this.#configs = loaded.configs;
    this.#secrets = loaded.secrets;
    this.#nodeStart = loaded.nodeStart;
    this.#readyTasks = new ReadyTasks(loaded.assignments, loaded.runs);
    this.engineView = new EngineView(ports.engine, identity.clusterId, ports.isProcessAlive);
    this.#network = this.#createNetworkStages(ports);
    this.dataConfirmation = this.#createDataConfirmation(ports, loaded);
    this.#peers = ports.peers === undefined ? undefined : this.#createPeers(ports, ports.peers);
    this.#fence = new TaskFence({
      ...ports,
      tasks: () => this.assignments.tasks,
      confirmedBootMs: () => this.lease.confirmedBootMs,
    });
    this.lightSleep = ports.freezer && this.#createLightSleep(ports.freezer);
    this.#stackQueue = new StackQueue(ports, () => this.assignments.tasks);
    this.pauses = new Pauses(ports.clock, ports.log, (remainingMs) => this.sendFrame({ type: "pause", remainingMs }));
    this.#reconciler = this.#createReconciler(ports, identity);
    this.#outage = this.#createOutage(ports);
    this.#conditions = this.#createConditionMonitor(ports);
    this.#guards = this.#createGuards(ports);
    this.#engineWatch = new EngineWatch(
      ports.engine,
      this.engineView,
      this.#createEngineListener(),
      ports.clock,
      ports.log,
    );
    this.#appliedVersions = new AppliedVersions({
      ...loaded,
      appliedRoutes: () => this.#network.appliedVersion,
      ingressFailure: () => this.#network.ingressFailure,
      ingress: ports.networkControllers.find(({ name }) => name === "ingress"),
      sendFrame: (frame) => this.sendFrame(frame),
      onTaskRemoved: (id) => this.#session?.reportTaskChanges([], [id]),
    });
    this.lease.onConfirmed = () => this.#onLeaseConfirmed();
  }

  #createReconciler(ports: AgentPorts, identity: AgentIdentity): Reconciler {
    const probes = this.lightSleep?.guardProbes(ports.probes) ?? ports.probes;
    const portWatcher = new PortWatcher(ports.sockets, ports.clock, () => this.#reconciler.wake());
    const prober = new Prober(probes, portWatcher, ports.clock, () => this.#reconciler.wake(), this.pauses);
    return new Reconciler({
      ...ports,
      ...identity,
      view: this.engineView,
      assignments: this.assignments,
      runs: this.runs,
      prober,
      portWatcher,
      routeRequests: new RouteRequests(ports.sendRouteRequest, ports.clock, () => this.#reconciler.wake()),
      pauses: this.pauses,
      configs: this.#configs,
      secrets: this.#secrets,
      configSource: () => this.#configFetcher(),
      network: () => this.#network.state,
      leaseLeftMs: (leaseMs) => this.lease.remainingTaskLeaseMs(leaseMs),
      dataWaitReason: (task) => this.dataConfirmation.waitReasonOf(task),
      diskShortage: () => this.#guards?.diskShortage,
      routesOf: (service) => serviceRoutesOf(this.routes.sections, service),
      readinessOf: (endpoint) => this.#peers?.readinessOf(endpoint) ?? "ready",
      nodeStart: this.#nodeStart,
      stackQueue: this.#stackQueue,
      fence: this.#fence,
      onEngineLost: (reason) => this.#engineWatch.reconnect(reason),
      onStatuses: (changed, removed) => this.#session?.reportTaskChanges(changed, removed),
      onPlanned: (plan) => this.#onPlanned(plan),
    });
  }

  #createDataConfirmation(ports: AgentPorts, { superseded }: LoadedStores): DataConfirmation {
    return new DataConfirmation(
      {
        ...ports,
        nodeId: this.nodeId,
        tasks: () => [...this.assignments.tasks.values()],
        isRunning: ({ taskId }) =>
          this.engineView.containers.some(
            ({ labels, state }) => labels["davit.task"] === taskId && state === "running",
          ),
        nodes: () => meshOf(this.routes.sections)?.nodes,
        confirmedBootMs: () => this.lease.confirmedBootMs,
        hasCoordinator: () => this.hasCoordinator,
        askPeers: (volumes) => this.#peers?.askAboutData(volumes) ?? [],
        onChange: () => this.#reconciler.wake(),
      },
      superseded,
    );
  }

  #createLightSleep(freezer: Freezer): LightSleep {
    return new LightSleep({
      freezer,
      clock: this.clock,
      log: this.log,
      tasks: () => this.assignments.tasks.values(),
      runs: () => this.runs.all,
      readyContainerOf: (task) => this.readyContainerOf(task),
      onChange: () => this.sendNodeReport(),
      whileSwapOpen: (write) => this.#guards?.swap?.gate.whileOpen(write) ?? write(),
      reportWoken: (waiting) => this.sendFrame({ type: "activity", waiting, active: [] }),
    });
  }

  readyContainerOf({ taskId, address }: TaskAssignment): RunningContainer | undefined {
    const status = this.runs.all.get(taskId)?.status;
    const container = status?.healthy === true ? this.engineView.container(status.containerId ?? "") : undefined;
    return container?.state === "running" && container.pid !== undefined
      ? { id: container.id, pid: container.pid, address }
      : undefined;
  }

  /** Creates a container that belongs to no task, with the secrets and configs of one. The caller removes it. */
  createUnmanagedContainer(request: ContainerRequest): Promise<string> {
    return createContainer({ ...this.#ports, configs: this.#configs, secrets: this.#secrets }, request);
  }

  prepareImage(request: PrepareImageRequest): Promise<void> {
    return this.#reconciler.prepareImage(request);
  }

  #runningFunctions(): readonly RunningFunction[] {
    return [...this.assignments.tasks.values()].flatMap((task) => {
      const container = isServerlessFunction(task.container) ? this.readyContainerOf(task) : undefined;
      return container === undefined ? [] : [{ serviceId: task.serviceId, pid: container.pid }];
    });
  }

  #onLeaseConfirmed(): void {
    this.#fence.renewDeadlines();
    this.dataConfirmation.onConfirmed();
    if ([...this.assignments.tasks.values()].some((assignment) => assignment.leaseMs !== undefined))
      this.#reconciler.wake();
  }

  #createNetworkStages({ networkControllers, clock, log }: AgentPorts): NetworkStages {
    return new NetworkStages({
      controllers: networkControllers,
      clock,
      log: log.with({ part: "network" }),
      input: () => this.#networkInput(),
      edgeMesh: () => {
        const mesh = meshOf(this.routes.sections);
        return mesh === undefined || edgeSiteOf(mesh, this.nodeId) === undefined
          ? undefined
          : { mesh, nodeId: this.nodeId };
      },
      onChange: () => this.#onNetworkChanged(),
      // Peer connections need only the mesh, so task readiness is still reported if the firewall rules fail to apply.
      onControllerApplied: ({ name }, { mesh }) => (name === "mesh" ? this.#peers?.update(mesh) : undefined),
    });
  }

  #createPeers({ clock, random, log, signer }: AgentPorts, peers: PeerDeps): Peers {
    return new Peers({
      ...peers,
      nodeId: this.nodeId,
      clock,
      log: log.with({ part: "peers" }),
      signer,
      newNonce: () => this.newNonce(),
      randomFraction: () => random.fraction(),
      hasCoordinatorLease: () => this.lease.isValid,
      readyTaskIds: () => this.readyTaskIds,
      answerAboutData: (volumes) => this.dataConfirmation.answer(volumes),
      onDataAnswer: (peer, answer) => this.dataConfirmation.recordAnswer(peer, answer),
      endpoints: () => endpointsOf(this.routes.sections),
      onChange: () => this.#network.wake(),
    });
  }

  #createOutage({ clock, runningContainerIds }: AgentPorts): EngineOutageMonitor {
    return new EngineOutageMonitor({
      clock,
      checkTasks: () => {
        this.#reconciler.checkWithoutEngine(runningContainerIds());
        // Publish readiness only if there are records of task runs. An agent that has lost its state files has none,
        // and would wrongly tell the other agents that none of its tasks is ready.
        if (this.runs.all.size > 0) this.#publishReadiness();
      },
      onChange: () => this.sendNodeReport(),
    });
  }

  #createConditionMonitor({ clock, readResources }: AgentPorts): ConditionMonitor | undefined {
    if (readResources === undefined) return undefined;
    return new ConditionMonitor({
      clock,
      readResources,
      readSwappableBytes: () => this.#guards?.readSwappableBytes() ?? 0,
      network: this.#network,
      unreachablePeers: () => this.#peers?.unreachablePeers ?? [],
      isShuttingDown: () => this.isShuttingDown,
      onChange: () => this.sendNodeReport(),
    });
  }

  #createGuards({ clock, log, usage }: AgentPorts): HostGuards | undefined {
    if (usage === undefined) return undefined;
    const onChange = (): void => {
      this.#reconciler.wake();
      this.sendNodeReport();
    };
    const failAttempt = this.#reconciler.failAttempt.bind(this.#reconciler);
    return new HostGuards(
      { clock, log, assignments: this.assignments, view: this.engineView, failAttempt, onChange },
      usage,
    );
  }

  #createEngineListener(): EngineListener {
    return {
      resume: (wasUnavailable) => {
        if (wasUnavailable) this.pauses.recordContainers(this.engineView.containers);
        // After a restart, Docker may have recreated its own firewall rules in front of davit's.
        if (wasUnavailable) this.#network.recheck();
        this.#guards?.start();
        this.#reconciler.resume();
        this.#outage.recordRecovery();
      },
      onEvent: (event) => {
        this.pauses.recordEvent(event);
        this.lightSleep?.recordEvent(event);
      },
      onFailure: (error) => {
        this.#outage.recordFailure(error);
        this.lightSleep?.recordEngineFailure(error);
      },
      pause: () => this.#reconciler.pause(),
      wake: () => this.#reconciler.wake(),
    };
  }

  /** Loads the state that the previous agent process stored. Rejects if a state file cannot be read. */
  static async load(ports: AgentPorts, identity: AgentIdentity): Promise<AgentCore> {
    const { disk, clock, log, hasher, cipher } = ports;
    const [epochs, lease, assignments, routes, runs, configs, secrets, superseded] = [
      await EpochStore.load(disk),
      await LeaseStore.load(disk, clock, log),
      await AssignmentStore.load(disk),
      await RoutesStore.load(disk, hasher),
      await RunStore.load(disk, identity.bootId),
      await ConfigStore.load(disk, hasher),
      await SecretStore.load(disk, cipher),
      await loadSupersededData(disk),
    ];
    const stores = { epochs, lease, assignments, routes, runs, configs, secrets, superseded };
    const nodeStart = await NodeStart.load(ports, runs.all.values(), identity.bootId);
    return new AgentCore(ports, identity, { ...stores, nodeStart });
  }

  /**
   * Runs until `signal` aborts: connects to Docker, reconciles tasks, follows Docker's events, and reconnects when
   * needed. Also sends `activity` frames, which tell the coordinator which scale-to-zero services have waiting requests
   * or recent traffic.
   */
  async run(signal: AbortSignal): Promise<void> {
    this.#ports.activity?.start(
      (waiting, active) => {
        this.onServicesRequested(waiting);
        this.sendFrame({ type: "activity", waiting, active });
      },
      () => this.#network.wake(),
      () => this.#runningFunctions(),
    );
    this.lightSleep?.start(this.routes.sections);
    // Apply the stored network configuration before the first request to Docker.
    this.#network.wake();
    this.#conditions?.start();
    this.#ports.watchdog.start(() => this.#onWatchdogChanged());
    await this.#engineWatch.run(signal);
    this.lightSleep?.stop();
    if (this.isShuttingDown) await this.#stackQueue.stopForShutdown(this.#ports.engine, this.engineView.containers);
    this.#conditions?.stop();
    this.#guards?.stop();
    this.#ports.watchdog.stop();
    this.#outage.stop();
    this.#network.stop();
    this.#peers?.stop();
    this.dataConfirmation.stop();
    this.#ports.activity?.stop();
  }

  /** The IDs of this node's ready tasks. Undefined until this process has checked the tasks' readiness once. */
  get readyTaskIds(): ReadonlySet<string> | undefined {
    return this.#readyTasks.ids;
  }

  get isShuttingDown(): boolean {
    return this.#hostShutdown !== undefined;
  }

  /**
   * Prepares for a host shutdown. Resolves when the movable tasks have moved (or the wait has timed out), load
   * balancers have left the ingress, and peers have stopped routing requests to the remaining tasks.
   */
  async prepareShutdown(): Promise<void> {
    this.#network.announceShutdown();
    this.#hostShutdown ??= new HostShutdown({
      clock: this.clock,
      sendFrame: (frame) => this.sendFrame(frame),
      isConnected: () => this.isConnected,
      hasLease: () => this.lease.isValid,
    });
    this.log.info("the host is shutting down");
    const ingress = this.#ports.networkControllers.find(({ isServing }) => isServing === true);
    if (ingress !== undefined) await this.clock.sleep(BALANCER_NOTICE_MS);
    const reason = await this.#hostShutdown.done;
    if (ingress?.finishRequests !== undefined) await ingress.finishRequests();
    this.log.info("ready for the host shutdown", { reason });
    const hadReadyTasks = this.#readyTasks.markAllNotReady();
    if (this.#peers === undefined) return;
    this.#peers.readinessChanged();
    if (!hadReadyTasks) return;
    await this.#peers.waitForAcks(PEER_ACK_TIMEOUT_MS);
    await this.clock.sleep(PEER_REROUTE_MS);
  }

  onTasksMoving(tasks: number): void {
    this.#hostShutdown?.setMovingTaskCount(tasks);
  }

  /**
   * Asks the coordinator for the images that this node must not delete, even when its space is short.
   * Resolves with undefined if the coordinator is disconnected or does not answer.
   */
  fetchKeptImages(): Promise<readonly string[] | undefined> {
    return new Promise((resolve) => {
      this.#resolveKeptImages = resolve;
      this.clock.after(KEPT_IMAGES_TIMEOUT_MS, () => resolve(undefined));
      this.sendFrame({ type: "keptImagesRequest" });
    });
  }

  /** Has the containers of ended tasks removed if they use one of these images. */
  setEvictedImages(imageIds: ReadonlySet<string>): void {
    this.engineView.evictedImageIds = imageIds;
    this.#reconciler.wake();
  }

  /** Connections are waiting for these services, so their stacks start first. */
  onServicesRequested(serviceIds: readonly ServiceId[]): void {
    if (this.#stackQueue.request(serviceIds)) this.#reconciler.wake();
  }

  onClusterPause(remainingMs: number): void {
    this.pauses.recordClusterPause(remainingMs);
  }

  onKeptImages(images: readonly string[]): void {
    this.#resolveKeptImages?.(images);
  }

  get isEngineDown(): boolean {
    return this.#outage.facts.conditions?.engine !== undefined;
  }

  /** A short status text for the agent. */
  get statusText(): string {
    if (this.#hostShutdown !== undefined) return this.#hostShutdown.statusText;
    const tasks = `${this.assignments.tasks.size} tasks`;
    const session = this.#session === undefined ? "no coordinator connected" : "coordinator connected";
    return this.#engineWatch.unavailableReason === undefined
      ? `${tasks}, ${session}`
      : `waiting for the container engine: ${this.#engineWatch.unavailableReason}`;
  }

  get activeOperations(): readonly string[] {
    return this.#reconciler.activeOperations;
  }

  async listStoredImages(): Promise<readonly string[] | undefined> {
    const list = this.#ports.listStoredImages;
    if (list === undefined) return undefined;
    return await Promise.race([list(), this.clock.sleep(LIST_IMAGES_TIMEOUT_MS).then(() => undefined)]).catch(
      () => undefined,
    );
  }

  listStateBackups(): Promise<readonly string[]> {
    return this.#ports.disk.list(STATE_BACKUPS_FOLDER);
  }

  get hasHeardPeers(): boolean {
    return this.#peers?.haveAllServingReported ?? true;
  }

  get isConnected(): boolean {
    return this.#session !== undefined;
  }

  /** Whether a coordinator has a session, and has renewed the node's lease in time. */
  get hasCoordinator(): boolean {
    return this.isConnected && this.lease.isValid;
  }

  /**
   * Starts a session for a new connection. The coordinator must authenticate first. The stream's listeners keep the
   * session object alive, and the session calls `onSessionOpened` after the handshake.
   */
  accept(stream: AgentStream): void {
    // oxlint-disable-next-line no-new -- the listeners of the stream keep the session alive
    new AgentSession(stream, this);
  }

  sendFrame(frame: Parameters<OpenSession["sendFrame"]>[0]): void {
    this.#session?.sendFrame(frame);
  }

  newNonce(): string {
    return Buffer.from(this.#ports.random.bytes(24)).toString("base64url");
  }

  signChallenge(challenge: string): Promise<string> {
    const nowMs = this.issuerTime.nowMs() ?? this.clock.nowMs();
    return this.#ports.signer.sign(welcomeClaims(this.nodeId, challenge, nowMs));
  }

  /** Returns the facts that the node reports about its host, including the current network error. */
  async readNodeInfo(): Promise<Welcome["node"]> {
    const hostFacts = await this.#ports.readNodeInfo();
    const watchdog = watchdogStatus(this.#ports.watchdog);
    const facts = {
      ...hostFacts,
      watchdog,
      ...this.#guards?.facts,
      ...this.lightSleep?.facts,
      ...(this.#conditions?.mergeWith(this.#outage.facts) ?? this.#outage.facts),
    };
    return { ...facts, ...this.#networkFacts() };
  }

  #networkFacts(): NetworkFacts {
    const { problem, ingressFault } = this.#network;
    const reachedGateways = this.#ports.networkControllers.flatMap((each) => each.reachedGateways ?? []);
    return {
      ...(problem === undefined ? {} : { networkError: problem }),
      ...(ingressFault && { ingressFault }),
      ...(reachedGateways.length === 0 ? {} : { reachedGateways }),
    };
  }

  taskStatuses(): readonly TaskStatus[] {
    return this.runs.statuses;
  }

  removedTaskIds(): readonly string[] {
    return [...this.assignments.tasks.values()]
      .filter((assignment) => assignment.desired === "remove" && !this.runs.all.has(assignment.taskId))
      .map((assignment) => assignment.taskId);
  }

  onSessionOpened(session: OpenSession): void {
    const previousSession = this.#session;
    this.#session = session;
    this.lease.beginSession();
    previousSession?.refuse("superseded", "a newer session of the coordinator replaced it");
    this.log.info("session opened", { epoch: this.epochs.newest?.epoch });
    // Tasks that were waiting for a coordinator can continue.
    this.#reconciler.wake();
  }

  onSessionEnded(session: OpenSession, reason: string): void {
    if (this.#session !== session) return;
    this.#session = undefined;
    this.log.info("session ended", { reason });
  }

  onAssignmentsReceived(changedSections: readonly string[]): void {
    this.lightSleep?.update();
    this.#appliedVersions.markChanged(changedSections);
    this.lease.confirmRenewals(this.assignments.version);
    this.#network.wake();
    this.sendAppliedVersions();
    this.#reconciler.wake();
    // The assignments arrive in sections, and the `node` section is last. Until then the task list may be incomplete,
    // so no configs or secrets may be deleted.
    if (this.assignments.node === undefined) return;
    for (const store of [this.#configs, this.#secrets])
      store
        .deleteUnused(() => [...this.assignments.tasks.values()])
        .catch((error: unknown) =>
          this.log.error("cannot delete unused configs and secrets", { reason: reasonOf(error) }),
        );
  }

  onRoutesReceived(): void {
    this.#nodeStart.recordRoutes(this.routes.sections);
    this.lightSleep?.setRoutes(this.routes.sections);
    this.#peers?.routesChanged();
    this.#network.wake();
    this.sendAppliedVersions();
  }

  #networkInput(): NetworkInput | undefined {
    const { version } = this.routes;
    const view = networkView(this.assignments.node, this.assignments.tasks, this.routes.sections);
    if (view === undefined || version === undefined) return undefined;
    const peers = this.#peers;
    const localView = preferOwnSite(
      peers === undefined ? view : withEndpointStates(view, (endpoint) => peers.stateOf(endpoint)),
    );
    const { activity } = this.#ports;
    return {
      view: activity === undefined ? localView : { ...localView, wakeListeners: activity.update(localView) },
      version,
    };
  }

  #onNetworkChanged(): void {
    this.#appliedVersions.report("ifChanged");
    this.#reconciler.wake();
    const facts = this.#networkFacts();
    if (deepEqual(facts, this.#reportedNetworkFacts)) return;
    this.#reportedNetworkFacts = facts;
    this.sendNodeReport();
  }

  #onWatchdogChanged(): void {
    this.#reconciler.wake();
    this.sendNodeReport();
  }

  /** Reads the node's facts, and reports them if they have changed. */
  sendNodeReport(): void {
    this.readNodeInfo()
      .then((node) => this.#session?.reportNode(node))
      .catch((error: unknown) => this.log.error("cannot report the node's facts", { reason: reasonOf(error) }));
  }

  hasConfig(id: string): boolean {
    return this.#configs.storedIds.has(id);
  }

  /** Stores a config that arrived over the bulk connection, and ends its fetch over the control stream. */
  async receiveConfig(id: string, bytes: Uint8Array): Promise<void> {
    await this.#configs.save(id, bytes);
    this.#session?.completeConfigFetch(id, bytes);
    this.#reconciler.wake();
  }

  #configFetcher(): ((config: string) => Promise<Uint8Array>) | undefined {
    const session = this.#session;
    return session === undefined ? undefined : (config) => session.fetchConfig(config);
  }

  /** Reports to the coordinator which versions of the assignments and routes this node has applied. */
  sendAppliedVersions(): void {
    this.#appliedVersions.report();
  }

  /** Called after each planning pass over all tasks. */
  #onPlanned({ unconvergedTaskIds }: AgentPlan): void {
    this.#publishReadiness();
    this.lightSleep?.update();
    this.dataConfirmation.update();
    this.#guards?.update();
    this.#appliedVersions.onPlanned(unconvergedTaskIds);
    const containersOf = (taskId: string) =>
      this.engineView.containers.filter(({ labels }) => labels["davit.task"] === taskId);
    this.#fence.revokeDeadlinesOfStoppedTasks((taskId) =>
      containersOf(taskId).some(({ state }) => state !== "exited" && state !== "created"),
    );
    this.#fence.removeUnusedCgroups((taskId) => containersOf(taskId).length > 0);
  }

  #publishReadiness(): void {
    if (this.#peers !== undefined && this.#readyTasks.refresh()) this.#peers.readinessChanged();
  }

  /** Closes the session and flushes the run records to disk before the process exits. */
  async close(): Promise<void> {
    this.#session?.close("the agent is stopping");
    await this.runs
      .flush()
      .catch((error: unknown) => this.log.error("cannot save task statuses to disk", { reason: reasonOf(error) }));
  }
}
