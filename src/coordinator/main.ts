// Implements `davit up`: parses the options, opens the data directory, starts the coordinator with its real adapters,
// serves the API, and shuts down gracefully on a signal. Errors are printed without a stack trace.

import { existsSync, mkdirSync, statSync } from "node:fs";
import { hostname } from "node:os";
import { join } from "node:path";
import type { Backend } from "../api/backend.ts";
import { type ApiServer, serveApi, type ServeOptions } from "../api/serve.ts";
import { clusterViews } from "../api/status.ts";
import { seal, unseal } from "../auth/seal.ts";
import { createSecretSealer } from "../auth/secret-values.ts";
import { createVerifier } from "../auth/verifier.ts";
import type { ClusterProblem } from "../contract/status.ts";
import { findIgnoredSettings } from "../core/commands/checks/ignored-settings.ts";
import { clusterOf } from "../core/facts/nodes.ts";
import { describeRecoveryKey } from "../core/model/state-backup.ts";
import { DavitError, reasonOf } from "../core/model/errors.ts";
import type { NodeStateReport } from "../core/model/node-state-report.ts";
import { type Change, type Cluster, DEFAULT_MESH_PORT, type Node } from "../core/model/records.ts";
import { parseCidr, renderCidr, servicePool } from "../core/model/subnets.ts";
import type { State } from "../core/model/world.ts";
import { findProblems } from "../core/problems/find-problems.ts";
import { PROTOCOL_VERSION } from "../core/protocol/frames.ts";
import { BlobStore } from "../images/blob-store.ts";
import type { Log } from "../ports/log.ts";
import type { Restorer } from "../ports/restorer.ts";
import type { Store } from "../ports/store.ts";
import { MIGRATIONS } from "../store/migrations.ts";
import { openStore, replaceStoreData, downgradeStore } from "../store/open.ts";
import { createCalendar } from "../system/calendar.ts";
import { createSystemClock } from "../system/clock.ts";
import { measureDisk } from "../system/disk.ts";
import { createHasher } from "../system/hasher.ts";
import { configureLog, createLog } from "../system/log.ts";
import { createSystemRandom } from "../system/random.ts";
import { writeStdout } from "../system/standard-output.ts";
import { assembleCoordinator, initializeState } from "./assemble.ts";
import { type BackendInput, createBackend } from "./backend.ts";
import { createBackups } from "./state-backups/backups.ts";
import { createCertificateController, createJitter } from "./certificates/create-controller.ts";
import type { ControllerContext } from "./controllers/controller.ts";
import { ControllerRunner } from "./controllers/runner.ts";
import { LazyDashboardServer } from "./dashboard/lazy-server.ts";
import { DashboardTunnelController } from "./dashboard/tunnel-controller.ts";
import { initialRecords, signerFactory, newIssuerKey } from "./keys/start-up.ts";
import { ensureRecoveryKey, type RecoveryKey } from "./keys/recovery-key.ts";
import { checkDataDir, finalizeSecretKey, loadSecretKey } from "./keys/secret-key.ts";
import { createAgentBinaries } from "./nodes/agent-binary.ts";
import { createHostOperations, openSshConnections } from "./host-operations.ts";
import { installedCoordinatorWarning } from "./installed.ts";
import { NotificationController } from "./notifications/notification-controller.ts";
import { createSender } from "./notifications/sender.ts";
import { readUpOptions, UP_HELP, type UpOptions } from "./options.ts";
import { createRecovery } from "./state-backups/recovery.ts";
import { AuditLogController } from "./audit-log-controller.ts";
import { readLegacyAgentState } from "./restore/legacy-agent.ts";
import { createRestorer } from "./restore/restorer.ts";
import { ProblemLogController } from "./problem-log-controller.ts";
import { StorageController } from "./storage-controller.ts";
import { createHistoryFile } from "./usage/history-file.ts";
import { UsageController } from "./usage/usage-controller.ts";

/** Restores the state from the newest state backup on a node. Resolves with an exit code. */
export type RestoreFrom = (node: string, dataDir: string) => Promise<number>;

