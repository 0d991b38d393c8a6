// Simulates up to thousands of agents in one process for the scale test. Each speaks the real control protocol over a
// Unix socket and pretends that its containers start within a second. Identical updates of the routes are applied once, because
// only the coordinator is measured. Usage: `bun agents.ts SOCKET`, with JSON lines for commands on stdin and responses
// on stdout.

import { createServer, type Socket } from "node:net";
import { canonicalJson } from "#core/base/canonical.ts";
import type { TaskAssignment, AssignmentsDelta } from "#core/model/assignments.ts";
import type { Routes } from "#core/model/network/routes.ts";
import type { DocumentVersion } from "#core/model/nodes/document-version.ts";
import { HEARTBEAT_INTERVAL_MS } from "#core/model/nodes/lease.ts";
import type { TaskStatus } from "#core/model/records.ts";
import { encodeFrame, FrameDecoder } from "#core/protocol/codec.ts";
import {
  type AgentFrame,
  type CoordinatorFrame,
  type OpenFrame,
  HANDSHAKE_VERSION,
  PROTOCOL_VERSION,
  type RoutesFrame,
} from "#core/protocol/frames.ts";
import { createHasher } from "#system/hasher.ts";
import { joinRoutesParts, unpackSections } from "#workers/agent/state/routes-parts.ts";
import { signerBy } from "../fakes/trust.ts";
import { serveCommands } from "./command-lines.ts";
import type { AgentsCommand } from "./messages.ts";
import { agentKeyOf, meshKeyOf } from "./node-keys.ts";

type Sections = Routes["sections"];

/** A container is created and started within this range, and is healthy a second later. */
const START_MS = [150, 900] as const;
const SETTLE_MS = 1_000;
const STOP_MS = 200;
/** Status reports are batched for as long as in the real agent. */
const OBSERVE_BATCH_MS = 30;
const MEASURE_MS = 10_000;
const NO_SECTIONS: Sections = {};

const [socketPath = ""] = process.argv.slice(2);
const dead = new Set<number>();
const agents = new Map<number, Agent>();
const hasher = createHasher();
/** For each version of the routes, the results of the updates that were applied to it. */
const updateResults = new WeakMap<Sections, Map<number | bigint, Sections>>();
/** Agents with equal routes share one object. */
const routesByHashes = new Map<number | bigint, WeakRef<Sections>>();
let routesBytes = 0;
let heartbeats = 0;

/** One simulated agent. It keeps its state across sessions. */
class Agent {
  readonly #number: number;
  readonly #statuses = new Map<string, TaskStatus>();
  readonly #changed = new Map<string, TaskStatus>();
  readonly #gone = new Set<string>();
  #held: DocumentVersion | undefined;
  readonly #assignmentHashes = new Map<string, string>();
  #routes: DocumentVersion | undefined;
  #sections: Sections = NO_SECTIONS;
  readonly #routeParts: RoutesFrame[] = [];
  #socket: Socket | undefined;
  #isOpen = false;
  #seq = 0;
  #heartbeat: Timer | undefined;
  #measure: Timer | undefined;
  #isBatching = false;

  constructor(number: number) {
    this.#number = number;
  }

  get running(): number {
    let count = 0;
    for (const { state, healthy } of this.#statuses.values()) if (state === "running" && healthy === true) count += 1;
    return count;
  }

  connect(socket: Socket): void {
    this.close();
    this.#routeParts.length = 0;
    this.#socket = socket;
    const decoder = new FrameDecoder();
    socket.on("data", (bytes: Uint8Array) => {
      for (const frame of decoder.push(bytes)) this.#handleFrame(frame as CoordinatorFrame);
    });
    this.#send({
      type: "challenge",
      protocol: HANDSHAKE_VERSION,
      agentVersion: "1.0.0",
      nodeId: nodeIdOf(this.#number),
      nonce: `${Math.random()}`,
    });
  }

