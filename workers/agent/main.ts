// The agent's entry point: creates the adapters and timers and connects them to AgentCore. `davit agent` runs the
// agent. `davit agent keygen` and `mesh-key` generate the node's keys, `join-mesh` stores an edge node's first mesh,
// `dial` connects standard input and output to one of the agent's sockets, and `network-remove` removes davit's network
// from the host. `probe` runs one health check for the trial of a backup.

import { chmodSync, existsSync, mkdirSync, readFileSync } from "node:fs";
import { cpus } from "node:os";
import { createVerifier } from "#auth/verifier.ts";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import { ID_BYTES, idFromBytes } from "#core/base/ids.ts";
import { BACKGROUND_WORK_FILE, runtimeVersion } from "#core/model/functions/function.ts";
import type { MeshRoutes } from "#core/model/network/routes.ts";
import { PROTOCOL_VERSION } from "#core/protocol/frames.ts";
import { tryRead } from "#disk/read-file.ts";
import type { DiskReserve } from "#disk/reserve.ts";
import type { Clock } from "#ports/clock.ts";
import type { NetworkController } from "#ports/node-network.ts";
import type { Verifier } from "#ports/signer.ts";
import { createSystemClock } from "#system/clock.ts";
import { createHasher } from "#system/hasher.ts";
import { configureLog, createLog, type LogLevel } from "#system/log.ts";
import { createSystemRandom } from "#system/random.ts";
import { writeStdout } from "#system/standard-output.ts";
import packageJson from "../../package.json" with { type: "json" };
import { AgentCore } from "./control/agent-core.ts";
import type { AgentPorts } from "./control/agent-ports.ts";
import { dial } from "./dial.ts";
import { DockerEngine } from "./engine/docker-engine.ts";
import { DockerVolumes } from "./engine/docker-volumes.ts";
import { HostWatchdog } from "./fence/host-watchdog.ts";
import { startDiskRecovery } from "./host/disk-recovery.ts";
import { isHostStopping } from "./host/host-stopping.ts";
import { readIpv6Addresses } from "./host/ipv6-addresses.ts";
import { createPortOwnerLookup, readListenersOfProcess, readSocketCounters } from "./host/listening.ts";
import { isProcessAlive, liveContainers } from "./host/live-containers.ts";
import { lowerPriority } from "./host/low-priority.ts";
import { NodeInfoReader } from "./host/node-info.ts";
import { diskBytes, readBootId, readHostResources } from "./host/proc.ts";
import { lacksSignalHandler, readOwnListeners, readWork } from "./host/process-tree.ts";
import type { Capacity, HostResources } from "./host/resource-pressure.ts";
import { createSdNotify, type SdNotify } from "./host/sd-notify.ts";
import { createDiskReader } from "./host/task-folders.ts";
import { createMemoryReader } from "./host/task-memory.ts";
import { containerCounters } from "./host/usage.ts";
import { DashboardTunnel } from "./http/dashboard-tunnel.ts";
import { resolveImage } from "./http/images.ts";
import { JoinTunnel } from "./http/join-tunnel.ts";
import { serveHttpApi } from "./http/server.ts";
import { serveLocalCommands } from "./http/status-socket.ts";
import { createNodeImages, imagePortsOf, loadNodeFolders } from "./images/create-images.ts";
import { type ImagePrunerContext, ImagePruner } from "./images/image-pruner.ts";
import type { NodeFolders } from "./images/node-folders.ts";
import type { NodeImages } from "./images/node-images.ts";
import { StagedImages } from "./images/staged-images.ts";
import { ARCHIVE_DIRECTORY } from "./logs/archive-files.ts";
import { LogArchive } from "./logs/log-archive.ts";
import { HostReporter } from "./monitors/host-reporter.ts";
import { applyPriorities } from "./monitors/priorities.ts";
import { Activator } from "./network/activator/activator.ts";
import { ServiceActivityReporter } from "./network/activator/service-activity.ts";
import { WIREGUARD_DIR } from "./network/base/mesh-names.ts";
import { addressPoolOf } from "./network/base/network-view.ts";
import { createContainerNetwork } from "./network/container-network.ts";
import { DnsController } from "./network/dns/dns-controller.ts";
import { AntiSpoofing } from "./network/firewall/anti-spoofing.ts";
import { BridgeRepair } from "./network/firewall/bridge-repair.ts";
import { Conntrack } from "./network/firewall/conntrack.ts";
import { FirewallController } from "./network/firewall/firewall-controller.ts";
import { LinuxBridgePorts } from "./network/firewall/linux-bridge-ports.ts";
import { LinuxFirewallHost } from "./network/firewall/linux-host.ts";
import { MonitorPrograms } from "./network/firewall/monitor-programs.ts";
import { DASHBOARD_SOCKET } from "./network/ingress/config/dashboard-backend.ts";
import { createIngress } from "./network/ingress/create-ingress.ts";
import type { IngressController } from "./network/ingress/ingress-controller.ts";
import { Ipv6RelayController } from "./network/ipv6/relay-controller.ts";
import { watchMeshDeletions } from "./network/mesh/deletion-watch.ts";
import { storeJoinedMesh } from "./network/mesh/join-mesh.ts";
import { MeshController } from "./network/mesh/mesh-controller.ts";
import { ensureMeshKey } from "./network/mesh/mesh-key.ts";
import { EndpointResolver, resolveHostName } from "./network/mesh/underlay.ts";
import { removeNetwork } from "./network/remove-network.ts";
import { createAgentDisk, diskReserveOf } from "./os/disk.ts";
import { runOnHost } from "./os/run-command.ts";
import { TcpLinks } from "./peers/tcp-links.ts";
import type { ProbeTarget } from "./plan/base/types.ts";
import { NodeEngine } from "./program/node-engine.ts";
import { ensureAgentKey, loadAgentSigner } from "./session/agent-key.ts";
import { listenForControlStreams } from "./session/control-server.ts";
import { IssuerKeys } from "./session/issuer.ts";
import { createFreezer } from "./sleep/create-freezer.ts";
import { agentPaths, type AgentPaths, type NodeConfig, readNodeConfig } from "./state/config.ts";
import { assignStateToNode } from "./state/identity.ts";
import { RoutesStore } from "./state/routes-store.ts";
import { createCipher, ensureSecretKey } from "./state/secret-key.ts";
import { createSwapHost } from "./swap/linux-swap.ts";
import { connectOnce } from "./tasks/connect-once.ts";
import { createProbeRunner } from "./tasks/probes.ts";
import type { AgentIdentity, ConcurrencyLimits } from "./tasks/reconciler-ports.ts";
import { sendRouteRequest } from "./tasks/route-requests.ts";
import { hostPortsOfTasks } from "./tasks/task-ports.ts";
import { isolatedProbes } from "./trial/isolated-probes.ts";
import type { TrialPorts } from "./trial/start-service.ts";
import { Trials } from "./trial/trials.ts";
import { KnownMounts } from "./volumes/base/known-mounts.ts";
import type { VolumeOperationDeps } from "./volumes/base/operation.ts";
import type { ProgramObserver } from "./volumes/base/program.ts";
import { DataWatch } from "./volumes/data-watch.ts";
import { endLeftoverPauses } from "./volumes/moment/freeze.ts";
import { endPauses, isFrozen } from "./volumes/moment/pause.ts";
import { removeLeftoverCopies } from "./volumes/moment/work-folder.ts";
import { SentFilesStore } from "./volumes/sent-files/sent-files-store.ts";
import { createVolumeDisk } from "./volumes/store/volume-disk.ts";
import { VolumeStore } from "./volumes/store/volume-store.ts";

