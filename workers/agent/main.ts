// The agent's entry point: creates the adapters and timers and connects them to AgentCore. `davit agent` runs the
// agent. `davit agent keygen` generates the node's key, `davit agent dial control|http` connects standard input and
// output to one of its sockets, and `davit agent network-remove` removes davit's network from the host.

import { chmodSync, mkdirSync, readFileSync } from "node:fs";
import { cpus } from "node:os";
import { createVerifier } from "../../src/auth/verifier.ts";
import { runtimeName } from "../../src/core/model/function.ts";
import { DavitError, reasonOf } from "../../src/core/model/errors.ts";
import { PROTOCOL_VERSION } from "../../src/core/protocol/frames.ts";
import type { Verifier } from "../../src/ports/signer.ts";
import { createSystemClock } from "../../src/system/clock.ts";
import { createHasher } from "../../src/system/hasher.ts";
import { configureLog, createLog, type LogLevel } from "../../src/system/log.ts";
import { createSystemRandom } from "../../src/system/random.ts";
import type { Clock } from "../../src/ports/clock.ts";
import type { NetworkPart } from "../../src/ports/node-network.ts";
import packageJson from "../../package.json" with { type: "json" };
import { AgentCore } from "./agent-core.ts";
import { agentPaths, type AgentPaths, type NodeConfig, readNodeConfig } from "./config.ts";
import { dial } from "./dial.ts";
import { DockerEngine } from "./engine/docker-engine.ts";
import { FunctionEngine } from "./engine/function-engine.ts";
import { createImages } from "./images/create-images.ts";
import type { NodeImages } from "./images/node-images.ts";
import { createProbeRunner } from "./tasks/probes.ts";
import { HostReporter } from "./host/host-reporter.ts";
import { lookAtPorts } from "./host/listening.ts";
import { liveContainers } from "./host/live-containers.ts";
import { NodeFactsReader } from "./host/node-facts.ts";
import { readBootId } from "./host/proc.ts";
import { isHostStopping } from "./host/host-stopping.ts";
import { createSdNotify, type SdNotify } from "./host/sd-notify.ts";
import { serveBulk } from "./http/server.ts";
import { ImageCollector } from "./tasks/image-collector.ts";
import type { PoolLimits } from "./tasks/reconciler.ts";
import { Activator } from "./network/activator/activator.ts";
import { Calls } from "./network/activator/calls.ts";
import { createIngress } from "./network/ingress/create-ingress.ts";
import type { IngressPart } from "./network/ingress/ingress-part.ts";
import { ensureMeshKey } from "./network/mesh-key.ts";
import { ResolverPart } from "./network/dns/resolver-part.ts";
import { Conntrack } from "./network/firewall/conntrack.ts";
import { FirewallPart } from "./network/firewall/firewall-part.ts";
import { LinuxHost } from "./network/firewall/linux-host.ts";
import { LinuxPorts } from "./network/firewall/linux-ports.ts";
import { PortGuard } from "./network/firewall/port-guard.ts";
import { MeshPart } from "./network/mesh/mesh-part.ts";
import { EndpointFinder, lookUpName } from "./network/mesh/underlay.ts";
import { removeNetwork } from "./network/remove-network.ts";
import { runOnHost } from "./network/run-command.ts";
import { createWiring } from "./network/wiring.ts";
import { TcpLinks } from "./peers/tcp-links.ts";
import { listenForControl } from "./session/control-server.ts";
import { createAgentDisk } from "./held/disk.ts";
import { createSealer, ensureSecretKey } from "./held/secret-key.ts";
import { claimState } from "./held/identity.ts";
import { ensureAgentKey, loadAgentSigner } from "./session/agent-key.ts";
import { IssuerKeys } from "./session/issuer.ts";

/** A third of the unit's WatchdogSec=30. */
const ALIVE_EVERY_MS = 10_000;
/**
 * How often the mesh is checked for outside changes. It is slightly shorter than the interval at which all network
 * controllers run again.
 */
const LOOK_AT_MESH_MS = 25_000;
/** While tasks move away during a host shutdown, each notification extends systemd's stop timeout by this much. */
const LEAVE_ON_MS = 3 * ALIVE_EVERY_MS;

