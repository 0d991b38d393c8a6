// Runs a whole agent in memory: the real core with its planner, sessions and stores, over fake ports. Tests can restart
// the agent, as systemd would, or reboot its host.

import { asId, type TaskId } from "#core/base/ids.ts";
import type { NodeAssignment, TaskAssignment, Assignments, AssignmentSection } from "#core/model/assignments.ts";
import type { TaskStatus } from "#core/model/records.ts";
import { PROTOCOL_VERSION } from "#core/protocol/frames.ts";
import type { AgentFrame } from "#core/protocol/frames.ts";
import type { ConnectionCounter, NetworkController } from "#ports/node-network.ts";
import type { Signer, Verifier } from "#ports/signer.ts";
import { createHasher } from "#system/hasher.ts";
import { FakeClock, settle } from "#test/fakes/fake-clock.ts";
import { FakeEngine } from "#test/fakes/fake-engine.ts";
import { FakeWatchdog } from "#test/fakes/fake-watchdog.ts";
import { MemoryDisk } from "#test/fakes/memory-disk.ts";
import { silentLog } from "#test/fakes/silent-log.ts";
import { template } from "#test/fakes/world-model.ts";
import { AgentCore } from "#workers/agent/control/agent-core.ts";
import { bridgeOptions } from "#workers/agent/engine/bridge-options.ts";
import type { ListeningSocket } from "#workers/agent/host/listening.ts";
import type { PeerDeps } from "#workers/agent/peers/peers.ts";
import { IssuerKeys } from "#workers/agent/session/issuer.ts";
import type { Freezer } from "#workers/agent/sleep/freezer.ts";
import { createCipher } from "#workers/agent/state/secret-key.ts";
import type { DataChecks } from "#workers/agent/tasks/data-check.ts";
import type { LogStore } from "#workers/agent/tasks/log-saver.ts";
import type { ProbeResult } from "#workers/agent/tasks/prober.ts";

export const CLUSTER_ID = "c".repeat(25);
export const NODE_ID = asId<"node">("n".repeat(25));
export const IMAGE = "registry.lab/web:v1";

export const NODE: NodeAssignment = {
  kind: "node",
  nodeId: NODE_ID,
  nodeName: "n1",
  subnet: "10.210.1.0/24",
  addressPool: "10.210.0.0/16",
  leaseMs: 6_000,
};

export const FACTS: Extract<AgentFrame, { type: "node" }>["node"] = {
  bootId: "boot-1",
  agentVersion: "0.0.0",
  protocol: PROTOCOL_VERSION,
  engineVersion: "20.10.24",
  engineLabels: {},
  platform: { os: "linux", arch: "amd64" },
  kernel: "6.1.0",
  resources: { cpus: 2, memoryBytes: 1, generic: {} },
};

export function taskId(number: number): TaskId {
  return asId<"task">(`t${number}`.padEnd(25, "0"));
}

/** Builds the assignment of one task. By default it runs IMAGE, has no health check and restarts after one second. */
export function taskAssignmentOf(number: number, changes: Partial<TaskAssignment> = {}): TaskAssignment {
  const { container, resources, health, restart, settleMs } = template({ image: IMAGE });
  return {
    kind: "task",
    taskId: taskId(number),
    serviceId: asId<"service">("s".repeat(25)),
    serviceName: "web",
    slot: number,
    specVersion: 1,
    templateHash: "h1",
    desired: "running",
    container,
    resources,
    health,
    restart,
    isJob: false,
    settleMs,
    address: `10.210.1.${number + 9}`,
    hostPorts: [],
    volumes: [],
    ...changes,
  };
}

/** Each listener is written like "any:80". */
export function socketsOf(listeners: readonly string[]): readonly ListeningSocket[] {
  return listeners.map((listener) => {
    const [address = "", port] = listener.split(":");
    return { port: `${port}/tcp`, address, inode: "1" };
  });
}

/** Splits assignments into sections as the coordinator does. The serialised content serves as the hash. */
export function sectionsOf(contents: readonly AssignmentSection[]): Assignments["sections"] {
  return Object.fromEntries(
    contents.map((content) => [
      content.kind === "task" ? `task/${content.taskId}` : content.kind,
      { hash: JSON.stringify(content), content },
    ]),
  );
}