/** Time between notifications to systemd's watchdog: a third of the unit's WatchdogSec=30. */
const WATCHDOG_INTERVAL_MS = 10_000;
/**
 * The minimum time between checks for outside changes to the mesh (the network between the nodes). This time is
 * slightly shorter than the interval at which all network controllers run again.
 */
const MESH_RECHECK_INTERVAL_MS = 25_000;
/**
 * During a host shutdown, the agent waits for its tasks to move to other nodes. Meanwhile, each watchdog notification
 * extends systemd's stop timeout by this much.
 */
const STOP_TIMEOUT_EXTENSION_MS = 3 * WATCHDOG_INTERVAL_MS;
const DOCKER_DIRECTORY = "/var/lib/docker";
const UNIT_DIRECTORY = "/etc/systemd/system";

/** Runs `davit agent …`; resolves with the exit code. */
export async function runAgent(argv: readonly string[]): Promise<number> {
  const paths = agentPaths(process.env);
  try {
    switch (argv[0]) {
      case undefined:
        return await serve(paths);
      case "keygen":
        await writeStdout(`${await ensureAgentKey(`${paths.configDir}/agent.key`)}\n`);
        return 0;
      case "mesh-key":
        await writeStdout(`${ensureMeshKey(meshKeyPath(paths))}\n`);
        return 0;
      case "join-mesh":
        return await joinMesh(paths);
      case "probe":
        return await probeOnce(paths);
      case "dial":
        if (argv[1] === "join") return await dial(`${paths.runtimeDir}/join.sock`);
        if (argv[1] === "control") return await dial(`${paths.runtimeDir}/control.sock`);
        if (argv[1] === "http") return await dial(`${paths.runtimeDir}/agent.sock`);
        if (argv[1] === "member") return await dial(`${paths.runtimeDir}-member.sock`);
        if (argv[1]?.startsWith("/") === true) return await dial(argv[1], argv[2]);
        break;
      case "network-remove":
        return await removeNetwork(
          createNetworkControllers(paths, new DockerEngine(paths.engineSocket), () => ({
            isConnected: false,
            hasHeardPeers: false,
          })).controllers,
        );
    }
    throw new DavitError("invalid_input", `unknown arguments for davit agent: "${argv.join(" ")}"`, {
      hint: "davit agent | davit agent keygen | davit agent dial control|http|member | davit agent network-remove",
    });
  } catch (error) {
    const hint = error instanceof DavitError && error.hint !== undefined ? `\n  hint: ${error.hint}` : "";
    process.stderr.write(`davit: ${reasonOf(error)}${hint}\n`);
    return 1;
  }
}

