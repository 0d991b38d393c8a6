// Decides whether a port or a range that a stack publishes would take a port from another stack. A port that the stack
// can already get does not count. Pure.

import type { PortSpec } from "../model/services/service-spec.ts";
import type { State } from "../model/world.ts";
import { deployedByOwner } from "./deployed-by-owner.ts";
import type { Reserved } from "./reserved-after-restore.ts";

type PortRange = PortSpec["published"];

/** Computed once, because a deployment can ask about very many ports. */
type PortIndex = {
  readonly ownPorts: readonly PortSpec[];
  readonly ownFixedKeys: ReadonlySet<string>;
  readonly othersFixedKeys: ReadonlySet<string>;
  readonly othersFixedHostPorts: readonly PortSpec[];
};

export class PortScope {
  readonly #state: State;
  readonly #stack: string;
  readonly #reservedAfterRestore: Reserved["ports"];
  #cachedIndex: PortIndex | undefined;
  #cachedHostPortsOnlyOfOthers: readonly PortSpec[] | undefined;

  constructor(state: State, stack: string, reservedAfterRestore: Reserved["ports"]) {
    this.#state = state;
    this.#stack = stack;
    this.#reservedAfterRestore = reservedAfterRestore;
  }

  takesOthersPort(port: number, protocol: string): boolean {
    const { ownFixedKeys, othersFixedKeys } = this.#index();
    const key = portKey(port, protocol);
    const isReserved = this.#reservedAfterRestore.some((one) => one.published === port && one.protocol === protocol);
    return (isReserved || othersFixedKeys.has(key)) && !ownFixedKeys.has(key);
  }

  /**
   * A fixed host-mode port is free on each node where its service has no task, so a range could take it and keep the
   * service away.
   */
  othersHostPortsIn(range: PortRange, protocol: string): readonly number[] {
    const { ownPorts, othersFixedHostPorts } = this.#index();
    this.#cachedHostPortsOnlyOfOthers ??= othersFixedHostPorts.filter(
      (one) => !includesPort(ownPorts, one.published.from, one.protocol),
    );
    const ports = this.#cachedHostPortsOnlyOfOthers
      .filter((one) => one.protocol === protocol && isInRange(range, one.published.from))
      .map(({ published }) => published.from);
    return [...new Set(ports)];
  }

  /** Returns the ports in this range that belong to other stacks' services which a restore has lost. */
  reservedPortsIn(range: PortRange, protocol: string): readonly number[] {
    const reserved = this.#reservedAfterRestore.filter(
      (one) => one.protocol === protocol && isInRange(range, one.published),
    );
    if (reserved.length === 0) return [];
    const ownHostPorts = this.#index().ownPorts.filter(({ mode }) => mode === "host");
    return reserved.map(({ published }) => published).filter((port) => !includesPort(ownHostPorts, port, protocol));
  }

  #index(): PortIndex {
    return (this.#cachedIndex ??= indexPorts(this.#state, this.#stack));
  }
}

function indexPorts(state: State, stack: string): PortIndex {
  const { own, others } = deployedByOwner(state, stack, ({ template }) => template.ports);
  const keyOf = ({ published, protocol }: PortSpec): string => portKey(published.from, protocol);
  return {
    ownPorts: own,
    ownFixedKeys: new Set(own.filter(isFixed).map(keyOf)),
    othersFixedKeys: new Set(others.filter(isFixed).map(keyOf)),
    othersFixedHostPorts: others.filter((one) => isFixed(one) && one.mode === "host"),
  };
}

function portKey(port: number, protocol: string): string {
  return `${port}/${protocol}`;
}

function isFixed({ published }: PortSpec): boolean {
  return published.from === published.to;
}

function includesPort(specs: readonly PortSpec[], port: number, protocol: string): boolean {
  return specs.some((one) => one.protocol === protocol && isInRange(one.published, port));
}

function isInRange({ from, to }: PortRange, port: number): boolean {
  return from <= port && port <= to;
}
