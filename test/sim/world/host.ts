// Simulates a host with its clocks, files and containers, and runs the real agent on it. The host can lose power,
// reboot and be suspended. A killed agent is restarted, as systemd would do.

import { COORDINATOR_STATE_FILES } from "#coordinator/sessions/coordinator-votes.ts";
import type { NodeId } from "#core/base/ids.ts";
import type { Node, NodeStatus } from "#core/model/records.ts";
import type { ResourceAmounts } from "#core/model/services/service-spec.ts";
import { AgentCore } from "#workers/agent/control/agent-core.ts";
import type { AgentPorts } from "#workers/agent/control/agent-ports.ts";
import { bridgeOptions } from "#workers/agent/engine/bridge-options.ts";
import type { HostResources } from "#workers/agent/host/resource-pressure.ts";
import { IssuerKeys } from "#workers/agent/session/issuer.ts";
import type { AgentStream } from "#workers/agent/session/shared.ts";
import { AgentFiles } from "../fakes/agent-files.ts";
import type { Connection } from "../fakes/connection.ts";
import { EnginePort } from "../fakes/engine-port.ts";
import { MachineEngine } from "../fakes/machine-engine.ts";
import { MachineRules } from "../fakes/machine-rules.ts";
import type { NetworkMachine } from "../fakes/network.ts";
import { type PeerConnection, SimPeerLinks } from "../fakes/peer-links.ts";
import { publicKey, signerBy, simHasher, verifierOf } from "../fakes/trust.ts";
import { SimWatchdog } from "../fakes/watchdog.ts";
import { CrashPoints } from "../kernel/crash-points.ts";
import { HostClock } from "../kernel/host-clock.ts";
import { Lifetime } from "../kernel/scheduler.ts";
import type { SeededRandom } from "../kernel/seeded-random.ts";
import { CLUSTER_ID, type Simulation } from "./simulation.ts";

const RESTART_MS = 1_000;
const PROBE_MS = 5;
/** An ended lifetime, used while the machine has no power. */
const OFF = new Lifetime("off");
OFF.end();

export type HostOptions = {
  readonly id: NodeId;
  readonly name: string;
  readonly address: string;
  readonly clockRate: number;
  readonly resources: ResourceAmounts;
  /** The issuer's public keys, which the join installs. */
  readonly issuerKeys: readonly string[];
  /** The protocol version that the agent reports. */
  readonly protocol: number;
  /** Set for an edge node. */
  readonly site?: string | undefined;
};

export class Host implements NetworkMachine {
  readonly plan: HostOptions;
  readonly clock: HostClock;
  readonly files: AgentFiles;
  readonly engine: MachineEngine;
  readonly rules: MachineRules;
  readonly watchdog: SimWatchdog;
  readonly chance: SeededRandom;
  /** "written": the agent has written a file and not yet got the result. "asked": it calls the engine. */
  readonly crashPoints = new CrashPoints<"written" | "asked">();
  readonly #simulation: Simulation;
  #machine: Lifetime | undefined;
  #process: Lifetime | undefined;
  #core: AgentCore | undefined;
  #stop = new AbortController();
  #boots = 0;
  #isGoingDown = false;
  /** Whether the agent is restarted when it exits. */
  isSupervised = true;
  /** Whether the agent's files were ever wiped. */
  hasLostFiles = false;
  readonly connections = new Set<Connection>();
  /** The agent's connections to and from its peers. */
  readonly peerConnections = new Set<PeerConnection>();
  meshAddress = "";
  /** Set by the simulation of volumes, which gives the agent a volume store. */
  admitTask: AgentPorts["checkAndRecordVolumeUse"];
  releaseTask: AgentPorts["releaseTask"];
  readHistory: AgentPorts["readHistory"];
  /** Set by the simulation of months, which gives the agent stored images and an image pruner. */
  fetchImage: AgentPorts["fetchImage"];
  onAgentLoaded: (core: AgentCore, ports: AgentPorts) => void = () => {};
  isMemoryLow = false;
  usage: AgentPorts["usage"];
  /** Set by the simulation of sleeping stacks. */
  freezerOf: ((agent: Lifetime) => AgentPorts["freezer"]) | undefined;
  /** Whether the host's firewall drops new connections from its peers. Established ones continue. */
  dropsMeshInput = false;
  /** Whether the host's containers and clients exchange traffic with other nodes. */
  hasMeshTraffic = false;
  /** How many frames the host's agents and their peers have sent to each other. */
  peerFrameCount = 0;
  /** How many connections to peers the host's agents have tried to open. */
  peerDialCount = 0;
  /** The simulation time until which the agent was last down or paused. */
  disturbedMs = 0;
  /** The simulation time until which the whole machine was last suspended. */
  frozenMs = 0;