/** Reads the mesh section from standard input. */
async function joinMesh(paths: AgentPaths): Promise<number> {
  createDirectories(paths);
  const disk = createAgentDisk(paths.stateDir, paths.runtimeDir);
  await assignStateToNode(disk, readNodeConfig(paths.configDir), createLog("agent"));
  const routes = await RoutesStore.load(disk, createHasher());
  await storeJoinedMesh(routes, `${paths.stateDir}/mesh`, (await Bun.stdin.json()) as MeshRoutes);
  return 0;
}

/** Reads the target from standard input, and prints the result. */
async function probeOnce({ engineSocket }: AgentPaths): Promise<number> {
  const probes = createProbeRunner(new DockerEngine(engineSocket), createSystemClock());
  await writeStdout(JSON.stringify(await probes.probe((await Bun.stdin.json()) as ProbeTarget)));
  return 0;
}

function createJoinTunnel({ runtimeDir }: AgentPaths, groupId: number | undefined): JoinTunnel {
  const command = `exec ${process.execPath} agent dial join`;
  return new JoinTunnel({
    socketPath: `${runtimeDir}/join.sock`,
    groupId,
    authorizeKeys: async (keys) => await (await import("./volumes/base/one-time-keys.ts")).authorizeKeys(keys, command),
  });
}

function createDirectories(paths: AgentPaths): void {
  mkdirSync(paths.runtimeDir, { recursive: true, mode: 0o750 });
  // systemd does not change the mode of an existing directory. The state directory must be private, because the config
  // files in it are readable by the containers' user IDs.
  mkdirSync(paths.stateDir, { recursive: true, mode: 0o700 });
  chmodSync(paths.stateDir, 0o700);
}