/** Runs `davit up`, and resolves with its exit code. */
export async function runCoordinator(argv: readonly string[], restoreFrom: RestoreFrom): Promise<number> {
  try {
    const options = readUpOptions(argv, process.env);
    if (options === "help") {
      await writeStdout(UP_HELP);
      return 0;
    }
    configureLog(options.logLevel);
    if (options.oneShotAction !== undefined) return await runOneShotAction(options.oneShotAction, options.dataDir);
    const code = options.restoreFrom === undefined ? 0 : await restoreFrom(options.restoreFrom, options.dataDir);
    return code === 0 ? await serve(options) : code;
  } catch (error) {
    const hint = error instanceof DavitError && error.hint !== undefined ? `\n  hint: ${error.hint}` : "";
    process.stderr.write(`davit: ${reasonOf(error)}${hint}\n`);
    return error instanceof DavitError && error.code === "invalid_input" ? 2 : 1;
  }
}

/** Creates the restorer that `davit restore` uses on a coordinator's data directory. */
export function createDataRestorer(): Restorer {
  const clock = createSystemClock();
  return createRestorer({
    clock,
    random: createSystemRandom(),
    hasher: createHasher(),
    files: { open: (dataDir) => openStore({ dataDir, clock }), replace: replaceStoreData },
    dial: (state, decrypt) => {
      const { links, ...ssh } = openSshConnections(state, decrypt);
      const readLegacyAgent = (node: Node): Promise<NodeStateReport> => readLegacyAgentState(ssh, node, process.env);
      return { dialer: links, readLegacyAgent, close: () => links.close() };
    },
  });
}

async function runOneShotAction(action: NonNullable<UpOptions["oneShotAction"]>, dataDir: string): Promise<number> {
  if (action === "check") {
    if (statSync(dataDir, { throwIfNoEntry: false })?.isDirectory() === false)
      throw new DavitError("invalid_input", `cannot use ${dataDir} as the data directory: it is a file`, {
        hint: "choose another with --data-dir",
      });
    await writeStdout("the options are valid\n");
  }
  if (action === "print-formats")
    await writeStdout(`schema=${MIGRATIONS.at(-1)?.version ?? 0} protocol=${PROTOCOL_VERSION}\n`);
  if (typeof action === "object") {
    await downgradeStore(dataDir, action.toSchema);
    await writeStdout(`${dataDir} is ready for a davit with schema ${action.toSchema}\n`);
  }
  return 0;
}

async function serve(options: UpOptions): Promise<number> {
  const { dataDir } = options;
  const shutdown = Promise.withResolvers<DavitError | undefined>();
  const adapters = {
    clock: createSystemClock(),
    random: createSystemRandom(),
    hasher: createHasher(),
    nextRunTime: createCalendar(),
    log: createLog("coordinator"),
  };
  const fatal = (error: DavitError): void => shutdown.resolve(error);
  makeDataDir(dataDir);
  const data = await openData(options, adapters, fatal);
  const dashboard = new LazyDashboardServer(() => ({ ...adapters, ...access, dataDir, api }));
  const components = assemble({ ...data, options, adapters, fatal, dashboard });
  const access: Pick<ServeOptions, "backend" | "signer" | "verifier"> = {
    backend: components.backend,
    signer: components.signer,
    verifier: createVerifier(() => components.trust.issuerKeys()),
  };
  const api: ApiServer = serveApi({
    ...access,
    socketPath: join(dataDir, "davit.sock"),
    listen: options.listen,
    log: createLog("api"),
    clock: adapters.clock,
  });
  components.runner.start();
  for (const signal of ["SIGINT", "SIGTERM"] as const) process.once(signal, () => shutdown.resolve(undefined));
  logStartup(adapters.log, options, data.queue.state, data.epoch.epoch);
  printNewRecoveryKey(adapters.log, data.recoveryKey);

  const failure = await shutdown.promise;
  if (failure === undefined) await components.runner.flush();
  components.runner.stop(
    failure === undefined ? "the coordinator is stopping; containers keep running" : failure.message,
  );
  await dashboard.stop();
  await api.stop();
  await data.queue.close("the coordinator is stopping");
  components.links.close();
  if (failure !== undefined) throw failure;
  await data.store.close();
  adapters.log.info("stopped; the nodes keep running");
  return 0;
}

