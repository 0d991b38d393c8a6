// Runs the real coordinator for the scale test, in its own process so that its memory and CPU time can be measured. The
// SQLite store, commit queue, controllers, sessions and HTTP API are real. Unix sockets replace SSH, and signatures are
// faked. Usage: `bun coordinator.ts NODES TASKS`. Prints one line of JSON.

import { mkdtempSync, rmSync } from "node:fs";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Backend } from "#api/backend/backend.ts";
import { serveApi } from "#api/serve.ts";
import type { CommitQueue } from "#coordinator/base/commit-queue.ts";
import { assembleCoordinator, initializeState } from "#coordinator/control/assemble.ts";
import { ControllerRunner } from "#coordinator/controllers/runner.ts";
import { limitMemoryGrowth } from "#coordinator/memory-growth.ts";
import { asId, ID_BYTES, idFromBytes, idSourceFrom } from "#core/base/ids.ts";
import type { CommandContext } from "#core/commands/base/command.ts";
import { deployStack } from "#core/commands/stacks/deploy-stack.ts";
import type { Change, Node } from "#core/model/records.ts";
import type { ControlStream } from "#ports/node-session.ts";
import { openFrameStream } from "#ssh/links/frame-stream.ts";
import { openStore } from "#store/open.ts";
import { createNextRunCalculator } from "#system/calendar.ts";
import { createSystemClock } from "#system/clock.ts";
import { createHasher } from "#system/hasher.ts";
import { createLog } from "#system/log.ts";
import { createSystemRandom } from "#system/random.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { template } from "#test/fakes/world-model.ts";
import { issuerKey, publicKey, signerBy, verifierOf } from "../fakes/trust.ts";
import { HelperProcess } from "./helper-process.ts";
import {
  type AgentsCommand,
  type AgentCounts,
  type ScaleResult,
  type ScalePhase,
  SCALE_PHASES,
  type ReaderCommand,
  type ReadLatencies,
} from "./messages.ts";
import { agentKeyOf } from "./node-keys.ts";

const REPLICAS = 100;
const SERVICES_PER_STACK = 10;
const LOST_NODES = 50;
const IDLE_MS = 20_000;
/** The interval for sampling memory use, which costs half a millisecond each time. */
const MEMORY_SAMPLE_INTERVAL_MS = 500;
const WAIT_TIMEOUT_MS = 120_000;

// As in `davit up`.
limitMemoryGrowth();

const nodes = Number(process.argv[2]);
const tasks = Number(process.argv[3]);
const dir = mkdtempSync(join(tmpdir(), "davit-scale-"));

const clock = createSystemClock();
const ISSUER = issuerKey("issuer", clock.nowMs());
const random = createSystemRandom();
const hasher = createHasher();
const nextRunTime = createNextRunCalculator();

async function createCoordinator(agentsSocket: string) {
  const { store } = await openStore({ dataDir: dir, clock });
  const loaded = await store.load();
  const onFatalError = (error: Error): void => {
    console.error(error);
    process.exit(1);
  };
  const begun = await initializeState({
    store,
    loaded,
    clock,
    random,
    initialRecords: async () => initialRecords(),
    onFatalError,
  });
  const { coordinator, controllers } = assembleCoordinator({
    ...begun,
    clock,
    random,
    hasher,
    nextRunTime,
    log: createLog("coordinator"),
    dialer: { openControlStream: (node) => dial(agentsSocket, node) },
    signerOf: () => signerBy(() => ISSUER.id),
    verifierOf: (jwk) => verifierOf(() => [publicKey(jwk)]),
    newIssuerKey: async () => ISSUER,
    decrypt: (encrypted) => encrypted,
    onNodeRemoved: () => {},
    onFatalError,
  });
  const runner = new ControllerRunner(controllers, createLog("coordinator"));
  return {
    store,
    queue: begun.queue,
    coordinator,
    start: () => runner.start(),
    stop: (reason: string) => runner.stop(reason),
  };
}

/** Opens a real frame stream to a simulated agent. The first line selects the agent. */
function dial(path: string, node: Node): Promise<ControlStream> {
  const { promise, resolve, reject } = Promise.withResolvers<ControlStream>();
  const socket = connect(path);
  socket.once("error", reject);
  socket.once("connect", () => {
    socket.write(`${Number(node.name.slice(1))}\n`);
    resolve(openFrameStream(socket, new Promise<string>(() => {}), () => {}));
  });
  return promise;
}

