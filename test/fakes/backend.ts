// The coordinator's real Backend for tests of the API and of commands, on a store in memory. A WorldModel stands for time, the planner and the
// agents, and works when the test says so. What nodes and hosts answer is set by the test.

import { randomBytes } from "node:crypto";
import { PassThrough, type Duplex } from "node:stream";
import type { Backend, JoiningHost, TaskLogLine } from "../../src/api/backend.ts";
import { seal } from "../../src/auth/seal.ts";
import { secretSealer } from "../../src/auth/secret-values.ts";
import { beginState } from "../../src/coordinator/assemble.ts";
import { type BackendInput, createBackend } from "../../src/coordinator/backend.ts";
import { createBackups } from "../../src/coordinator/backups.ts";
import { unitBy } from "../../src/coordinator/certificates.ts";
import type { CommitQueue } from "../../src/coordinator/commit-queue.ts";
import { RefusalLog } from "../../src/coordinator/refusal-log.ts";
import type { PeerMeasurement } from "../../src/core/mesh/judge-peer.ts";
import { clusterOf } from "../../src/core/facts/nodes.ts";
import { DavitError } from "../../src/core/model/errors.ts";
import { asId, type NodeId, type TaskId } from "../../src/core/model/ids.ts";
import type { NodeIngressFigures } from "../../src/core/model/ingress-figures.ts";
import type { AuditEntry, DavitEvent } from "../../src/core/model/records.ts";
import type { JoinProgress, NodeUpgradeRequest } from "../../src/contract/nodes.ts";
import type { State, World } from "../../src/core/model/world.ts";
import { BlobStore } from "../../src/images/blob-store.ts";
import type { Clock } from "../../src/ports/clock.ts";
import type { ExecRequest } from "../../src/ports/container-engine.ts";
import { REMOVED } from "../../src/ssh/bootstrap/removal.ts";
import { createCalendar } from "../../src/system/calendar.ts";
import { createHasher } from "../../src/system/hasher.ts";
import { createSystemRandom } from "../../src/system/random.ts";
import { readExecRequest } from "../../workers/agent/http/exec.ts";
import { SimStore, StoreFile } from "../sim/fakes/sim-store.ts";
import { Chance } from "../sim/kernel/chance.ts";
import { Life } from "../sim/kernel/scheduler.ts";
import { controllerContext } from "./controller-context.ts";
import { modelMeter, steadyReading } from "./model-usage.ts";
import { WorldModel } from "./world-model.ts";

const BOOT_ID = "boot";

/** The cluster around the coordinator, as a test sees and changes it. */
class Surroundings {
  readonly model = new WorldModel();
  readonly file = new StoreFile();
  /** Nodes by id that take over no routes; all others have those of the newest revision. */
  readonly behind = new Set<string>();
  /** What a task's node answers: lines, then how it ends. */
  logsOf: (id: TaskId) => { readonly lines: readonly TaskLogLine[]; readonly fails?: string } = () => ({ lines: [] });
  /** What an exec stream does with its frames. */
  execOf: (request: ExecRequest) => Duplex = () => new PassThrough();
  /** Steps that a join or an upgrade reports, and how it ends. */
  joinSteps: readonly JoinProgress[] = [];
  joinFails: DavitError | undefined;
  /** Hosts that join now. */
  joiningHosts: readonly JoiningHost[] = [];
  /** In whose names hosts joined: the real join writes it into the audit trail with the node. */
  readonly joinedBy: string[] = [];
  /** Requests for upgrades, by node. */
  readonly upgraded: (readonly [NodeId, NodeUpgradeRequest])[] = [];
  /** What is measured towards a node. */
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
  /** Data of volumes that was received, by "node/volume". */
  readonly archives = new Map<string, Uint8Array>();
  /** Bytes that a volume takes up on a node, or an error. */
  sizeOf: (node: string, volume: string) => number = () => 4_096;
  /** What reading a volume throws after its data. */
  readFailure: DavitError | undefined;
  /** Throws what the nodes have against a move. */
  refuseMove: () => void = () => undefined;
  /** Backups that a volume has. */
  snapshotsOf: (volume: string) => readonly { readonly id: string; readonly atMs: number }[] = () => [];
  /** What a node's ingress has counted. */
  figuresOf: (node: NodeId) => NodeIngressFigures = () => [];
  /** Requests that a node's ingress has logged. */
  accessLinesOf: (node: NodeId, service: string) => readonly TaskLogLine[] = () => [];
  readonly #listeners = new Set<() => void>();

