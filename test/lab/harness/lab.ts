// Provides a typed API for the lab: test hosts with systemd and sshd on this machine, network and power faults, a
// registry, and direct access to the hosts' Docker engines. The scripts in this folder do the work.

import { spawn } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
import { copyFile, mkdir, rm } from "node:fs/promises";
import { dirname, join } from "node:path";
import { runOrThrow, runCommand, type CommandOptions, type CommandResult } from "./run-command.ts";

const SCRIPT = join(import.meta.dirname, "hosts/lab");

/** Debian 13, which has a newer Docker API, packet filter and proxy. */
const NEWER_SUITE = "trixie";

const HOLDER = `import socket, sys, time
protocol, port = sys.argv[1:]
held = socket.socket(socket.AF_INET, socket.SOCK_STREAM if protocol == "tcp" else socket.SOCK_DGRAM)
# with datagrams it would let two have the port
if protocol == "tcp": held.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
held.bind(("", int(port)))
if protocol == "tcp": held.listen()
print("held", flush=True)
time.sleep(600)`;

/** The environment of a shell on a host's console. */
const CONSOLE = ["HOME=/root", "LANG=C.UTF-8", "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"];

/** `ready` has Debian's Docker. The last two have Docker 28, with its classic image store or with containerd's. */
export type HostKind = "bare" | "ready" | "docker28" | "containerd";

/** A lab's directory, bridge and subnet. Two labs can run side by side if all three differ. */
export type LabPlace = { readonly directory: string; readonly bridge: string; readonly subnet: string };

/** A container as listed by the Docker API. */
export type EngineContainer = {
  readonly Id: string;
  readonly Names: readonly string[];
  readonly Image: string;
  readonly State: string;
  readonly Labels: Readonly<Record<string, string>>;
  readonly Ports: readonly { readonly PrivatePort: number; readonly PublicPort?: number }[];
  readonly NetworkSettings: { readonly Networks: Readonly<Record<string, { readonly IPAddress: string } | undefined>> };
};

/** Reads the location from the variables LAB, BRIDGE and SUBNET, with `usual` as the default. */
export function placeFrom(env: Readonly<Record<string, string | undefined>>, usual: LabPlace): LabPlace {
  return {
    directory: env["LAB"] ?? usual.directory,
    bridge: env["BRIDGE"] ?? usual.bridge,
    subnet: env["SUBNET"] ?? usual.subnet,
  };
}

/** The first test lab. It differs from the demo's lab, which may be running at the same time. */
const TEST_PLACE: LabPlace = {
  directory: "/var/lib/davit-lab-test",
  bridge: "davitlab1",
  subnet: "10.78.0.0/24",
};
export const DEMO_PLACE: LabPlace = {
  directory: "/var/lib/davit-lab",
  bridge: "davitlab0",
  subnet: "10.79.0.0/24",
};
export const BENCH_PLACE: LabPlace = {
  directory: "/var/lib/davit-lab-bench",
  bridge: "davitlab2",
  subnet: "10.77.0.0/24",
};

/** Returns the lab of a test worker (counted from 1). The default is the current worker. */
export function testLab(worker?: number): Lab {
  return new Lab(testPlace(worker));
}

/** Like `testLab`, but returns only the lab's location. */
export function testPlace(worker = Number(process.env["VITEST_POOL_ID"] ?? 1)): LabPlace {
  const first = placeFrom(process.env, TEST_PLACE);
  if (worker === 1) return first;
  const subnet = first.subnet.replace(/(\d+)\.0\/24$/, (_, third: string) => `${Number(third) + worker - 1}.0/24`);
  return { directory: `${first.directory}-${worker}`, bridge: `${first.bridge}w${worker}`, subnet };
}

/** Controls one lab. A failed call throws with the script's output. */
export class Lab {
  readonly directory: string;
  /** This machine's address in the lab. The lab's registry listens on it. */
  readonly gateway: string;
  readonly registry: string;
  /** The bridge on this machine that connects all hosts. */
  readonly bridge: string;
  readonly #env: Readonly<Record<string, string>>;