/**
 * The agent's token verifier, its signer and the issuer keys from its join. `verifier` receives a function that returns
 * the current keys.
 */
export type AgentTrust = {
  readonly verifier: (keys: () => readonly string[]) => Verifier;
  readonly signer: Signer;
  readonly joined: readonly string[];
};

export class AgentWorld {
  readonly clock: FakeClock;
  nodeId = NODE_ID;
  readonly engine: FakeEngine;
  readonly disk = new MemoryDisk();
  readonly watchdog = new FakeWatchdog();
  freezer: Freezer | undefined;
  /** Probe results by task. */
  readonly probes = new Map<TaskId, ProbeResult>();
  /** What every container listens on, such as "any:80". */
  listeners: readonly string[] = [];
  socketTableReads = 0;
  /** Whether the programs take connections from their queues. */
  accepts = true;
  /** The ports to which the agent has connected. */
  readonly connectedPorts: number[] = [];
  /** How the programs answer a request of their route; 0 is no answer. */
  routeStatus = 200;
  routeRequestCount = 0;
  hasSignalHandlers = true;
  /** What every program has done so far. */
  work = { cpuMs: 0, readBytes: 0, diskBytes: 0 };
  freeImageBytes = 0;
  /** Processes outside davit that use a host port, keyed like "8080/tcp". */
  readonly portOwners = new Map<string, string>();
  /** The resolv.conf path of each task. */
  readonly resolvConfs = new Map<string, string>();
  /** The key that encrypts the secrets on the agent's disk. */
  encryptionKey = new Uint8Array(32).fill(1);
  bootId = "boot-1";
  /** The protocol version that the agent reports. */
  protocol: number | undefined;
  engineVersion = "20.10.24";
  /** The agent's network controllers. */
  parts: readonly NetworkController[] = [];
  /** The ports for talking to peers. Without them the agent contacts no peer. */
  peers: PeerDeps | undefined;
  /** Counts open connections. Without it the agent does not drain tasks. */
  connections: ConnectionCounter | undefined;
  /** Keeps the logs of removed containers. */
  logStore: LogStore | undefined;
  /** Lists the pushed images. Without it the agent reports none. */
  listStoredImages: (() => Promise<readonly string[]>) | undefined;
  makeRoom: ((isFull?: boolean) => Promise<void>) | undefined;
  copyImage: ((reference: string) => Promise<void>) | undefined;
  dataChecks: DataChecks | undefined;
  #generation = 1;
  readonly #trust: AgentTrust;
  #core: AgentCore | undefined;
  #stop = new AbortController();

  constructor(
    images: readonly string[] = [IMAGE],
    trust: AgentTrust = { verifier: () => refuseAll, signer: { sign: async () => "" }, joined: [] },
    clock = new FakeClock(),
  ) {
    this.clock = clock;
    this.engine = new FakeEngine(this.clock, images);
    this.engine.passesCheck = (container) => this.#probe(container.id, container.labels["davit.task"]).ok;
    this.#trust = trust;
  }

  get core(): AgentCore {
    if (this.#core === undefined) throw new Error("the agent was not started");
    return this.#core;
  }

  #probe(containerId: string, task = ""): ProbeResult {
    if (this.engine.containersById.get(containerId)?.state === "paused") return { ok: false, output: "it is paused" };
    return this.probes.get(asId<"task">(task)) ?? { ok: true, output: "" };
  }