async function serve(paths: AgentPaths): Promise<number> {
  configureLog((process.env["DAVIT_LOG"] ?? "info") as LogLevel);
  const config = readNodeConfig(paths.configDir);
  createDirectories(paths);
  void endLeftoverPauses();
  const systemd = createSdNotify(process.env["NOTIFY_SOCKET"]);
  const volumes = new DockerVolumes(paths.engineSocket, isFrozen);
  const stores = createVolumeStores(volumes, new KnownMounts(paths.stateDir), config, () => components.folders);
  const logArchive = createLogArchive(paths);
  const components: AgentComponents = await createComponents(paths, config, stores, logArchive);
  const { core, facts, imagePruner, engine, ingress, images, folders } = components;
  void removeLeftoverCopies(paths.stateDir, core.log);
  const groupId = groupIdOf("davit");
  const controlServer = listenForControlStreams(`${paths.runtimeDir}/control.sock`, groupId, (stream) =>
    core.accept(stream),
  );
  const volumeHost = { volumes, clock: core.clock, clusterId: config.clusterId, nodeId: core.nodeId };
  const trials = createTrials(components, volumeHost, paths);
  const volumeOperationDeps = { ...paths, ...processControlsOf(components), ...volumeHost, trials };
  const proxyGroupId = (): number | undefined => groupIdOf("haproxy");
  const httpContext = { core, engine, ingress, images, folders, volumes, ...stores, volumeOperationDeps, logArchive };
  const httpServer = await serveHttpApi(`${paths.runtimeDir}/agent.sock`, groupId, {
    ...httpContext,
    imagePruner,
    engineSocket: paths.engineSocket,
    ...lowerPriorityOption(core),
    dashboard: new DashboardTunnel({ socketPath: DASHBOARD_SOCKET, proxyGroupId, ingress }),
    stagedImages: new StagedImages(`${paths.stateDir}/staged-images`, images, core.clock),
    joins: createJoinTunnel(paths, groupId),
  });
  const localServers = serveLocalCommands(paths.runtimeDir, core);
  const stopRequest = createStopSignal(systemd, core);
  systemd.ready();
  const watchdogTimer = startWatchdog(systemd, core);
  const reporter = new HostReporter(core, facts, paths.stateDir);
  reporter.start();
  applyPriorities(runOnHost, UNIT_DIRECTORY).catch((error: unknown) =>
    core.log.warn("cannot give davit priority over containers", { reason: reasonOf(error) }),
  );
  imagePruner.start();
  void trials.removeLeftovers();
  const diskRecovery = startDiskRecovery({
    clock: core.clock,
    log: core.log,
    run: runOnHost,
    reserve: components.reserve,
    readResources: () => readResources(facts, paths),
    isEngineDown: () => core.isEngineDown,
  });
  await core.run(stopRequest);
  systemd.stopping();
  clearInterval(watchdogTimer);
  for (const part of [reporter, imagePruner, diskRecovery]) part.stop();
  controlServer.stop(true);
  for (const server of [httpServer, ...localServers]) server.close();
  await endPauses();
  await core.close();
  return 0;
}

type AgentComponents = {
  readonly core: AgentCore;
  readonly facts: NodeInfoReader;
  readonly imagePruner: ImagePruner;
  readonly engine: DockerEngine;
  readonly ingress: IngressController;
  readonly images: NodeImages;
  readonly folders: NodeFolders;
  readonly reserve: DiskReserve;
};

type VolumeStores = {
  readonly volumeStore: VolumeStore;
  readonly mounts: KnownMounts;
  readonly sentFiles: SentFilesStore;
  readonly dataWatch: DataWatch;
};

function createVolumeStores(
  volumes: DockerVolumes,
  mounts: KnownMounts,
  { clusterId }: NodeConfig,
  folders: () => NodeFolders,
): VolumeStores {
  const clock = createSystemClock();
  const random = createSystemRandom();
  const newId = (): string => idFromBytes(random.bytes(ID_BYTES));
  return {
    volumeStore: new VolumeStore({ volumes, disk: createVolumeDisk(), mounts, clock, clusterId, newId }),
    mounts,
    sentFiles: new SentFilesStore(volumes, clock, folders),
    dataWatch: new DataWatch(volumes, clock),
  };
}

function volumePortsOf({
  volumeStore,
  mounts,
  sentFiles,
  dataWatch,
}: VolumeStores): Pick<
  AgentPorts,
  "checkAndRecordVolumeUse" | "dataChecks" | "readHistory" | "releaseTask" | "sentFiles" | "dataWatch"
> {
  return {
    checkAndRecordVolumeUse: (volumes, owner) => volumeStore.admitTask(volumes, owner),
    dataChecks: {
      inspect: (source, withWriters) => volumeStore.places.inspect(source, withWriters),
      findVolumeLoss: (volume) => volumeStore.findLoss(volume),
      acceptFolder: (path) => mounts.accept(path),
    },
    readHistory: (volume) => volumeStore.readHistory(volume),
    releaseTask: (volumes) => volumeStore.releaseTask(volumes),
    sentFiles,
    dataWatch,
  };
}

const PROCESS_READERS = {
  sockets: { listeners: readListenersOfProcess, counters: readSocketCounters, connect: connectOnce },
  sendRouteRequest,
  lacksSignalHandler,
  runningContainerIds: liveContainers,
  isProcessAlive,
  readWork,
};

