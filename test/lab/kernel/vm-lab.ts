// Provides lab hosts that are virtual machines with a kernel of their own, and a cluster of them. They are reached over
// SSH, because this machine cannot enter their namespaces. Software emulation makes them slow, so all limits are long.

import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { cleanLab, type Cluster, CoordinatorProcess, waitUntil } from "../harness/cluster.ts";
import { Lab } from "../harness/lab.ts";
import { type CommandResult, runOrThrow, runCommand } from "../harness/run-command.ts";
import type { LabStack, ServiceText } from "../harness/stack.ts";

/** The limit of every command and wait. Only one that hangs takes so long. */
export const VM_TIMEOUT_MS = 900_000;
/** The first use builds the disk image. For arm64, that runs the installation of all packages in emulation. */
const CREATE_TIMEOUT_MS = 3_000_000;
/** Faster polling would use up an emulated processor. */
const MAX_POLL_PAUSE_MS = 4_000;

export class VmLab extends Lab {
  /** Creates the network and the registry, then creates the hosts and boots them. */
  async upVms(kind: "vm" | "vm-arm64", hosts: readonly string[], memory = ""): Promise<void> {
    await this.run("up", "0");
    await this.registryUp();
    await this.runWith({ timeoutMs: CREATE_TIMEOUT_MS, env: { MEM: memory } }, "create", kind, ...hosts);
    await this.boot(...hosts);
  }

  /** Powers hosts on and waits until all their services have started. */
  async boot(...hosts: readonly string[]): Promise<void> {
    await this.start(...hosts);
    await this.runWith({ timeoutMs: VM_TIMEOUT_MS }, "wait", ...hosts);
    for (const host of hosts)
      await waitUntil(`${host} has booted`, VM_TIMEOUT_MS, async () =>
        /^(running|degraded)$/m.test((await this.shell(host, "systemctl is-system-running --wait")).stdout),
      );
  }

  /** Cuts the power. What is only in a host's page cache is lost. */
  override async crash(...hosts: readonly string[]): Promise<string> {
    const output = await super.crash(...hosts);
    for (const host of hosts) await runCommand([...this.#ssh(), "-O", "exit", host]);
    return output;
  }

  override shell(host: string, script: string, timeoutMs = VM_TIMEOUT_MS): Promise<CommandResult> {
    return runCommand([...this.#ssh(), host, script], { timeoutMs });
  }

  /** Makes a Unix socket of a host available at a path on this machine, until the host loses power. */
  async forwardSocket(host: string, hostPath: string, localPath: string): Promise<void> {
    rmSync(localPath, { force: true });
    await runOrThrow([...this.#ssh(), "-O", "forward", "-L", `${localPath}:${hostPath}`, host]);
  }

  /** The opposite of `forwardSocket`: makes a Unix socket of this machine available on a host. */
  async shareSocket(host: string, localPath: string, hostPath: string): Promise<void> {
    await runOrThrow([...this.#ssh(), "-O", "forward", "-R", `${hostPath}:${localPath}`, host]);
  }

  /** The path of a static busybox for the host's processor. */
  busyboxOf(host: string): string {
    return join(readFileSync(join(this.directory, "hosts", host, "image"), "utf8").trim(), "busybox");
  }

  /** All commands share one connection to each host, because a login takes seconds. */
  #ssh(): readonly ["ssh", ...string[]] {
    const folder = join(this.directory, "ssh");
    const options = ["ConnectTimeout=120", "ControlMaster=auto", "ControlPersist=yes", `ControlPath=${folder}/%n.sock`];
    return ["ssh", "-F", join(folder, "config"), ...options.flatMap((option) => ["-o", option])];
  }

  /** Destroys all hosts and closes the connections to them. */
  override async down(): Promise<string> {
    const hosts = (await this.run("ls")).match(/^\w+/gm) ?? [];
    await this.crash(...hosts);
    return await super.down();
  }
}

/** Boots virtual machines and starts a coordinator on this machine. The hosts have not joined yet. */
export async function startVms(
  lab: VmLab,
  kind: "vm" | "vm-arm64",
  nodes: readonly string[],
  memory?: string,
): Promise<Cluster> {
  await cleanLab(lab);
  await lab.upVms(kind, nodes, memory);
  const coordinator = new CoordinatorProcess(mkdtempSync(join(lab.directory, "data-")));
  await coordinator.start();
  return { lab, coordinator, nodes, down: () => cleanLab(lab) };
}

/** Runs a command that may take long, and returns its output. */
export function davit({ coordinator }: Cluster, ...argv: readonly string[]): Promise<string> {
  return coordinator.must(argv, { timeoutMs: VM_TIMEOUT_MS });
}

/** Joins all hosts, with the upload of the agent. */
export function joinVms(cluster: Cluster): Promise<string> {
  const targets = cluster.nodes.map((node) => `root@${cluster.lab.ip(node)}`);
  return davit(cluster, "node", "add", ...targets, "--identity", cluster.lab.identityPath, "--accept-host-key");
}

/** Deploys a stack without waiting for its tasks. It tries again if an emulated host is too busy to answer. */
export async function submit(
  stack: LabStack,
  services: Readonly<Record<string, ServiceText>>,
  volumes: Readonly<Record<string, unknown>> = {},
): Promise<void> {
  const { exitCode, stderr } = await eventually(
    "the hosts answer",
    () => stack.deploy(services, ["--detach"], volumes),
    (result) => result.exitCode !== 5,
  );
  if (exitCode !== 0) throw new Error(`deploy ${stack.name}: exit code ${exitCode}: ${stderr}`);
}

/**
 * Polls until `read` returns a value that passes the check, and returns that value. An error counts as "not yet". The
 * error at the time limit has the last value or error.
 */
export async function eventually<Value>(
  what: string,
  read: () => Promise<Value>,
  check: (value: Value) => boolean = () => true,
): Promise<Value> {
  const passed: Value[] = [];
  let last = "";
  const hasPassed = async (): Promise<boolean> => {
    try {
      const value = await read();
      last = JSON.stringify(value);
      if (check(value)) passed.push(value);
    } catch (error) {
      last = String(error);
    }
    return passed.length > 0;
  };
  await waitUntil(what, VM_TIMEOUT_MS, hasPassed, MAX_POLL_PAUSE_MS).catch((cause: unknown) => {
    throw new Error(`${String(cause)}: ${last}`, { cause });
  });
  return passed[0] as Value;
}

/** Waits until a service has `count` healthy tasks, on `node` if it is given. */
export async function untilHealthy(stack: LabStack, service: string, count = 1, node?: string): Promise<void> {
  await eventually(
    `${count} tasks of ${service} are healthy`,
    () => stack.tasks(service),
    (tasks) =>
      tasks.filter((task) => task.state === "running" && task.healthy === true && task.node === (node ?? task.node))
        .length === count,
  );
}

/** Requests a URL on a new connection, and returns the body. Throws unless the status is 200. */
export async function download(url: string, init: BunFetchRequestInit = {}): Promise<string> {
  const answer = await fetch(url, { ...init, keepalive: false, signal: AbortSignal.timeout(60_000) });
  if (answer.status !== 200) throw new Error(`${url}: ${answer.status}`);
  return await answer.text();
}
