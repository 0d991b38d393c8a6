// Compares a function with a container that runs the same file with Bun. Measures the time until all nodes serve a
// change, the first response after scale to zero, and memory use. The container's image is built and pulled in advance,
// which favours the container.

import { cpSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Cluster } from "#test/lab/harness/cluster.ts";
import { runOrThrow } from "#test/lab/harness/run-command.ts";
import { LabStack } from "#test/lab/harness/stack.ts";
import { parseLibraryPaths } from "#workers/agent/engine/function-engine.ts";
import { DirectEngine } from "../harness/engine.ts";
import { median, type Row, seconds } from "../harness/statistics.ts";

const MAX_CHANGE_MS = 2_000;
const MAX_OVERHEAD_MS = 100;
const TIMEOUT_MS = 60_000;
const POLL_INTERVAL_MS = 20;
/** Pause that lets the hosts finish the work of the previous step. */
const PAUSE_MS = 1_500;
/** The task network, and the default bridge, on which the engine sets up no resolver in the container. */
const BASELINE_NETWORKS = ["davit0", "bridge"];

type DeployOptions = { readonly version: number; readonly replicas: number; readonly sleeps: boolean };
type Subject = {
  readonly stack: LabStack;
  readonly port: number;
  readonly command: string;
  readonly deploy: (wanted: DeployOptions) => Promise<unknown>;
};
type Pair = readonly [ours: Subject, container: Subject];

export async function measureFunctions(cluster: Cluster, runs: number): Promise<readonly Row[]> {
  const folder = mkdtempSync(join(tmpdir(), "davit-bench-"));
  try {
    for (let version = 0; version <= runs; version++)
      writeFileSync(join(folder, `v${version}.ts`), `export default { fetch: () => new Response("v${version}") };\n`);
    const image = await pushBunImage(cluster, folder);
    const pair = [functionOf(cluster, folder), containerOf(cluster, image)] as const;
    return [await measureChange(cluster, pair, runs), ...(await measureSleep(cluster, pair, image, runs))];
  } finally {
    rmSync(folder, { recursive: true });
  }
}

/** Pushes an image with Bun and the files of the folder, and pulls it on all nodes. */
export async function pushBunImage({ lab, nodes }: Cluster, folder: string): Promise<string> {
  for (const path of parseLibraryPaths(await runOrThrow(["ldd", process.execPath])))
    cpSync(path, join(folder, path), { dereference: true });
  cpSync(process.execPath, join(folder, "bun"));
  await lab.pushImage("bun:bench", folder, ["/bun", "/v0.ts"], ["PORT=8080", "NODE_ENV=production"]);
  const image = `${lab.registry}/bun:bench`;
  for (const node of nodes) await lab.on(node, `docker pull ${image}`);
  return image;
}

function functionOf(cluster: Cluster, cwd: string): Subject {
  const port = 8_081;
  const deploy = ({ version, replicas, sleeps }: DeployOptions): Promise<string> => {
    const flags = [
      "--name",
      "web",
      "--publish",
      String(port),
      "--replicas",
      String(replicas),
      ...(sleeps ? ["--idle", "10s"] : []),
    ];
    return cluster.coordinator.must(["function", "deploy", `v${version}.ts`, ...flags], { cwd });
  };
  return { stack: new LabStack(cluster, "fn-web"), port, command: "/davit", deploy };
}

function containerOf(cluster: Cluster, image: string): Subject {
  const port = 8_082;
  const stack = new LabStack(cluster, "boxed");
  const deploy = ({ version, replicas, sleeps }: DeployOptions): Promise<void> =>
    stack.mustDeploy({
      web: {
        image,
        entrypoint: ["/bun", `/v${version}.ts`],
        stop_grace_period: "0s",
        ports: [`${port}:8080`],
        deploy: { replicas, update_config: { order: "start-first", parallelism: 0 } },
        "x-davit": sleeps ? { scale: { min: 0, idle: "10s" } } : {},
      },
    });
  return { stack, port, command: "/bun", deploy };
}

async function call({ stack, port }: Subject, node: string): Promise<string> {
  const answer = await fetch(`http://${stack.cluster.lab.ip(node)}:${port}/`, {
    keepalive: false,
    signal: AbortSignal.timeout(TIMEOUT_MS),
  });
  if (!answer.ok) throw new Error(`${answer.url}: ${answer.status}`);
  return await answer.text();
}

