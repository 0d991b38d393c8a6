// Cuts the power of the leader's host, in davit with a standby and in Docker Swarm with three managers. Measures the time
// until the API accepts a write again, and until the host's tasks run on the other two.

import { cleanLab, waitUntil } from "#test/lab/harness/cluster.ts";
import type { Lab } from "#test/lab/harness/lab.ts";
import { startPairCluster } from "#test/lab/harness/pair-cluster.ts";
import { DirectEngine, untilRunning } from "../harness/engine.ts";
import { formatWithRange, median, type Row } from "../harness/statistics.ts";

const HOSTS = ["n1", "n2", "n3"] as const;
const [LEADER, FOLLOWER] = HOSTS;
const REPLICAS = 6;
/** The measurement error of the first write. */
const WRITE_INTERVAL_MS = 100;
const WAIT_TIMEOUT_MS = 300_000;

/** An orchestrator on new hosts, with its leader on n1, that was told to run the tasks. */
type Orchestrator = {
  readonly label: string;
  /** Creates a secret through n2. */
  readonly write: (name: string, signal: AbortSignal) => Promise<Response>;
};

type Times = { readonly writeMs: number; readonly tasksMs: number };

/** Each run of each orchestrator has new hosts, so that neither works beside the other. */
export async function measureTakeover(lab: Lab, runs: number): Promise<readonly Row[]> {
  const davit: Times[] = [];
  const swarm: Times[] = [];
  try {
    for (let run = 0; run < runs; run++) {
      swarm.push(await measurePowerCut(lab, await startSwarm(lab)));
      davit.push(await measurePowerCut(lab, await startDavit(lab)));
    }
  } finally {
    await cleanLab(lab);
  }
  const row = (what: string, key: keyof Times, limitMs: number): Row => {
    const [ours, theirs] = [davit.map((times) => times[key]), swarm.map((times) => times[key])];
    return {
      what: `power cut of the leader's host, until ${what}`,
      davit: `${formatWithRange(ours)} (× ${(median(ours) / median(theirs)).toFixed(2)})`,
      floor: `Swarm with three managers ${formatWithRange(theirs)}`,
      target: `≤ ${limitMs / 1_000} s`,
      holds: Math.max(...ours) <= limitMs,
    };
  };
  return [row("a write is accepted", "writeMs", 8_000), row("its tasks run elsewhere", "tasksMs", 15_000)];
}

async function measurePowerCut(lab: Lab, orchestrator: Orchestrator): Promise<Times> {
  const { label } = orchestrator;
  const engines = await Promise.all(HOSTS.map((host) => DirectEngine.open(lab, host)));
  await untilRunning(engines, label, REPLICAS, WAIT_TIMEOUT_MS);
  if ((await lab.containers(LEADER, label)).length === 0) throw new Error(`${LEADER} has no container with ${label}`);
  await untilWritten(orchestrator, "before");
  const others = engines.filter(({ host }) => host !== LEADER);
  const startedMs = performance.now();
  const elapsedMs = (): number => performance.now() - startedMs;
  await lab.crash(LEADER);
  const [writeMs, tasksMs] = await Promise.all([
    untilWritten(orchestrator, "after").then(elapsedMs),
    untilRunning(others, label, REPLICAS, WAIT_TIMEOUT_MS).then(elapsedMs),
  ]);
  return { writeMs, tasksMs };
}

/** No write waits for the one before it, because one that was passed to the dead leader may hang. */
async function untilWritten({ write }: Orchestrator, prefix: string): Promise<void> {
  const accepted = new AbortController();
  let count = 0;
  const send = async (): Promise<void> => {
    const signal = AbortSignal.any([accepted.signal, AbortSignal.timeout(5_000)]);
    const response = await write(`${prefix}-${count++}`, signal).catch(() => undefined);
    if (response?.ok === true) accepted.abort();
  };
  const timer = setInterval(() => void send(), WRITE_INTERVAL_MS);
  try {
    await waitUntil("a write is accepted", WAIT_TIMEOUT_MS, () => accepted.signal.aborted, 10);
  } finally {
    clearInterval(timer);
  }
}

function sendJson(unix: string, method: string, path: string, body: unknown, signal: AbortSignal): Promise<Response> {
  const headers = { "content-type": "application/json" };
  return fetch(`http://api${path}`, { unix, method, headers, body: JSON.stringify(body), signal, keepalive: false });
}

async function startDavit(lab: Lab): Promise<Orchestrator> {
  const cluster = await startPairCluster({ lab, nodes: HOSTS.length });
  const web = { image: `${lab.registry}/web:v1`, deploy: { replicas: REPLICAS } };
  const stdin = JSON.stringify({ services: { web } });
  await cluster.coordinator.must(["deploy", "-f", "-", "--name", "race"], { stdin });
  const { primary } = await cluster.untilSettled();
  if (primary !== LEADER) throw new Error(`the primary is on ${primary}, not on ${LEADER}`);
  const { socketPath } = cluster.member(FOLLOWER);
  return {
    label: "davit.stack=race",
    write: (name, signal) => sendJson(socketPath, "PUT", `/v1/secrets/${name}`, { data: "eA==" }, signal),
  };
}

/** The service is on an overlay network, as in a stack. All settings are Swarm's defaults. */
async function startSwarm(lab: Lab): Promise<Orchestrator> {
  await cleanLab(lab);
  await lab.up(HOSTS.length, "ready");
  await lab.registryUp();
  for (const host of HOSTS) await DirectEngine.open(lab, host);
  const docker = (command: string): Promise<string> => lab.on(LEADER, `docker ${command}`);
  await docker(`swarm init --advertise-addr ${lab.ip(LEADER)}`);
  const token = await docker("swarm join-token -q manager");
  for (const host of HOSTS.slice(1)) await lab.on(host, `docker swarm join --token ${token} ${lab.ip(LEADER)}:2377`);
  await docker("network create --driver overlay race");
  await docker(`service create --quiet --name race --network race --replicas ${REPLICAS} ${lab.registry}/web:v1`);
  const managers = await docker("node ls --format '{{.Hostname}} {{.ManagerStatus}}'");
  if (managers !== "n1 Leader\nn2 Reachable\nn3 Reachable") throw new Error(`Swarm's managers are: ${managers}`);
  const socketPath = lab.engineSocket(FOLLOWER);
  return {
    label: "com.docker.swarm.service.name=race",
    write: (name, signal) => sendJson(socketPath, "POST", "/secrets/create", { Name: name, Data: "eA==" }, signal),
  };
}