/** Runs `davit agent …`; resolves with the exit code. */
export async function runAgent(argv: readonly string[]): Promise<number> {
  const paths = agentPaths(process.env);
  try {
    switch (argv[0]) {
      case undefined:
        return await serve(paths);
      case "keygen":
        process.stdout.write(`${await ensureAgentKey(`${paths.configDir}/agent.key`)}\n`);
        return 0;
      case "dial":
        if (argv[1] === "control") return await dial(`${paths.runtimeDir}/control.sock`);
        if (argv[1] === "http") return await dial(`${paths.runtimeDir}/agent.sock`);
        break;
      case "network-remove":
        return await removeNetwork(createParts(paths, new DockerEngine(paths.engineSocket)).parts);
    }
    throw new DavitError("invalid_input", `unknown arguments for davit agent: "${argv.join(" ")}"`, {
      wayOut: "davit agent | davit agent keygen | davit agent dial control|http | davit agent network-remove",
    });
  } catch (error) {
    const wayOut = error instanceof DavitError && error.wayOut !== undefined ? `\n  hint: ${error.wayOut}` : "";
    process.stderr.write(`davit: ${reasonOf(error)}${wayOut}\n`);
    return 1;
  }
}

async function serve(paths: AgentPaths): Promise<number> {
  configureLog((process.env["DAVIT_LOG"] ?? "info") as LogLevel);
  const config = readNodeConfig(paths.configDir);
  mkdirSync(paths.runtimeDir, { recursive: true, mode: 0o750 });
  // systemd does not change the mode of an existing directory. It must be private, because the configs in it are
  // readable by the containers' user IDs.
  mkdirSync(paths.stateDir, { recursive: true, mode: 0o700 });
  chmodSync(paths.stateDir, 0o700);
  const systemd = createSdNotify(process.env["NOTIFY_SOCKET"]);
  const { core, reporter, collector, engine, ingress, images } = await assemble(paths, config);
  const groupId = groupIdOf("davit");
  const control = listenForControl(`${paths.runtimeDir}/control.sock`, groupId, (stream) => core.accept(stream));
  const bulk = await serveBulk(`${paths.runtimeDir}/agent.sock`, groupId, { core, engine, ingress, images });
  const stopping = stopSignal(systemd, core);
  systemd.ready();
  const pulse = keepAlive(systemd, core);
  reporter.start();
  collector.start();
  await core.run(stopping);
  systemd.stopping();
  clearInterval(pulse);
  reporter.stop();
  collector.stop();
  control.stop(true);
  bulk.close();
  await core.close();
  return 0;
}

type Assembled = {
  readonly core: AgentCore;
  readonly reporter: HostReporter;
  readonly collector: ImageCollector;
  readonly engine: DockerEngine;
  readonly ingress: IngressPart;
  readonly images: NodeImages;
};

async function assemble(paths: AgentPaths, config: NodeConfig): Promise<Assembled> {
  const clock = createSystemClock();
  const log = createLog("agent");
  const disk = createAgentDisk(paths.stateDir, paths.runtimeDir);
  await claimState(disk, config, log);
  const engine = new FunctionEngine(paths.engineSocket, process.execPath, runOnHost);
  const issuerKeys = await IssuerKeys.load(disk, config.issuerKeys);
  const bootId = readBootId();
  const meshKey = ensureMeshKey(meshKeyPath(paths));
  const fixed = { bootId, agentVersion: packageJson.version, protocol: PROTOCOL_VERSION, meshKey };
  const facts = new NodeFactsReader(engine, clock, { ...fixed, functionRuntime: runtimeName(Bun.version) }, () =>
    ownPorts(core),
  );
  const conntrack = new Conntrack(runOnHost);
  const { parts, ingress } = createParts(paths, engine);
  const signer = await loadAgentSigner(`${paths.configDir}/agent.key`);
  const core: AgentCore = await AgentCore.load(
    {
      engine,
      clock,
      random: createSystemRandom(),
      log,
      disk,
      hasher: createHasher(),
      sealer: createSealer(ensureSecretKey(`${paths.configDir}/secrets.key`)),
      verifier: createVerifier(() => issuerKeys.all),
      signer,
      fetchImage: (reference) => images.fetch(reference),
      issuerKeys,
      probes: createProbeRunner(engine, clock),
      liveContainers,
      portOwners: lookAtPorts,
      wiring: createWiring(engine, runOnHost, resolvConfDirectory(paths)),
      nodeFacts: () => facts.read(),
      parts,
      connections: conntrack,
      calls: createCalls(conntrack, ingress, clock),
      peers: { links: new TcpLinks(), verifierOf },
    },
    {
      nodeId: config.nodeId,
      clusterId: config.clusterId,
      bootId,
      version: packageJson.version,
      limits: poolLimits(cpus().length),
    },
  );
  const reporter = new HostReporter(core, facts, paths.stateDir);
  const collector = new ImageCollector({
    engine,
    disk,
    clock,
    log,
    core,
    diskOf: () => facts.engineRoot ?? paths.stateDir,
  });
  const images = createImages(core, { engine, signer, verifierOf, folder: paths.stateDir });
  return { core, reporter, collector, engine, ingress, images };
}

