// Parses the output of the preflight script, which inspects a host before davit is installed there. The result is a
// set of facts about the host, which check-preflight.ts evaluates. Has no side effects.

import { DavitError } from "#core/base/errors.ts";

/**
 * The maximum error in the reading of the host's clock. The script prints the time in whole seconds, so the parser adds
 * half a second to the printed time.
 */
export const CLOCK_ERROR_MS = 500;

export type FeatureSupport = "yes" | "no" | "unknown";

export type HostFacts = {
  readonly hostName: string;
  readonly isRoot: boolean;
  /** The host's wall clock time when the script ran, in milliseconds. It is off by up to CLOCK_ERROR_MS. */
  readonly wallMs: number;
  readonly os: {
    readonly id: string;
    readonly version: string;
    readonly name: string;
  };
  /** The output of `uname -m`: "x86_64", "aarch64". */
  readonly architecture: string;
  /** The flags of an x86 processor in /proc/cpuinfo. Empty for other processors. */
  readonly cpuFlags: readonly string[];
  readonly kernel: string;
  /** The name of process 1. */
  readonly initProcessName: string;
  readonly hasSystemd: boolean;
  readonly features: Readonly<Record<string, FeatureSupport>>;
  readonly cgroupControllers: readonly string[];
  /** Free bytes by directory. */
  readonly diskFreeBytes: Readonly<Record<string, number>>;
  readonly memoryBytes: number;
  /** Listening ports such as "tcp/22", sorted. Ports bound only to loopback are omitted. */
  readonly listeningPorts: readonly string[];
  /** The programs on TCP ports 80 and 443, at any address. */
  readonly webServers: readonly { readonly port: string; readonly program: string }[];
  /** The host's IPv4 addresses and routes, each with its network interface. */
  readonly networks: readonly { readonly interfaceName: string; readonly cidr: string }[];
  /** The source address of the host's default route. Empty if it has none. */
  readonly defaultRouteAddress: string;
  /** Those of `networks` that are the host's own addresses. */
  readonly addresses: HostFacts["networks"];
  /** The host's lasting IPv6 addresses, in the form of `networks`. */
  readonly ipv6Networks: HostFacts["networks"];
  readonly packageManager: "apt" | "dnf" | undefined;
  /** The output of `dpkg --audit`, which lists partly installed packages. */
  readonly dpkgAudit: string;
  readonly dpkgLockHolder: string;
  /** The Docker packages that the configured repositories offer. */
  readonly availablePackages: readonly string[];
  /** `apiVersion` is set only if the daemon responded. */
  readonly docker: {
    readonly installed: boolean;
    readonly active: boolean;
    readonly version?: string;
    readonly apiVersion?: string;
    readonly isSnap: boolean;
  };
  /** The installed network tools: "nft", "wg". */
  readonly tools: readonly string[];
  /** The active host firewalls: "ufw", "firewalld", "iptables". */
  readonly firewalls: readonly string[];
  /** The effective sshd settings for the user `davit`, by lower-case name. Empty if they could not be read. */
  readonly sshd: Readonly<Record<string, readonly string[]>>;
  /** The groups of the user `davit`. */
  readonly userGroups: readonly string[];
  /** Docker needs AppArmor's parser if AppArmor is enabled in the kernel. */
  readonly appArmor: { readonly enabled: boolean; readonly hasParser: boolean };
  readonly isSelinuxEnforcing: boolean;
  readonly davitInstallation: {
    readonly nodeFileText: string;
    readonly unitActive: boolean;
    /**
     * True if the agent's binary or files have changed since its process started. This happens if a join or an upgrade
     * was interrupted before the agent's restart.
     */
    readonly unitNeedsRestart: boolean;
    readonly authorizedKeys: string;
    /** Hex SHA-256 of the agent binary. Empty if there is no binary. */
    readonly binarySha256: string;
    /** The path that the coordinator's unit starts. Empty if the host has no such unit. */
    readonly coordinatorBinary: string;
    /** The number of davit containers, running or stopped, of any cluster. */
    readonly containerCount: number;
    /** A coordinator has a connection to the agent's control socket. */
    readonly isCoordinatorConnected: boolean;
  };
};

/** Throws `ssh_failed` if the output is truncated. */
export function parseFacts(output: string): HostFacts {
  const sections = splitSections(output);
  if (!sections.has("end"))
    throw new DavitError("ssh_failed", "cannot check the host: its output is truncated", {
      hint: "try again",
    });
  const lines = (name: string): readonly string[] =>
    (sections.get(name) ?? "").split("\n").filter((line) => line.trim() !== "");
  const text = (name: string): string => (sections.get(name) ?? "").trim();
  const packageManagers = lines("packager").map((line) => line.split("/").at(-1));
  return {
    hostName: text("hostname"),
    isRoot: text("uid") === "0",
    wallMs: Number(text("time")) * 1_000 + CLOCK_ERROR_MS,
    os: parseOs(lines("os")),
    architecture: text("machine"),
    cpuFlags: text("cpu-flags").split(/\s+/).slice(2),
    kernel: text("kernel"),
    initProcessName: lines("init")[0] ?? "",
    hasSystemd: lines("init").includes("systemd-is-running"),
    features: parseFeatures(lines("features")),
    cgroupControllers: text("cgroups").split(/\s+/),
    diskFreeBytes: Object.fromEntries(
      lines("disk")
        .map((line) => firstTwoWords(line))
        .map(([dir, free]) => [dir, Number(free) * 1024]),
    ),
    memoryBytes:
      Number(
        lines("memory")
          .find((line) => line.startsWith("MemTotal"))
          ?.split(/\s+/)[1] ?? 0,
      ) * 1024,
    listeningPorts: parseListening(lines("listening")),
    webServers: lines("web-servers").map(parseWebServer),
    networks: [...lines("addresses"), ...lines("routes")].map(parseNetwork),
    addresses: lines("addresses").map(parseNetwork),
    ipv6Networks: lines("ipv6-addresses").map(parseNetwork),
    defaultRouteAddress: text("own-address"),
    packageManager: packageManagers.includes("apt-get") ? "apt" : packageManagers.includes("dnf") ? "dnf" : undefined,
    dpkgAudit: text("dpkg-audit"),
    dpkgLockHolder: text("dpkg-lock"),
    availablePackages: lines("candidates").map((line) => line.trim()),
    docker: parseDocker(lines("docker")),
    tools: lines("tools"),
    firewalls: lines("firewalls"),
    sshd: parseSshd(lines("sshd")),
    userGroups: text("user").split(/\s+/).filter(Boolean),
    appArmor: {
      enabled: lines("apparmor")[0] === "Y",
      hasParser: lines("apparmor").some((line) => line.endsWith("apparmor_parser")),
    },
    isSelinuxEnforcing: text("selinux") === "1",
    davitInstallation: parseDavitInstallation(text, lines),
  };
}

