// Starts a real davit cluster for a test: a coordinator process on this machine, and lab hosts joined through the CLI.
// Tests use it only through the CLI or the owner's Unix socket.

import { type ChildProcess, spawn } from "node:child_process";
import { closeSync, existsSync, mkdirSync, mkdtempSync, openSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import type { NodeView } from "#contract/nodes/nodes.ts";
import type { StackView } from "#contract/services/stacks.ts";
import { AGENT_BINARY } from "#ssh/base/paths.ts";
import type { HostKind, Lab } from "./lab.ts";
import { runOrThrow, noteTime, runCommand, type CommandOptions, type CommandResult } from "./run-command.ts";

export const BINARY = process.env["DAVIT_BINARY"] ?? join(import.meta.dirname, "../../../dist/davit-linux-x64");

/** Coordinators keep their data directories inside the lab's directory, so that `cleanLab` finds them. */
const DATA_PREFIX = "data-";
const COORDINATOR_START_MS = 15_000;
const COORDINATOR_STOP_MS = 15_000;
const CONNECT_MS = 120_000;
const JOIN_MS = 240_000;
/** The first and the maximum polling interval. The interval grows because polling also costs the hosts CPU time. */
const POLL_INTERVAL_MS = { first: 50, last: 500 } as const;

/** A coordinator on this machine with its own data directory. It outlives this process unless it is stopped. */
export class CoordinatorProcess {
  readonly dataDir: string;
  readonly #binary: string;
  readonly #options: readonly string[];
  #child: ChildProcess | undefined;

  constructor(dataDir: string, options: readonly string[] = ["--listen", "off"], binary = BINARY) {
    this.dataDir = dataDir;
    this.#options = options;
    this.#binary = binary;
  }

  get socketPath(): string {
    return join(this.dataDir, "davit.sock");
  }

  get logPath(): string {
    return join(this.dataDir, "coordinator.log");
  }

  get pid(): number | undefined {
    return this.#child?.pid;
  }

  /** The coordinator's log so far, across all restarts. */
  get log(): string {
    return existsSync(this.logPath) ? readFileSync(this.logPath, "utf8") : "";
  }

  /** Starts the coordinator and waits until it responds. */
  async start(): Promise<void> {
    const child = this.spawn();
    await waitUntil("the coordinator answers", COORDINATOR_START_MS, async () => {
      if (child.exitCode !== null) throw new Error(`the coordinator ended with ${child.exitCode}:\n${this.log}`);
      return await this.isUp();
    });
  }

  /** Starts the coordinator without waiting, for tests in which it may refuse to start. */
  spawn(): ChildProcess {
    mkdirSync(this.dataDir, { recursive: true, mode: 0o700 });
    const log = openSync(this.logPath, "a");
    const argv = ["up", "--data-dir", this.dataDir, ...this.#options];
    const child = spawn(this.#binary, argv, { stdio: ["ignore", log, log], detached: true });
    closeSync(log);
    child.unref();
    this.#child = child;
    return child;
  }

  async isUp(): Promise<boolean> {
    try {
      return (await fetch("http://davit/v1/health", { unix: this.socketPath })).ok;
    } catch {
      return false;
    }
  }

  /** Stops the coordinator gracefully. */
  stop(): Promise<void> {
    return this.#end("SIGTERM");
  }

  /** Kills the coordinator, as a machine crash would. */
  kill(): Promise<void> {
    return this.#end("SIGKILL");
  }

  /** Waits until the coordinator exits and returns its exit code. */
  async ended(timeoutMs = COORDINATOR_STOP_MS): Promise<number | null> {
    const child = this.#child;
    if (child === undefined) return null;
    await waitUntil("the coordinator ends", timeoutMs, () => child.exitCode !== null || child.signalCode !== null);
    return child.exitCode;
  }

  async #end(signal: NodeJS.Signals): Promise<void> {
    this.#child?.kill(signal);
    await this.ended();
  }

  /** Waits until the coordinator has a session with each node. After a start, its API responds earlier than that. */
  untilConnected(): Promise<number> {
    return waitUntil("all nodes are connected", CONNECT_MS, async () => {
      const nodes = await this.get<readonly NodeView[]>("/v1/nodes");
      return nodes.every(({ presence }) => presence === "ready");
    });
  }

  /** The environment variables that point the CLI at this coordinator. */
  get environment(): Readonly<Record<string, string | undefined>> {
    return { DAVIT_HOST: `unix://${this.socketPath}`, DAVIT_TOKEN: undefined, SSH_AUTH_SOCK: undefined, NO_COLOR: "1" };
  }

  /** Runs a CLI command and returns the result, whatever the exit code. */
  cli(argv: readonly string[], options: CommandOptions = {}): Promise<CommandResult> {
    return runCommand([this.#binary, ...withoutMonitorWait(argv)], {
      ...options,
      env: { ...this.environment, ...options.env },
    });
  }

  /** Runs a CLI command and returns its output. Throws unless the exit code is 0. */
  must(argv: readonly string[], options: CommandOptions = {}): Promise<string> {
    return runOrThrow([this.#binary, ...withoutMonitorWait(argv)], {
      ...options,
      env: { ...this.environment, ...options.env },
    });
  }

  /** Runs a read-only command with --json and parses the output. The caller specifies the type. */
  async json<Value>(argv: readonly string[]): Promise<Value> {
    return JSON.parse(await this.must([...argv, "--json"])) as Value;
  }

  /**
   * Sends a GET request to the HTTP API over the owner's socket and parses the response. The caller specifies the type.
   */
  async get<Value>(path: string): Promise<Value> {
    return JSON.parse(await this.text(path)) as Value;
  }

  /** Like `get`, but returns the raw body. */
  async text(path: string): Promise<string> {
    const answer = await fetch(`http://davit${path}`, { unix: this.socketPath });
    const body = await answer.text();
    if (!answer.ok) throw new Error(`GET ${path}: ${answer.status} ${body}`);
    return body;
  }
}

/** Most tests and all benchmarks go on when a version serves. One that needs the outcome gives --wait-monitor. */
function withoutMonitorWait(argv: readonly string[]): readonly string[] {
  const isUpdate = /^((stack |function )?deploy|service update) /.test(`${argv.join(" ")} `);
  return isUpdate && !argv.some((word) => word.endsWith("wait-monitor")) ? [...argv, "--no-wait-monitor"] : argv;
}

export type Cluster = {
  readonly lab: Lab;
  readonly coordinator: CoordinatorProcess;
  /** Names of the joined nodes, which equal their host names. */
  readonly nodes: readonly string[];
  /** Stops the coordinator, deletes its state and destroys the lab's hosts. */
  readonly down: () => Promise<void>;
};

export type ClusterInput = {
  readonly lab: Lab;
  /** The number of hosts, or the kind of each. */
  readonly nodes: number | readonly HostKind[];
  readonly kind?: HostKind;
  /** Number of nodes that run Debian 13 and its Docker version. The others run Debian 12. */
  readonly newer?: number;
  readonly registry?: boolean;
  /** Extra options for `davit up`. */
  readonly up?: readonly string[];
};

/** Starts `nodes` hosts and joins them all. First destroys anything that an earlier test left in the lab. */
export async function startCluster(input: ClusterInput): Promise<Cluster> {
  const { lab } = input;
  shared = undefined;
  await cleanLab(lab);
  const nodes =
    typeof input.nodes === "number"
      ? await lab.up(input.nodes, input.kind ?? "ready", input.newer)
      : await lab.upWith(input.nodes);
  // preinstall the binary: its upload takes longer than the rest of a join, and the join tests cover it
  for (const node of nodes) await lab.copy(BINARY, node, AGENT_BINARY);
  if (input.registry !== false) await lab.registryUp();
  return await startCoordinator(lab, nodes, input.up ?? []);
}

/** Starts a coordinator with the options `up`, and joins hosts that run already. */
export async function startCoordinator(
  lab: Lab,
  nodes: readonly string[],
  up: readonly string[],
  binary = BINARY,
): Promise<Cluster> {
  const dataDir = mkdtempSync(join(lab.directory, DATA_PREFIX));
  const coordinator = new CoordinatorProcess(dataDir, ["--listen", "off", ...up], binary);
  async function down(): Promise<void> {
    await coordinator.stop();
    rmSync(dataDir, { recursive: true, force: true });
    await lab.down();
  }
  try {
    await coordinator.start();
    await joinNodes(lab, coordinator, nodes);
  } catch (error) {
    await down();
    throw new Error(`${String(error)}\n--- coordinator\n${coordinator.log}`, { cause: error });
  }
  return { lab, coordinator, nodes, down };
}

const SHARED_NODES: readonly HostKind[] = ["ready", "docker28", "containerd"];
/** The cluster that this worker's previous test file left unchanged, with a description of its nodes for comparison. */
let shared: { readonly cluster: Cluster; readonly nodes: string } | undefined;

/**
 * Returns a three-node cluster for a test file that deploys stacks but does not change the nodes. The next such file
 * reuses it, because starting and joining hosts takes longer than most tests. If the nodes have changed or do not
 * respond, they are destroyed and the next file gets new ones.
 */
export async function sharedCluster(lab: Lab): Promise<Cluster> {
  const found = shared ?? (await startShared(lab));
  shared = undefined;
  const { cluster, nodes } = found;
  async function down(): Promise<void> {
    if (await isAsBefore(cluster, nodes)) shared = found;
    else await cluster.down();
  }
  return { ...cluster, down };
}

async function startShared(lab: Lab): Promise<NonNullable<typeof shared>> {
  const cluster = await startCluster({ lab, nodes: SHARED_NODES });
  return { cluster, nodes: await describeNodes(cluster) };
}

/** Removes all stacks, then returns whether the nodes are unchanged. */
async function isAsBefore(cluster: Cluster, nodes: string): Promise<boolean> {
  try {
    const stacks = await cluster.coordinator.get<readonly StackView[]>("/v1/stacks");
    if (stacks.length > 0)
      await cluster.coordinator.must(["stack", "rm", ...stacks.map(({ name }) => name), "--volumes"]);
    return (await describeNodes(cluster)) === nodes;
  } catch (error) {
    process.stdout.write(`the next file gets new hosts: ${String(error)}\n`);
    return false;
  }
}

async function describeNodes(cluster: Cluster): Promise<string> {
  const nodes = await cluster.coordinator.get<readonly NodeView[]>("/v1/nodes");
  const looks = nodes.map(({ name, presence, availability, labels, engineLabels, resources, genericIds }) => {
    return { name, presence, availability, labels, engineLabels, resources, genericIds };
  });
  return JSON.stringify(looks);
}

/** Joins hosts of the lab, in parallel, as a user would. */
export async function joinNodes(
  lab: Lab,
  coordinator: CoordinatorProcess,
  hosts: readonly string[],
  onOutput: (text: string) => void = () => undefined,
): Promise<string> {
  if (hosts.length === 0) return "";
  const targets = hosts.map((host) => `root@${lab.ip(host)}`);
  const argv = ["node", "add", ...targets, "--identity", lab.identityPath, "--accept-host-key"];
  return await coordinator.must(argv, { timeoutMs: JOIN_MS, onOutput });
}

/** Removes everything that an earlier run left in a lab, including its coordinators. */
export async function cleanLab(lab: Lab): Promise<void> {
  const names = existsSync(lab.directory) ? readdirSync(lab.directory) : [];
  for (const name of names.filter((each) => each.startsWith(DATA_PREFIX))) {
    const dataDir = join(lab.directory, name);
    const pid = coordinatorOf(dataDir);
    if (pid !== undefined) {
      process.kill(pid, "SIGTERM");
      await waitUntil("an earlier coordinator ends", COORDINATOR_STOP_MS, () => coordinatorOf(dataDir) === undefined);
    }
    rmSync(dataDir, { recursive: true, force: true });
  }
  await lab.down();
}

/** Returns the PID of the coordinator that runs on a data directory, if any. */
function coordinatorOf(dataDir: string): number | undefined {
  for (const entry of readdirSync("/proc").filter((name) => /^\d+$/.test(name))) {
    try {
      const argv = readFileSync(`/proc/${entry}/cmdline`, "utf8").split("\0");
      if (argv[1] === "up" && argv.includes(dataDir)) return Number(entry);
    } catch {
      // the process has exited in the meantime
    }
  }
  return undefined;
}

/** Polls until `check` returns true, and returns the elapsed milliseconds. Throws after `timeoutMs`. */
export async function waitUntil(
  what: string,
  timeoutMs: number,
  check: () => Promise<boolean> | boolean,
  maxPauseMs: number = POLL_INTERVAL_MS.last,
): Promise<number> {
  const started = performance.now();
  for (let pauseMs: number = POLL_INTERVAL_MS.first; ; pauseMs = Math.min(pauseMs * 1.25, maxPauseMs)) {
    const isDone = await check();
    const tookMs = performance.now() - started;
    if (isDone) {
      noteTime(`until ${what}`, tookMs);
      return tookMs;
    }
    if (tookMs > timeoutMs) throw new Error(`waited ${timeoutMs} ms in vain until ${what}`);
    await new Promise((resolve) => setTimeout(resolve, pauseMs));
  }
}
