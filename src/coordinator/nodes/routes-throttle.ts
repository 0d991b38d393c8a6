// Throttles the sending of routes to nodes. Normally they are sent immediately. With many nodes and large changes, it
// sends in short time slices and then pauses for as long as the sending took, so that heartbeats and API requests are
// not delayed. Commits made meanwhile are merged into one update.

import type { Clock } from "../../ports/clock.ts";
import type { NodeSession } from "./node-session.ts";

/** Sending for longer than this would noticeably delay requests. */
const TURN_MS = 10;

export class RoutesThrottle {
  readonly #clock: Clock;
  readonly #waiting = new Set<Pick<NodeSession, "sendRoutes">>();
  #isUnderWay = false;
  #spentMs = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Queues sessions that may have routes to send. */
  add(sessions: readonly Pick<NodeSession, "sendRoutes">[]): void {
    for (const session of sessions) this.#waiting.add(session);
    if (!this.#isUnderWay) this.#turn();
  }

  #turn(): void {
    this.#isUnderWay = true;
    const startedMs = this.#clock.bootMs();
    let tookMs = 0;
    for (const session of this.#waiting) {
      this.#waiting.delete(session);
      session.sendRoutes();
      tookMs = this.#clock.bootMs() - startedMs;
      if (tookMs >= TURN_MS) break;
    }
    this.#spentMs += tookMs;
    const isLong = this.#spentMs >= TURN_MS;
    if (this.#waiting.size > 0) this.#clock.after(1, () => this.#turn());
    else if (isLong) {
      this.#clock.after(this.#spentMs, () => this.#turn());
      this.#spentMs = 0;
    } else {
      this.#isUnderWay = false;
      this.#spentMs = 0;
    }
  }
}