function createTrials(
  { core, engine, facts }: AgentComponents,
  host: Pick<TrialPorts, "volumes" | "clock" | "clusterId">,
  paths: AgentPaths,
): Trials {
  return new Trials({
    ...host,
    core,
    engine,
    probes: isolatedProbes(createProbeRunner(engine, host.clock), engine, runOnHost),
    sockets: PROCESS_READERS.sockets,
    readResources: () => readResources(facts, paths),
    readOwnListeners,
    usedMemoryBytes: (container) => containerCounters("", container)?.memoryBytes ?? 0,
  });
}

function createLogArchive({ stateDir, engineSocket }: AgentPaths): LogArchive {
  return new LogArchive({
    engine: new DockerEngine(engineSocket),
    engineSocket,
    helperCommand: [process.execPath, "log-helper"],
    directory: `${stateDir}/${ARCHIVE_DIRECTORY}`,
    clock: createSystemClock(),
    log: createLog("logs"),
    readFreeBytes: () => diskBytes(stateDir).free,
  });
}

async function createComponents(
  paths: AgentPaths,
  config: NodeConfig,
  stores: VolumeStores,
  logStore: LogArchive,
): Promise<AgentComponents> {
  const clock = createSystemClock();
  const log = createLog("agent");
  const reserve = diskReserveOf(paths.stateDir);
  const disk = createAgentDisk(paths.stateDir, paths.runtimeDir, reserve);
  await assignStateToNode(disk, config, log);
  const engine = createEngine(paths, () => addressPoolOf(core.routes.sections));
  const issuerKeys = await IssuerKeys.load(disk, config.issuerKeys);
  const bootId = readBootId();
  const facts = new NodeInfoReader(engine, clock, staticNodeInfo(paths, bootId), () => publishedPorts(core, relay));
  const conntrack = new Conntrack(runOnHost);
  const { controllers, ingress, relay } = createNetworkControllers(paths, engine, () => core);
  const signer = await loadAgentSigner(`${paths.configDir}/agent.key`);
  const folders = await loadNodeFolders(paths.stateDir, clock, createHasher(), () => core);
  const readImageDisk = (): Capacity => diskBytes(facts.imageDir ?? paths.stateDir);
  const core: AgentCore = await AgentCore.load(
    {
      engine,
      clock,
      random: createSystemRandom(),
      log,
      disk,
      hasher: createHasher(),
      cipher: createCipher(ensureSecretKey(`${paths.configDir}/secrets.key`)),
      verifier: createVerifier(() => issuerKeys.all),
      signer,
      ...imagePortsOf(() => ({ images, imagePruner })),
      folders,
      ...volumePortsOf(stores),
      logStore,
      issuerKeys,
      probes: createProbeRunner(engine, clock),
      ...PROCESS_READERS,
      readFreeImageBytes: () => tryRead(readImageDisk)?.free ?? 0,
      watchdog: new HostWatchdog({ run: runOnHost, engine, clock, log, runtimeDir: paths.runtimeDir }),
      portOwners: createPortOwnerLookup,
      containerNetwork: createContainerNetwork(engine, runOnHost, resolvConfDirectory(paths)),
      readNodeInfo: () => facts.read(),
      // No container starts while /run is full, because containerd keeps its state there.
      readResources: () => readResources(facts, paths, ["/run"]),
      usage: createUsageReaders(facts, paths),
      networkControllers: controllers,
      connectionCounter: conntrack,
      activity: createServiceActivity(conntrack, ingress, clock),
      freezer: createFreezer(engine, paths.runtimeDir, clock, log),
      peers: { links: new TcpLinks(), verifierOf },
    },
    identityOf(config, bootId),
  );
  const imagePruner = createImagePruner(core, engine, disk, readImageDisk);
  const images = createNodeImages(core, { engine, signer, verifierOf, imagePruner, downloadDir: paths.stateDir });
  return { core, facts, imagePruner, engine, ingress, images, folders, reserve };
}

function identityOf({ nodeId, clusterId }: NodeConfig, bootId: string): AgentIdentity {
  return { nodeId, clusterId, bootId, version: packageJson.version, limits: poolLimits(cpus().length) };
}

