// Assembles the coordinator that `davit up` runs: loads the state, and creates the controllers, the operations on hosts
// and the API's backend. main.ts passes in the real adapters, and starts and stops these components.

import { hostname } from "node:os";
import type { Backend } from "#api/backend/backend.ts";
import { clusterViews } from "#api/handlers/monitoring/status.ts";
import { encrypt, decrypt } from "#auth/encryption.ts";
import { createSecretEncrypter, deriveBackupPassword } from "#auth/secret-values.ts";
import { createVerifier } from "#auth/verifier.ts";
import type { ClusterProblem } from "#contract/monitoring/status.ts";
import { DavitError } from "#core/base/errors.ts";
import { RESERVE_BYTES } from "#core/facts/cluster/reserve-use.ts";
import { clusterOf } from "#core/facts/nodes/nodes.ts";
import { type Change, type Cluster, DEFAULT_MESH_PORT, type Node } from "#core/model/records.ts";
import type { State } from "#core/model/world.ts";
import { findProblems } from "#core/problems/find-problems.ts";
import { DiskReserve } from "#disk/reserve.ts";
import type { BlobStore } from "#images/blob-store.ts";
import type { Store } from "#ports/store.ts";
import { openSshConnections } from "./agent-client/ssh-connections.ts";
import type { BackendInput } from "./backend-input.ts";
import { createBackend } from "./backend.ts";
import { type Adapters, commandContextFactory } from "./base/command-context.ts";
import type { UpOptions } from "./base/options.ts";
import { createCertificateController, createJitter } from "./certificates/create-controller.ts";
import { createClusterBackups } from "./cluster-backups/cluster-backups.ts";
import { assembleCoordinator, initializeState } from "./control/assemble.ts";
import type { ControllerContext } from "./controllers/controller.ts";
import { ControllerRunner } from "./controllers/runner.ts";
import type { LazyDashboardServer } from "./dashboard/lazy-server.ts";
import { DashboardTunnelController } from "./dashboard/tunnel-controller.ts";
import { createHostOperations } from "./host-operations.ts";
import { ensureRecoveryKey } from "./keys/recovery-key.ts";
import { finalizeSecretKey, loadSecretKey } from "./keys/secret-key.ts";
import { initialRecords, signerFactory, newIssuerKey } from "./keys/start-up.ts";
import { AuditLogController } from "./monitoring/audit-log-controller.ts";
import { ProblemLogController } from "./monitoring/problem-log-controller.ts";
import { StorageController } from "./monitoring/storage-controller.ts";
import { createAgentBinaryProvider } from "./nodes/agent-binary.ts";
import { DefaultManagerController } from "./nodes/default-manager-controller.ts";
import { NotificationController } from "./notifications/notification-controller.ts";
import { createSender } from "./notifications/sender.ts";
import { THIS_MACHINE } from "./pair/hosts/machine.ts";
import type { PairMemberServer } from "./pair/hosts/member-host.ts";
import type { SshPairNetwork } from "./pair/hosts/network.ts";
import { createStandbyOperations, type StandbyOperationsInput } from "./pair/hosts/operations.ts";
import type { PairMember } from "./pair/member.ts";
import { AutoscaleController } from "./scheduler/autoscale-controller.ts";
import { type BackupInput, createBackupRunner } from "./state-backups/backups.ts";
import { createRecovery, type Recovery } from "./state-backups/recovery.ts";
import { createHistoryFile } from "./usage/history-file.ts";
import { UsageController } from "./usage/usage-controller.ts";

/** Loads the state, begins a new epoch (one run of the coordinator), and creates the cluster at the first start. */
export async function loadState(
  store: Store,
  options: UpOptions,
  adapters: Adapters,
  onFatalError: (error: DavitError) => void,
) {
  const { dataDir, addressPool, encryption, meshPort } = options;
  const loaded = await store.load();
  const secretKey = loadSecretKey(dataDir, adapters.random, loaded.state.cluster.size > 0);
  const networkSettings = {
    addressPool,
    ...(encryption === undefined ? {} : { encryption }),
    ...(meshPort === undefined ? {} : { meshPort }),
  };
  const createInitialRecords = (state: State): Promise<readonly Change[]> =>
    initialRecords(state, { ...adapters, secretKey, ...networkSettings });
  const initialized = await initializeState({
    store,
    loaded,
    ...adapters,
    initialRecords: createInitialRecords,
    reserve: reserveOf(options),
    onFatalError,
  });
  finalizeSecretKey(dataDir);
  checkImmutableOptions(clusterOf(initialized.queue.state), options);
  const recoveryKey = await ensureRecoveryKey({
    store,
    settings: loaded.settings,
    epoch: initialized.epoch.epoch,
    secretKey,
    random: adapters.random,
  });
  return { secretKey, recoveryKey, settings: loaded.settings, ...initialized };
}

