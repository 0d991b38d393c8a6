// Stops containers from using each other's addresses. It lists the bridge's ports, asks Docker which container each new
// port belongs to, and adds anti-spoofing rules for it. It blocks only traffic that is known to be wrong: a port stays
// unrestricted while it cannot be identified or Docker does not respond.

import { reasonOf } from "../../../../src/core/model/errors.ts";
import type { NetworkMember } from "../../../../src/ports/container-engine.ts";
import type { Log } from "../../../../src/ports/log.ts";
import { planPorts, type Seat } from "./plan-ports.ts";
import { renderDifference, renderRuleset, type Ruleset } from "./ruleset.ts";

export interface PortHost {
  /** Returns the ports of the containers' bridge, as a map from interface name to index. */
  ports(): Promise<ReadonlyMap<string, number>>;
  /** Returns the containers that Docker lists on the bridge. */
  members(): Promise<readonly NetworkMember[]>;
  /** Returns the index of the host interface that leads into a container. Undefined if it has none or is exiting. */
  linkOf(containerId: string): Promise<number | undefined>;
  /** Optional. Called once per container when its port is identified. Never rejects. */
  seated?(containerId: string): Promise<void>;
  /** Loads nftables rules in one transaction. Returns undefined on success, otherwise the error output. */
  load(rules: string): Promise<string | undefined>;
}

export class PortGuard {
  readonly #host: PortHost;
  readonly #log: Log;
  #seats: readonly Seat[] = [];
  /** The list of ports at the last check that identified all of them. */
  #settled: string | undefined;
  #inForce: Ruleset | undefined;
  #trouble: string | undefined;
  #isLooking = false;
  #again = false;

  constructor(host: PortHost, log: Log) {
    this.#host = host;
    this.#log = log;
  }

  /** Explains why spoofing is currently not prevented. Undefined if the last check succeeded. */
  get trouble(): string | undefined {
    return this.#trouble;
  }

  /** Whether every port has been matched to a container and restricted to its address. */
  get isSettled(): boolean {
    return this.#settled !== undefined && this.#inForce !== undefined && this.#trouble === undefined;
  }

  /**
   * Adds rules for new ports and removes those of removed ports. Never rejects: a failure is exposed as `error`, and
   * the next call retries.
   */
  async look(): Promise<void> {
    // A run that is in progress may have missed this change, so another run follows it.
    this.#again = true;
    if (this.#isLooking) return;
    this.#isLooking = true;
    try {
      while (this.#again) {
        this.#again = false;
        await this.#look();
      }
      this.#trouble = undefined;
    } catch (error) {
      const trouble = `cannot stop containers from using the addresses of others: ${reasonOf(error)}`;
      if (this.#trouble !== trouble) this.#log.warn(trouble);
      this.#trouble = trouble;
    } finally {
      this.#isLooking = false;
    }
  }

  /** Called when another program has removed the table. The next reconcile recreates it. */
  lost(): void {
    this.#inForce = undefined;
  }

  async #look(): Promise<void> {
    const ports = await this.#host.ports();
    const seen = [...ports].map(([name, index]) => `${name} ${index}`).join();
    if (seen === this.#settled && this.#inForce !== undefined) return;
    const kept = this.#seats.filter(({ port, index }) => ports.get(port) === index);
    const found = kept.length === ports.size ? [] : await this.#find(ports, kept);
    this.#seats = [...kept, ...found];
    await this.#putIntoForce(planPorts(this.#seats));
    this.#settled = this.#seats.length === ports.size ? seen : undefined;
  }

  async #find(ports: ReadonlyMap<string, number>, kept: readonly Seat[]): Promise<readonly Seat[]> {
    const names = new Map([...ports].map(([name, index]) => [index, name]));
    for (const { index } of kept) names.delete(index);
    const seated = new Set(kept.map(({ containerId }) => containerId));
    const found: Seat[] = [];
    for (const { containerId, address, mac } of await this.#host.members()) {
      if (seated.has(containerId)) continue;
      const index = await this.#host.linkOf(containerId);
      const port = index === undefined ? undefined : names.get(index);
      if (index === undefined || port === undefined) continue;
      found.push({ containerId, port, index, address, mac });
      await this.#host.seated?.(containerId);
    }
    return found;
  }

  /**
   * Loads the difference to the applied rules. If the kernel rejects it, the rules were not as expected, and the whole
   * table is reloaded.
   */
  async #putIntoForce(next: Ruleset): Promise<void> {
    const difference = this.#inForce === undefined ? undefined : renderDifference(this.#inForce, next);
    this.#inForce = undefined;
    const isChanged =
      difference !== undefined && (difference === "" || (await this.#host.load(difference)) === undefined);
    const said = isChanged ? undefined : await this.#host.load(renderRuleset(next));
    if (said !== undefined) throw new Error(said);
    this.#inForce = next;
  }
}
