// Throttles the sending of routes (the network configuration) to nodes. Normally routes are sent immediately. With many
// nodes and large changes, they are sent in short time slices, so that heartbeats and API requests are not delayed.
// After the last slice, the throttle pauses for as long as the sending took. All changes that are committed during the
// pause are sent as one update.

import type { Clock } from "../../ports/clock.ts";
import type { NodeSession } from "./node-session.ts";

/** Maximum length of one time slice. Sending for longer would noticeably delay requests. */
const TIME_SLICE_MS = 10;

export class RoutesThrottle {
  readonly #clock: Clock;
  readonly #pending = new Set<Pick<NodeSession, "sendRoutes">>();
  #isActive = false;
  #spentMs = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Queues sessions that may have routes to send. */
  add(sessions: readonly Pick<NodeSession, "sendRoutes">[]): void {
    for (const session of sessions) this.#pending.add(session);
    if (!this.#isActive) this.#runSlice();
  }

  #runSlice(): void {
    this.#isActive = true;
    const startedMs = this.#clock.bootMs();
    let elapsedMs = 0;
    for (const session of this.#pending) {
      this.#pending.delete(session);
      session.sendRoutes();
      elapsedMs = this.#clock.bootMs() - startedMs;
      if (elapsedMs >= TIME_SLICE_MS) break;
    }
    this.#spentMs += elapsedMs;
    const needsPause = this.#spentMs >= TIME_SLICE_MS;
    if (this.#pending.size > 0) this.#clock.after(1, () => this.#runSlice());
    else if (needsPause) {
      this.#clock.after(this.#spentMs, () => this.#runSlice());
      this.#spentMs = 0;
    } else {
      this.#isActive = false;
      this.#spentMs = 0;
    }
  }
}