/** Throws if an option differs from a setting that cannot change after the first start. */
function checkImmutableOptions(cluster: Cluster, options: UpOptions): void {
  const settings = [
    ["address pool", "--address-pool", cluster.addressPool, options.isPoolGiven ? options.addressPool : undefined],
    ["encryption between nodes", "--encryption", cluster.encryption ?? "wireguard", options.encryption],
    ["mesh port", "--mesh-port", cluster.meshPort ?? DEFAULT_MESH_PORT, options.meshPort],
  ] as const;
  for (const [label, flag, current, requested] of settings) {
    if (requested === undefined || requested === current) continue;
    throw new DavitError(
      "invalid_input",
      `cannot change the ${label} of this cluster from ${current} to ${requested}`,
      {
        hint: `leave out ${flag}`,
      },
    );
  }
}

type ComponentsInput = Awaited<ReturnType<typeof loadState>> & {
  readonly store: Store;
  readonly snapshot: BackupInput["snapshot"];
  readonly blobs: BlobStore;
  readonly measureDisk: ConstructorParameters<typeof StorageController>[1]["measureDisk"];
  /**
   * This coordinator's part in a primary/standby pair: its role (`member`), its server for the other coordinator's
   * requests (`host`), and its outgoing connections (`network`).
   */
  readonly pair: { readonly member: PairMember; readonly host: PairMemberServer; readonly network: SshPairNetwork };
  readonly options: UpOptions;
  readonly adapters: Adapters;
  readonly onFatalError: (error: DavitError) => void;
  readonly dashboard: LazyDashboardServer;
};

/** Returns the dependencies that both the API and the host operations need. */
function sharedDependencies({ adapters, options, secretKey, recoveryKey, blobs }: ComponentsInput): Adapters &
  Pick<BackendInput, "hasDnsHook" | "encrypt" | "decrypt" | "encryptSecret" | "blobs"> & {
    readonly defaultBackupPassword: Uint8Array;
    readonly recoveryKey: string;
  } {
  return {
    ...adapters,
    encrypt: (text) => encrypt(secretKey, text),
    decrypt: (encrypted) => decrypt(secretKey, encrypted),
    hasDnsHook: options.acme.dnsHook !== undefined,
    encryptSecret: createSecretEncrypter(secretKey),
    defaultBackupPassword: deriveBackupPassword(secretKey),
    recoveryKey: recoveryKey.text,
    blobs,
  };
}

function createCoordinator(
  { secretKey, queue, epochHistory, epoch, adapters, onFatalError, pair, blobs }: ComponentsInput,
  links: ReturnType<typeof openSshConnections>["links"],
  decryptValue: (encrypted: string) => string,
): ReturnType<typeof assembleCoordinator> {
  return assembleCoordinator({
    ...adapters,
    queue,
    epochHistory,
    epoch,
    onFatalError,
    dialer: links,
    isLoginQueued: (node) => pair.network.sharedSsh.dialPolicy.isLoginQueued(node),
    confirmPrimary: () => pair.member.confirmPrimary(),
    hasLayers: (image) => blobs.hasLayersOf(image),
    hasStandby: () => pair.member.hasStandby,
    primaryHeardAtBootMs: pair.member.primaryHeardAtBootMs,
    // A promise that resolves if `davit takeover` has replaced a primary whose last changes this coordinator lacks.
    whenTakeoverLostChanges: pair.member.whenTakeoverLostChanges(),
    decrypt: decryptValue,
    onNodeRemoved: (id) => links.closeNodeConnections(id),
    signerOf: signerFactory(decryptValue),
    verifierOf: (jwk) => createVerifier(() => [jwk]),
    newIssuerKey: () => newIssuerKey(secretKey, adapters.clock),
  });
}