function createEngine({ engineSocket, stateDir }: AgentPaths, addressPool: () => string | undefined): NodeEngine {
  return new NodeEngine({
    engineSocket,
    directory: `${stateDir}/programs`,
    agentBinaryPath: process.execPath,
    run: runOnHost,
    hash: (text) => createHasher().hash(text),
    addressPool,
  });
}

function staticNodeInfo(paths: AgentPaths, bootId: string): ConstructorParameters<typeof NodeInfoReader>[2] {
  return {
    bootId,
    agentVersion: packageJson.version,
    protocol: PROTOCOL_VERSION,
    meshKey: ensureMeshKey(meshKeyPath(paths)),
    functionRuntime: runtimeVersion(Bun.version),
  };
}

function createImagePruner(
  core: AgentCore,
  engine: DockerEngine,
  disk: ImagePrunerContext["disk"],
  diskSpace: ImagePrunerContext["diskSpace"],
): ImagePruner {
  const { clock, log } = core;
  const resolve: ImagePrunerContext["resolveImage"] = (image) => resolveImage({ engine, core }, { image });
  return new ImagePruner({ engine, disk, clock, log, core, diskSpace, resolveImage: resolve });
}

/** Returns what volume operations need to pause containers, and to lower the priority of their programs. */
function processControlsOf({
  core,
  engine,
}: AgentComponents): Pick<VolumeOperationDeps, "pauses" | "pidOf" | "lowerPriority"> {
  const pidOf = async (id: string): Promise<number> => (await engine.inspectContainer(id))?.pid ?? 0;
  return { ...lowerPriorityOption(core), pauses: core.pauses, pidOf };
}

/** Returns the `lowerPriority` callback for the programs that volume operations and log searches run. */
function lowerPriorityOption({ clock, log }: AgentCore): { readonly lowerPriority: ProgramObserver } {
  return { lowerPriority: (processGroup) => lowerPriority({ clock, log, run: runOnHost }, processGroup) };
}

/**
 * Reads the host's free disk space and memory. Uses Docker's default data directory until Docker has reported the
 * actual one.
 */
function readResources(
  { engineDataDir = DOCKER_DIRECTORY, imageDir = engineDataDir }: NodeInfoReader,
  { stateDir }: AgentPaths,
  otherPaths: readonly string[] = [],
): HostResources {
  return readHostResources([...new Set([engineDataDir, imageDir]), stateDir, ...otherPaths]);
}

function createUsageReaders(facts: NodeInfoReader, paths: AgentPaths): AgentPorts["usage"] {
  return {
    disk: createDiskReader(
      runOnHost,
      (disk) => (disk === "data" ? facts.engineDataDir : facts.imageDir) ?? DOCKER_DIRECTORY,
    ),
    memory: createMemoryReader("", (pid) => process.kill(pid, "SIGKILL")),
    swap: createSwapHost("", paths, runOnHost),
  };
}

function verifierOf(publicJwk: string): Verifier {
  return createVerifier(() => [publicJwk]);
}

/**
 * Creates the tracker of requests to scale-to-zero services on this node. It reads the traffic from conntrack and from
 * the ingress.
 */
function createServiceActivity(
  conntrack: Conntrack,
  ingress: IngressController,
  clock: Clock,
): ServiceActivityReporter {
  const log = createLog("activator");
  return new ServiceActivityReporter({
    activator: new Activator({ clock, log }),
    clock,
    log,
    trafficSources: [(services) => conntrack.activeServices(services), (services) => ingress.activeServices(services)],
    hasBackgroundWork: (pid) => existsSync(`/proc/${pid}/root${BACKGROUND_WORK_FILE}`),
  });
}

/**
 * Creates the controllers that apply the network configuration on the host, in order. The WireGuard mesh comes first,
 * because the others depend on it.
 */