function initialRecords(): readonly Change[] {
  const cluster = {
    id: asId<"cluster">("c".repeat(25)),
    name: "default",
    createdAtMs: clock.nowMs(),
    addressPool: "10.0.0.0/8",
  };
  return [
    { op: "put", kind: "cluster", record: cluster },
    { op: "put", kind: "issuerKey", record: ISSUER },
    ...Array.from({ length: nodes }, (_, at): Change => ({ op: "put", kind: "node", record: nodeOf(at + 1) })),
  ];
}

function nodeOf(number: number): Node {
  return {
    id: asId<"node">(`node${String(number).padStart(5, "0")}`.padEnd(25, "0")),
    index: 1,
    name: `n${number}`,
    address: { host: `192.168.${number >> 8}.${number & 255}`, port: 22 },
    hostKey: "",
    agentKey: agentKeyOf(number),
    jump: [],
    labels: { zone: `z${number % 3}` },
    availability: "active",
    subnet: `10.${number >> 8}.${number & 255}.0/24`,
    reserved: { cpus: 0, memoryBytes: 0, generic: {} },
    joinedAtMs: clock.nowMs(),
  };
}

function contextNow(): CommandContext {
  return {
    nowMs: clock.nowMs(),
    newId: idSourceFrom(idFromBytes(random.bytes(ID_BYTES))),
    hash: (text) => hasher.hash(text),
    hashBytes: (bytes) => hasher.hashBytes(bytes),
    nextRunTime,
  };
}

async function deploy(queue: CommitQueue): Promise<void> {
  const base = template({ image: "web:v1" });
  const resources = { ...base.resources, reservations: { cpus: 0.1, memoryBytes: 100_000_000, generic: {} } };
  const services = Math.ceil(tasks / REPLICAS);
  for (let from = 0; from < services; from += SERVICES_PER_STACK) {
    const name = `st${from / SERVICES_PER_STACK + 1}`;
    const own = Array.from({ length: Math.min(SERVICES_PER_STACK, services - from) }, (_, at) =>
      serviceOf(name, `s${at + 1}`, {
        replicas: Math.min(REPLICAS, tasks - (from + at) * REPLICAS),
        template: { resources },
      }),
    );
    await queue.commit((state) => deployStack(stackOf(name, own))(state, contextNow()));
  }
}

/** Waits until a condition holds and returns the elapsed seconds. */
async function secondsUntil(what: string, holds: () => boolean | Promise<boolean>): Promise<number> {
  const startedMs = performance.now();
  while (!(await holds())) {
    if (performance.now() - startedMs > WAIT_TIMEOUT_MS)
      throw new Error(`${what}: not within ${WAIT_TIMEOUT_MS / 1_000} s`);
    await Bun.sleep(50);
  }
  return (performance.now() - startedMs) / 1_000;
}

type Stalls = Record<ScalePhase, number>;

/** Monitors the peak memory and the longest event loop stall of this process. */
function monitorProcess() {
  const seen = { rssMegabytes: 0, longestStallMs: Object.fromEntries(SCALE_PHASES.map((one) => [one, 0])) as Stalls };
  let part: ScalePhase = "connecting";
  let memoryMs = 0;
  let lastMs = performance.now();
  const timer = setInterval(() => {
    const nowMs = performance.now();
    seen.longestStallMs[part] = Math.max(seen.longestStallMs[part], nowMs - lastMs - 20);
    lastMs = nowMs;
    if (nowMs < memoryMs) return;
    memoryMs = nowMs + MEMORY_SAMPLE_INTERVAL_MS;
    seen.rssMegabytes = Math.max(seen.rssMegabytes, process.memoryUsage.rss() / 1_048_576);
  }, 20);
  return { seen, begin: (next: ScalePhase) => void (part = next), stop: () => clearInterval(timer) };
}

