// Simulates up to thousands of agents in one process for the scale test. Each speaks the real control protocol over a
// Unix socket and pretends that its containers start within a second. Identical routes frames are parsed once, because
// only the coordinator is measured. Usage: `bun agents.ts SOCKET`, with JSON lines for commands on stdin and responses
// on stdout.

import { createServer, type Socket } from "node:net";
import type { TaskStatus } from "../../../src/core/model/records.ts";
import type { TaskAssignment, AssignmentsDelta, DocumentVersion } from "../../../src/core/model/assignments.ts";
import { HEARTBEAT_INTERVAL_MS } from "../../../src/core/model/lease.ts";
import { encodeFrame, FrameDecoder } from "../../../src/core/protocol/codec.ts";
import {
  type AgentFrame,
  type CoordinatorFrame,
  type OpenFrame,
  HANDSHAKE_VERSION,
  type RoutesFrame,
} from "../../../src/core/protocol/frames.ts";
import { signerBy } from "../fakes/trust.ts";
import { serveCommands } from "./command-lines.ts";
import type { AgentsCommand } from "./messages.ts";

/** A container is created and started within this range, and is healthy a second later. */
const START_MS = [150, 900] as const;
const SETTLE_MS = 1_000;
const STOP_MS = 200;
/** Status reports are batched for as long as in the real agent. */
const OBSERVE_BATCH_MS = 30;
const MEASURE_MS = 10_000;
const LONG_BYTES = 2_048;
const KEPT_FRAMES = 2_000;

const [socketPath = ""] = process.argv.slice(2);
const dead = new Set<number>();
const agents = new Map<number, Agent>();
const longFrames = new Map<number | bigint, CoordinatorFrame>();
let heartbeats = 0;

/** One simulated agent. It keeps its state across sessions. */
class Agent {
  readonly #number: number;
  readonly #statuses = new Map<string, TaskStatus>();
  readonly #changed = new Map<string, TaskStatus>();
  readonly #gone = new Set<string>();
  #held: DocumentVersion | undefined;
  #routes: DocumentVersion | undefined;
  readonly #routeHashes = new Map<string, string>();
  readonly #routeParts: RoutesFrame["delta"][] = [];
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
    const decoder = new SharedDecoder();
    socket.on("data", (bytes: Uint8Array) => {
      for (const frame of decoder.push(bytes)) this.#handleFrame(frame);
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
  #applyRoutes({ delta, more }: RoutesFrame): void {
    this.#routeParts.push(delta);
    if (more === true) return this.#send({ type: "moreRoutes" });
    for (const { put, drop } of this.#routeParts.splice(0)) {
      for (const key of drop) this.#routeHashes.delete(key);
      for (const [key, { hash }] of Object.entries(put)) this.#routeHashes.set(key, hash);
    }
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
    const token = await signerBy(() => `agent-${this.#number}`).sign(claims);
    this.#isOpen = true;
    this.#send({
      type: "welcome",
      token,
      ...(this.#held === undefined ? {} : { assignmentsVersion: this.#held }),
      assignmentHashes: {},
      ...(this.#routes === undefined
        ? {}
        : { routes: { version: this.#routes, hashes: Object.fromEntries(this.#routeHashes) } }),
      node: {
        bootId: `boot-${this.#number}`,
        agentVersion: "1.0.0",
        engineVersion: "20.10.24",
        engineLabels: {},
        platform: { os: "linux", arch: "x86_64" },
        kernel: "6.1.0",
        resources: { cpus: 16, memoryBytes: 64_000_000_000, generic: {} },
        listening: ["tcp/22"],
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

/**
 * Decodes the frames of one connection. A large frame that another agent has already received is taken from a cache.
 */
class SharedDecoder {
  #pending: Uint8Array[] = [];

  push(chunk: Uint8Array): readonly CoordinatorFrame[] {
    const frames: CoordinatorFrame[] = [];
    let from = 0;
    for (let end = chunk.indexOf(10); end !== -1; end = chunk.indexOf(10, from)) {
      this.#pending.push(chunk.subarray(from, end + 1));
      frames.push(parseFrameCached(Buffer.concat(this.#pending)));
      this.#pending = [];
      from = end + 1;
    }
    if (from < chunk.length) this.#pending.push(chunk.slice(from));
    return frames;
  }
}

function parseFrameCached(line: Uint8Array): CoordinatorFrame {
  const key = line.length < LONG_BYTES ? undefined : Bun.hash(line);
  const known = key === undefined ? undefined : longFrames.get(key);
  if (known !== undefined) return known;
  const [frame] = new FrameDecoder().push(line) as CoordinatorFrame[];
  if (frame === undefined) throw new Error("a line without a frame");
  if (key === undefined) return frame;
  if (longFrames.size >= KEPT_FRAMES) longFrames.clear();
  longFrames.set(key, frame);
  return frame;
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
      return { running, heartbeats };
    }
  }
}

serveCommands((command) => handleCommand(command as AgentsCommand));
