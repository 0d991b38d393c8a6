// Sends changed assignments (the tasks to run) in time slices, because one commit can affect hundreds of nodes. With
// few nodes they are sent immediately.

import type { Clock } from "#ports/clock.ts";
import type { NodeSession } from "./node-session.ts";
import { runInSlices } from "./time-slices.ts";

type Recipient = Pick<NodeSession, "markAssignmentsChanged" | "sendChangedAssignments">;

export class AssignmentsThrottle {
  readonly #clock: Clock;
  readonly #pending = new Set<Recipient>();
  #isActive = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Queues sessions whose assignments may have changed. */
  add(sessions: readonly Recipient[]): void {
    for (const session of sessions) {
      session.markAssignmentsChanged();
      this.#pending.add(session);
    }
    if (this.#isActive) return;
    this.#isActive = true;
    const send = (session: Recipient): void => {
      this.#pending.delete(session);
      session.sendChangedAssignments();
    };
    // The iterator of a set also returns the items that are added later.
    runInSlices(this.#clock, this.#pending.values(), send, () => (this.#isActive = false));
  }
}