  #readSocketTable(): readonly ListeningSocket[] {
    this.socketTableReads += 1;
    return socketsOf(this.listeners).map((socket) =>
      this.accepts || !this.connectedPorts.includes(Number.parseInt(socket.port, 10))
        ? socket
        : { ...socket, hasQueue: true },
    );
  }

  #answerRoute() {
    this.routeRequestCount += 1;
    return { status: this.routeStatus, text: this.routeStatus === 0 ? "no answer" : `status ${this.routeStatus}` };
  }

  async start(): Promise<this> {
    this.#stop = new AbortController();
    let nonces = 0;
    const issuerKeys = await IssuerKeys.load(this.disk, this.#trust.joined);
    this.#core = await AgentCore.load(
      {
        engine: this.engine,
        clock: this.clock,
        random: { bytes: (length) => new Uint8Array(length).fill(nonces++ + this.clock.bootMs()), fraction: () => 0.5 },
        log: silentLog,
        disk: this.disk,
        hasher: createHasher(),
        cipher: createCipher(this.encryptionKey),
        verifier: this.#trust.verifier(() => issuerKeys.all),
        signer: this.#trust.signer,
        issuerKeys,
        makeRoom: this.makeRoom,
        copyImage: this.copyImage,
        dataChecks: this.dataChecks,
        freezer: this.freezer,
        probes: { probe: async (target) => this.#probe(target.containerId, target.taskId) },
        sockets: {
          listeners: () => this.#readSocketTable(),
          counters: () => String(this.listeners.length),
          connect: async (_, port) => void this.connectedPorts.push(port),
        },
        sendRouteRequest: async () => this.#answerRoute(),
        lacksSignalHandler: () => !this.hasSignalHandlers,
        isProcessAlive: (pid) => this.engine.withProcess.some((container) => container.pid === pid),
        runningContainerIds: () => new Set(this.engine.withProcess.map(({ id }) => id)),
        readWork: () => this.work,
        readFreeImageBytes: () => this.freeImageBytes,
        watchdog: this.watchdog,
        portOwners: () => (port) => this.portOwners.get(port),
        containerNetwork: {
          bridgeOptions: async (name) => bridgeOptions(name, this.engineVersion, 1_420),
          findResolvConfPath: (task) => this.resolvConfs.get(task.taskId),
        },
        readNodeInfo: async () => ({
          ...FACTS,
          bootId: this.bootId,
          ...(this.protocol === undefined ? {} : { protocol: this.protocol }),
        }),
        networkControllers: this.parts,
        listStoredImages: this.listStoredImages,
        ...(this.logStore === undefined ? {} : { logStore: this.logStore }),
        ...(this.peers === undefined ? {} : { peers: this.peers }),
        ...(this.connections === undefined ? {} : { connectionCounter: this.connections }),
      },
      {
        nodeId: this.nodeId,
        clusterId: CLUSTER_ID,
        bootId: this.bootId,
        version: "0.0.0",
        limits: { inspect: 8, change: 8, pull: 3, start: 4, hook: 4, stop: 64 },
      },
    );
    void this.#core.run(this.#stop.signal);
    await this.clock.advance(0);
    await this.clock.advance(0);
    return this;
  }

  /** Ends the agent's process. Its containers keep running. */
  async stop(): Promise<void> {
    this.#stop.abort();
    await this.core.close();
    await settle();
  }

  /** Reboots the host: all containers exit, then the agent starts again. */
  async reboot(exitCode = 255): Promise<void> {
    await this.stop();
    for (const container of this.engine.withProcess) this.engine.exitWithoutEvent(container.id, exitCode);
    this.disk.reboot();
    this.watchdog.taskIds.clear();
    this.bootId = `${this.bootId}+`;
    await this.start();
  }

  /** Sends the agent these assignments and lets it act on them. */
  async assign(...contents: readonly AssignmentSection[]): Promise<void> {
    const receipt = await this.core.assignments.receive({
      epoch: 1,
      generation: this.#generation++,
      put: sectionsOf([NODE, ...contents]),
      drop: [],
    });
    this.core.onAssignmentsReceived(receipt.kind === "stored" ? receipt.changedSectionKeys : []);
    await settle();
    await this.clock.advance(5);
  }

  status(number: number): TaskStatus | undefined {
    return this.core.runs.all.get(taskId(number))?.status;
  }

  get startCalls(): number {
    return this.engine.calls.filter((call) => call.startsWith("startContainer")).length;
  }

  /** The number of `createContainer` calls so far. */
  get createCalls(): number {
    return this.engine.calls.filter((call) => call.startsWith("createContainer")).length;
  }
}

const refuseAll: Verifier = { verify: () => Promise.reject(new Error("no keys here")) };