  close(): void {
    clearTimeout(this.#heartbeat);
    clearTimeout(this.#measure);
    this.#isOpen = false;
    this.#socket?.destroy();
    this.#socket = undefined;
  }

  #send(frame: AgentFrame): void {
    this.#socket?.write(encodeFrame(frame));
  }

  #handleFrame(frame: CoordinatorFrame): void {
    if (frame.type === "open") void this.#open(frame);
    else if (frame.type === "assignments") this.#applyAssignments(frame.delta);
    else if (frame.type === "routes") this.#applyRoutes(frame);
  }

  /** Applies routes immediately. A real agent needs a few milliseconds. */
  #applyRoutes(frame: RoutesFrame): void {
    const { delta, more } = frame;
    routesBytes += JSON.stringify(frame).length + 1;
    this.#routeParts.push(frame);
    if (more === true) return this.#send({ type: "moreRoutes" });
    const base = delta.base === undefined ? NO_SECTIONS : this.#sections;
    this.#sections = applyRoutesCached(base, this.#routeParts.splice(0));
    this.#routes = { epoch: delta.epoch, generation: delta.generation };
    this.#acknowledge();
  }

  #acknowledge(): void {
    const held = this.#held ?? { epoch: 0, generation: 0 };
    const routes = this.#routes === undefined ? {} : { routes: { received: this.#routes, applied: this.#routes } };
    this.#send({ type: "applied", received: held, applied: held, ...routes });
  }

  async #open(frame: OpenFrame): Promise<void> {
    const iss = nodeIdOf(this.#number);
    const claims = {
      iss,
      sub: iss,
      aud: "coordinator",
      scope: "agent:session",
      iat: 0,
      exp: 0,
      challenge: frame.nonce,
    };
    const token = await signerBy(() => agentKeyOf(this.#number)).sign(claims);
    this.#isOpen = true;
    this.#send({
      type: "welcome",
      token,
      ...(this.#held === undefined ? {} : { assignmentsVersion: this.#held }),
      assignmentHashes: Object.fromEntries(this.#assignmentHashes),
      ...(this.#routes === undefined ? {} : { routes: { version: this.#routes, hashes: hashesOf(this.#sections) } }),
      node: {
        bootId: `boot-${this.#number}`,
        agentVersion: "1.0.0",
        protocol: PROTOCOL_VERSION,
        meshKey: meshKeyOf(this.#number),
        engineVersion: "20.10.24",
        engineLabels: {},
        platform: { os: "linux", arch: "x86_64" },
        kernel: "6.1.0",
        resources: { cpus: 16, memoryBytes: 64_000_000_000, generic: {} },
        listeners: [{ protocol: "tcp", port: 22 }],
      },
      tasks: [...this.#statuses.values()],
    });
    this.#sendHeartbeats();
    this.#sendMetrics();
  }

  #sendHeartbeats(): void {
    if (!this.#isOpen) return;
    heartbeats += 1;
    this.#send({ type: "heartbeat", seq: ++this.#seq });
    this.#heartbeat = setTimeout(() => this.#sendHeartbeats(), HEARTBEAT_INTERVAL_MS);
  }

  #sendMetrics(): void {
    if (!this.#isOpen) return;
    const measured = {
      cpuFraction: Math.random() / 2,
      memoryUsedBytes: 1e9,
      diskFreeBytes: 1e11,
      diskTotalBytes: 2e11,
    };
    this.#send({ type: "metrics", metrics: measured });
    this.#measure = setTimeout(() => this.#sendMetrics(), MEASURE_MS);
  }

  #applyAssignments(delta: AssignmentsDelta): void {
    const position = { epoch: delta.epoch, generation: delta.generation };
    this.#held = position;
    for (const key of delta.drop) this.#assignmentHashes.delete(key);
    for (const [key, { hash }] of Object.entries(delta.put)) this.#assignmentHashes.set(key, hash);
    for (const { content } of Object.values(delta.put)) if (content.kind === "task") this.#applyTask(content);
    this.#acknowledge();
  }

  #applyTask({ taskId: id, desired }: TaskAssignment): void {
    const known = this.#statuses.get(id);
    if (desired === "running" && known === undefined) {
      const base = { id, attempt: 1, reason: "", exhausted: false, containerId: `c-${id}` } as const;
      this.#report({ ...base, state: "preparing", stateAtMs: Date.now() });
      after(between(...START_MS), () => {
        const startedAtMs = Date.now();
        this.#report({ ...base, state: "running", stateAtMs: startedAtMs, startedAtMs });
        after(SETTLE_MS, () =>
          this.#report({ ...base, state: "running", stateAtMs: startedAtMs, startedAtMs, healthy: true }),
        );
      });
    } else if (desired === "shutdown" && known !== undefined && known.state !== "shutdown") {
      after(STOP_MS, () => this.#report({ ...known, state: "shutdown", stateAtMs: Date.now(), healthy: false }));
    } else if (desired === "remove") {
      this.#statuses.delete(id);
      this.#gone.add(id);
      this.#flushSoon();
    }
  }

  #report(status: TaskStatus): void {
    const known = this.#statuses.get(status.id);
    if (known?.state === "shutdown") return;
    this.#statuses.set(status.id, status);
    this.#changed.set(status.id, status);
    this.#flushSoon();
  }

  #flushSoon(): void {
    if (this.#isBatching) return;
    this.#isBatching = true;
    after(OBSERVE_BATCH_MS, () => {
      this.#isBatching = false;
      if (!this.#isOpen) return;
      this.#send({ type: "taskStatus", tasks: [...this.#changed.values()], removedTaskIds: [...this.#gone] });
      this.#changed.clear();
      this.#gone.clear();
    });
  }
}

/** Applies an update as a real agent does, but only once for all agents that have the same routes. */
function applyRoutesCached(base: Sections, parts: readonly RoutesFrame[]): Sections {
  const { delta, packed } = joinRoutesParts(parts);
  const key = Bun.hash(JSON.stringify([delta.put, delta.drop, packed]));
  const results = updateResults.get(base) ?? new Map<number | bigint, Sections>();
  const known = results.get(key);
  if (known !== undefined) return known;
  const unpacked = unpackSections(packed, base, hasher);
  if (unpacked === undefined) throw new Error(`the routes of generation ${delta.generation} do not fit their base`);
  const kept = Object.entries(base).filter(([name]) => !delta.drop.includes(name));
  const sections = shared({ ...Object.fromEntries(kept), ...delta.put, ...unpacked });
  updateResults.set(base, results.set(key, sections));
  return sections;
}

function shared(sections: Sections): Sections {
  const key = Bun.hash(canonicalJson(hashesOf(sections)));
  const result = routesByHashes.get(key)?.deref() ?? sections;
  routesByHashes.set(key, new WeakRef(result));
  return result;
}

function hashesOf(sections: Sections): Record<string, string> {
  return Object.fromEntries(Object.entries(sections).map(([key, { hash }]) => [key, hash]));
}

function after(delayMs: number, run: () => void): void {
  setTimeout(run, delayMs);
}

function between(from: number, to: number): number {
  return from + Math.random() * (to - from);
}

function nodeIdOf(number: number): string {
  return `node${String(number).padStart(5, "0")}`.padEnd(25, "0");
}

const server = createServer((socket) => {
  socket.on("error", () => {});
  // The first line contains the number of the agent that the coordinator wants to reach.
  socket.once("data", (bytes: Uint8Array) => {
    const number = Number(new TextDecoder().decode(bytes).trim());
    if (dead.has(number)) return void socket.destroy();
    const agent = agents.get(number) ?? new Agent(number);
    agents.set(number, agent);
    agent.connect(socket);
  });
});
server.listen(socketPath, () => console.log(JSON.stringify({ ready: true })));

async function handleCommand(command: AgentsCommand): Promise<unknown> {
  switch (command.what) {
    case "kill":
      for (let number = 1; number <= command.count; number++) dead.add(number);
      for (const number of dead) agents.get(number)?.close();
      return {};
    case "storm":
      for (const agent of agents.values()) agent.close();
      return {};
    case "count": {
      let running = 0;
      for (const [number, agent] of agents) if (!dead.has(number)) running += agent.running;
      return { running, heartbeats, routesBytes };
    }
  }
}

serveCommands((command) => handleCommand(command as AgentsCommand));
