// Sends large inputs to a coordinator without nodes and to the command line: a stack of ten times the usual size, stacks
// at the limits, and inputs far above them. A process that exceeds the memory cap is killed. Times are processor time,
// so that other load on the machine changes them little.

import { mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { PortSpec, ServiceSpec, StackSpec } from "#core/model/services/service-spec.ts";
import { serviceOf, stackOf, volumeOf } from "#test/fakes/stacks.ts";
import { BINARY, CoordinatorProcess } from "#test/lab/harness/cluster.ts";
import type { Row } from "../harness/statistics.ts";

const MIB = 1024 * 1024;
const MEMORY_CAP_MIB = 1_024;
/** Nodes count as silent after three seconds without a response. */
const MAX_STALL_MS = 3_000;
const POLL_INTERVAL_MS = 50;
/** A command that refuses at once lives for about 40 ms. Its `maxRSS` is of no use: Linux counts the parent's in it. */
const MEMORY_POLL_INTERVAL_MS = 5;
/** How long the coordinator is watched after the last request, while its planner works. */
const AFTERMATH_MS = 2_000;
/** Linux reports processor time in hundredths of a second. */
const TICK_MS = 10;

/** Sends bytes as a gzip stream, and all else as JSON. Returns the HTTP status. */
type Send = (method: string, path: string, body: unknown, as?: "admin") => Promise<number>;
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
    what: "ten times a usual stack: 100 services, 300 tasks, 50 ports, 50 volumes and 2 MB, deployed twice",
    expected: "200",
    run: (send) => repeat(2, (at) => deploy(send, tenTimesUsual(at))),
  },
  {
    what: "10 deployments, each with a new volume with 15 MB of labels",
    expected: "200 413",
    run: (send) => repeat(10, (at) => deploy(send, { ...stackOf("ci", []), volumes: [largeVolume(at)] })),
  },
  {
    what: "160 deployments, each with a new version of a service of 1.5 MB",
    expected: "200 413",
    run: (send) => repeat(160, (at) => deploy(send, stackOf("ci", [largeService(at)]), "?partial=1")),
  },
  {
    what: "10 deployments, each with 1,000 new volumes",
    expected: "200 413",
    run: (send) => repeat(10, (at) => deploy(send, manyVolumes(at * 1_000, 1_000))),
  },
  {
    what: "10 uploads of gzip that unpacks to 300 MB, with a limit of 1 GB, and one that declares 100 GB",
    expected: "200 204 413",
    run: async (send) => [
      await send("PATCH", "/v1/limits", { uploads: 1_000_000_000 }, "admin"),
      ...(await repeat(10, (at) => uploadZeros(send, 300 + at))),
      await send("PUT", `/v1/image-uploads/sha256:${"0".repeat(64)}?size=100000000000`, Bun.gzipSync("x")),
    ],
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
      await send("PATCH", "/v1/limits", { ports: 40_000, rules: 1_000_000 }, "admin"),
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
    rows.push(await withCoordinator((coordinator, address) => measureApiCase(coordinator, address, apiCase)));
  for (const cliCase of cliCases())
    rows.push(await withCoordinator((coordinator) => measureCliCase(coordinator, cliCase)));
  return rows;
}

async function withCoordinator(
  measure: (coordinator: CoordinatorProcess, address: string) => Promise<Row>,
): Promise<Row> {
  const address = freeAddress();
  const coordinator = new CoordinatorProcess(mkdtempSync(join(tmpdir(), "davit-limits-")), ["--listen", address]);
  try {
    await coordinator.start();
    const row = await measure(coordinator, address);
    console.log(`bench: ${row.what}: ${row.davit}`);
    return row;
  } finally {
    await coordinator.kill();
    rmSync(coordinator.dataDir, { recursive: true, force: true });
  }
}

function freeAddress(): string {
  using listener = Bun.listen({ hostname: "127.0.0.1", port: 0, socket: { data: () => undefined } });
  return `127.0.0.1:${listener.port}`;
}

/** Requests have a token for the stack `ci`, because an admin's uploads have no limit. */
async function createSender({ socketPath }: CoordinatorProcess, address: string): Promise<Send> {
  const json = { "content-type": "application/json" };
  const asAdmin = (method: string, path: string, value: unknown): Promise<Response> =>
    fetch(`http://davit${path}`, { method, body: JSON.stringify(value), headers: json, unix: socketPath });
  const created = await asAdmin("POST", "/v1/tokens", { name: "ci", role: "deployer", stack: "ci" });
  const authorization = `Bearer ${((await created.json()) as { readonly token: string }).token}`;
  const withToken = (method: string, path: string, value: unknown): Promise<Response> => {
    const gzip = { "content-type": "application/x-tar", "content-encoding": "gzip" };
    const [body, headers] = value instanceof Uint8Array ? [Buffer.from(value), gzip] : [JSON.stringify(value), json];
    return fetch(`http://${address}${path}`, { method, body, headers: { ...headers, authorization } });
  };
  return async (method, path, value, as) => {
    const response = await (as === "admin" ? asAdmin : withToken)(method, path, value);
    await response.arrayBuffer();
    return response.status;
  };
}

