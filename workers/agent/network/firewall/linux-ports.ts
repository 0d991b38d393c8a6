// Lists the bridge's ports on Linux and maps them to containers. Docker reports the containers on the bridge, their
// addresses and their network namespaces. The kernel reports which host interface leads to each namespace.

import { readdir, readFile } from "node:fs/promises";
import { reasonOf } from "../../../../src/core/model/errors.ts";
import type { ContainerEngine, NetworkMember } from "../../../../src/ports/container-engine.ts";
import type { Log } from "../../../../src/ports/log.ts";
import { BRIDGE } from "../../plan/types.ts";
import type { CommandEnd, HostCommand } from "../run-command.ts";
import { loadRules } from "./linux-host.ts";
import { gatewayOf } from "./facts.ts";
import type { PortHost } from "./port-guard.ts";
import { LOOPBACK_ROUTING, renderResolverRules } from "../dns/engine-resolver.ts";

const PORTS = `/sys/class/net/${BRIDGE}/brif`;

export class LinuxPorts implements PortHost {
  readonly #run: HostCommand;
  readonly #engine: ContainerEngine;
  readonly #log: Log;
  /** The bridge's own address. */
  #gateway = "";

  constructor(run: HostCommand, engine: ContainerEngine, log: Log) {
    this.#run = run;
    this.#engine = engine;
    this.#log = log;
  }

  async ports(): Promise<ReadonlyMap<string, number>> {
    const names = await readdir(PORTS).catch(() => []);
    const entries = names.map(async (name) => {
      const index = await readFile(`/sys/class/net/${name}/ifindex`, "utf8").catch(() => "");
      return index === "" ? [] : [[name, Number(index)] as const];
    });
    return new Map((await Promise.all(entries)).flat().toSorted(([, a], [, b]) => a - b));
  }

  async members(): Promise<readonly NetworkMember[]> {
    const network = await this.#engine.inspectNetwork(BRIDGE);
    if (network !== undefined) this.#gateway = gatewayOf(network.subnet);
    return network?.members ?? [];
  }

  /**
   * Enters the namespace through Docker's path, not through a process id. The id may have been reused by another
   * process.
   */
  async linkOf(containerId: string): Promise<number | undefined> {
    const end = await this.#runInside(containerId, ["ip", "-o", "link", "show", "dev", "eth0"]);
    return end?.exitCode === 0 ? readPeer(end.stdout) : undefined;
  }

  /** Redirects the container's queries for Docker's embedded resolver to the node's resolver. */
  async seated(containerId: string): Promise<void> {
    const script = `echo 1 > ${LOOPBACK_ROUTING} && nft -f -`;
    try {
      const end = await this.#runInside(containerId, ["sh", "-c", script], renderResolverRules(this.#gateway));
      if (end !== undefined && end.exitCode !== 0) throw new Error(end.stderr.trim());
    } catch (error) {
      const reason = reasonOf(error);
      this.#log.warn("cannot redirect a container's DNS queries from 127.0.0.11 to the node's resolver", {
        containerId,
        reason,
      });
    }
  }

  async #runInside(containerId: string, argv: readonly string[], stdin?: string): Promise<CommandEnd | undefined> {
    const path = (await this.#engine.inspectContainer(containerId))?.networkPath;
    if (path === undefined) return undefined;
    return this.#run(["nsenter", `--net=${path}`, ...argv], stdin === undefined ? {} : { stdin });
  }

  load(rules: string): Promise<string | undefined> {
    return loadRules(this.#run, rules);
  }
}

/** Parses a line such as `12: eth0@if13: <BROADCAST,…` and returns the index of the veth peer on the host (13). */
export function readPeer(line: string): number | undefined {
  const [, peer] = /^\d+: eth0@if(\d+): /.exec(line) ?? [];
  return peer === undefined ? undefined : Number(peer);
}
