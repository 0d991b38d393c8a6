// Implements `davit up`: parses the options, opens the data directory, starts the coordinator with its real adapters,
// serves the API, and shuts down gracefully on a signal. If this process is the standby (the spare coordinator), the
// start waits until the process becomes the primary. Errors are printed without a stack trace.

import { existsSync, mkdirSync, statSync } from "node:fs";
import { join } from "node:path";
import { type ApiServer, serveApi, type ServeOptions } from "#api/serve.ts";
import { decrypt } from "#auth/encryption.ts";
import { createVerifier } from "#auth/verifier.ts";
import { withBareDavitCommands } from "#core/base/commands-in-text.ts";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import { parseCidr, renderCidr } from "#core/base/ip-address.ts";
import { findIgnoredSettings } from "#core/commands/checks/ignored-settings.ts";
import { clusterOf } from "#core/facts/nodes/nodes.ts";
import { describeRecoveryKey } from "#core/model/cluster/state-backup.ts";
import { servicePool } from "#core/model/network/subnets.ts";
import { DEFAULT_MESH_PORT } from "#core/model/records.ts";
import type { State } from "#core/model/world.ts";
import { PROTOCOL_VERSION } from "#core/protocol/frames.ts";
import { BlobStore } from "#images/blob-store.ts";
import type { Log } from "#ports/log.ts";
import type { PairMemberStore } from "#ports/pair.ts";
import type { Restorer } from "#ports/restorer.ts";
import { MIGRATIONS } from "#store/migrations.ts";
import { type OpenedStore, openStore, replaceStoreData, downgradeStore } from "#store/open.ts";
import { createNextRunCalculator } from "#system/calendar.ts";
import { createSystemClock } from "#system/clock.ts";
import { measureDisk } from "#system/disk.ts";
import { createHasher } from "#system/hasher.ts";
import { configureLog, createLog } from "#system/log.ts";
import { createSystemRandom } from "#system/random.ts";
import { writeStdout } from "#system/standard-output.ts";
import { openSshConnections } from "./agent-client/ssh-connections.ts";
import type { Adapters } from "./base/command-context.ts";
import { readUpOptions, UP_HELP, type UpOptions } from "./base/options.ts";
import { createComponents, loadState } from "./components.ts";
import { LazyDashboardServer } from "./dashboard/lazy-server.ts";
import { installedCoordinatorWarning } from "./installed.ts";
import type { RecoveryKey } from "./keys/recovery-key.ts";
import { checkDataDir, loadSecretKey } from "./keys/secret-key.ts";
import { THIS_MACHINE } from "./pair/hosts/machine.ts";
import { PairMemberServer } from "./pair/hosts/member-host.ts";
import { createSshPairNetwork } from "./pair/hosts/network.ts";
import { PairMember, PlannedRestart } from "./pair/member.ts";
import { createRestorer } from "./restore/restorer.ts";

/** How long a failed start waits for the database to close. The limit is needed because the disk may hang. */
const CLOSE_TIMEOUT_MS = 5_000;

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
    process.stderr.write(withBareDavitCommands(`davit: ${reasonOf(error)}${hint}\n`));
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
    nextRunTime: createNextRunCalculator(),
    files: { open: (dataDir) => openStore({ dataDir, clock }), replace: replaceStoreData },
    openNodeConnections: (state, decryptValue) => {
      const { links } = openSshConnections(state, decryptValue, { currentState: () => state, clock });
      return { dialer: links, close: () => links.close() };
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
  const { dataDir, allowLostChanges } = options;
  const adapters = {
    clock: createSystemClock(),
    random: createSystemRandom(),
    hasher: createHasher(),
    nextRunTime: createNextRunCalculator(),
    log: createLog("coordinator"),
  };
  const shutdown = Promise.withResolvers<DavitError | undefined>();
  makeDataDir(dataDir);
  checkDataDir(dataDir);
  const { store, snapshot } = await openStore({
    dataDir,
    clock: adapters.clock,
    allowLostChanges,
    defersPairMigration: true,
  });
  let failure: DavitError | undefined;
  try {
    failure = await runWhenPrimary({ options, adapters, shutdown, snapshot }, store);
  } catch (error) {
    // Close the store. A leftover write-ahead log would corrupt any database that is later restored here.
    await Promise.race([store.close().catch(() => undefined), adapters.clock.sleep(CLOSE_TIMEOUT_MS)]);
    throw error;
  }
  if (failure !== undefined && !(failure instanceof PlannedRestart)) throw failure;
  await store.close();
  adapters.log.info(failure?.message ?? "stopped; the nodes keep running");
  return 0;
}