  constructor(simulation: Simulation, plan: HostOptions) {
    const { scheduler } = simulation;
    this.#simulation = simulation;
    this.plan = plan;
    this.chance = simulation.chance.fork(plan.name);
    this.clock = new HostClock(scheduler, plan.clockRate, this.chance.between(10_000, 10_000_000));
    this.files = new AgentFiles(scheduler, this.chance.fork("files"));
    this.files.onWrite = (file, before, text) => {
      for (const witness of simulation.observers) witness.fileWritten(this, file, before, text);
      this.crashPoints.reach("written");
    };
    this.#machine = new Lifetime(plan.name);
    this.engine = new MachineEngine(
      plan.name,
      scheduler,
      this.chance.fork("engine"),
      this.clock,
      () => this.#machine ?? OFF,
      simulation.programOf,
    );
    this.rules = new MachineRules(scheduler, this.chance.fork("rules"));
    this.rules.onChange = () => simulation.observers.forEach((witness) => witness.rulesChanged(this));
    this.engine.observer = {
      created: (container) => simulation.observers.forEach((witness) => witness.containerCreated(this, container)),
      started: (container) => {
        this.#log(`container ${container.name} runs`);
        for (const witness of simulation.observers) witness.containerStarted(this, container);
      },
      ended: (container) => {
        this.#log(`container ${container.name} ended with ${container.exitCode}`);
        for (const witness of simulation.observers) witness.containerExited(this, container);
      },
      asked: (what, container) => {
        this.#log(`agent asks to ${what} ${container.name}`);
        for (const witness of simulation.observers) witness.engineCalled(this, what, container);
        this.crashPoints.reach("asked");
      },
    };
    this.watchdog = new SimWatchdog(this.files, this.engine, this.clock, (container, endedBootMs) => {
      this.#log(`the fence kills ${container.name}`);
      for (const witness of simulation.observers) witness.watchdogKilled(this, container, endedBootMs);
    });
    this.watchdog.boot(this.#machine);
    simulation.network.add(this);
    simulation.hosts.push(this);
  }

  get id(): NodeId {
    return this.plan.id;
  }

  get name(): string {
    return this.plan.name;
  }

  get address(): string {
    return this.plan.address;
  }

  get isUp(): boolean {
    return this.#machine !== undefined;
  }

  /** The agent once it has read its files, or undefined if none is running. */
  get core(): AgentCore | undefined {
    return this.#process?.isAlive === true ? this.#core : undefined;
  }

  get agentLife(): Lifetime | undefined {
    return this.#process;
  }

  get bootId(): string {
    return `${this.name}-boot-${this.#boots}`;
  }

  /** Returns the node record that a join would write. */
  record(subnet: string, nowMs: number, labels: Readonly<Record<string, string>>): Node {
    return {
      id: this.id,
      index: 1,
      name: this.name,
      address: { host: this.address, port: 22 },
      hostKey: `host-${this.name}`,
      agentKey: publicKey(`agent-${this.name}`),
      jump: [],
      labels,
      availability: "active",
      subnet,
      reserved: { cpus: 0, memoryBytes: 0, generic: {} },
      joinedAtMs: nowMs,
      ...(this.plan.site === undefined ? {} : { edge: { site: this.plan.site, meshKey: `mesh-${this.name}` } }),
    };
  }

  facts(): Omit<NodeStatus, "id" | "lastSeenAtMs" | "lostAtMs"> {
    return {
      bootId: this.bootId,
      agentVersion: "1.0.0",
      engineVersion: "20.10.24",
      engineLabels: {},
      platform: { os: "linux", arch: "x86_64" },
      kernel: "6.1.0",
      resources: this.plan.resources,
      listeners: [{ protocol: "tcp", port: 22 }],
      protocol: this.plan.protocol,
    };
  }

  #resources(): HostResources {
    const bytes = { free: this.engine.trouble.isDiskFull ? 0 : 1e10, total: 2e10 };
    return {
      fileSystems: [{ path: "/var/lib/docker", bytes, inodes: { free: 1e6, total: 2e6 } }],
      memoryBytes: { free: this.isMemoryLow ? 1e6 : 1e9, total: 2e9 },
    };
  }

