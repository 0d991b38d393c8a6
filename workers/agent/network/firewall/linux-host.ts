// Implements FirewallHost on Linux with the programs `nft`, `ip`, `bridge` and `iptables`, and with the files in /proc
// and /sys.

import { existsSync, readFileSync } from "node:fs";
import { readdir, writeFile } from "node:fs/promises";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import { tryRead } from "#disk/read-file.ts";
import type { Clock } from "#ports/clock.ts";
import { type RunHostCommand, runOrThrow } from "../../os/run-command.ts";
import { BRIDGE } from "../../plan/base/types.ts";
import { WIREGUARD_LINK, VXLAN_LINK } from "../base/mesh-names.ts";
import { type DockerFirewall, IPTABLES_PROGRAMS, type IptablesProgram } from "./docker-firewall.ts";
import type { FirewallHost, RuleWatcher } from "./firewall-host.ts";
import { ForeignEdits, OWN_TRANSACTION_MARKER } from "./foreign-edits.ts";
import { parseForwardChains } from "./forward-filter.ts";
import { BRIDGE_MONITOR, KernelWatch, type Monitor, ruleMonitor } from "./kernel-watch.ts";
import { MonitorPrograms } from "./monitor-programs.ts";
import { FIREWALL_TABLE, SERVICE_ROUTE_PROTOCOL } from "./names.ts";
import type { NodeAddresses } from "./rule-inputs.ts";

const BRIDGE_FILTERING_PATH = "/proc/sys/net/bridge/bridge-nf-call-iptables";
/** The settings for how long the kernel keeps the conntrack entry of a connection that was closed or reset. */
const CLOSED_CONNTRACK_SYSCTLS = ["nf_conntrack_tcp_timeout_time_wait", "nf_conntrack_tcp_timeout_close"] as const;
/**
 * A draining task waits for its conntrack entries to expire, so this timeout can delay the task's stop. The timeout
 * must exceed the polling interval in service-activity.ts. Otherwise the polling would miss short connections to
 * scale-to-zero services.
 */
const CLOSED_CONNTRACK_TIMEOUT_SECONDS = 5;
const BRIDGE_PORTS_PATH = `/sys/class/net/${BRIDGE}/brif`;
/** IFF_UP, the bit in an interface's flags that `ip link set up` sets. */
const LINK_UP_FLAG = 0x1;
/**
 * The file that lists the iptables-legacy tables in use. Only those tables are queried, because querying another table
 * would create it permanently.
 */
const LEGACY_TABLES_PATH = "/proc/net/ip_tables_names";
/** Timeout for loading rules. It allows for thousands of services on a busy machine. */
const LOAD_TIMEOUT_MS = 30_000;

export class LinuxFirewallHost implements FirewallHost {
  readonly #run: RunHostCommand;
  readonly #clock: Clock;
  readonly #monitors: MonitorPrograms;

  constructor(run: RunHostCommand, clock: Clock, monitors = new MonitorPrograms()) {
    this.#run = run;
    this.#clock = clock;
    this.#monitors = monitors;
  }