async function measureChange({ nodes }: Cluster, pair: Pair, runs: number): Promise<Row> {
  const wanted = { replicas: nodes.length, sleeps: false };
  for (const subject of pair) await subject.deploy({ ...wanted, version: 0 });
  const times: number[][] = [[], []];
  for (let version = 1; version <= runs; version++)
    for (const [at, subject] of pair.entries()) times[at]?.push(await timeChange(subject, { ...wanted, version }));
  const [ours = Number.NaN, theirs = Number.NaN] = times.map(median);
  return {
    what: "a changed function answers on all nodes",
    davit: seconds(ours),
    floor: `${seconds(theirs)} for a container whose image is on the nodes`,
    target: `≤ ${seconds(MAX_CHANGE_MS)}`,
    holds: ours <= MAX_CHANGE_MS,
  };
}

/** Returns the time from the start of the command until no node returns an old response. */
async function timeChange(subject: Subject, wanted: DeployOptions): Promise<number> {
  const startMs = performance.now();
  const done = new AbortController();
  let newSinceMs: number | undefined;
  const watch = async (): Promise<void> => {
    while (!done.signal.aborted) {
      const answers = await Promise.all(subject.stack.cluster.nodes.map((node) => call(subject, node)));
      newSinceMs = answers.every((text) => text === `v${wanted.version}`)
        ? (newSinceMs ?? performance.now())
        : undefined;
      await Bun.sleep(POLL_INTERVAL_MS);
    }
  };
  await Promise.all([
    watch(),
    subject
      .deploy(wanted)
      .then(() => Bun.sleep(PAUSE_MS))
      .finally(() => done.abort()),
  ]);
  return (newSinceMs ?? Infinity) - startMs;
}

async function measureSleep({ lab }: Cluster, pair: Pair, image: string, runs: number): Promise<readonly Row[]> {
  const engine = await DirectEngine.open(lab, "n1");
  for (const subject of pair) await subject.deploy({ version: 0, replicas: 1, sleeps: true });
  const times: number[][] = [[], [], [], []];
  let asleep: readonly number[] = [];
  for (let run = 0; run < runs; run++) {
    for (const { stack } of pair) await stack.untilRunning("web", 0, TIMEOUT_MS);
    await Bun.sleep(PAUSE_MS);
    asleep = await Promise.all(pair.map(memoryMib));
    const steps = [
      ...pair.map((subject) => () => call(subject, "n1")),
      ...BASELINE_NETWORKS.map((network) => () => engine.run(`floor-${network}`, image, network)),
    ];
    for (const [at, step] of steps.entries()) {
      const startMs = performance.now();
      await step();
      times[at]?.push(performance.now() - startMs);
      await Bun.sleep(PAUSE_MS);
    }
    for (const network of BASELINE_NETWORKS) await engine.remove(`floor-${network}`);
  }
  const awake = await Promise.all(pair.map(memoryMib));
  const [ours = Number.NaN, theirs = Number.NaN, floor = Number.NaN, onDefault] = times.map((each) =>
    Math.round(median(each)),
  );
  return [
    {
      what: "first answer of a function that was asleep",
      davit: `${ours} ms (+ ${ours - floor} ms)`,
      floor: `${floor} ms for the engine to start a container (${onDefault} ms on its default bridge); ${theirs} ms for the sleeping container's answer`,
      target: `≤ the engine's own start + ${MAX_OVERHEAD_MS} ms`,
      holds: ours - floor <= MAX_OVERHEAD_MS,
    },
    {
      what: "private memory of a function's processes",
      davit: `${asleep[0]} MiB asleep, ${awake[0]} MiB awake`,
      floor: `${asleep[1]} MiB and ${awake[1]} MiB for the container`,
      target: "0 asleep",
      holds: asleep[0] === 0 && awake[0] !== 0,
    },
  ];
}

/** Sums the anonymous resident memory of all processes on the hosts that run the subject's command. */
async function memoryMib({ stack: { cluster }, command }: Subject): Promise<number> {
  const script = `for p in /proc/[0-9]*; do if head -zn1 $p/cmdline | grep -qzx ${command}; then grep RssAnon $p/status; fi; done 2>/dev/null`;
  const lines = await Promise.all(cluster.nodes.map((node) => cluster.lab.on(node, script)));
  return Math.ceil([...lines.join("\n").matchAll(/\d+/g)].reduce((sum, [kib]) => sum + Number(kib), 0) / 1_024);
}