async function main(): Promise<void> {
  const agents = await HelperProcess.start<AgentsCommand>("agents.ts", join(dir, "agents.sock"));
  const reader = await HelperProcess.start<ReaderCommand>("reader.ts", join(dir, "api.sock"));
  const { store, queue, coordinator, start, stop } = await createCoordinator(join(dir, "agents.sock"));
  const backend: Partial<Backend> = {
    world: () => coordinator.worldOf(queue.state),
    revision: () => queue.revision,
    epoch: () => 1,
    nowMs: () => clock.nowMs(),
    nodeSessionStatus: (id) => ({
      message: coordinator.statusMessageOf(id),
      needsUpgrade: coordinator.needsUpgrade(id),
      routesLagMs: coordinator.routesLagMs(id),
    }),
    onChange: (listener) => coordinator.onChange(listener),
  };
  const api = serveApi({
    backend: backend as Backend,
    socketPath: join(dir, "api.sock"),
    verifier: verifierOf(() => []),
    signer: signerBy(() => "issuer"),
    log: createLog("api"),
    clock,
  });
  const watching = monitorProcess();
  start();
  const ids = [...queue.state.node.values()].map((node) => node.id);
  const isAllReady = (): boolean => ids.every((id) => coordinator.isReady(id) && queue.state.nodeStatus.has(id));
  const connectedSeconds = await secondsUntil("every node is in contact", isAllReady);

  const paths = ["/v1/nodes/n1", "/v1/services/st1_s1", "/v1/services"];
  const readAll = (forMs: number): Promise<readonly ReadLatencies[]> =>
    Promise.all(paths.map((path) => reader.request<ReadLatencies>({ path, everyMs: 100, forMs })));
  watching.begin("placing");
  await deploy(queue);
  const reading = readAll(15_000);
  const placed = (): number => [...queue.state.task.values()].filter((task) => task.nodeId !== undefined).length;
  const startedMs = performance.now();
  const placedSeconds = await secondsUntil("every task has a node", () => placed() >= tasks);
  const running = async (): Promise<number> => (await agents.request<AgentCounts>({ what: "count" })).running;
  const isHealthy = (): number =>
    [...queue.state.taskStatus.values()].filter((status) => status.state === "running" && status.healthy === true)
      .length;
  await secondsUntil("every task is healthy", () => isHealthy() >= tasks);
  const healthySeconds = (performance.now() - startedMs) / 1_000;
  const whilePlacing = await reading;

  await Bun.sleep(10_000);
  const routesMegabytes = async (): Promise<number> =>
    (await agents.request<AgentCounts>({ what: "count" })).routesBytes / 1e6;
  const untilHealthy = await routesMegabytes();
  watching.begin("resting");
  const before = {
    cpu: process.cpuUsage(),
    heartbeats: (await agents.request<AgentCounts>({ what: "count" })).heartbeats,
  };
  await Bun.sleep(IDLE_MS);
  const spent = process.cpuUsage(before.cpu);
  const heartbeats = (await agents.request<AgentCounts>({ what: "count" })).heartbeats - before.heartbeats;
  const restMicroseconds = spent.user + spent.system;
  const atRest = await readAll(5_000);

  const events = { lost: 0 };
  queue.onCommit((changes) => {
    for (const change of changes)
      if (change.op === "put" && change.kind === "nodeStatus" && change.record.lastSeenAtMs !== undefined)
        events.lost += 1;
  });
  watching.begin("all connections broken");
  await agents.request({ what: "storm" });
  const isAnyAway = (): boolean => ids.some((id) => coordinator.statusMessageOf(id) !== "");
  const stormSeconds = await secondsUntil("every node is back", () => !isAnyAway() && isAllReady());
  await Bun.sleep(8_000);
  const falseLosses = events.lost;

  const lostNodes = Math.min(LOST_NODES, Math.floor(nodes / 4));
  const onLost = [...queue.state.task.values()].filter((task) => Number(task.nodeId?.slice(4, 9)) <= lostNodes).length;
  watching.begin("nodes lost");
  await agents.request({ what: "kill", count: lostNodes });
  const replacedSeconds = await secondsUntil("what was lost runs again", async () => (await running()) >= tasks);

  const measured: ScaleResult = {
    nodes,
    tasks,
    connectedSeconds,
    placedSeconds,
    healthySeconds,
    heartbeatMicroseconds: restMicroseconds / heartbeats,
    restPercent: (restMicroseconds / 1_000 / IDLE_MS) * 100,
    whilePlacing,
    atRest,
    ...watching.seen,
    routesMegabytes: { untilHealthy, total: await routesMegabytes() },
    lostNodes,
    replacedTasks: onLost,
    replacedSeconds,
    stormSeconds,
    falseLosses,
  };
  console.log(JSON.stringify(measured));
  watching.stop();
  stop("metrics");
  await api.stop();
  await queue.close("metrics");
  await store.close();
  agents.stop();
  reader.stop();
}

try {
  await main();
} finally {
  rmSync(dir, { recursive: true, force: true });
}
process.exit(0);