async function measureApiCase(coordinator: CoordinatorProcess, address: string, apiCase: ApiCase): Promise<Row> {
  const { what, expected, run } = apiCase;
  const send = await createSender(coordinator, address);
  const memory = capMemory(coordinator.pid ?? 0, () => void coordinator.kill());
  const stalls = watchStalls(coordinator);
  const statuses = await run(send).then((all) => [...new Set(all)].join(" "), String);
  await Bun.sleep(AFTERMATH_MS);
  const [stallMs, peakMib] = [await stalls.stop(), memory.stop()];
  const fileMib = (name: string): number => statSync(join(coordinator.dataDir, name)).size / MIB;
  const databaseMib = fileMib("davit.db") + fileMib("davit.db-wal");
  return {
    what,
    davit: `status ${statuses}, stall ${stallMs.toFixed(0)} ms, memory ${peakMib.toFixed(0)} MiB, database ${databaseMib.toFixed(0)} MiB`,
    target: `status ${expected}, ≤ ${MAX_STALL_MS} ms, ≤ ${MEMORY_CAP_MIB} MiB`,
    holds: statuses === expected && stallMs <= MAX_STALL_MS && peakMib <= MEMORY_CAP_MIB,
  };
}

async function measureCliCase(coordinator: CoordinatorProcess, cliCase: CliCase): Promise<Row> {
  const { what, argv, files = {}, stdin = "/dev/null", refusal } = cliCase;
  const cwd = mkdtempSync(join(coordinator.dataDir, "project-"));
  for (const [name, content] of Object.entries(files)) writeFileSync(join(cwd, name), content);
  const env = { ...process.env, ...coordinator.environment };
  const child = Bun.spawn([BINARY, ...argv], { cwd, env, stdin: Bun.file(stdin), stdout: "ignore", stderr: "pipe" });
  const memory = capMemory(child.pid, () => child.kill("SIGKILL"));
  const [errors] = await Promise.all([child.stderr.text(), child.exited]);
  const usage = child.resourceUsage();
  const tookMs = Number(usage?.cpuTime.total ?? 0) / 1_000;
  const peakMib = memory.stop();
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
  }, MEMORY_POLL_INTERVAL_MS);
  return { stop: () => (clearInterval(timer), peakMib) };
}

/** Asks for the coordinator's health again and again. `stop` returns the most processor time between two responses. */
function watchStalls(coordinator: CoordinatorProcess): { readonly stop: () => Promise<number> } {
  const abort = new AbortController();
  const watch = async (): Promise<number> => {
    let longestMs = 0;
    while (!abort.signal.aborted) {
      const startedMs = mainThreadMs(coordinator.pid ?? 0);
      await Bun.sleep(POLL_INTERVAL_MS);
      await coordinator.isUp();
      longestMs = Math.max(longestMs, mainThreadMs(coordinator.pid ?? 0) - startedMs);
    }
    return longestMs;
  };
  const watching = watch();
  return { stop: () => (abort.abort(), watching) };
}

/** Returns the processor time of the thread that answers requests and heartbeats, or 0 if the process has ended. */
function mainThreadMs(pid: number): number {
  try {
    const fields = readFileSync(`/proc/${pid}/task/${pid}/stat`, "utf8").split(") ")[1]?.split(" ") ?? [];
    return (Number(fields[11]) + Number(fields[12])) * TICK_MS;
  } catch {
    return 0;
  }
}

function uploadZeros(send: Send, megabytes: number): Promise<number> {
  const zeros = new Uint8Array(1_000_000);
  const [hasher, packed] = [new Bun.CryptoHasher("sha256"), Bun.gzipSync(zeros)];
  for (let count = 0; count < megabytes; count++) hasher.update(zeros);
  const path = `/v1/image-uploads/sha256:${hasher.digest("hex")}?size=${megabytes * zeros.length}`;
  return send("PUT", path, Buffer.concat(Array.from({ length: megabytes }, () => packed)));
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

/** A usual stack has 10 services with 30 tasks, 5 ports, 5 volumes and 200 KB of settings. */
function tenTimesUsual(version: number): StackSpec {
  const stack = services(100, (name, index) => {
    const published = { from: 10_000 + index, to: 10_000 + index };
    const ports: PortSpec[] = index < 50 ? [{ target: 80, published, protocol: "tcp", mode: "ingress" }] : [];
    const env = { SETTINGS: "x".repeat(20_000) };
    return serviceOf("ci", name, { replicas: 3, image: `web:v${version}`, env, template: { ports } });
  });
  return { ...stack, volumes: manyVolumes(0, 50).volumes };
}

function manyVolumes(first: number, count: number): StackSpec {
  return {
    ...stackOf("ci", []),
    volumes: Array.from({ length: count }, (_, at) => volumeOf("ci", `ci_v${first + at}`)),
  };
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