/**
 * Parses the sections that describe an existing davit installation, including the agent's files: its node identity, the
 * token issuer's keys and its systemd unit.
 */
function parseDavitInstallation(
  text: (name: string) => string,
  lines: (name: string) => readonly string[],
): HostFacts["davitInstallation"] {
  return {
    nodeFileText: text("node"),
    unitActive: text("unit-active") === "active",
    unitNeedsRestart: text("unit-stale") !== "",
    authorizedKeys: text("keys"),
    binarySha256: text("binary"),
    coordinatorBinary: /\bpath=(\S+)/.exec(text("coordinator-start"))?.[1] ?? "",
    containerCount: lines("containers").length,
    isCoordinatorConnected: text("driven") !== "",
  };
}

function splitSections(output: string): ReadonlyMap<string, string> {
  const parts = output.split(/^=== (.*)$/m).slice(1);
  const sections = new Map<string, string>();
  for (let index = 0; index + 1 < parts.length; index += 2)
    sections.set((parts[index] ?? "").trim(), parts[index + 1] ?? "");
  return sections;
}

function parseNetwork(line: string): HostFacts["networks"][number] {
  const [interfaceName, cidr] = firstTwoWords(line);
  return { interfaceName, cidr };
}

function firstTwoWords(line: string): readonly [string, string] {
  const [first = "", second = ""] = line.trim().split(/\s+/);
  return [first, second];
}

function parseOs(lines: readonly string[]): HostFacts["os"] {
  const values = new Map(
    lines.map((line) => [
      line.slice(0, line.indexOf("=")),
      line.slice(line.indexOf("=") + 1).replace(/^["']|["']$/g, ""),
    ]),
  );
  const id = values.get("ID") ?? "unknown";
  return {
    id,
    version: values.get("VERSION_ID") ?? "",
    name: values.get("PRETTY_NAME") ?? id,
  };
}

function parseFeatures(lines: readonly string[]): Readonly<Record<string, FeatureSupport>> {
  const pairs = lines.map((line) => firstTwoWords(line));
  return Object.fromEntries(
    pairs.map(([name, support]) => [name, support === "yes" || support === "no" ? support : "unknown"]),
  );
}

/**
 * Parses lines such as "tcp 0100007F:0016" from /proc/net: the hex address in the CPU's byte order, then the hex port.
 */
function parseListening(lines: readonly string[]): readonly string[] {
  const ports = lines.flatMap((line) => {
    const [protocol, local] = firstTwoWords(line);
    const [address = "", port = ""] = local.split(":");
    const isLoopback = /^[0-9A-F]{6}7F$/.test(address) || address === "00000000000000000000000001000000";
    return isLoopback ? [] : [`${protocol}/${Number.parseInt(port, 16)}`];
  });
  return [...new Set(ports)].toSorted();
}

function parseDocker(lines: readonly string[]): HostFacts["docker"] {
  const versionFields = lines.find((line) => line.startsWith("server ") || line.startsWith("program "))?.split(" ");
  const [, version, apiVersion] = versionFields ?? [];
  return {
    installed: lines.some((line) => line.endsWith("/dockerd")) || apiVersion !== undefined,
    active: lines.includes("active") || apiVersion !== undefined,
    isSnap: lines.some((line) => line === "from-snap" || line.includes("/snap/bin/")),
    ...(version === undefined ? {} : { version }),
    ...(apiVersion === undefined ? {} : { apiVersion }),
  };
}

/**
 * Settings such as AllowUsers have one line per value, so values are accumulated. OpenSSH 10.4 prints the names in
 * mixed case.
 */
function parseSshd(lines: readonly string[]): HostFacts["sshd"] {
  const settings: Record<string, string[]> = {};
  for (const line of lines) {
    const [keyword = "", ...values] = line.trim().split(/\s+/);
    const name = keyword.toLowerCase();
    settings[name] = [...(settings[name] ?? []), ...values];
  }
  return settings;
}

/** Parses a line of ss, such as `LISTEN 0 511 0.0.0.0:80 0.0.0.0:* users:(("nginx",pid=7,fd=5))`. */
function parseWebServer(line: string): HostFacts["webServers"][number] {
  return { port: /:(\d+)\s/.exec(line)?.[1] ?? "", program: /"([^"]+)"/.exec(line)?.[1] ?? "a program" };
}