  constructor() {
    const { state } = this.model;
    this.file.state = state;
    // noted already, as after a first commit
    const clock = { bootId: BOOT_ID, wallMs: this.model.nowMs, bootMs: this.model.nowMs };
    state.cluster.set("cluster", { ...clusterOf(state), clock });
  }

  /** Events that the store keeps. */
  get history(): DavitEvent[] {
    return this.file.events;
  }

  /** The audit trail in the store; refusals come to it when it is read through the API. */
  get entries(): readonly AuditEntry[] {
    return this.file.audit;
  }

  /** The store keeps events up to this number no longer. */
  forgetEvents(upTo: number): void {
    this.file.events = this.file.events.filter(({ seq }) => seq > upTo);
  }

  /** Time goes by, agents work, and the API is told. */
  run(forMs: number): void {
    this.model.run(forMs);
    this.changed();
  }

  /** Something else than a command changed the world. */
  changed(): void {
    for (const listener of this.#listeners) listener();
  }

  /** The clock of the model. Who sleeps lets time go by. */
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

  /** The part of the coordinator that knows nodes. */
  coordinatorOn(queue: CommitQueue): BackendInput["coordinator"] {
    queue.onCommit(() => this.changed());
    return {
      worldOf: (state) => this.#worldOf(state, queue.revision),
      onChange: (listener) => {
        this.#listeners.add(listener);
        return () => void this.#listeners.delete(listener);
      },
      messageOf: () => "",
      needsUpgrade: () => false,
      refusalOf: () => undefined,
      routesBehindMs: () => 0,
    };
  }

  #worldOf(state: State, revision: number): World {
    const nodes = [...state.node.values()].filter(({ id }) => !this.behind.has(id));
    const upToDate = { workApplied: revision, routesApplied: revision };
    return { ...this.model.world(), state, progress: new Map(nodes.map(({ id }) => [id, upToDate])) };
  }

  /** Calls to agents, and work on hosts. */
  get hosts(): Pick<
    BackendInput,
    "joins" | "upgrades" | "calls" | "volumes" | "transfers" | "backups" | "cleaningMessageOf" | "shell"
  > {
    const work = (report: (progress: JoinProgress) => void): void => {
      for (const progress of this.joinSteps) report(progress);
      if (this.joinFails !== undefined) throw this.joinFails;
    };
    const { archives } = this;
    const readFailure = (): DavitError | undefined => this.readFailure;
    return {
      joins: {
        join: async (request, report, _signal, actor) => {
          work(report);
          this.joinedBy.push(actor);
          return this.model.node(request.name ?? request.host);
        },
        underWay: () => this.joiningHosts,
      },
      upgrades: {
        upgrade: async (node, request, report) => {
          this.upgraded.push([node.id, request]);
          work(report);
        },
      },
      calls: {
        logs: async (_node, taskId, _query, onLine) => {
          const { lines, fails } = this.logsOf(asId(taskId));
          for (const line of lines) onLine({ ...line, attempt: 1 });
          if (fails !== undefined) throw new Error(fails);
        },
        exec: async (_node, _taskId, query) => this.execOf(readExecRequest(new URLSearchParams(query))),
        state: async ({ id }) => ({ nodeId: id }),
        ingressFigures: async ({ id }) => this.figuresOf(id),
        usage: async (node) => steadyReading(this.model.state, node, this.model.nowMs),
        accessLog: async ({ id }, { service }, onLine) => {
          for (const line of this.accessLinesOf(id, service)) onLine({ ...line, attempt: 1 });
        },
        measurePeer: async (_node, peer) => this.measureOf(peer),
      },
      volumes: {
        sizes: async (node, names) => new Map(names.map((name) => [name, this.sizeOf(node.name, name)])),
        read: async function* (this: void, node, { name }) {
          yield archives.get(`${node.name}/${name}`) ?? new Uint8Array(1_024);
          const failure = readFailure();
          if (failure !== undefined) throw failure;
        },
        receive: async (node, { name }, archive) => {
          archives.set(`${node.name}/${name}`, Buffer.concat(await Array.fromAsync(archive)));
          return 50;
        },
        discard: async (node, { name }) => void archives.delete(`${node.name}/${name}`),
      },
      transfers: { checkMove: async () => this.refuseMove() },
      backups: { snapshots: async (volume) => this.snapshotsOf(this.model.state.volume.get(volume)?.name ?? "") },
      cleaningMessageOf: () => "",
      shell: async ({ id, name }) => {
        if (this.model.presence.get(id) === "lost") throw new DavitError("ssh_failed", `connect to ${name}: no answer`);
        const stdout = `stopped the agent\n${REMOVED}\n`;
        return { target: name, exec: async () => ({ exitCode: 0, stdout, stderr: "" }) };
      },
    };
  }
}

