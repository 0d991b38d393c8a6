// Lists the ports (attached interfaces) of davit's Linux network bridge, and maps the ports to containers. Docker
// reports the containers on the bridge, their addresses and their network namespaces. The kernel reports which host
// interface leads to each namespace.

import { readdir } from "node:fs/promises";
import { networkInterfaces } from "node:os";
import { reasonOf } from "#core/base/errors.ts";
import { gatewayOf } from "#core/model/network/subnets.ts";
import type { ContainerEngine, EngineNetwork, NetworkMember } from "#ports/container-engine.ts";
import type { Log } from "#ports/log.ts";
import type { CommandResult, RunHostCommand } from "../../os/run-command.ts";
import { BRIDGE } from "../../plan/base/types.ts";
import { ROUTE_LOCALNET_PATH, renderResolverRules } from "../dns/engine-resolver.ts";
import type { BridgePortHost } from "./anti-spoofing.ts";
import type { BridgeRepairHost } from "./bridge-repair.ts";
import { loadRules, readBridgeIndex, readKernelFile } from "./linux-host.ts";

const BRIDGE_PORTS_PATH = `/sys/class/net/${BRIDGE}/brif`;

export class LinuxBridgePorts implements BridgePortHost, BridgeRepairHost {
  readonly #run: RunHostCommand;
  readonly #engine: ContainerEngine;
  readonly #log: Log;
  /** The bridge's own address. */
  #gateway = "";

  constructor(run: RunHostCommand, engine: ContainerEngine, log: Log) {
    this.#run = run;
    this.#engine = engine;
    this.#log = log;
  }

  async ports(): Promise<ReadonlyMap<string, number>> {
    return new Map(await listInterfaces(BRIDGE_PORTS_PATH));
  }

  async interfaceNames(): Promise<ReadonlyMap<number, string>> {
    return new Map((await listInterfaces("/sys/class/net")).map(([name, index]) => [index, name]));
  }

  bridgeIndex(): Promise<string | undefined> {
    return readBridgeIndex();
  }

  isAddressMissing(): boolean {
    // `networkInterfaces` leaves out a bridge without containers, whether or not it has an address.
    if (readKernelFile(`/sys/class/net/${BRIDGE}/operstate`) !== "up") return false;
    return networkInterfaces()[BRIDGE]?.some(({ family }) => family === "IPv4") !== true;
  }

  network(): Promise<EngineNetwork | undefined> {
    return this.#engine.inspectNetwork(BRIDGE);
  }

  async changeLinks(commands: readonly string[]): Promise<void> {
    const result = await this.#run(["ip", "-4", "-force", "-batch", "-"], { stdin: `${commands.join("\n")}\n` });
    if (result.exitCode !== 0) throw new Error(result.stderr.trim().split("\n")[0] || `exit code ${result.exitCode}`);
  }

  async flushNeighbours(containerId: string): Promise<void> {
    await this.#runInNamespace(containerId, ["ip", "-4", "neigh", "flush", "dev", "eth0"]);
  }

  async connectedContainers(): Promise<readonly NetworkMember[]> {
    const network = await this.network();
    if (network !== undefined) this.#gateway = gatewayOf(network.subnet);
    return network?.members ?? [];
  }

  /**
   * Enters the container's network namespace through the file path that Docker reports. A process ID would be unsafe,
   * because another process may have reused it.
   */
  async hostInterfaceIndex(containerId: string): Promise<number | undefined> {
    const result = await this.#runInNamespace(containerId, ["ip", "-o", "link", "show", "dev", "eth0"]);
    return result?.exitCode === 0 ? parsePeerIndex(result.stdout) : undefined;
  }

  /** Redirects the container's queries for Docker's embedded resolver to the node's resolver. */
  async onPortIdentified(containerId: string): Promise<void> {
    const script = `echo 1 > ${ROUTE_LOCALNET_PATH} && nft -f -`;
    try {
      const result = await this.#runInNamespace(containerId, ["sh", "-c", script], renderResolverRules(this.#gateway));
      if (result !== undefined && result.exitCode !== 0) throw new Error(result.stderr.trim());
    } catch (error) {
      const reason = reasonOf(error);
      this.#log.warn("cannot redirect a container's DNS queries from 127.0.0.11 to the node's resolver", {
        containerId,
        reason,
      });
    }
  }

  async #runInNamespace(
    containerId: string,
    argv: readonly string[],
    stdin?: string,
  ): Promise<CommandResult | undefined> {
    const path = (await this.#engine.inspectContainer(containerId))?.networkNamespacePath;
    if (path === undefined) return undefined;
    return this.#run(["nsenter", `--net=${path}`, ...argv], stdin === undefined ? {} : { stdin });
  }

  loadRules(rules: string): Promise<string | undefined> {
    return loadRules(this.#run, rules);
  }
}

/** Returns the name and index of each interface in a directory of /sys, ordered by index. */
async function listInterfaces(directory: string): Promise<readonly (readonly [string, number])[]> {
  const names = await readdir(directory).catch(() => []);
  const entries = names.flatMap((name) => {
    const index = readKernelFile(`/sys/class/net/${name}/ifindex`) ?? "";
    return index === "" ? [] : [[name, Number(index)] as const];
  });
  return entries.toSorted(([, a], [, b]) => a - b);
}

/** Parses a line such as `12: eth0@if13: <BROADCAST,…` and returns the index of the veth peer on the host (13). */
export function parsePeerIndex(line: string): number | undefined {
  const [, peer] = /^\d+: eth0@if(\d+): /.exec(line) ?? [];
  return peer === undefined ? undefined : Number(peer);
}