type RunInput = {
  readonly options: UpOptions;
  readonly adapters: Adapters;
  readonly snapshot: OpenedStore["snapshot"];
  /** Resolves with the error that ends the process, or with undefined after a signal. */
  readonly shutdown: PromiseWithResolvers<DavitError | undefined>;
};

/** Waits until this process is the primary, then runs the coordinator. Without a standby, there is no wait. */
async function runWhenPrimary(input: RunInput, memberStore: PairMemberStore): Promise<DavitError | undefined> {
  const { options, adapters, shutdown } = input;
  const blobs = new BlobStore(join(options.dataDir, "images"));
  let secretKey: Uint8Array | undefined;
  const network = createSshPairNetwork(blobs, (encrypted) =>
    decrypt((secretKey ??= loadSecretKey(options.dataDir, adapters.random, true)), encrypted),
  );
  const log = createLog("pair");
  const member = await PairMember.start({ ...adapters, log, store: memberStore, network, restart: shutdown.resolve });
  const host = new PairMemberServer({
    member,
    network,
    blobs,
    options,
    machine: THIS_MACHINE,
    clock: adapters.clock,
    log,
  });
  for (const signal of ["SIGINT", "SIGTERM"] as const) process.once(signal, () => shutdown.resolve(undefined));
  try {
    await host.start();
    const store = await Promise.race([member.untilPrimary(), shutdown.promise.then(() => undefined)]);
    if (store !== undefined) await runAsPrimary(input, { store, blobs, pair: { member, host, network } });
    return await shutdown.promise;
  } finally {
    host.stopApi();
    await member.stop();
    host.close();
  }
}

/** Runs the coordinator and its API until the shutdown. */
async function runAsPrimary(
  { options, adapters, shutdown, snapshot }: RunInput,
  parts: Pick<Parameters<typeof createComponents>[0], "store" | "blobs" | "pair">,
): Promise<void> {
  const { dataDir } = options;
  const { member, host } = parts.pair;
  const onFatalError = shutdown.resolve;
  const loadedState = await loadState(parts.store, options, adapters, onFatalError);
  const dashboard = new LazyDashboardServer(() => ({ ...adapters, ...backendAndAuth, dataDir, api }));
  // The snapshot may contain a write that the standby lacks. Wait until that write is committed. Otherwise a backup
  // could contain a change that a failover undoes.
  const committedSnapshot = (): ReturnType<typeof snapshot> =>
    snapshot().then((s) => member.whenCommitted().then(() => s));
  const components = createComponents({
    ...loadedState,
    ...parts,
    snapshot: committedSnapshot,
    measureDisk,
    options,
    adapters,
    onFatalError,
    dashboard,
  });
  const backendAndAuth: Pick<ServeOptions, "backend" | "signer" | "verifier"> = {
    backend: components.backend,
    signer: components.signer,
    verifier: createVerifier(() => components.trust.issuerKeys()),
  };
  const api: ApiServer = host.becomePrimary(() =>
    serveApi({
      ...backendAndAuth,
      socketPath: join(dataDir, "davit.sock"),
      listen: options.listen,
      log: createLog("api"),
      clock: adapters.clock,
      isActingPrimary: () => member.isActing,
    }),
  );
  components.runner.start();
  logStartup(adapters.log, options, loadedState.queue.state, loadedState.epoch.epoch);
  printNewRecoveryKey(adapters.log, loadedState.recoveryKey);

  const failure = await shutdown.promise;
  if (failure === undefined) await components.runner.flush();
  components.runner.stop(
    failure === undefined ? "the coordinator is stopping; containers keep running" : failure.message,
  );
  await dashboard.stop();
  await api.stop();
  host.stopApi();
  components.links.close();
  // Hand over to the standby first. That also rejects pending writes, which would otherwise block `queue.close`.
  await member.stop();
  await loadedState.queue.close("the coordinator is stopping");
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

/** Prints a new recovery key only on a terminal, because logs are stored and read by others. */
function printNewRecoveryKey(log: Log, { text, isNew }: RecoveryKey): void {
  if (isNew && process.stderr.isTTY) process.stderr.write(withBareDavitCommands(`${describeRecoveryKey(text)}\n`));
  else if (isNew) log.info("print the recovery key with `davit recovery-key`, and keep it outside of the cluster");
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
