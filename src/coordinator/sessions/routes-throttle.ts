// Throttles the sending of routes (the network configuration) to nodes. Normally routes are sent immediately. With many
// nodes and large changes, they are sent in short time slices, so that heartbeats and API requests are not delayed.
// One round sends the same revision to all nodes, so that they can share the next update too. After a large round, the
// throttle pauses. All changes that are committed meanwhile are sent as one update.

import type { Clock } from "#ports/clock.ts";
import type { NodeSession } from "./node-session.ts";
import { runInSlices, TIME_SLICE_MS } from "./time-slices.ts";

/** The pause after a round is at least this long for each node, because each update also causes replies. */
const PAUSE_PER_NODE_MS = 0.5;

type Recipient = Pick<NodeSession, "prepareRoutes">;

export class RoutesThrottle {
  readonly #clock: Clock;
  readonly #pending = new Set<Recipient>();
  #isActive = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Queues sessions that may have routes to send. */
  add(sessions: readonly Recipient[]): void {
    for (const session of sessions) this.#pending.add(session);
    if (!this.#isActive) this.#startRound();
  }

  #startRound(): void {
    this.#isActive = this.#pending.size > 0;
    if (!this.#isActive) return;
    const sends = [...this.#pending].map((session) => session.prepareRoutes());
    this.#pending.clear();
    let sentCount = 0;
    const run = (send: () => boolean): void => {
      if (send()) sentCount += 1;
    };
    runInSlices(this.#clock, sends.values(), run, (spentMs) => {
      const pauseMs = Math.max(spentMs, sentCount * PAUSE_PER_NODE_MS);
      if (pauseMs >= TIME_SLICE_MS) this.#clock.after(pauseMs, () => this.#startRound());
      else this.#startRound();
    });
  }
}
