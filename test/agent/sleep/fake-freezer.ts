// A host on which containers can be frozen, watched for connections and moved to swap.

import type { SleepMemory } from "#workers/agent/plan/stack-turns.ts";
import type { Freezer, WatchListener } from "#workers/agent/sleep/freezer.ts";
import type { RunningContainer } from "#workers/agent/sleep/sleep-groups.ts";

type Watch = { readonly address: string; readonly insiders: readonly string[]; readonly listener: WatchListener };

export class FakeFreezer implements Freezer {
  readonly frozen = new Set<string>();
  readonly swapped = new Set<string>();
  readonly watches = new Set<Watch>();
  /** The addresses of the clients with an open connection. */
  clients: readonly string[] = [];
  /** Those of each container. */
  counters = { cpuSeconds: 0, receivedBytes: 0 };
  memory: SleepMemory = { availableBytes: 8 * 1024 ** 3, swappedBytes: 0 };
  hasSwap = true;
  /** Runs while a watch is being set up. */
  beforeWatch: () => void = () => undefined;

  hasClients(_container: RunningContainer, insiders: readonly string[]): boolean {
    return this.clients.some((client) => !insiders.includes(client));
  }

  async watchConnections({ address }: RunningContainer, insiders: readonly string[], listener: WatchListener) {
    this.beforeWatch();
    const watch = { address, insiders, listener };
    this.watches.add(watch);
    return () => void this.watches.delete(watch);
  }

  readCounters() {
    return this.counters;
  }

  readMemory(): SleepMemory {
    return this.memory;
  }

  freeze({ id }: RunningContainer): void {
    this.frozen.add(id);
  }

  thaw({ id }: RunningContainer): void {
    this.frozen.delete(id);
    this.swapped.delete(id);
  }

  thawLeftovers(): void {
    this.frozen.clear();
  }

  async swapOut(containers: readonly RunningContainer[]): Promise<boolean> {
    if (this.hasSwap) for (const { id } of containers) this.swapped.add(id);
    return this.hasSwap;
  }

  /** Without `to`, every container gets a connection. */
  connect(to?: string, from = "192.0.2.1"): void {
    for (const { address, insiders, listener } of this.watches)
      if (address === (to ?? address) && !insiders.includes(from)) listener("client");
  }
}