function verifierOf(publicJwk: string): Verifier {
  return createVerifier(() => [publicJwk]);
}

/** Creates the tracker of requests to services on this node. It reads them from conntrack and from the ingress. */
function createCalls(conntrack: Conntrack, ingress: IngressPart, clock: Clock): Calls {
  const log = createLog("activator");
  return new Calls({
    activator: new Activator({ clock, log }),
    clock,
    log,
    witnesses: [(services) => conntrack.called(services), (services) => ingress.called(services)],
  });
}

/**
 * Creates the controllers that apply the routes on the host, in order. The mesh comes first, because the others depend
 * on it.
 */
function createParts(
  paths: AgentPaths,
  engine: DockerEngine,
): { readonly parts: readonly NetworkPart[]; readonly ingress: IngressPart } {
  const run = runOnHost;
  const finder = new EndpointFinder(lookUpName, createLog("firewall"));
  const clock = createSystemClock();
  const ingress = createIngress({
    run,
    clock,
    hasher: createHasher(),
    log: createLog("ingress"),
    stateDir: paths.stateDir,
  });
  const parts = [
    new MeshPart({
      run,
      clock,
      lookup: lookUpName,
      log: createLog("mesh"),
      keyPath: meshKeyPath(paths),
      directory: `${paths.stateDir}/mesh`,
      unitDirectory: "/etc/systemd/system",
      lookAgainMs: LOOK_AT_MESH_MS,
    }),
    new FirewallPart({
      host: new LinuxHost(run, clock),
      clock,
      log: createLog("firewall"),
      conntrack: new Conntrack(run),
      ports: new PortGuard(new LinuxPorts(run, engine, createLog("resolver")), createLog("firewall")),
      endpointsOf: (nodes) => finder.find(nodes),
    }),
    new ResolverPart({
      run,
      clock,
      log: createLog("resolver"),
      directory: resolvConfDirectory(paths),
      hostResolvConf: "/etc/resolv.conf",
    }),
    ingress,
  ];
  return { parts, ingress };
}

function meshKeyPath(paths: AgentPaths): string {
  return `${paths.configDir}/mesh.key`;
}

/** This directory is on disk, because containers that start at boot mount its files. */
function resolvConfDirectory(paths: AgentPaths): string {
  return `${paths.stateDir}/names`;
}

/**
 * Starts put the most load on a host, so they are limited to two per core. Stops mostly wait, so their own pool is
 * large and never delays starts.
 */
function poolLimits(cores: number): PoolLimits {
  return { look: 8, make: 8, pull: 3, start: Math.min(16, Math.max(2, cores * 2)), hook: 16, stop: 64 };
}

function ownPorts(core: AgentCore): ReadonlySet<string> {
  const running = core.view.containers.filter((container) => container.state === "running");
  return new Set(running.flatMap((container) => (container.labels["davit.ports"] ?? "").split(",")));
}

/** Notifies systemd's watchdog from a timer on the event loop, so that the notifications stop if the loop hangs. */
function keepAlive(systemd: SdNotify, core: AgentCore): ReturnType<typeof setInterval> {
  tellSystemd(systemd, core);
  return setInterval(() => tellSystemd(systemd, core), ALIVE_EVERY_MS);
}

function tellSystemd(systemd: SdNotify, core: AgentCore): void {
  systemd.alive();
  systemd.status(core.state);
  if (core.isLeaving) systemd.extend(LEAVE_ON_MS);
}

/**
 * Returns a signal that aborts when the agent must exit. During a host shutdown, tasks are moved away first. That works
 * because Docker and the network stop after the agent.
 */
function stopSignal(systemd: SdNotify, core: AgentCore): AbortSignal {
  const stopping = new AbortController();
  const stop = async (): Promise<void> => {
    if (await isHostStopping(runOnHost)) {
      const left = core.leave();
      tellSystemd(systemd, core);
      await left;
    }
    stopping.abort();
  };
  process.once("SIGTERM", () => void stop());
  process.once("SIGINT", () => stopping.abort());
  return stopping.signal;
}

/** Returns undefined if the group does not exist. Only root can use the sockets then. */
function groupIdOf(name: string): number | undefined {
  const line = readFileSync("/etc/group", "utf8")
    .split("\n")
    .find((entry) => entry.startsWith(`${name}:`));
  return line === undefined ? undefined : Number(line.split(":")[2]);
}
