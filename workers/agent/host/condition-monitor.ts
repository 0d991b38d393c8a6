// Checks the node's disk, memory, ingress and mesh at intervals. A detected fault is called a condition. The results
// become part of the facts that the node reports to the coordinator. The `engine` condition is checked elsewhere, in
// tasks/engine-outage.ts.

import { type ConditionState, observeCondition } from "../../../src/core/model/condition-state.ts";
import type { NodeId } from "../../../src/core/model/ids.ts";
import type { ConditionName } from "../../../src/core/model/node-conditions.ts";
import type { Welcome } from "../../../src/core/protocol/frames.ts";
import type { Clock, Timer } from "../../../src/ports/clock.ts";
import type { NetworkStages } from "../network/network-driver.ts";
import { diskPressure, type HostResources, memoryPressure } from "./resource-pressure.ts";

const CHECK_INTERVAL_MS = 2_000;
/** How long a fault must last before it is reported. A full disk is reported at once, because it rarely recovers. */
const DELAY_MS = { disk: 0, memory: 10_000, ingress: 10_000 } as const;

type ConditionFacts = Pick<Welcome["node"], "conditions" | "uncheckedConditions" | "meshCheck">;

export type ConditionMonitorContext = {
  readonly clock: Clock;
  readonly readResources: () => HostResources;
  readonly network: Pick<NetworkStages, "baseFailure" | "ingressFailure">;
  readonly unreachablePeers: () => readonly NodeId[];
  readonly isShuttingDown: () => boolean;
  /** Called when the facts have changed. */
  readonly onChange: () => void;
};

export class ConditionMonitor {
  readonly #context: ConditionMonitorContext;
  readonly #states = new Map<ConditionName, ConditionState>();
  #facts: ConditionFacts = { uncheckedConditions: ["disk", "memory", "ingress"] };
  #timer: Timer | undefined;

  constructor(context: ConditionMonitorContext) {
    this.#context = context;
  }

  /** Merges this monitor's conditions with those from another source. */
  addTo({ conditions, uncheckedConditions = [] }: ConditionFacts): ConditionFacts {
    return {
      ...this.#facts,
      conditions: { ...conditions, ...this.#facts.conditions },
      uncheckedConditions: [...uncheckedConditions, ...(this.#facts.uncheckedConditions ?? [])],
    };
  }

  start(): void {
    this.#timer = this.#context.clock.after(CHECK_INTERVAL_MS, () => this.start());
    // Skip the checks while the host shuts down, because systemd then stops the ingress proxy and refuses to start it
    // again.
    if (this.#context.isShuttingDown()) return;
    const facts = this.#check();
    if (JSON.stringify(facts) === JSON.stringify(this.#facts)) return;
    this.#facts = facts;
    this.#context.onChange();
  }

  stop(): void {
    this.#timer?.cancel();
  }

  /** `baseFailure` is the reason why the node's basic network setup failed. */
  #check(): ConditionFacts {
    const { readResources, network, unreachablePeers } = this.#context;
    const resources = readResources();
    const isActive = (name: ConditionName): boolean => this.#states.get(name)?.result === "bad";
    this.#observe("disk", diskPressure(resources, isActive("disk")));
    this.#observe("memory", memoryPressure(resources, isActive("memory")));
    this.#observe("ingress", network.ingressFailure);
    const states = [...this.#states];
    const diskFields = resources.fileSystems.some(({ isReadOnly }) => isReadOnly === true) ? { isReadOnly: true } : {};
    return {
      conditions: Object.fromEntries(
        states.flatMap(([name, { result, reason }]) =>
          result === "bad" ? [[name, { reason, ...(name === "disk" ? diskFields : {}) }]] : [],
        ),
      ),
      uncheckedConditions: states.flatMap(([name, { result }]) => (result === "unchecked" ? [name] : [])),
      meshCheck: {
        hasSetupFailed: network.baseFailure !== undefined,
        ...(network.baseFailure === undefined ? {} : { reason: network.baseFailure }),
        unreachablePeers: unreachablePeers(),
      },
    };
  }

  #observe(name: keyof typeof DELAY_MS, reason: string | undefined): void {
    const nowMs = this.#context.clock.bootMs();
    this.#states.set(name, observeCondition(this.#states.get(name), reason, DELAY_MS[name], nowMs));
  }
}