  startAgent(): void {
    if (this.#machine === undefined || this.#process?.isAlive === true) return;
    const lifetime = new Lifetime(`agent of ${this.name}`, this.#machine);
    this.#process = lifetime;
    this.#core = undefined;
    this.#stop = new AbortController();
    this.#load(lifetime).catch((error: unknown) => {
      if (!lifetime.isAlive) return;
      this.#log(`agent cannot start: ${String(error)}`);
      this.killAgent();
    });
  }

  async #load(lifetime: Lifetime): Promise<void> {
    const disk = this.files.portOf(lifetime);
    const clock = this.clock.portOf(lifetime);
    const issuerKeys = await IssuerKeys.load(disk, this.plan.issuerKeys);
    // Loading takes a moment, during which the agent may be killed.
    await clock.sleep(this.chance.between(20, 200));
    const ports: AgentPorts = {
      engine: new EnginePort(this.engine, lifetime),
      clock,
      random: this.chance.fork(`agent ${this.#simulation.scheduler.count}`).port,
      log: this.#simulation.journal.logOf(`${this.name} agent`),
      disk,
      hasher: simHasher,
      cipher: { encrypt: (text) => text, decrypt: (encrypted) => encrypted },
      verifier: verifierOf(() => issuerKeys.all),
      signer: signerBy(() => `agent-${this.name}`),
      issuerKeys,
      probes: {
        probe: (target) =>
          this.#simulation.scheduler.later(this.chance.exponential(PROBE_MS), lifetime, () =>
            this.engine.probe(target.containerId),
          ),
      },
      sockets: { listeners: () => [], counters: () => undefined, connect: async () => {} },
      sendRouteRequest: async () => ({ status: 0, text: "no answer" }),
      lacksSignalHandler: () => false,
      // Simulated containers have no processes.
      isProcessAlive: () => true,
      runningContainerIds: () => new Set(this.engine.running.map(({ id }) => id)),
      watchdog: this.watchdog,
      checkAndRecordVolumeUse: this.admitTask,
      releaseTask: this.releaseTask,
      readHistory: this.readHistory,
      fetchImage: this.fetchImage,
      portOwners: () => () => undefined,
      containerNetwork: {
        bridgeOptions: async (name) => bridgeOptions(name, "20.10.24", 1_420),
        findResolvConfPath: () => undefined,
      },
      readNodeInfo: async () => this.facts(),
      readResources: () => this.#resources(),
      usage: this.usage,
      freezer: this.freezerOf?.(lifetime),
      networkControllers: this.rules.partsOf(lifetime),
      peers: {
        links: new SimPeerLinks(this.#simulation, this, lifetime),
        verifierOf: (key) => verifierOf(() => [key]),
        intervalMs: this.#simulation.peerIntervalMs,
      },
    };
    const core = await AgentCore.load(ports, {
      nodeId: this.id,
      clusterId: CLUSTER_ID,
      bootId: this.bootId,
      version: "1.0.0",
      limits: { inspect: 8, change: 8, pull: 3, start: 8, hook: 16, stop: 64 },
    });
    this.#core = core;
    this.onAgentLoaded(core, ports);
    this.disturbedMs = this.#simulation.nowMs;
    void core.run(this.#stop.signal);
  }