function makeDataDir(dataDir: string): void {
  try {
    mkdirSync(dataDir, { recursive: true, mode: 0o700 });
  } catch (cause) {
    throw new DavitError("storage_failed", `cannot create the data directory ${dataDir}: ${reasonOf(cause)}`, {
      hint: "choose another with --data-dir",
      cause,
    });
  }
}

type Adapters = {
  readonly clock: ReturnType<typeof createSystemClock>;
  readonly random: ReturnType<typeof createSystemRandom>;
  readonly hasher: ReturnType<typeof createHasher>;
  readonly nextRunTime: ReturnType<typeof createCalendar>;
  readonly log: Log;
};

/** Opens or creates the data directory. Throws if one of its files is missing. */
async function openData(options: UpOptions, adapters: Adapters, fatal: (error: DavitError) => void) {
  const { dataDir, allowLostChanges } = options;
  checkDataDir(dataDir);
  const { store, snapshot } = await openStore({ dataDir, clock: adapters.clock, allowLostChanges });
  try {
    const initialized = await loadState(store, options, adapters, fatal);
    return {
      store,
      backup: createBackups({ snapshot, ...initialized, clock: adapters.clock, options: options.rawOptions }),
      ...initialized,
    };
  } catch (error) {
    // Close the store. A leftover write-ahead log would corrupt any database that is later restored here.
    await store.close().catch(() => undefined);
    throw error;
  }
}