  constructor(place: LabPlace) {
    this.directory = place.directory;
    this.gateway = place.subnet.replace(/\.0\/24$/, ".1");
    this.registry = `${this.gateway}:5000`;
    this.bridge = place.bridge;
    this.#env = { LAB: place.directory, BRIDGE: place.bridge, SUBNET: place.subnet };
  }

  get identityPath(): string {
    return join(this.directory, "ssh", "id_ed25519");
  }

  /** Runs any command of the `lab` script. */
  run(...argv: readonly string[]): Promise<string> {
    return this.runWith({}, ...argv);
  }

  /** Like `run`, with another time limit or more variables. */
  runWith(options: CommandOptions, ...argv: readonly string[]): Promise<string> {
    return runOrThrow([SCRIPT, ...argv], { ...options, env: { ...this.#env, ...options.env } });
  }

  /** Creates the SSH key, the certificates and the root file systems of both Debian releases, unless they exist. */
  async prepare(): Promise<void> {
    await this.run("prepare", "quiet");
    await runOrThrow([SCRIPT, "prepare", "quiet"], { env: { ...this.#env, SUITE: NEWER_SUITE }, timeoutMs: 600_000 });
  }

  /**
   * Creates the network, boots hosts n1…n<count> and returns their names. The last `newer` hosts run the newer Debian
   * release and its Docker.
   */
  async up(count: number, kind: HostKind, newer = 0): Promise<readonly string[]> {
    const names = Array.from({ length: count }, (_, at) => `n${at + 1}`);
    await this.run("up", String(count - newer), kind);
    if (newer === 0) return names;
    const late = names.slice(-newer);
    await runOrThrow([SCRIPT, "create", kind, ...late], { env: { ...this.#env, SUITE: NEWER_SUITE } });
    await this.run("start", ...late);
    await this.run("wait", ...late);
    return names;
  }

  /** Like `up`, with one host of each of these kinds. */
  async upWith(kinds: readonly HostKind[]): Promise<readonly string[]> {
    for (const [at, kind] of kinds.entries()) await this.run("create", kind, `n${at + 1}`);
    return await this.up(kinds.length, "ready");
  }

  /** Like `up`, with hosts as providers rent them. Returns their public addresses. The script lab-rented has the details. */
  async upRented(count: number, firewall: "ufw" | "firewalld"): Promise<readonly string[]> {
    const names = Array.from({ length: count }, (_, at) => `n${at + 1}`);
    const options = { env: { SUITE: NEWER_SUITE }, timeoutMs: 600_000 };
    await this.runWith(options, "prepare", "rented");
    await this.up(0, "bare");
    await this.runWith(options, "create", firewall, ...names);
    await this.up(count, "bare");
    return names.map((host) => readFileSync(join(this.directory, "hosts", host, "public-address"), "utf8").trim());
  }

  /**
   * Creates a host, boots it and waits for sshd. Example sizes: "2G" for `disk`, "512M" for `memory`. `isNewer` selects
   * the newer Debian release.
   */
  async add(
    host: string,
    kind: HostKind,
    { disk = "", memory = "", isNewer = false }: { disk?: string; memory?: string; isNewer?: boolean } = {},
  ): Promise<void> {
    const env = { ...this.#env, DISK: disk, MEM: memory, ...(isNewer ? { SUITE: NEWER_SUITE } : {}) };
    await runOrThrow([SCRIPT, "create", kind, host], { env });
    await this.run("start", host);
    await this.run("wait", host);
  }

  /**
   * Binds a port on all addresses of a host, as another program there would. Resolves once the port is bound, with a
   * function that releases it.
   */
  async holdPort(host: string, protocol: "tcp" | "udp", port: number): Promise<() => void> {
    const [program, ...rest] = [...this.networkOf(host), "python3", "-c", HOLDER, protocol, String(port)] as const;
    const holder = spawn(program, rest, {
      stdio: ["ignore", "pipe", "pipe"],
    });
    let said = "";
    holder.stderr.on("data", (part: Buffer) => (said += part.toString()));
    await new Promise<void>((resolve, reject) => {
      holder.stdout.once("data", () => resolve());
      holder.once("error", reject);
      holder.once("close", () => reject(new Error(`port ${port}/${protocol} of ${host} is not to be had: ${said}`)));
    });
    return () => void holder.kill("SIGKILL");
  }

  start(...hosts: readonly string[]): Promise<string> {
    return this.run("start", ...hosts);
  }

  wait(...hosts: readonly string[]): Promise<string> {
    return this.run("wait", ...hosts);
  }

  stop(...hosts: readonly string[]): Promise<string> {
    return this.run("stop", ...hosts);
  }

  /** Reboots a host cleanly and waits until its sshd responds again. */
  async reboot(host: string): Promise<void> {
    await this.run("reboot", host);
    await this.run("wait", host);
  }

  /** Simulates a power loss. The disk is kept. */
  crash(...hosts: readonly string[]): Promise<string> {
    return this.run("crash", ...hosts);
  }

  destroy(...hosts: readonly string[]): Promise<string> {
    return this.run("destroy", ...hosts);
  }

  /**
   * Disconnects `a` from the other hosts. If `other` is "all", also from this machine. If `other` is a host, only from
   * that host.
   */
  cut(a: string, other?: string): Promise<string> {
    return other === undefined ? this.run("cut", a) : this.run("cut", a, other);
  }

  /** Drops packets from `a` to `b`. The opposite direction keeps working. */
  cutOneWay(a: string, b: string): Promise<string> {
    return this.run("cut1", a, b);
  }

  loss(host: string, percent: number): Promise<string> {
    return this.run("loss", host, String(percent));
  }

  /** Undoes all cuts and packet loss. */
  heal(): Promise<string> {
    return this.run("heal");
  }

  /** Slows the link of a host or router. All values apply to each direction. A rate of 0 is unlimited. */
  shape(host: string, delayMs: number, jitterMs = 0, lossPercent = 0, rateKbit = 0): Promise<string> {
    return this.run("shape", host, ...[delayMs, jitterMs, lossPercent, rateKbit].map(String));
  }

  /**
   * Creates a NAT router unless it exists, and boots hosts behind it. `cut`, `loss` and `shape` take the router's name
   * and act on the site's uplink.
   */
  async addSite(router: string, kind: HostKind, ...hosts: readonly string[]): Promise<void> {
    await this.run("router", router);
    await this.run("behind", router, kind, ...hosts);
  }

  /** Gives a router another public address. It forgets its connections. */
  readdress(router: string): Promise<string> {
    return this.run("readdress", router);
  }

  /** Returns the bytes that a router's uplink has carried in both directions, with Ethernet headers. */
  async uplinkBytes(router: string): Promise<number> {
    const [received, sent] = (await this.run("traffic", router)).split(" ");
    return Number(received) + Number(sent);
  }

  /** Returns the command prefix that runs a program of this machine in a router's site. */
  inside(router: string): readonly [string, ...string[]] {
    return ["env", ...Object.entries(this.#env).map(([name, value]) => `${name}=${value}`), SCRIPT, "inside", router];
  }

  unshape(host: string): Promise<string> {
    return this.run("unshape", host);
  }

  /** Starts a TLS registry with the image `web` in the tags v1, v2, v3, bad and sick. */
  registryUp(): Promise<string> {
    return this.run("registry", "up");
  }

  registryDown(): Promise<string> {
    return this.run("registry", "down");
  }

  /** Pushes a single-layer image with the files of `folder` (an absolute path). */
  pushImage(name: string, folder: string, argv: readonly string[], env: readonly string[] = []): Promise<string> {
    return this.run("registry", "push", name, folder, JSON.stringify(argv), ...env);
  }

  /** Destroys all hosts and removes the network. The key and the certificates are kept. */
  down(): Promise<string> {
    return this.run("down");
  }

  /** Returns the address of a host, which is private behind a router, or the public address of a router. */
  ip(host: string): string {
    const file = ["hosts", "routers"].map((kind) => join(this.directory, kind, host, "address")).find(existsSync);
    if (file !== undefined) return readFileSync(file, "utf8").trim();
    const number = Number(readFileSync(join(this.directory, "hosts", host, "num"), "utf8"));
    return this.gateway.replace(/\d+$/, String(10 + number));
  }

  /** Returns the address that `lab ipv6` gives to a host or, without a host, to this machine. */
  ipv6(host?: string): string {
    const [, second, third, last] = (host === undefined ? this.gateway : this.ip(host)).split(".");
    return new URL(`http://[fd79:${second}:${third}::${last}]`).hostname.slice(1, -1);
  }

  /** Returns the PID of the host's init process as seen from this machine, or undefined while the host is off. */
  #initPid(host: string): number | undefined {
    try {
      const pid = readFileSync(join(this.directory, "hosts", host, "nspawn.pid"), "utf8").trim();
      const children = readFileSync(`/proc/${pid}/task/${pid}/children`, "utf8");
      return children.trim() === "" ? undefined : Number(children.split(" ")[0]);
    } catch {
      return undefined;
    }
  }

  isOn(host: string): boolean {
    return this.#initPid(host) !== undefined;
  }

  /** Returns the path of a host's root folder as seen from this machine. It is valid until the host is powered off. */
  rootOf(host: string): string {
    const pid = this.#initPid(host);
    if (pid === undefined) throw new Error(`${host} is off: its files cannot be reached`);
    return `/proc/${pid}/root`;
  }

  /** Returns the command prefix that runs a program of this machine in a host's network namespace. */
  networkOf(host: string): readonly ["nsenter", ...string[]] {
    const pid = this.#initPid(host);
    if (pid === undefined) throw new Error(`${host} is off: it has no network`);
    return ["nsenter", "-t", `${pid}`, "-n"];
  }

  /**
   * Runs a shell script on a host as root, as on its console. It works despite network faults and needs no SSH login.
   */
  async shell(host: string, script: string, timeoutMs = 240_000): Promise<CommandResult> {
    if (!this.isOn(host)) return { exitCode: 255, stdout: "", stderr: `${host} is off` };
    return await runCommand([...this.consoleOf(host), "bash", "-c", script], { timeoutMs });
  }

  /** Returns the command prefix that runs a host's own program there as root. */
  consoleOf(host: string): readonly ["nsenter", ...string[]] {
    return [...this.networkOf(host), "-m", "-u", "-i", "-p", "-C", "env", "-i", "--chdir=/root", ...CONSOLE];
  }

  /** Copies a file from this machine to a host and keeps its mode. `to` is an absolute path; its folder is created. */
  async copy(path: string, host: string, to: string): Promise<void> {
    const pid = this.#initPid(host);
    if (pid === undefined) throw new Error(`${host} is off: it takes no files`);
    const target = `/proc/${pid}/root${to}`;
    await mkdir(dirname(target), { recursive: true });
    // a running executable cannot be overwritten
    await rm(target, { force: true });
    await copyFile(path, target);
  }

  /** Returns the path on this machine of a running host's file. */
  pathOf(host: string, path: string): string {
    const pid = this.#initPid(host);
    if (pid === undefined) throw new Error(`${host} is off: its files cannot be read`);
    return `/proc/${pid}/root${path}`;
  }

  /** Runs a script on a host and returns its output. Throws unless the exit code is 0. */
  async on(host: string, script: string): Promise<string> {
    const result = await this.shell(host, script);
    if (result.exitCode !== 0)
      throw new Error(`${host}: ${script}: exit code ${result.exitCode}: ${result.stderr}${result.stdout}`);
    return result.stdout.trim();
  }

  /**
   * Returns the path of a host's Docker socket as seen from this machine. It is valid until the host is powered off.
   */
  engineSocket(host: string): string {
    const pid = this.#initPid(host);
    if (pid === undefined) throw new Error(`${host} is off: its engine cannot be asked`);
    return `/proc/${pid}/root/run/docker.sock`;
  }

  /**
   * Lists a host's containers by label (`key` or `key=value`) through its Docker API. Includes stopped containers only
   * if `all` is true.
   */
  async containers(host: string, label: string, all = false): Promise<readonly EngineContainer[]> {
    const filters = encodeURIComponent(JSON.stringify({ label: [label] }));
    const unix = this.engineSocket(host);
    const answer = await fetch(`http://engine/containers/json?all=${all ? 1 : 0}&filters=${filters}`, { unix });
    if (!answer.ok) throw new Error(`${host}: its engine answered ${answer.status}: ${await answer.text()}`);
    return (await answer.json()) as readonly EngineContainer[];
  }
}