function createNetworkControllers(
  paths: AgentPaths,
  engine: DockerEngine,
  coreOf: () => Pick<AgentCore, "isConnected" | "hasHeardPeers">,
): {
  readonly controllers: readonly NetworkController[];
  readonly ingress: IngressController;
  readonly relay: Ipv6RelayController;
} {
  const runCommand = runOnHost;
  const endpointResolver = new EndpointResolver(resolveHostName, createLog("firewall"));
  const clock = createSystemClock();
  const ingress = createIngress({
    runCommand,
    clock,
    hasher: createHasher(),
    log: createLog("ingress"),
    hasHeardPeers: () => coreOf().hasHeardPeers,
    stateDir: paths.stateDir,
  });
  const relay = new Ipv6RelayController({ clock, log: createLog("ipv6"), readAddresses: readIpv6Addresses });
  const bridgePorts = new LinuxBridgePorts(runCommand, engine, createLog("resolver"));
  const monitors = new MonitorPrograms();
  const controllers = [
    new MeshController({
      run: runCommand,
      clock,
      lookup: resolveHostName,
      log: createLog("mesh"),
      keyPath: meshKeyPath(paths),
      directory: `${paths.stateDir}/mesh`,
      wireguardDirectory: WIREGUARD_DIR,
      isCoordinatorConnected: () => coreOf().isConnected,
      unitDirectory: UNIT_DIRECTORY,
      recheckIntervalMs: MESH_RECHECK_INTERVAL_MS,
      watchDeletions: (onDeletion) => watchMeshDeletions(clock, monitors, onDeletion),
    }),
    new FirewallController({
      host: new LinuxFirewallHost(runCommand, clock, monitors),
      clock,
      log: createLog("firewall"),
      conntrack: new Conntrack(runCommand),
      antiSpoofing: new AntiSpoofing(bridgePorts, createLog("firewall")),
      bridgeRepair: new BridgeRepair(bridgePorts, clock, createLog("firewall")),
      resolveUnderlayAddresses: (nodes) => endpointResolver.resolveAll(nodes),
    }),
    new DnsController({
      run: runCommand,
      clock,
      log: createLog("resolver"),
      directory: resolvConfDirectory(paths),
      hostResolvConf: "/etc/resolv.conf",
    }),
    // The relay comes first, so that it frees ports 80 and 443 before the ingress needs them.
    relay,
    ingress,
  ];
  return { controllers, ingress, relay };
}

function meshKeyPath(paths: AgentPaths): string {
  return `${paths.configDir}/mesh.key`;
}

/**
 * Returns the directory for the tasks' resolv.conf files. It is on disk, because containers that start at boot mount
 * these files.
 */
function resolvConfDirectory(paths: AgentPaths): string {
  return `${paths.stateDir}/names`;
}

/**
 * Returns the concurrency limit for each kind of operation. Container starts put the most load on a host, so they are
 * limited to two per core. A container stop spends most of its time waiting. Stops have their own high limit, so that
 * they never delay a start.
 */
function poolLimits(cores: number): ConcurrencyLimits {
  return { inspect: 8, change: 8, pull: 3, start: Math.min(16, Math.max(2, cores * 2)), hook: 16, stop: 64 };
}

function publishedPorts(core: AgentCore, relay: Ipv6RelayController): ReadonlySet<string> {
  return new Set([...hostPortsOfTasks(core.engineView.containers, core.runs.all), ...relay.openPorts]);
}

/** Notifies systemd's watchdog from a timer on the event loop, so that the notifications stop if the loop hangs. */
function startWatchdog(systemd: SdNotify, core: AgentCore): ReturnType<typeof setInterval> {
  notifySystemd(systemd, core);
  return setInterval(() => notifySystemd(systemd, core), WATCHDOG_INTERVAL_MS);
}

function notifySystemd(systemd: SdNotify, core: AgentCore): void {
  systemd.pingWatchdog();
  systemd.status(core.statusText);
  if (core.isShuttingDown) systemd.extendTimeout(STOP_TIMEOUT_EXTENSION_MS);
}

/**
 * Returns a signal that aborts when the agent must exit. During a host shutdown, tasks are moved away first. That works
 * because Docker and the network stop after the agent.
 */
function createStopSignal(systemd: SdNotify, core: AgentCore): AbortSignal {
  const stopRequest = new AbortController();
  const stop = async (): Promise<void> => {
    if (await isHostStopping(runOnHost)) {
      const prepared = core.prepareShutdown();
      notifySystemd(systemd, core);
      await prepared;
    }
    stopRequest.abort();
  };
  process.once("SIGTERM", () => void stop());
  process.once("SIGINT", () => stopRequest.abort());
  return stopRequest.signal;
}

/** Returns undefined if the group does not exist. Sockets meant for that group are then accessible only to root. */
function groupIdOf(name: string): number | undefined {
  const line = readFileSync("/etc/group", "utf8")
    .split("\n")
    .find((entry) => entry.startsWith(`${name}:`));
  return line === undefined ? undefined : Number(line.split(":")[2]);
}
