// Stops containers from using each other's addresses. It lists the bridge's ports, asks Docker which container each new
// port belongs to, and adds anti-spoofing rules for that port. A port here is a network interface on the bridge, not a
// TCP or UDP port. A port stays unrestricted while it cannot be identified or Docker does not respond.

import { reasonOf } from "#core/base/errors.ts";
import type { NetworkMember } from "#ports/container-engine.ts";
import type { Log } from "#ports/log.ts";
import { planAntiSpoofing, type BridgePort } from "./anti-spoofing-rules.ts";
import { renderDifference, renderRuleset, type Ruleset } from "./ruleset.ts";

export interface BridgePortHost {
  /** Returns the ports of the containers' bridge, as a map from interface name to index. */
  ports(): Promise<ReadonlyMap<string, number>>;
  /** Returns the containers that Docker lists on the bridge. */
  connectedContainers(): Promise<readonly NetworkMember[]>;
  /** Returns the index of the host interface that leads into a container. Undefined if it has none or is exiting. */
  hostInterfaceIndex(containerId: string): Promise<number | undefined>;
  /** Optional. Called once per container when its port is identified. Never rejects. */
  onPortIdentified?(containerId: string): Promise<void>;
  /** Loads nftables rules in one transaction. Returns undefined on success, otherwise the error output. */
  loadRules(rules: string): Promise<string | undefined>;
}

export class AntiSpoofing {
  readonly #host: BridgePortHost;
  readonly #log: Log;
  #bridgePorts: readonly BridgePort[] = [];
  /** The names and indexes of the ports as one string, from the last check that identified every port. */
  #identifiedPortsKey: string | undefined;
  #appliedRules: Ruleset | undefined;
  #error: string | undefined;
  #isRunning = false;
  #needsRerun = false;

  constructor(host: BridgePortHost, log: Log) {
    this.#host = host;
    this.#log = log;
  }

  /** Explains why spoofing is currently not prevented. Undefined if the last check succeeded. */
  get error(): string | undefined {
    return this.#error;
  }

  /** Whether every port has been matched to a container and restricted to its address. */
  get areAllPortsRestricted(): boolean {
    return this.#identifiedPortsKey !== undefined && this.#appliedRules !== undefined && this.#error === undefined;
  }

  /**
   * Adds rules for new ports and removes those of removed ports. Never rejects: a failure is exposed as `error`, and
   * the next call retries.
   */
  async reconcile(): Promise<void> {
    // A run that is in progress may have missed this change, so another run follows it.
    this.#needsRerun = true;
    if (this.#isRunning) return;
    this.#isRunning = true;
    try {
      while (this.#needsRerun) {
        this.#needsRerun = false;
        await this.#reconcileOnce();
      }
      this.#error = undefined;
    } catch (error) {
      const message = `cannot stop containers from using each other's addresses: ${reasonOf(error)}`;
      if (this.#error !== message) this.#log.warn(message);
      this.#error = message;
    } finally {
      this.#isRunning = false;
    }
  }

  /** Called when another program has removed the table. The next reconcile recreates it. */
  invalidate(): void {
    this.#appliedRules = undefined;
  }

  async #reconcileOnce(): Promise<void> {
    const ports = await this.#host.ports();
    const portsKey = [...ports].map(([name, index]) => `${name} ${index}`).join();
    if (portsKey === this.#identifiedPortsKey && this.#appliedRules !== undefined) return;
    const knownPorts = this.#bridgePorts.filter(({ interfaceName, index }) => ports.get(interfaceName) === index);
    const newPorts = knownPorts.length === ports.size ? [] : await this.#identifyNewPorts(ports, knownPorts);
    this.#bridgePorts = [...knownPorts, ...newPorts];
    await this.#applyRules(planAntiSpoofing(this.#bridgePorts));
    this.#identifiedPortsKey = this.#bridgePorts.length === ports.size ? portsKey : undefined;
  }

  async #identifyNewPorts(
    ports: ReadonlyMap<string, number>,
    knownPorts: readonly BridgePort[],
  ): Promise<readonly BridgePort[]> {
    const names = new Map([...ports].map(([name, index]) => [index, name]));
    for (const { index } of knownPorts) names.delete(index);
    const knownContainers = new Set(knownPorts.map(({ containerId }) => containerId));
    const newPorts: BridgePort[] = [];
    for (const { containerId, address, mac } of await this.#host.connectedContainers()) {
      if (knownContainers.has(containerId)) continue;
      const index = await this.#host.hostInterfaceIndex(containerId);
      const interfaceName = index === undefined ? undefined : names.get(index);
      if (index === undefined || interfaceName === undefined) continue;
      newPorts.push({ containerId, interfaceName, index, address, mac });
      await this.#host.onPortIdentified?.(containerId);
    }
    return newPorts;
  }

  /**
   * Loads only the changes since the applied rules. If the kernel rejects them, the loaded rules were not as expected,
   * and the whole table is reloaded.
   */
  async #applyRules(nextRules: Ruleset): Promise<void> {
    const difference = this.#appliedRules === undefined ? undefined : renderDifference(this.#appliedRules, nextRules);
    this.#appliedRules = undefined;
    const isApplied =
      difference !== undefined && (difference === "" || (await this.#host.loadRules(difference)) === undefined);
    const loadError = isApplied ? undefined : await this.#host.loadRules(renderRuleset(nextRules));
    if (loadError !== undefined) throw new Error(loadError);
    this.#appliedRules = nextRules;
  }
}
