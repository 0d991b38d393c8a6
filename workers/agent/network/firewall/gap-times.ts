// Limits how long a service's connections wait. The coordinator may die during a gap, and a new task may never become
// ready. Clients then get the old task again, or an error.

import type { Clock, Timer } from "#ports/clock.ts";
import type { NetworkView } from "#ports/node-network.ts";
import { holdsConnections } from "./gap-rules.ts";

/** Few clients wait longer for a connection. */
export const MAX_CONNECTION_WAIT_MS = 30_000;

export class GapTimes {
  readonly #clock: Clock;
  readonly #onOverdue: () => void;
  /** By the ID of the service. */
  #untilMs: ReadonlyMap<string, number> = new Map();
  #timer: Timer | undefined;

  constructor(clock: Clock, onOverdue: () => void) {
    this.#clock = clock;
    this.#onOverdue = onOverdue;
  }

  /** Returns the view without the gaps that have lasted too long. `onOverdue` is called when the next one has. */
  limit(view: NetworkView): NetworkView {
    const nowMs = this.#clock.bootMs();
    const heldIds = view.services.filter(holdsConnections).map(({ serviceId }) => serviceId);
    this.#untilMs = new Map(heldIds.map((id) => [id, this.#untilMs.get(id) ?? nowMs + MAX_CONNECTION_WAIT_MS]));
    const nextMs = Math.min(...this.#untilMs.values().filter((untilMs) => untilMs > nowMs));
    this.#timer?.cancel();
    if (nextMs !== Infinity) this.#timer = this.#clock.after(nextMs - nowMs, this.#onOverdue);
    if (heldIds.length === 0) return view;
    const services = view.services.map((service) => {
      const { gap: _gap, ...withoutGap } = service;
      return (this.#untilMs.get(service.serviceId) ?? Infinity) > nowMs ? service : withoutGap;
    });
    return { ...view, services };
  }

  close(): void {
    this.#timer?.cancel();
  }
}
