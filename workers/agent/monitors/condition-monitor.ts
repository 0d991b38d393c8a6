// Checks the node's disk, memory, ingress proxy and mesh (the network between nodes) at intervals. A detected fault is
// called a condition. The results become part of the node's report to the coordinator. The `engine` condition is
// checked elsewhere, in tasks/engine-outage.ts.

import type { NodeId } from "#core/base/ids.ts";
import { type ConditionState, observeCondition } from "#core/model/nodes/condition-state.ts";
import type { ConditionName } from "#core/model/nodes/node-conditions.ts";
import type { Welcome } from "#core/protocol/frames.ts";
import type { Clock, Timer } from "#ports/clock.ts";
import { diskPressure, type HostResources, memoryPressure } from "../host/resource-pressure.ts";
import type { NetworkStages } from "../network/network-driver.ts";

const CHECK_INTERVAL_MS = 2_000;
/** How long a fault must last before it is reported. A full disk is reported at once, because it rarely recovers. */
const REPORT_DELAY_MS = { disk: 0, memory: 10_000, ingress: 10_000 } as const;

type ConditionReport = Pick<Welcome["node"], "conditions" | "uncheckedConditions" | "meshCheck">;

export type ConditionMonitorContext = {
  readonly clock: Clock;
  readonly readResources: () => HostResources;
  /** The memory of stacks that sleep, as far as it can still move to swap. */
  readonly readSwappableBytes: () => number;
  readonly network: Pick<NetworkStages, "setupFailure" | "ingressFailure">;
  readonly unreachablePeers: () => readonly NodeId[];
  readonly isShuttingDown: () => boolean;
  /** Called when the report has changed. */
  readonly onChange: () => void;
};

export class ConditionMonitor {
  readonly #context: ConditionMonitorContext;
  readonly #states = new Map<ConditionName, ConditionState>();
  #report: ConditionReport = { uncheckedConditions: ["disk", "memory", "ingress"] };
  #timer: Timer | undefined;

  constructor(context: ConditionMonitorContext) {
    this.#context = context;
  }

  /** Merges this monitor's conditions with those from another source. */
  mergeWith({ conditions, uncheckedConditions = [] }: ConditionReport): ConditionReport {
    return {
      ...this.#report,
      conditions: { ...conditions, ...this.#report.conditions },
      uncheckedConditions: [...uncheckedConditions, ...(this.#report.uncheckedConditions ?? [])],
    };
  }

  start(): void {
    this.#timer = this.#context.clock.after(CHECK_INTERVAL_MS, () => this.start());
    // Skip the checks while the host shuts down, because systemd then stops the ingress proxy and refuses to start it
    // again.
    if (this.#context.isShuttingDown()) return;
    const report = this.#check();
    if (JSON.stringify(report) === JSON.stringify(this.#report)) return;
    this.#report = report;
    this.#context.onChange();
  }

  stop(): void {
    this.#timer?.cancel();
  }

  #check(): ConditionReport {
    const { readResources, network, unreachablePeers } = this.#context;
    const resources = readResources();
    const isActive = (name: ConditionName): boolean => this.#states.get(name)?.result === "bad";
    this.#observe("disk", diskPressure(resources, isActive("disk")));
    this.#observe("memory", this.#memoryPressure(resources, isActive("memory")));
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
        hasSetupFailed: network.setupFailure !== undefined,
        ...(network.setupFailure === undefined ? {} : { reason: network.setupFailure }),
        unreachablePeers: unreachablePeers(),
      },
    };
  }

  #memoryPressure(resources: HostResources, wasLow: boolean): string | undefined {
    // This saves reading the tasks on most hosts.
    if (memoryPressure(resources, wasLow) === undefined) return undefined;
    const { free, total } = resources.memoryBytes;
    const memoryBytes = { free: free + this.#context.readSwappableBytes(), total };
    return memoryPressure({ ...resources, memoryBytes }, wasLow);
  }

  #observe(name: keyof typeof REPORT_DELAY_MS, reason: string | undefined): void {
    const nowMs = this.#context.clock.bootMs();
    this.#states.set(name, observeCondition(this.#states.get(name), reason, REPORT_DELAY_MS[name], nowMs));
  }
}
