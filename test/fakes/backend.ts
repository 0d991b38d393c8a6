// Creates the coordinator's real Backend on an in-memory store, for tests of the API and the CLI. A WorldModel
// simulates time, the planner and the agents, and advances only when the test runs it. The test sets the responses of
// nodes and hosts.

import { randomBytes } from "node:crypto";
import { readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import { PassThrough, type Duplex } from "node:stream";
import type { Backend, JoiningHost, TaskLogLine } from "#api/backend/backend.ts";
import { encrypt, decrypt } from "#auth/encryption.ts";
import { createSecretEncrypter } from "#auth/secret-values.ts";
import type { JoinProgress, JoinRequest, NodeUpgradeRequest } from "#contract/nodes/nodes.ts";
import type { BackendInput } from "#coordinator/backend-input.ts";
import { createBackend } from "#coordinator/backend.ts";
import type { CommitQueue } from "#coordinator/base/commit-queue.ts";
import { createJitter } from "#coordinator/certificates/create-controller.ts";
import { initializeState } from "#coordinator/control/assemble.ts";
import { AuditLogController } from "#coordinator/monitoring/audit-log-controller.ts";
import { StorageController } from "#coordinator/monitoring/storage-controller.ts";
import type { Replacement } from "#coordinator/nodes/join.ts";
import { NotificationController } from "#coordinator/notifications/notification-controller.ts";
import { createSender } from "#coordinator/notifications/sender.ts";
import { createStandbyOperations } from "#coordinator/pair/hosts/operations.ts";
import { createBackupRunner } from "#coordinator/state-backups/backups.ts";
import { DatabaseController } from "#coordinator/volumes/database-controller.ts";
import { DavitError } from "#core/base/errors.ts";
import { asId, type NodeId } from "#core/base/ids.ts";
import { clusterOf } from "#core/facts/nodes/nodes.ts";
import type { PeerMeasurement } from "#core/mesh/evaluate-peer.ts";
import { putEntry } from "#core/model/lists.ts";
import type { NodeTrafficStats } from "#core/model/network/traffic-stats.ts";
import type { AuditEntry, DavitEvent, CurrentListener } from "#core/model/records.ts";
import type { DataPlace, FoundDatabase } from "#core/model/volumes/database-files.ts";
import type { PlaceFacts } from "#core/model/volumes/known-folder.ts";
import type { Snapshot } from "#core/model/volumes/volume-backup.ts";
import { applyChanges, type State, type World } from "#core/model/world.ts";
import type { InspectImageResponse } from "#core/protocol/image-calls.ts";
import type { MomentFailure, MomentRequest } from "#core/protocol/moment-calls.ts";
import type { TaskStreamRequest } from "#core/protocol/task-streams.ts";
import type { ListedFile } from "#core/volumes/folder-changes.ts";
import { BlobStore } from "#images/blob-store.ts";
import type { Clock } from "#ports/clock.ts";
import type { ExecRequest } from "#ports/container-engine.ts";
import { REMOVAL_SUCCESS_LINE } from "#ssh/host-files/removal.ts";
import { createNextRunCalculator } from "#system/calendar.ts";
import { createSystemClock } from "#system/clock.ts";
import { createHasher } from "#system/hasher.ts";
import { createSystemRandom } from "#system/random.ts";
import { type LogsOf, taskLogsOn } from "#test/core/logs/task-logs.ts";
import { SimStore, StoreFile } from "#test/sim/fakes/sim-store.ts";
import { Lifetime } from "#test/sim/kernel/scheduler.ts";
import { SeededRandom } from "#test/sim/kernel/seeded-random.ts";
import { readExecRequest } from "#workers/agent/http/exec.ts";
import { FakeClusterBackups } from "./cluster-backups.ts";
import { commandContext } from "./command-context.ts";
import { controllerContext } from "./controller-context.ts";
import { FakePair } from "./fake-pair.ts";
import { modelMeter, steadyReading } from "./model-usage.ts";
import type { NodeLogs } from "./node-logs.ts";
import { FakeSnapshotFiles } from "./snapshot-files.ts";
import { WorldModel } from "./world-model.ts";

const BOOT_ID = "boot";

/** The fake cluster around the coordinator, which a test can inspect and change. */
class FakeCluster {
  onEvictImages = (): void => undefined;
  readonly model: WorldModel;
  readonly file = new StoreFile();
  /** IDs of nodes that do not apply new routes. All other nodes have the routes of the newest revision. */
  readonly behind = new Set<string>();
  logsOf: LogsOf = () => ({ lines: [] });
  /** The nodes with a real archive of logs. The others use `logsOf`. */
  readonly nodeLogs = new Map<string, NodeLogs>();
  /** Creates the stream for an exec request. */
  execOf: (request: ExecRequest) => Duplex = () => new PassThrough();
  /** Creates the stream for davit run, cp or port-forward. */
  taskStreamOf: (request: TaskStreamRequest) => Duplex = () => new PassThrough();
  /** The progress steps that a join or an upgrade reports before it succeeds or throws `joinFails`. */
  joinSteps: readonly JoinProgress[] = [];
  joinFails: DavitError | undefined;
  /** Runs when a join connects to its host. May throw. */
  duringJoin: (request: JoinRequest) => void = () => undefined;
  /** Why the coordinator cannot connect to a node. */
  connectionFailureOf: BackendInput["coordinator"]["connectionFailureOf"] = () => undefined;
  /** Whether the agent of a node is too old to connect. */
  needsUpgrade: (id: NodeId) => boolean = () => false;
  /** Hosts whose join is in progress. */
  hostsJoining: readonly JoiningHost[] = [];
  databaseIn: (place: DataPlace) => FoundDatabase | null = () => null;
  /** The actor of each join. The real join writes it to the audit trail together with the node. */
  readonly joinedBy: string[] = [];
  /** The upgrade requests received so far, with their nodes. */
  readonly upgraded: (readonly [NodeId, NodeUpgradeRequest])[] = [];
  /** The result of measuring the connection to a peer. */
  measureOf: (peer: NodeId) => PeerMeasurement = (peer) => ({
    nodeId: peer,
    name: "peer",
    endpoint: "192.0.2.2:51820",
    encryption: "wireguard",
    hasKey: true,
    handshakeAgoS: 3,
    hostAnswers: true,
    small: { sent: 10, back: 10, medianMs: 0.4 },
    full: { sent: 5, back: 5, bytes: 1_420 },
  });
  /** The received volume archives, keyed by "node/volume". */
  readonly archives = new Map<string, Uint8Array>();
  /** Returns the size in bytes of a volume on a node. May throw. */
  sizeOf: (node: string, volume: string) => number = () => 4_096;
  /** The files of the volumes that a task has written to, by the name of the volume. */
  readonly writtenFiles = new Map<string, readonly ListedFile[]>();
  /** The volumes whose old copies somebody has written to. */
  changedOldCopies: readonly string[] = [];
  /** The nodes that the cleanup of staging volumes was asked to check again. */
  readonly stagingChecks: NodeId[] = [];
  /** The volumes that were deleted on their nodes without davit. */
  goneVolumes: readonly string[] = [];
  /** The Docker volumes that were created without davit, by the name of their node. */
  readonly foreignVolumes = new Map<string, readonly string[]>();
  /** What else a node finds under a host's path or a volume's name. */
  placeOn: (node: string, source: string) => Partial<PlaceFacts> | undefined = () => undefined;
  /** What agents answer about their ports, by the name of their node. */
  readonly listenersByNode = new Map<string, readonly CurrentListener[]>();
  /** Runs before a node lists its volumes. It may fail or take long. */
  beforeListing: (node: string) => Promise<void> | void = () => undefined;
  /** The error that reading a volume throws after it has returned the data. */
  readFailure: DavitError | undefined;
  /** Why the archive of a volume does not show one moment. */
  liveReason: string | undefined;
  /** Why a node cannot hold a moment. */
  momentFailureOf: (request: MomentRequest) => MomentFailure | undefined = () => undefined;
  /** Throws to simulate that the nodes reject a volume move. */
  refuseMove: (targetNode: string, volumeIds?: readonly string[]) => void | Promise<void> = () => undefined;
  /** The backups of a volume. */
  snapshotsOf: (volume: string) => readonly Snapshot[] = () => [];
  readonly snapshotFiles = new FakeSnapshotFiles();
  progressOfBackups: ReturnType<Backend["backupProgress"]>;
  progressOfMoves: ReturnType<Backend["moveProgress"]>;
  /** Whether a node's ingress serves the dashboard. */
  dashboardStatusOn: Backend["dashboardStatusOf"] = () => ({ state: "serving" });
  /** The traffic statistics of a node's ingress. */
  figuresOf: (node: NodeId) => NodeTrafficStats = () => [];
  /** The access log of a node's ingress. */
  accessLinesOf: (node: NodeId, service: string) => readonly TaskLogLine[] = () => [];
  /** The images of the registry: digests by tag. Set it to undefined to make the registry unreachable. */
  registry: Map<string, string> | undefined = new Map();
  /** The only password that the registry takes. By default it takes any. */
  registryPassword: string | undefined;
  /** The registry confirms all other digests. */
  readonly missingDigests = new Set<string>();
  /** The image that a node has under a name. */
  localImageOf: (node: NodeId, image: string) => InspectImageResponse = () => ({ isPresent: false, volumes: [] });
  readonly #listeners = new Set<() => void>();

  constructor(model = new WorldModel()) {
    this.model = model;
    const { state } = this.model;
    this.file.state = state;
    // Record the clocks, as the first commit would have done.
    const clock = { bootId: BOOT_ID, wallMs: this.model.nowMs, bootMs: this.model.nowMs };
    state.cluster.set("cluster", { ...clusterOf(state), clock });
  }

  /** The events in the store. */
  get history(): DavitEvent[] {
    return this.file.events;
  }

  /** The audit trail in the store. Refused requests are added only when it is read through the API. */
  get entries(): readonly AuditEntry[] {
    return this.file.audit;
  }

  /** Deletes the stored events up to this sequence number. */
  pruneEvents(upTo: number): void {
    this.file.events = this.file.events.filter(({ seq }) => seq > upTo);
  }

  /** Advances time, lets the agents work, and notifies the API. */
  run(forMs: number): void {
    this.model.run(forMs);
    this.notifyChange();
  }

  /** Notifies the API of a change that no command caused. */
  notifyChange(): void {
    for (const listener of this.#listeners) listener();
  }

  /** The model's clock. Sleeping advances the model. */
  get clock(): Clock {
    const nowMs = (): number => this.model.nowMs;
    return {
      nowMs,
      bootMs: nowMs,
      bootId: () => BOOT_ID,
      after: () => ({ cancel: () => undefined }),
      sleep: async (delayMs) => this.run(delayMs),
    };
  }

  /** Creates the fake for the part of the coordinator that tracks nodes. */
  coordinatorOn(queue: CommitQueue): BackendInput["coordinator"] {
    queue.onCommit(() => this.notifyChange());
    return {
      worldOf: (state) => this.#worldOf(state, queue.revision),
      onChange: (listener) => {
        this.#listeners.add(listener);
        return () => void this.#listeners.delete(listener);
      },
      statusMessageOf: () => "",
      connectionFailureOf: (id) => this.connectionFailureOf(id),
      needsUpgrade: (id) => this.needsUpgrade(id),
      refusalReasonOf: () => undefined,
      coordinatorPauseOf: () => undefined,
      routesLagMs: () => 0,
    };
  }

  #worldOf(state: State, revision: number): World {
    const nodes = [...state.node.values()].filter(({ id }) => !this.behind.has(id));
    const upToDate = { assignmentsApplied: revision, routesApplied: revision };
    return { ...this.model.world(), state, appliedGenerations: new Map(nodes.map(({ id }) => [id, upToDate])) };
  }

  /** Records a host without volumes in the place of a node, and connects its agent. */
  async #replace(
    { name = "", host, port, labels = {} }: JoinRequest,
    { node, prepareCommit }: Replacement,
    report: (progress: JoinProgress) => void,
  ): Promise<NodeId> {
    const { state, presence, nowMs } = this.model;
    const [id, status] = [asId<"node">(`new-${node.id}`), state.nodeStatus.get(node.id)];
    const volumeExistsByName = new Map([...state.volume.values()].map((volume) => [volume.name, false]));
    const fields = { id, name, address: { host, port }, hostKey: "new", agentKey: "", jump: [], labels };
    const command = await prepareCommit(fields, { volumeExistsByName, hasVolumesOfOtherCluster: false });
    const { changes, result } = command(state, commandContext(nowMs));
    applyChanges(state, changes);
    if (status !== undefined) state.nodeStatus.set(id, { ...status, id });
    presence.delete(node.id);
    this.model.reconnect(id);
    this.notifyChange();
    report({ step: "volumes", state: "done", message: result.dataMessage, elapsedMs: 0 });
    return id;
  }

  /** Replaced by tests that give nodes an SSH server. */
  links: BackendInput["links"] = {
    readHostKeys: () => Promise.reject(new DavitError("ssh_failed", "no answer")),
    revokeKeyOnJumpHost: () => Promise.reject(new DavitError("ssh_failed", "no answer")),
  };

  /** Fakes for calls to agents and for operations on hosts. */
  get hosts(): Pick<
    BackendInput,
    | "joins"
    | "invitations"
    | "upgrades"
    | "calls"
    | "volumeStore"
    | "volumes"
    | "transfers"
    | "backups"
    | "stagingCleanup"
    | "cleanupMessageOf"
    | "clusterBackupClient"
    | "addressAdviceFor"
    | "links"
    | "shell"
  > {
    const work = (report: (progress: JoinProgress) => void): void => {
      for (const progress of this.joinSteps) report(progress);
      if (this.joinFails !== undefined) throw this.joinFails;
    };
    const { archives } = this;
    const readFailure = (): DavitError | undefined => this.readFailure;
    const liveReason = (): string | undefined => this.liveReason;
    return {
      joins: {
        join: async (request, report, _signal, actor, replacement) => {
          this.duringJoin(request);
          work(report);
          this.joinedBy.push(actor);
          if (replacement !== undefined) return await this.#replace(request, replacement, report);
          return this.model.node(request.name ?? request.host);
        },
        joiningHosts: () => this.hostsJoining,
      },
      invitations: {
        invite: async ({ name, site = name }, invitedBy) => {
          const expiresAtMs = this.model.nowMs + 3_600_000;
          const keys = { nodeId: name as NodeId, encryptedSecret: "", publicKey: name };
          applyChanges(this.model.state, [putEntry("invitation", { name, site, invitedBy, expiresAtMs, ...keys })]);
          return { name, site, token: `token-from-${invitedBy}`, expiresAt: new Date(expiresAtMs).toISOString() };
        },
      },
      upgrades: {
        upgrade: async (node, request, report) => {
          this.upgraded.push([node.id, request]);
          work(report);
        },
      },
      calls: {
        inspectImage: async ({ id }, { image }) => this.localImageOf(id, image),
        evictImages: async () => this.onEvictImages(),
        checkLogin: async (_node, { password }) => {
          if (this.registry === undefined) return { kind: "unknown", reason: "connection refused" };
          return password === (this.registryPassword ?? password)
            ? { kind: "accepted" }
            : { kind: "refused", reason: "status 401" };
        },
        resolveImage: async (_node, image) => {
          if (this.registry === undefined) return { reason: "connection refused" };
          const digest = image.split("@")[1] ?? this.registry.get(image);
          return digest === undefined || this.missingDigests.has(digest)
            ? { reason: "it has no such image", isUnknown: true }
            : { digest };
        },
        logs: async (_node, taskId, query, onLine) => {
          const { lines, fails } = this.logsOf(asId(taskId), new URLSearchParams(query));
          for (const line of lines) await onLine({ attempt: 1, ...line });
          if (fails !== undefined) throw new Error(fails);
        },
        listLogs: async (node, request) =>
          await (this.nodeLogs.get(node.id) ?? taskLogsOn(this.model, node.id, this.logsOf)).list(request),
        readLogs: (node, request, onMessage, signal) =>
          (this.nodeLogs.get(node.id) ?? taskLogsOn(this.model, node.id, this.logsOf)).read(request, onMessage, signal),
        exec: async (_node, _taskId, query) => this.execOf(readExecRequest(new URLSearchParams(query))),
        taskStream: async (_node, _taskId, request) => this.taskStreamOf(request),
        state: async ({ id }) => ({ nodeId: id }),
        trafficStats: async ({ id }) => this.figuresOf(id),
        usage: async (node) => steadyReading(this.model.state, node, this.model.nowMs),
        accessLog: async ({ id }, { service }, onLine) => {
          for (const line of this.accessLinesOf(id, service)) onLine({ ...line, attempt: 1 });
        },
        dashboardTunnel: async () => new PassThrough(),
        listeners: async ({ name }) =>
          this.listenersByNode.get(name) ?? Promise.reject(new DavitError("not_found", "too old")),
        measurePeer: async (_node, peer) => this.measureOf(peer),
      },
      volumeStore: {
        inspectPlaces: async (node, sources) => {
          await this.beforeListing(node.name);
          const factsOf = (source: string): PlaceFacts => {
            const hasFiles = this.foreignVolumes.get(node.name)?.includes(source) === true;
            return {
              ...(hasFiles && { directory: source }),
              hasFiles,
              writers: [],
              ...this.placeOn(node.name, source),
            };
          };
          return new Map(sources.map((source) => [source, factsOf(source)]));
        },
        checkFiles: async (_node, { volume }) => (this.writtenFiles.has(volume) ? { content: "written" } : {}),
        list: async (node) => {
          await this.beforeListing(node.name);
          const existing = [...this.model.state.volume.values()].filter(({ name }) => !this.goneVolumes.includes(name));
          const names = [...existing.map(({ name }) => name), ...(this.foreignVolumes.get(node.name) ?? [])];
          return new Map(names.map((name) => [name, { name, labels: {} }]));
        },
      },
      volumes: {
        checkOldData: async (node) => this.refuseMove(node.name),
        listFiles: async (_node, volume) => this.writtenFiles.get(volume) ?? [],
        fingerprint: async () => "unchanged",
        findContinued: async (_oldNode, _currentNode, names) =>
          names.filter((name) => !this.changedOldCopies.includes(name)),
        sizes: async (node, names) => new Map(names.map((name) => [name, this.sizeOf(node.name, name)])),
        exportArchive: async function* (this: void, node, { volume: name }) {
          yield archives.get(`${node.name}/${name}`) ?? new Uint8Array(1_024);
          const failure = readFailure();
          if (failure !== undefined) throw failure;
          return liveReason();
        },
        importArchive: async (node, { name }, archive) => {
          archives.set(`${node.name}/${name}`, Buffer.concat(await Array.fromAsync(archive)));
          return { replacedFiles: 50, isPreviousDataDeleted: false };
        },
        discardStaging: async (node, { name }) => void archives.delete(`${node.name}/${name}`),
      },
      clusterBackupClient: {
        openMoment: (_node, request) => ({
          next: async () => ({ startedAtMs: 0, ...(this.momentFailureOf(request) ?? { kind: "held", id: "moment" }) }),
          proceed: () => undefined,
          close: async () => undefined,
        }),
      },
      transfers: {
        checkMove: async ({ to, volumeIds }) => this.refuseMove(this.model.state.node.get(to)?.name ?? "", volumeIds),
        progressOf: () => this.progressOfMoves,
      },
      backups: {
        listSnapshots: async (volume) => this.snapshotsOf(this.model.state.volume.get(volume)?.name ?? ""),
        listSourceSnapshots: async ({ volume }) => this.snapshotsOf(volume),
        listEarlierSnapshots: async ({ volume }) => this.snapshotsOf(volume),
        readFiles: (volume, _node, request) =>
          this.snapshotFiles.read(this.model.state.volume.get(volume)?.name ?? "", request),
        progressOf: () => this.progressOfBackups,
      },
      stagingCleanup: { checkAgain: (id) => void this.stagingChecks.push(id) },
      cleanupMessageOf: () => "",
      addressAdviceFor: () => undefined,
      links: {
        readHostKeys: (...args) => this.links.readHostKeys(...args),
        revokeKeyOnJumpHost: (jump) => this.links.revokeKeyOnJumpHost(jump),
      },
      shell: async ({ id, name }) => {
        if (this.model.presence.get(id) === "lost") throw new DavitError("ssh_failed", `connect to ${name}: no answer`);
        const stdout = `stopped the agent\n${REMOVAL_SUCCESS_LINE}\n`;
        return { target: name, exec: async () => ({ exitCode: 0, stdout, stderr: "" }) };
      },
    };
  }
}

