// Sends oversized inputs to a coordinator without nodes and to the command line. Each is at least ten times as large as a
// usual one. Also deploys stacks at the limits. A process that exceeds the memory cap is killed.

import { mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { PortSpec, ServiceSpec, StackSpec } from "../src/core/model/service-spec.ts";
import { serviceOf, stackOf, volumeOf } from "../test/fakes/stacks.ts";
import { BINARY, CoordinatorProcess } from "../test/lab/cluster.ts";
import type { Row } from "./statistics.ts";

const MIB = 1024 * 1024;
const MEMORY_CAP_MIB = 1_024;
/** Nodes count as silent after three seconds without a response. */
const MAX_STALL_MS = 3_000;
const POLL_INTERVAL_MS = 20;
/** How long the coordinator is watched after the last request, while its planner works. */
const AFTERMATH_MS = 3_000;

type Send = (method: string, path: string, body: unknown) => Promise<number>;
/** `run` returns the HTTP status of each request, and `expected` lists the different ones in order. */
type ApiCase = { readonly what: string; readonly expected: string; readonly run: (send: Send) => Promise<number[]> };
type CliCase = {
  readonly what: string;
  readonly argv: readonly string[];
  readonly files?: Readonly<Record<string, string | Uint8Array>>;
  readonly stdin?: string;
  readonly refusal: RegExp;
};

const API_CASES: readonly ApiCase[] = [
  {
    what: "60 deployments, each with a new volume with 15 MB of labels",
    expected: "200 413",
    run: (send) => repeat(60, (at) => deploy(send, { ...stackOf("ci", []), volumes: [largeVolume(at)] })),
  },
  {
    what: "200 deployments, each with a new version of a service of 1.5 MB",
    expected: "200 413",
    run: (send) => repeat(200, (at) => deploy(send, stackOf("ci", [largeService(at)]), "?partial=1")),
  },
  {
    what: "dry run of 10 MB: 150 folders that repeat one part 1,000 times",
    expected: "413",
    run: async (send) => [await deploy(send, repeatedFolders(150), "?dryRun=1")],
  },
  {
    what: "dry runs of 40, 150 and 400 ranges of 1,000 ports",
    expected: "413",
    run: (send) => repeat(3, (at) => deploy(send, portRanges([40, 150, 400][at] ?? 0), "?dryRun=1")),
  },
  {
    what: "dry run of 40 ranges of 1,000 ports, with a raised limit",
    expected: "200",
    run: async (send) => [
      await send("PATCH", "/v1/limits", { ports: 40_000 }),
      await deploy(send, portRanges(40), "?dryRun=1"),
    ],
  },
  {
    what: "500 services with 10,000 replicas each, ten times",
    expected: "413",
    run: (send) => repeat(10, () => deploy(send, replicated(500, 10_000))),
  },
  {
    what: "at the limit: 5 ranges of 1,000 ports, deployed twice",
    expected: "200",
    run: (send) => repeat(2, () => deploy(send, portRanges(5))),
  },
  {
    what: "at the limit: 500 services with 5 replicas each",
    expected: "200",
    run: async (send) => [await deploy(send, replicated(500, 5))],
  },
];

function cliCases(): readonly CliCase[] {
  const aliases = `name: a\nx-v: &v ${"x".repeat(1_000_000)}\nx-list:\n${"  - *v\n".repeat(100_000)}`;
  const secret =
    "name: a\nservices:\n  s: {image: web, secrets: [key]}\nsecrets:\n  key: {x-davit: {command: [yes]}}\n";
  const restore = ["restore", "--data-dir", "data", "--yes"];
  return [
    {
      what: "stack config of aliases that expand to 100 GB",
      argv: ["stack", "config"],
      files: { "compose.yaml": aliases },
      refusal: /after its aliases are resolved/,
    },
    {
      what: "secret create from endless input",
      argv: ["secret", "create", "big", "-"],
      stdin: "/dev/zero",
      refusal: /it is larger than 2 MiB/,
    },
    {
      what: "deploy with a secret's program that never ends",
      argv: ["deploy"],
      files: { "compose.yaml": secret },
      refusal: /yes was stopped/,
    },
    {
      what: "restore of a file that unpacks to 30 GB",
      argv: [...restore, "backup.tar.gz"],
      files: { "backup.tar.gz": packedZeros(30_000) },
      refusal: /it unpacks to more than/,
    },
    {
      what: "restore from endless input",
      argv: [...restore, "-"],
      stdin: "/dev/zero",
      refusal: /it unpacks to more than/,
    },
  ];
}

export async function measureLimits(): Promise<readonly Row[]> {
  const rows: Row[] = [];
  for (const apiCase of API_CASES)
    rows.push(await withCoordinator((coordinator) => measureApiCase(coordinator, apiCase)));
  for (const cliCase of cliCases())
    rows.push(await withCoordinator((coordinator) => measureCliCase(coordinator, cliCase)));
  return rows;
}

async function withCoordinator(measure: (coordinator: CoordinatorProcess) => Promise<Row>): Promise<Row> {
  const coordinator = new CoordinatorProcess(mkdtempSync(join(tmpdir(), "davit-limits-")));
  try {
    await coordinator.start();
    return await measure(coordinator);
  } finally {
    await coordinator.kill();
    rmSync(coordinator.dataDir, { recursive: true, force: true });
  }
}

async function measureApiCase(coordinator: CoordinatorProcess, { what, expected, run }: ApiCase): Promise<Row> {
  const memory = capMemory(coordinator.pid ?? 0, () => void coordinator.kill());
  const stalls = watchStalls(coordinator);
  let slowestMs = 0;
  const send: Send = async (method, path, value) => {
    const request = { method, body: JSON.stringify(value), headers: { "content-type": "application/json" } };
    const startedMs = performance.now();
    const response = await fetch(`http://davit${path}`, { ...request, unix: coordinator.socketPath });
    await response.arrayBuffer();
    slowestMs = Math.max(slowestMs, performance.now() - startedMs);
    return response.status;
  };
  const statuses = await run(send).then((all) => [...new Set(all)].join(" "), String);
  await Bun.sleep(AFTERMATH_MS);
  const [stallMs, peakMib] = [await stalls.stop(), memory.stop()];
  const fileMib = (name: string): number => statSync(join(coordinator.dataDir, name)).size / MIB;
  const databaseMib = fileMib("davit.db") + fileMib("davit.db-wal");
  return {
    what,
    davit: `status ${statuses} within ${slowestMs.toFixed(0)} ms, stall ${stallMs.toFixed(0)} ms, memory ${peakMib.toFixed(0)} MiB, database ${databaseMib.toFixed(0)} MiB`,
    target: `status ${expected}, ≤ ${MAX_STALL_MS} ms, ≤ ${MEMORY_CAP_MIB} MiB`,
    holds: statuses === expected && stallMs <= MAX_STALL_MS && peakMib <= MEMORY_CAP_MIB,
  };
}

async function measureCliCase(coordinator: CoordinatorProcess, cliCase: CliCase): Promise<Row> {
  const { what, argv, files = {}, stdin = "/dev/null", refusal } = cliCase;
  const cwd = mkdtempSync(join(coordinator.dataDir, "project-"));
  for (const [name, content] of Object.entries(files)) writeFileSync(join(cwd, name), content);
  const startedMs = performance.now();
  const env = { ...process.env, ...coordinator.environment };
  const child = Bun.spawn([BINARY, ...argv], { cwd, env, stdin: Bun.file(stdin), stdout: "ignore", stderr: "pipe" });
  const memory = capMemory(child.pid, () => child.kill("SIGKILL"));
  const [errors] = await Promise.all([child.stderr.text(), child.exited]);
  const [tookMs, peakMib] = [performance.now() - startedMs, memory.stop()];
  const outcome = refusal.test(errors) ? "refused" : `ended with '${errors.slice(0, 200)}'`;
  return {
    what,
    davit: `${outcome} after ${tookMs.toFixed(0)} ms, memory ${peakMib.toFixed(0)} MiB`,
    target: `refused, ≤ ${MEMORY_CAP_MIB} MiB`,
    holds: outcome === "refused" && peakMib <= MEMORY_CAP_MIB,
  };
}

/** Follows the peak of a process's resident memory, and calls `kill` above the cap. `stop` returns the peak in MiB. */
function capMemory(pid: number, kill: () => void): { readonly stop: () => number } {
  let peakMib = 0;
  const timer = setInterval(() => {
    try {
      const kib = /^VmHWM:\s+(\d+) kB$/m.exec(readFileSync(`/proc/${pid}/status`, "utf8"))?.[1];
      peakMib = Math.max(peakMib, Number(kib ?? 0) / 1024);
      if (peakMib > MEMORY_CAP_MIB) kill();
    } catch {
      // The process has ended.
    }
  }, POLL_INTERVAL_MS);
  return { stop: () => (clearInterval(timer), peakMib) };
}

/** Asks for the coordinator's health again and again. `stop` returns the longest wait for a response. */
function watchStalls(coordinator: CoordinatorProcess): { readonly stop: () => Promise<number> } {
  const abort = new AbortController();
  const watch = async (): Promise<number> => {
    let longestMs = 0;
    while (!abort.signal.aborted) {
      const startedMs = performance.now();
      await coordinator.isUp();
      longestMs = Math.max(longestMs, performance.now() - startedMs);
      await Bun.sleep(POLL_INTERVAL_MS);
    }
    return longestMs;
  };
  const watching = watch();
  return { stop: () => (abort.abort(), watching) };
}

function deploy(send: Send, spec: StackSpec, query = ""): Promise<number> {
  return send("PUT", `/v1/stacks/${spec.name}${query}`, spec);
}

async function repeat(count: number, request: (index: number) => Promise<number>): Promise<number[]> {
  const statuses: number[] = [];
  for (let index = 0; index < count; index++) statuses.push(await request(index));
  return statuses;
}

function values(count: number): Record<string, string> {
  const value = "x".repeat(100_000);
  return Object.fromEntries(Array.from({ length: count }, (_, at) => [`V${at}`, value]));
}

function largeVolume(index: number): StackSpec["volumes"][number] {
  return { ...volumeOf("ci", `ci_v${index}`), labels: values(150) };
}

/** Each service gets nine large versions and then a small one, so only its earlier versions take space. */
function largeService(index: number): ServiceSpec {
  const env = index % 10 === 9 ? {} : values(15);
  return serviceOf("ci", `s${Math.floor(index / 10)}`, { replicas: 0, image: `web:v${index}`, env });
}

function services(count: number, serviceAt: (name: string, index: number) => ServiceSpec): StackSpec {
  return stackOf(
    "ci",
    Array.from({ length: count }, (_, index) => serviceAt(`s${index}`, index)),
  );
}

function replicated(count: number, replicas: number): StackSpec {
  return services(count, (name) => serviceOf("ci", name, { replicas }));
}

function portRanges(count: number): StackSpec {
  return services(count, (name, index) => {
    const ports = Array.from({ length: 1_000 }, (_, at): PortSpec => {
      const port = 10_000 + (index % 50) * 1_000 + at;
      return { target: port, published: { from: port, to: port }, protocol: "tcp", mode: "ingress" };
    });
    return serviceOf("ci", name, { replicas: 1, template: { ports } });
  });
}

function repeatedFolders(count: number): StackSpec {
  const bytes = Buffer.alloc(500_000, "x");
  const config = { id: Bun.SHA256.hash(bytes, "hex"), data: bytes.toString("base64") };
  const stack = services(count, (name, index) => {
    const service = serviceOf("ci", name, { replicas: 1 });
    const parts = Array.from({ length: 1_000 - index }, () => config.id);
    const container = {
      ...service.template.container,
      mounts: [{ kind: "folder", name, target: "/f", parts }] as const,
    };
    return { ...service, template: { ...service.template, container } };
  });
  return { ...stack, configs: [config] };
}

/** Returns a tar.gz with one file of zeros. Gzip allows several members, so one compressed megabyte is repeated. */
function packedZeros(megabytes: number): Uint8Array {
  const header = Buffer.alloc(512);
  header.write("davit.db");
  header.write("0000600", 100);
  header.write((megabytes * 1_000_000).toString(8).padStart(12, "0"), 124);
  header.write("        0", 148);
  header.write("ustar\u000000", 257);
  const checksum = header.reduce((sum, byte) => sum + byte, 0);
  header.write(`${checksum.toString(8).padStart(6, "0")}\0`, 148);
  const zeros = Bun.gzipSync(new Uint8Array(1_000_000));
  return Buffer.concat([Bun.gzipSync(header), ...Array.from({ length: megabytes }, () => zeros)]);
}
