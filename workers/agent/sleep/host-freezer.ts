// Freezes (pauses) and thaws (resumes) a container by writing to its cgroup. The write takes microseconds, whereas
// `docker unpause` has to start a program. Docker does not know that the container is frozen. A file on tmpfs names
// each frozen cgroup, so that the next agent process can thaw it.

import { mkdirSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import type { Counters } from "#core/model/nodes/usage-counters.ts";
import { readTextOrEmpty } from "#disk/read-file.ts";
import type { Log } from "#ports/log.ts";
import { freezerPathOf, holdFrozen, thaw, type ThawResult, writeFreezer } from "../host/cgroup-freezer.ts";
import { meminfoBytes } from "../host/proc.ts";
import { containerCounters } from "../host/usage.ts";
import type { SleepMemory } from "../plan/stack-turns.ts";
import { swapOut } from "../swap/swap-out.ts";
import { observePrograms, type ProgramObserver } from "../volumes/base/program.ts";
import type { Clients, InterfaceWatch } from "./connection-watch.ts";
import type { Freezer, WatchListener } from "./freezer.ts";
import type { RunningContainer } from "./sleep-groups.ts";
import { hasTcpClients, servedUdpPorts } from "./sockets.ts";

export type HostFreezerContext = {
  /** The directory that contains /proc and /sys. */
  readonly root: string;
  readonly runtimeDir: string;
  readonly log: Log;
  /** Moving memory to swap takes a whole core, which the agent's priority would take from the tasks and from Docker. */
  readonly lowerPriority?: ProgramObserver;
  readonly watchClients: (
    container: RunningContainer,
    clients: Clients,
    listener: WatchListener,
  ) => Promise<InterfaceWatch>;
};

export class HostFreezer implements Freezer {
  readonly #context: HostFreezerContext;
  readonly #folder: string;
  /** By container ID. */
  readonly #releases = new Map<string, () => ThawResult>();
  /** By container ID. Each makes a watch cover the UDP ports that the container serves by now. */
  readonly #renewals = new Map<string, () => void>();

  constructor(context: HostFreezerContext) {
    this.#context = context;
    this.#folder = `${context.runtimeDir}/frozen`;
  }

  hasClients(container: RunningContainer, insiders: readonly string[]): boolean {
    return hasTcpClients(this.#readSockets(container, "tcp"), insiders);
  }

  async watchConnections(
    container: RunningContainer,
    insiders: readonly string[],
    listener: WatchListener,
  ): Promise<() => void> {
    const { id, address } = container;
    const clients = (): Clients => ({
      address,
      insiders,
      udpPorts: servedUdpPorts(this.#readSockets(container, "udp")),
    });
    const watch = await this.#context.watchClients(container, clients(), listener);
    const renew = (): void => watch.change(clients());
    this.#renewals.set(id, renew);
    return () => {
      if (this.#renewals.get(id) === renew) this.#renewals.delete(id);
      watch.stop();
    };
  }

  readCounters({ id, pid }: RunningContainer): Counters {
    return containerCounters(this.#context.root, { id, pid, networkNamespacePath: `/proc/${pid}/ns/net` }) ?? {};
  }

  readMemory(): SleepMemory {
    const meminfo = readTextOrEmpty(`${this.#context.root}/proc/meminfo`);
    const bytes = (name: string): number => meminfoBytes(meminfo, name);
    return {
      availableBytes: bytes("MemAvailable"),
      swappedBytes: bytes("SwapTotal") - bytes("SwapFree") - bytes("SwapCached"),
    };
  }

  freeze({ id, pid }: RunningContainer): void {
    const path = freezerPathOf(this.#context.root, id, pid);
    mkdirSync(this.#folder, { recursive: true });
    writeFileSync(`${this.#folder}/${id}`, path);
    this.#releases.set(id, holdFrozen(path));
    writeFreezer(path, true);
    this.#renewals.get(id)?.();
  }

  thaw({ id }: RunningContainer): void {
    const release = this.#releases.get(id);
    this.#releases.delete(id);
    if (release !== undefined) this.#forget(id, release());
  }

  thawLeftovers(): void {
    mkdirSync(this.#folder, { recursive: true });
    for (const id of readdirSync(this.#folder)) this.#forget(id, thaw(readTextOrEmpty(`${this.#folder}/${id}`)));
  }

  swapOut(containers: readonly RunningContainer[], signal: AbortSignal): Promise<boolean> {
    return observePrograms(this.#context.lowerPriority, () => swapOut(this.#context.root, containers, signal));
  }

  #forget(id: string, result: ThawResult): void {
    if (result === "failed") this.#context.log.error("cannot thaw a container", { container: id });
    else rmSync(`${this.#folder}/${id}`, { force: true });
  }

  #readSockets({ pid }: RunningContainer, protocol: "tcp" | "udp"): string {
    const read = (name: string): string => readTextOrEmpty(`${this.#context.root}/proc/${pid}/net/${name}`);
    return `${read(protocol)}\n${read(`${protocol}6`)}`;
  }
}