  loadRules(rules: string): Promise<string | undefined> {
    return loadRules(this.#run, rules);
  }

  async listTables(): Promise<ReadonlySet<string>> {
    const tables = await runOrThrow(this.#run, "list the nftables tables", ["nft", "list", "tables"]);
    return new Set(tables.split("\n").map((line) => line.replace("table ", "")));
  }

  async requireBridgeFiltering(): Promise<void> {
    if (readKernelFile(BRIDGE_FILTERING_PATH) === "1") return;
    await this.#run(["modprobe", "br_netfilter"]);
    const writeError = await writeKernelFile(BRIDGE_FILTERING_PATH, "1");
    if (readKernelFile(BRIDGE_FILTERING_PATH) === "1") return;
    throw new DavitError(
      "unavailable",
      `cannot isolate the containers of this host from each other: net.bridge.bridge-nf-call-iptables is not 1${writeError === undefined ? "" : `: ${writeError}`}`,
      { hint: "load the kernel module 'br_netfilter' on the host: `modprobe br_netfilter`" },
    );
  }

  bridgeIndex(): Promise<string | undefined> {
    return readBridgeIndex();
  }

  /**
   * Enables route_localnet, so that replies to the host's loopback addresses are accepted. Adds a route for service
   * addresses, so that connections from the host reach the NAT rules. No packet leaves through that route. It points to
   * `lo`, because a route to the bridge would make the kernel send ICMP redirects to containers. A host without
   * containers has no bridge and uses its mesh address as the source.
   */
  async configureInterfaces(addresses: NodeAddresses, hasBridge: boolean): Promise<void> {
    const links = [BRIDGE, WIREGUARD_LINK, VXLAN_LINK];
    await Promise.all(links.map((link) => writeKernelFile(`/proc/sys/net/ipv4/conf/${link}/route_localnet`, "1")));
    const sourceAddress = hasBridge ? addresses.gateway : addresses.self.meshAddress;
    const route = [addresses.servicePool, "dev", "lo", "src", sourceAddress, "proto", String(SERVICE_ROUTE_PROTOCOL)];
    await this.runOrThrow("route service addresses on the host", ["ip", "-4", "route", "replace", ...route]);
  }

  async removeServiceRoute(): Promise<void> {
    await this.#run(["ip", "-4", "route", "flush", "proto", String(SERVICE_ROUTE_PROTOCOL)]);
  }

  /**
   * Sets the bridge up if it is down, and returns whether it did. A bridge without ports (attached interfaces) is left
   * alone, because Docker may be creating or removing it.
   */
  async setBridgeUp(): Promise<boolean> {
    const flags = readKernelFile(`/sys/class/net/${BRIDGE}/flags`);
    if (flags === undefined || (Number(flags) & LINK_UP_FLAG) !== 0) return false;
    if ((await bridgePorts()).length === 0) return false;
    await this.runOrThrow(`set the bridge ${BRIDGE} up`, ["ip", "link", "set", "dev", BRIDGE, "up"]);
    return true;
  }

  /**
   * Enables hairpin mode on the bridge's ports. Without it, a container gets no reply when it is load-balanced to
   * itself. The kernel has no setting to enable it by default.
   */
  async enableHairpinMode(): Promise<void> {
    const ports = await portsWithoutHairpin();
    if (ports.length === 0) return;
    const batch = ports.map((port) => `link set dev ${port} hairpin on\n`).join("");
    const result = await this.#run(["bridge", "-force", "-batch", "-"], { stdin: batch });
    // The command fails if a container exited meanwhile and its port is gone. The other ports are still set.
    if (result.exitCode === 0 || (await portsWithoutHairpin()).length === 0) return;
    throw new DavitError(
      "unavailable",
      `cannot enable hairpin mode, which lets a container connect to its own service: ${result.stderr.trim()}`,
    );
  }

  /**
   * Shortens the lifetime of closed connections' entries, so that they expire while a task drains. When a container
   * exits, Docker reads the conntrack table and then deletes the container's entries by ports and ID. A client may
   * reuse such a port between the two steps. Its new entry then has the same ports and ID, so Docker deletes that entry
   * and breaks the client's connection.
   */
  async shortenConntrackTimeouts(): Promise<string | undefined> {
    for (const name of CLOSED_CONNTRACK_SYSCTLS) {
      const path = `/proc/sys/net/netfilter/${name}`;
      if (Number(readKernelFile(path)) <= CLOSED_CONNTRACK_TIMEOUT_SECONDS) continue;
      const writeError = await writeKernelFile(path, String(CLOSED_CONNTRACK_TIMEOUT_SECONDS));
      if (writeError !== undefined)
        return `cannot set net.netfilter.${name} to ${CLOSED_CONNTRACK_TIMEOUT_SECONDS}: ${writeError}`;
    }
    return undefined;
  }

  async readForwardChains(): Promise<ReadonlyMap<string, string>> {
    const names = parseForwardChains((await this.#run(["nft", "list", "chains"])).stdout);
    const listings = new Map<string, string>();
    for (const name of names.filter((chain) => !chain.startsWith(`${FIREWALL_TABLE} `)))
      listings.set(name, (await this.#run(["nft", "list", "chain", ...name.split(" ")])).stdout);
    return listings;
  }

  async readRouteTable(): Promise<string> {
    return readKernelFile("/proc/net/route") ?? "";
  }

  async isForwardingOff(link: string): Promise<boolean> {
    return readKernelFile(`/proc/sys/net/ipv4/conf/${link}/forwarding`) === "0";
  }

  async enableForwarding(link: string): Promise<boolean> {
    return (await writeKernelFile(`/proc/sys/net/ipv4/conf/${link}/forwarding`, "1")) === undefined;
  }

  async readDockerFirewall(): Promise<DockerFirewall> {
    const legacyTables = readKernelFile(LEGACY_TABLES_PATH)?.split("\n") ?? [];
    let legacyFilter = "";
    const listChain = async (table: string, chain: string): Promise<Partial<Record<IptablesProgram, string>>> => {
      const shouldQuery = (program: string): boolean => program !== "iptables-legacy" || legacyTables.includes(table);
      const outputs = IPTABLES_PROGRAMS.filter(shouldQuery).map(async (program) => {
        // List the whole legacy table, so that one call returns both Docker's chain and the chain FORWARD. `nft` cannot
        // list the chains of iptables-legacy.
        const isWholeTable = program === "iptables-legacy" && table === "filter";
        const result = await this.#run([program, "-w", "5", "-t", table, "-S", ...(isWholeTable ? [] : [chain])]);
        if (result.exitCode !== 0) return [];
        if (!isWholeTable) return [[program, result.stdout]];
        legacyFilter = result.stdout;
        const lines = result.stdout.split("\n").filter((line) => line.split(" ")[1] === chain);
        return lines.length === 0 ? [] : [[program, `${lines.join("\n")}\n`]];
      });
      return Object.fromEntries((await Promise.all(outputs)).flat()) as Partial<Record<IptablesProgram, string>>;
    };
    const [dockerUser, prerouting, bridge] = await Promise.all([
      listChain("filter", "DOCKER-USER"),
      listChain("raw", "PREROUTING"),
      this.#run(["nft", "list", "chain", "ip", "docker-bridges", `filter-forward-in__${BRIDGE}`]),
    ]);
    return { dockerUser, prerouting, legacyFilter, ...(bridge.exitCode === 0 ? { bridgeChain: bridge.stdout } : {}) };
  }

  async runOrThrow(action: string, argv: readonly string[]): Promise<void> {
    await runOrThrow(this.#run, action, argv);
  }

  watchRules(onChange: () => void): RuleWatcher {
    const foreignEdits = new ForeignEdits();
    const watch = this.#watch(ruleMonitor(foreignEdits), onChange);
    return {
      get foreignEditCount() {
        return foreignEdits.count;
      },
      // The kernel reports no changes to the tables of iptables-legacy.
      get changeCount() {
        const hasLegacyTables = existsSync(LEGACY_TABLES_PATH) && readFileSync(LEGACY_TABLES_PATH, "utf8") !== "";
        return hasLegacyTables ? undefined : watch.changeCount;
      },
      close: () => watch.close(),
    };
  }

  watchBridge(onChange: () => void): KernelWatch {
    return this.#watch(BRIDGE_MONITOR, onChange);
  }

  #watch(monitor: Monitor, onChange: () => void): KernelWatch {
    const watch = new KernelWatch(monitor, this.#clock, onChange, this.#monitors);
    watch.start();
    return watch;
  }
}

/** Loads nftables rules in one transaction. Returns undefined on success, otherwise the error output. */
export async function loadRules(run: RunHostCommand, rules: string): Promise<string | undefined> {
  const result = await run(["nft", "-f", "-"], { stdin: rules + OWN_TRANSACTION_MARKER, timeoutMs: LOAD_TIMEOUT_MS });
  return result.exitCode === 0 ? undefined : result.stderr.trim().slice(0, 1_000) || `exit code ${result.exitCode}`;
}

export function readBridgeIndex(): Promise<string | undefined> {
  return Promise.resolve(readKernelFile(`/sys/class/net/${BRIDGE}/ifindex`));
}

function bridgePorts(): Promise<readonly string[]> {
  return readdir(BRIDGE_PORTS_PATH).catch(() => []);
}

async function portsWithoutHairpin(): Promise<readonly string[]> {
  const ports = await bridgePorts();
  return ports.filter((port) => readKernelFile(`${BRIDGE_PORTS_PATH}/${port}/hairpin_mode`) === "0");
}

/** These files are in memory, and each pass reads dozens. Reading them in another thread would cost several times more. */
export function readKernelFile(path: string): string | undefined {
  return tryRead(() => readFileSync(path, "utf8").trim());
}

/** Returns undefined on success, otherwise the error message. */
async function writeKernelFile(path: string, value: string): Promise<string | undefined> {
  return await writeFile(path, value).then(() => undefined, reasonOf);
}