/** Creates the coordinator, its controllers, the host operations and the API backend. */
export function createComponents(input: ComponentsInput) {
  const { secretKey, recoveryKey, store, queue, epoch, options, adapters } = input;
  const createBackup = createBackupRunner({ ...input, clock: adapters.clock, options: options.rawOptions });
  const decryptValue = (encrypted: string): string => decrypt(secretKey, encrypted);
  const edge = { currentState: () => queue.state, clock: adapters.clock };
  const { links, ...ssh } = openSshConnections(queue.state, decryptValue, edge, input.pair.network.sharedSsh);
  const { coordinator, trust: agentAuth, signer, controllers } = createCoordinator(input, links, decryptValue);
  const agentBinaryFor = createAgentBinaryProvider(options.dataDir, adapters.clock);
  const shared = sharedDependencies(input);
  const hostOperations = createHostOperations({
    ...shared,
    ...ssh,
    links,
    queue,
    coordinator,
    agentAuth,
    binaryFor: agentBinaryFor,
  });
  const { context } = coordinator;
  const isActingPrimary = (): boolean => input.pair.member.isActing;
  const certificates = createCertificateController({ ...input, ...adapters, context, coordinator, isActingPrimary });
  const recovery = createRecovery({ ...hostOperations, context, key: recoveryKey.text, coordinator, createBackup });
  const backups = createBackupsOfCluster(input, context, hostOperations, recovery);
  const auditStorage = { store, epoch: epoch.epoch };
  const auditLog = new AuditLogController(context, auditStorage);
  const fetchCounters = (node: Node): Promise<unknown> => hostOperations.calls.usage(node);
  const usage = new UsageController(context, { fetchCounters, file: createHistoryFile(options.dataDir), coordinator });
  const autoscale = new AutoscaleController(context, fetchCounters);
  const { storage, notifications, problemLog } = createMonitoring(input, context, () => backend);
  const dashboard = new DashboardTunnelController(context, { agents: hostOperations.calls, server: input.dashboard });
  const defaultManager = new DefaultManagerController(context, THIS_MACHINE.nodeId);
  const onHosts = [dashboard, defaultManager, ...hostOperations.controllers, recovery.controller];
  const first = [...controllers, auditLog, usage, autoscale, storage, certificates, ...onHosts];
  const runner = new ControllerRunner([...first, ...backups.controllers, problemLog, notifications], adapters.log);
  const backend: Backend = createBackend({
    ...shared,
    ...auditStorage,
    ...hostOperations,
    queue,
    coordinator,
    usage,
    notifications,
    standby: createStandbyBackend(input, coordinator, {
      shellFor: hostOperations.hostCommandsFor,
      binaryFor: agentBinaryFor,
      world: () => backend.world(),
    }),
    auditLog,
    backup: createBackup,
    recovery: recovery.view,
    clusterBackups: backups.backend,
    controllers: () => runner.statuses(),
    dashboardStatusOf: (id) => dashboard.statusOf(id),
    ownNodeId: THIS_MACHINE.nodeId,
    storage: () => storage.storageStatus(),
    jitterOf: createJitter(adapters.hasher),
  });
  return { backend, links, signer, trust: agentAuth, runner };
}

/**
 * Creates the controllers that watch the coordinator's disk and report problems. Problems are read through the API's
 * backend, which is created afterwards.
 */
function createMonitoring(input: ComponentsInput, context: ControllerContext, getBackend: () => Backend) {
  const { store, queue, settings, epoch, secretKey, options, adapters } = input;
  const { clock, random } = adapters;
  const storage = new StorageController(context, {
    hostName: hostname(),
    dataDir: options.dataDir,
    measureDisk: input.measureDisk,
    reserve: reserveOf(options),
    queue,
  });
  const problems = (): readonly ClusterProblem[] =>
    findProblems(clusterViews({ backend: getBackend() }), clock.nowMs());
  const notifications = new NotificationController(context, {
    store,
    settings,
    epoch: epoch.epoch,
    random,
    problems,
    controllers: () => getBackend().controllers(),
    hostName: hostname(),
    canCommit: () => queue.writeError === undefined,
    send: createSender((encrypted) => decrypt(secretKey, encrypted), clock),
  });
  return { storage, notifications, problemLog: new ProblemLogController(context, { store, problems }) };
}

function createBackupsOfCluster(
  input: ComponentsInput,
  context: ControllerContext,
  { clusterBackupClient: client, volumeStore: store, slots }: ReturnType<typeof createHostOperations>,
  { encryptedState }: Recovery,
): ReturnType<typeof createClusterBackups> {
  const shared = sharedDependencies(input);
  return createClusterBackups(context, {
    ...shared,
    blobs: input.blobs,
    client,
    store,
    slots,
    encryptedState,
    decrypt: (encrypted) => decrypt(input.secretKey, encrypted),
    commandContext: commandContextFactory(shared),
  });
}

function createStandbyBackend(
  { pair, queue, secretKey, options, adapters }: ComponentsInput,
  coordinator: Pick<StandbyOperationsInput, "refusalReasonOf">,
  nodeAccess: Pick<StandbyOperationsInput, "shellFor" | "binaryFor" | "world">,
): Backend["standby"] {
  return createStandbyOperations({
    ...adapters,
    ...nodeAccess,
    refusalReasonOf: (id) => coordinator.refusalReasonOf(id),
    queue,
    member: pair.member,
    machine: THIS_MACHINE,
    listen: () => pair.host.listen(),
    sendBlobs: (standby, blobs) => pair.network.sendBlobs(standby, blobs, queue.state),
    secretKey,
    options: options.rawOptions,
  });
}

function reserveOf({ dataDir }: UpOptions): DiskReserve {
  return new DiskReserve(`${dataDir}/reserve`, RESERVE_BYTES);
}
