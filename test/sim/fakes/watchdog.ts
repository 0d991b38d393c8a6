// Simulates the watchdog that is planned for real hosts (see docs/internals.md). Once a second it reads the boot clock
// and the agent's lease file, and kills tasks whose task lease and stop grace period have expired. It needs neither
// agent nor engine, and stops only with its machine.

import type { HostClock } from "../kernel/host-clock.ts";
import type { Lifetime, Scheduler } from "../kernel/scheduler.ts";
import type { AgentFiles } from "./agent-files.ts";
import type { SimContainer, MachineEngine } from "./machine-engine.ts";

const POLL_INTERVAL_MS = 1_000;

export class Watchdog {
  readonly #files: AgentFiles;
  readonly #engine: MachineEngine;
  readonly #clock: HostClock;
  readonly #onKill: (container: SimContainer, leaseEndedBootMs: number) => void;

  constructor(
    files: AgentFiles,
    engine: MachineEngine,
    clock: HostClock,
    onKill: (container: SimContainer, leaseEndedBootMs: number) => void,
  ) {
    this.#files = files;
    this.#engine = engine;
    this.#clock = clock;
    this.#onKill = onKill;
  }

  /** Runs the watchdog for as long as the machine has power. */
  start(scheduler: Scheduler, machine: Lifetime): void {
    scheduler.after(POLL_INTERVAL_MS, machine, () => {
      this.#killExpired();
      this.start(scheduler, machine);
    });
  }

  #killExpired(): void {
    const bounded = this.#engine.running.filter((container) => container.request?.task.leaseMs !== undefined);
    if (bounded.length === 0) return;
    const text = this.#files.volatile("lease.json");
    const { confirmedBootMs = Number.NEGATIVE_INFINITY } =
      text === undefined ? {} : (JSON.parse(text) as { readonly confirmedBootMs?: number });
    for (const box of bounded) {
      const { leaseMs = 0, container } = box.request?.task ?? {};
      const endedMs = confirmedBootMs + leaseMs;
      if (this.#clock.bootMs() < endedMs + (container?.stopGraceMs ?? 0)) continue;
      this.#onKill(box, endedMs);
      this.#engine.exit(box, 137);
    }
  }
}