export type TestBackend = Surroundings &
  Backend & {
    /** Lets minutes go by in which only usage is recorded. */
    readonly recordUsage: (minutes: number) => Promise<void>;
  };

/** A coordinator that has just started for the first time, without nodes. */
export async function createTestBackend(imagesFolder = "/dev/null/images"): Promise<TestBackend> {
  const around = new Surroundings();
  const { model, file, clock } = around;
  const random = createSystemRandom();
  const store = new SimStore(file, AT_ONCE, new Chance("store"), new Life("coordinator"));
  const fatal = (error: DavitError): never => {
    throw error;
  };
  // the model changes the very state that the coordinator has
  const loaded = { ...(await store.load()), state: model.state };
  const { queue, chain, epoch } = await beginState({ store, loaded, clock, random, fatal });
  const hasher = createHasher();
  const secretKey = new Uint8Array(randomBytes(32));
  const copy = async () => ({ bytes: new TextEncoder().encode("a database"), revision: queue.revision });
  const coordinator = around.coordinatorOn(queue);
  const context = { ...controllerContext(clock, model), queue };
  const usage = modelMeter({ ...context, worldOf: (state) => coordinator.worldOf(state) });
  const refusals = new RefusalLog(context, { store, epoch: epoch.epoch });
  const backend = createBackend({
    ...around.hosts,
    queue,
    store,
    coordinator,
    usage,
    epoch: epoch.epoch,
    clock,
    random,
    hasher,
    nextTick: createCalendar(),
    refusals,
    controllers: () => [refusals.status(), usage.status()],
    backup: createBackups({ copy, secretKey, queue, chain, clock }),
    blobs: new BlobStore(imagesFolder),
    recovery: () => ({ key: "AAAAA-BBBBB-CCCCC-DDDDD-EEEEE", copies: [{ node: "n1" }] }),
    seal: (text) => seal(secretKey, text),
    sealSecret: secretSealer(secretKey),
    unitOf: unitBy(hasher),
    provesByDns: false,
  });
  const recordUsage = async (minutes: number): Promise<void> => {
    for (let minute = 0; minute < minutes; minute++) {
      model.nowMs += 60_000;
      await usage.recordMinute();
    }
  };
  return Object.assign(around, backend, { recordUsage });
}

/** A disk that takes no time. */
const AT_ONCE: ConstructorParameters<typeof SimStore>[1] = {
  after: (_delayMs, _life, run) => {
    queueMicrotask(run);
    return { cancel: () => undefined };
  },
  later: async (_delayMs, _life, work) => work(),
};
