// Restores the containers' bridge after another program has deleted it or its address. Docker does not notice the
// deletion: it keeps the network, its containers run without a connection, and new ones cannot start. Docker finds the
// bridge by its name, so it works with a bridge that the agent has created, and needs no restart.

import { reasonOf } from "#core/base/errors.ts";
import { gatewayOf } from "#core/model/network/subnets.ts";
import type { Clock } from "#ports/clock.ts";
import type { EngineNetwork } from "#ports/container-engine.ts";
import type { Log } from "#ports/log.ts";
import { MTU_OPTION } from "../../engine/bridge-options.ts";
import { BRIDGE } from "../../plan/base/types.ts";
import type { BridgePortHost } from "./anti-spoofing.ts";

/**
 * If a network has no containers, its bridge must be missing for this long before it is restored. Docker may be
 * removing such a network, and deletes the bridge first.
 */
const REMOVAL_GRACE_MS = 3_000;

export interface BridgeRepairHost extends Pick<BridgePortHost, "ports" | "hostInterfaceIndex"> {
  /** Returns the bridge's interface index. Undefined if there is no bridge. */
  bridgeIndex(): Promise<string | undefined>;
  /** Whether the bridge has running containers, but no IPv4 address. */
  isAddressMissing(): boolean;
  /** Returns Docker's record of the bridge's network, if it has one. Rejects if Docker does not answer. */
  network(): Promise<EngineNetwork | undefined>;
  /** Returns the names of the host's interfaces, by index. */
  interfaceNames(): Promise<ReadonlyMap<number, string>>;
  /** Runs these `ip` commands, also those after a failed one. Rejects if any failed. */
  changeLinks(commands: readonly string[]): Promise<void>;
  /** Makes a container forget the MAC addresses of its neighbours. */
  flushNeighbours(containerId: string): Promise<void>;
}

type DetachedLink = { readonly containerId: string; readonly name: string };

export class BridgeRepair {
  readonly #host: BridgeRepairHost;
  readonly #clock: Clock;
  readonly #log: Log;
  /** The bridge's interface index at the last check that found all containers attached to it. */
  #completeIndex: string | undefined;
  #missingSinceMs: number | undefined;
  #fault: string | undefined;
  #isRunning = false;

  constructor(host: BridgeRepairHost, clock: Clock, log: Log) {
    this.#host = host;
    this.#clock = clock;
    this.#log = log;
  }

  /** Explains why the last repair failed, and what to do. Undefined if no repair is needed. */
  get fault(): string | undefined {
    return this.#fault;
  }

  /**
   * Repairs the bridge if necessary. Returns true if a repair was attempted, or if `fault` has changed. While the
   * bridge stays the same, this does not ask Docker. Never rejects.
   */
  async reconcile(): Promise<boolean> {
    if (this.#isRunning) return false;
    this.#isRunning = true;
    try {
      return await this.#reconcileOnce();
    } catch (error) {
      // No warning is needed: if Docker does not answer, the agent already reports that as the node condition `engine`.
      // The next call tries again.
      this.#log.debug(`cannot check the bridge ${BRIDGE}`, { reason: reasonOf(error) });
      return false;
    } finally {
      this.#isRunning = false;
    }
  }

  async #reconcileOnce(): Promise<boolean> {
    const host = this.#host;
    const hadFault = this.#fault !== undefined;
    const isDamaged = hadFault || host.isAddressMissing();
    if (!isDamaged && this.#completeIndex !== undefined && this.#completeIndex === (await host.bridgeIndex()))
      return false;
    const network = await host.network();
    const index = await host.bridgeIndex();
    if (network === undefined) {
      this.#completeIndex = this.#missingSinceMs = this.#fault = undefined;
      return hadFault;
    }
    if (index !== undefined) this.#missingSinceMs = undefined;
    else if (network.members.length === 0 && !this.#hasGracePassed()) return false;
    const detached = await this.#findDetachedLinks(network);
    if (index !== undefined && detached.length === 0 && !isDamaged) {
      this.#completeIndex = index;
      return false;
    }
    // The new bridge gets the old interface index, because Docker deletes a bridge by the index that it remembers.
    // After a failed repair the kernel chooses the index, because the old index may have caused the failure.
    const creation = index === undefined ? [planCreation(network, hadFault ? undefined : this.#completeIndex)] : [];
    await this.#repair([...creation, ...planAttachment(network, detached)], detached);
    return true;
  }

  #hasGracePassed(): boolean {
    this.#missingSinceMs ??= this.#clock.bootMs();
    return this.#clock.bootMs() - this.#missingSinceMs >= REMOVAL_GRACE_MS;
  }

  async #findDetachedLinks({ members }: EngineNetwork): Promise<readonly DetachedLink[]> {
    const ports = await this.#host.ports();
    if (ports.size >= members.length) return [];
    const names = await this.#host.interfaceNames();
    const detached: DetachedLink[] = [];
    for (const { containerId } of members) {
      const index = await this.#host.hostInterfaceIndex(containerId);
      const name = index === undefined ? undefined : names.get(index);
      if (name !== undefined && !ports.has(name)) detached.push({ containerId, name });
    }
    return detached;
  }

  async #repair(commands: readonly string[], detached: readonly DetachedLink[]): Promise<void> {
    try {
      await this.#host.changeLinks(commands);
      this.#fault = this.#missingSinceMs = undefined;
      this.#log.warn(`another program deleted the bridge ${BRIDGE} or its address: it is restored`, {
        containers: detached.length,
      });
    } catch (error) {
      this.#fault = `the containers' bridge ${BRIDGE} or its address was deleted, and the agent cannot restore it: ${reasonOf(error)} (run \`systemctl restart docker\` on the host)`;
    }
    // Without a flush, containers would send to the deleted bridge's MAC address for up to a minute. A failed flush is
    // ignored, because the cached address expires anyway.
    await Promise.allSettled(detached.map(({ containerId }) => this.#host.flushNeighbours(containerId)));
  }
}

/** Plans the bridge with a fixed MAC address. Otherwise the address would change as containers come and go. */
function planCreation({ subnet, options }: EngineNetwork, index: string | undefined): string {
  const bytes = gatewayOf(subnet).split(".");
  const mac = ["02", "42", ...bytes.map((byte) => Number(byte).toString(16).padStart(2, "0"))].join(":");
  const mtu = options[MTU_OPTION];
  return [
    `link add name ${BRIDGE}`,
    ...(index === undefined ? [] : [`index ${index}`]),
    ...(mtu === undefined ? [] : [`mtu ${mtu}`]),
    `address ${mac} type bridge`,
  ].join(" ");
}

function planAttachment({ subnet }: EngineNetwork, detached: readonly DetachedLink[]): readonly string[] {
  return [
    `address replace ${gatewayOf(subnet)}/${subnet.split("/")[1]} broadcast + dev ${BRIDGE}`,
    ...detached.map(({ name }) => `link set dev ${name} master ${BRIDGE}`),
    `link set dev ${BRIDGE} up`,
  ];
}