async function loadState(store: Store, options: UpOptions, adapters: Adapters, fatal: (error: DavitError) => void) {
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
    fatal,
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

type OpenedData = Awaited<ReturnType<typeof openData>>;

type AssembleInput = OpenedData & {
  readonly options: UpOptions;
  readonly adapters: Adapters;
  readonly fatal: (error: DavitError) => void;
  readonly dashboard: LazyDashboardServer;
};

/** Returns the dependencies that both the API and the host operations need. */
function sharedDependencies({
  adapters,
  options,
  secretKey,
}: AssembleInput): Adapters & Pick<BackendInput, "hasDnsHook" | "sealSecret" | "blobs"> {
  return {
    ...adapters,
    hasDnsHook: options.acme.dnsHook !== undefined,
    sealSecret: createSecretSealer(secretKey),
    blobs: new BlobStore(join(options.dataDir, "images")),
  };
}

function createCoordinator(
  { secretKey, queue, chain, epoch, adapters, fatal }: AssembleInput,
  links: ReturnType<typeof openSshConnections>["links"],
  decrypt: (sealed: string) => string,
): ReturnType<typeof assembleCoordinator> {
  return assembleCoordinator({
    ...adapters,
    queue,
    chain,
    epoch,
    fatal,
    dialer: links,
    unseal: decrypt,
    onNodeRemoved: (id) => links.forget(id),
    signerOf: signerFactory(decrypt),
    verifierOf: (jwk) => createVerifier(() => [jwk]),
    newIssuerKey: () => newIssuerKey(secretKey, adapters.clock),
  });
}

/** Creates the real adapters, the coordinator, its controllers, the host operations and the API backend. */
function assemble(input: AssembleInput) {
  const { secretKey, recoveryKey, store, queue, epoch, backup, options, adapters } = input;
  const { clock, hasher } = adapters;
  const decrypt = (sealed: string): string => unseal(secretKey, sealed);
  const { links, ...ssh } = openSshConnections(queue.state, decrypt);
  const { coordinator, trust, signer, controllers } = createCoordinator(input, links, decrypt);
  const binaryFor = createAgentBinaries(options.dataDir, clock);
  const shared = sharedDependencies(input);
  const hostOperations = createHostOperations({
    ...shared,
    ...ssh,
    links,
    queue,
    coordinator,
    trust,
    binaryFor,
    unseal: decrypt,
  });
  const { context } = coordinator;
  const certificates = createCertificateController({ context, hasher, options, coordinator, secretKey });
  const recovery = createRecovery({ ...hostOperations, context, key: recoveryKey.text, coordinator, backup });
  const auditStorage = { store, epoch: epoch.epoch };
  const auditLog = new AuditLogController(context, auditStorage);
  const usage = new UsageController(context, {
    fetchCounters: (node) => hostOperations.calls.usage(node),
    file: createHistoryFile(options.dataDir),
  });
  const { storage, notifications, problemLog } = createMonitoring(input, context, () => backend);
  const dashboard = new DashboardTunnelController(context, { agents: hostOperations.calls, server: input.dashboard });
  const hostControllers = [dashboard, ...hostOperations.controllers, recovery.controller];
  const runner = new ControllerRunner(
    [...controllers, auditLog, usage, storage, certificates, ...hostControllers, problemLog, notifications],
    adapters.log,
  );
  const backend: Backend = createBackend({
    ...shared,
    ...auditStorage,
    ...hostOperations,
    queue,
    coordinator,
    usage,
    notifications,
    auditLog,
    backup,
    recovery: recovery.view,
    controllers: () => runner.statuses(),
    dashboardStatusOf: (id) => dashboard.statusOf(id),
    storage: () => storage.storageStatus(),
    seal: (text) => seal(secretKey, text),
    jitterOf: createJitter(hasher),
  });
  return { backend, links, signer, trust, runner };
}

/**
 * Creates the controllers that watch the coordinator's disk and report problems. Problems are read through the API's
 * backend, which is created afterwards.
 */
function createMonitoring(input: AssembleInput, context: ControllerContext, backendOf: () => Backend) {
  const { store, queue, settings, epoch, secretKey, options, adapters } = input;
  const { clock, random } = adapters;
  const storage = new StorageController(context, {
    hostName: hostname(),
    dataDir: options.dataDir,
    measureDisk,
    queue,
  });
  const problems = (): readonly ClusterProblem[] => findProblems(clusterViews({ backend: backendOf() }), clock.nowMs());
  const notifications = new NotificationController(context, {
    store,
    settings,
    epoch: epoch.epoch,
    random,
    problems,
    controllers: () => backendOf().controllers(),
    hostName: hostname(),
    canCommit: () => queue.writeError === undefined,
    send: createSender((sealed) => unseal(secretKey, sealed), clock),
  });
  return { storage, notifications, problemLog: new ProblemLogController(context, { store, problems }) };
}

/** Prints a new recovery key only on a terminal, because logs are stored and read by others. */
function printNewRecoveryKey(log: Log, { text, isNew }: RecoveryKey): void {
  if (isNew && process.stderr.isTTY) process.stderr.write(`${describeRecoveryKey(text)}\n`);
  else if (isNew) log.info("print the recovery key with davit recovery-key, and keep it outside of the cluster");
}

function logStartup(log: Log, options: UpOptions, state: State, epoch: number): void {
  log.info("coordinator is up", {
    socket: join(options.dataDir, "davit.sock"),
    listen: options.listen === undefined ? "off" : `${options.listen.host}:${options.listen.port}`,
    data: options.dataDir,
    epoch,
    nodes: state.node.size,
    services: state.service.size,
  });
  for (const { service, reason } of findIgnoredSettings(state))
    log.warn("ignoring an invalid setting of a service; correct it and deploy the service again", { service, reason });
  const { addressPool, encryption, meshPort } = clusterOf(state);
  log.info("network settings, which cannot be changed later", {
    pool: addressPool,
    services: renderCidr(servicePool(parseCidr(addressPool))),
    encryption: encryption ?? "wireguard",
    port: meshPort ?? DEFAULT_MESH_PORT,
  });
  const warning = installedCoordinatorWarning(options.dataDir, existsSync);
  if (warning !== undefined) log.warn(warning);
}
