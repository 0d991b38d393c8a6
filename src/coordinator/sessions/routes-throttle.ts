// Throttles the sending of routes (the network configuration) to nodes. Normally routes are sent immediately. With many
// nodes and large changes, they are sent in short time slices, so that heartbeats and API requests are not delayed.
// One round sends the same revision to all nodes, so that they can share the next update too. After a large round, the
// throttle pauses. All changes that are committed meanwhile are sent as one update.

import type { Clock } from "../../ports/clock.ts";
import type { NodeSession } from "./node-session.ts";

/** Maximum length of one time slice. Sending for longer would noticeably delay requests. */
const TIME_SLICE_MS = 10;
/** The pause after a round is at least this long for each node, because each update also causes replies. */
const PAUSE_PER_NODE_MS = 0.5;

type Recipient = Pick<NodeSession, "prepareRoutes">;
type Round = { readonly sends: Iterator<() => boolean>; spentMs: number; sentCount: number };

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
    const startedMs = this.#clock.bootMs();
    const sends = [...this.#pending].map((session) => session.prepareRoutes());
    this.#pending.clear();
    this.#runSlice({ sends: sends.values(), spentMs: 0, sentCount: 0 }, startedMs);
  }

  #runSlice(round: Round, startedMs: number): void {
    for (let next = round.sends.next(); next.done !== true; next = round.sends.next()) {
      if (next.value()) round.sentCount += 1;
      const elapsedMs = this.#clock.bootMs() - startedMs;
      if (elapsedMs < TIME_SLICE_MS) continue;
      round.spentMs += elapsedMs;
      this.#clock.after(1, () => this.#runSlice(round, this.#clock.bootMs()));
      return;
    }
    const pauseMs = Math.max(round.spentMs + this.#clock.bootMs() - startedMs, round.sentCount * PAUSE_PER_NODE_MS);
    if (pauseMs >= TIME_SLICE_MS) this.#clock.after(pauseMs, () => this.#startRound());
    else this.#startRound();
  }
}