export type TestBackend = FakeCluster &
  Backend & {
    /** Advances time by some minutes, and only records usage in them. */
    readonly recordUsage: (minutes: number) => Promise<void>;
    /** The space that `storageController` measures once it is started. */
    readonly disk: { freeBytes: number; totalBytes: number };
    readonly storageController: StorageController;
    readonly pair: FakePair;
    readonly clusterRepository: FakeClusterBackups;
  };

function bytesIn(folder: string): number {
  return readdirSync(folder).reduce(
    (sum, name) => sum + (statSync(join(folder, name), { throwIfNoEntry: false })?.size ?? 0),
    0,
  );
}

/** Creates a coordinator that has just started for the first time. It has no nodes, unless `existing` has some. */
export async function createTestBackend(
  imagesFolder = "/dev/null/images",
  existing?: WorldModel & { readonly repository?: FakeClusterBackups },
): Promise<TestBackend> {
  const around = new FakeCluster(existing);
  const { model, file, clock } = around;
  const random = createSystemRandom();
  const store = new SimStore(file, IMMEDIATE_SCHEDULER, new SeededRandom("store"), new Lifetime("coordinator"));
  const onFatalError = (error: DavitError): never => {
    throw error;
  };
  // The model and the coordinator share one state object.
  const loaded = { ...(await store.load()), state: model.state };
  const { queue, epochHistory, epoch } = await initializeState({ store, loaded, clock, random, onFatalError });
  const hasher = createHasher();
  const secretKey = new Uint8Array(randomBytes(32));
  const copy = async () => ({ bytes: new TextEncoder().encode("a database"), revision: queue.revision });
  const coordinator = around.coordinatorOn(queue);
  const context = { ...controllerContext(clock, model), queue };
  const usage = modelMeter({ ...context, worldOf: (state) => coordinator.worldOf(state) });
  const refusals = new AuditLogController(context, { store, epoch: epoch.epoch });
  const disk = { freeBytes: 50 * 1024 ** 3, totalBytes: 100 * 1024 ** 3 };
  const measureDisk = async () => ({ ...disk });
  const storageController = new StorageController(context, {
    hostName: "manager",
    dataDir: "/data",
    measureDisk,
    queue,
  });
  // It is not started, so it sends only test messages.
  const notifications = new NotificationController(context, {
    store,
    settings: loaded.settings,
    epoch: epoch.epoch,
    random,
    problems: () => [],
    controllers: () => [],
    hostName: "manager",
    canCommit: () => true,
    send: createSender((encrypted) => decrypt(secretKey, encrypted), createSystemClock()),
  });
  const pair = new FakePair(() => queue.state);
  const clusterRepository = existing?.repository ?? new FakeClusterBackups(model);
  const backend: Backend = createBackend({
    ...around.hosts,
    clusterBackups: clusterRepository,
    databases: new DatabaseController(context, async (_node, places) =>
      places.map((place) => around.databaseIn(place)),
    ),
    queue,
    store,
    coordinator,
    usage,
    notifications,
    standby: createStandbyOperations({ ...pair.ports, queue, secretKey, clock, world: () => backend.world() }),
    epoch: epoch.epoch,
    clock,
    random,
    hasher,
    nextRunTime: createNextRunCalculator(),
    auditLog: refusals,
    dashboardStatusOf: (id) => around.dashboardStatusOn(id),
    ownNodeId: () => [...queue.state.node.values()].find(({ name }) => name === "n1")?.id,
    controllers: () => [refusals.status(), usage.status()],
    storage: () => storageController.storageStatus(),
    backup: createBackupRunner({ snapshot: copy, secretKey, queue, epochHistory, clock }),
    blobs: new BlobStore(imagesFolder, async () => ({ ...disk, freeBytes: disk.freeBytes - bytesIn(imagesFolder) })),
    recovery: () => ({ key: "AAAAA-BBBBB-CCCCC-DDDDD-EEEEE", copies: [{ node: "n1" }] }),
    encrypt: (text) => encrypt(secretKey, text),
    decrypt: (encrypted) => decrypt(secretKey, encrypted),
    encryptSecret: createSecretEncrypter(secretKey),
    jitterOf: createJitter(hasher),
    hasDnsHook: false,
  });
  const recordUsage = async (minutes: number): Promise<void> => {
    for (let minute = 0; minute < minutes; minute++) {
      model.nowMs += 60_000;
      await usage.recordMinute();
    }
  };
  return Object.assign(around, backend, { recordUsage, disk, storageController, pair, clusterRepository });
}

/** A scheduler that makes disk operations complete without delay. */
const IMMEDIATE_SCHEDULER: ConstructorParameters<typeof SimStore>[1] = {
  after: (_delayMs, _life, run) => {
    queueMicrotask(run);
    return { cancel: () => undefined };
  },
  later: async (_delayMs, _life, work) => work(),
};