  /** Passes a stream to the agent. Returns false if no agent is listening. */
  accept(stream: AgentStream): boolean {
    if (this.core === undefined) return false;
    this.core.accept(stream);
    return true;
  }

  /** Simulates SIGKILL for the agent. Its containers keep running. */
  killAgent(afterMs: number = RESTART_MS): void {
    const lifetime = this.#process;
    if (lifetime?.isAlive !== true) return;
    lifetime.end();
    this.watchdog.stop();
    for (const connection of this.connections) connection.processEnded("agent");
    this.connections.clear();
    for (const wire of this.peerConnections) wire.processEnded(this);
    if (this.isSupervised) this.#simulation.scheduler.after(afterMs, this.#machine, () => this.startAgent());
  }

  /** Wipes the agent's files, as if the machine was restored without them. Its containers keep running. */
  loseFiles(): void {
    this.killAgent();
    this.files.wipe();
    this.hasLostFiles = true;
  }

  /** Runs the command that `davit status` names for a node that has accepted another coordinator. */
  forgetCoordinator(): void {
    for (const name of COORDINATOR_STATE_FILES) this.files.durable.delete(name);
    this.killAgent();
  }

  /** Stops the agent for good, because the host was removed from the cluster. */
  leave(): void {
    this.isSupervised = false;
    this.killAgent();
  }

  /** Simulates SIGTERM for the agent, as in an upgrade. */
  async stopAgent(): Promise<void> {
    const { core } = this;
    if (core === undefined) return;
    this.#stop.abort();
    await core.close();
    this.killAgent();
  }

  /** Simulates `poweroff`, which waits for the agent to finish its shutdown. */
  async shutDown(): Promise<void> {
    const machine = this.#machine;
    this.#isGoingDown = machine !== undefined;
    await this.core?.prepareShutdown();
    if (this.#machine === machine) this.powerOff();
  }

  /** Freezes everything on the host for a while. The boot clock keeps running. */
  suspend(forMs: number): void {
    this.#machine?.pauseUntil(this.#simulation.nowMs + forMs);
    this.frozenMs = Math.max(this.frozenMs, this.#simulation.nowMs + forMs);
  }

  pauseAgent(forMs: number): void {
    this.#process?.pauseUntil(this.#simulation.nowMs + forMs);
    this.disturbedMs = Math.max(this.disturbedMs, this.#simulation.nowMs + forMs);
  }

  resume(): void {
    this.frozenMs = Math.min(this.frozenMs, this.#simulation.nowMs);
    this.clock.standStill(0);
    this.#machine?.unpause();
    this.#process?.unpause();
    this.#simulation.scheduler.releasePostponed();
  }

  powerOff(): void {
    this.#isGoingDown = false;
    if (this.#machine === undefined) return;
    this.#log("loses its power");
    this.engine.powerLost();
    this.rules.powerLost();
    this.#machine.end();
    this.#machine = undefined;
    this.files.reboot();
    this.connections.clear();
    for (const wire of this.peerConnections) wire.powerLost(this);
    this.peerConnections.clear();
    this.#simulation.network.notifyChange();
  }

  powerOn(): void {
    if (this.#isGoingDown) this.powerOff();
    if (this.#machine !== undefined) return;
    this.#boots += 1;
    this.#log("boots");
    this.#machine = new Lifetime(this.name);
    this.watchdog.boot(this.#machine);
    this.clock.reboot();
    this.engine.daemonUp();
    this.#simulation.network.notifyChange();
    if (this.isSupervised)
      this.#simulation.scheduler.after(this.chance.between(500, 5_000), this.#machine, () => this.startAgent());
  }

  #log(what: string): void {
    this.#simulation.journal.write(this.name, what);
  }
}
