// Delays a host shutdown while the coordinator moves the node's tasks to other nodes. It stops waiting when they have
// moved, when the coordinator is unreachable, or after a timeout.

import type { LeavingFrame } from "../../../src/core/protocol/frames.ts";
import type { Clock } from "../../../src/ports/clock.ts";

/** The timeout for the first response. A coordinator that takes longer is too old for this feature, or hangs. */
export const ANSWER_MS = 5_000;
/**
 * The maximum delay of a shutdown. It is enough to start a replacement and then stop the task, and shorter than
 * systemd's stop timeout for other services.
 */
export const LEAVE_MS = 60_000;
/**
 * How long to wait for peers to receive the report that no task here is ready. A peer on a busy host can take this
 * long.
 */
export const HEARD_MS = 5_000;
/** The time that peers need after that report to stop routing to this node. */
export const HUSH_MS = 1_000;
const LOOK_MS = 1_000;

export type DepartureInput = {
  readonly clock: Clock;
  readonly tell: (frame: LeavingFrame) => void;
  readonly isConnected: () => boolean;
  /** Returns whether the node's lease is valid. A session can look open even though the link is down. */
  readonly isGranted: () => boolean;
};

export class Departure {
  readonly #input: DepartureInput;
  readonly #startedMs: number;
  readonly #over = Promise.withResolvers<string>();
  /** The number of tasks that are still moving, as last reported by the coordinator. */
  #tasks: number | undefined;

  constructor(input: DepartureInput) {
    this.#input = input;
    this.#startedMs = input.clock.bootMs();
    input.tell({ type: "leaving" });
    this.#look();
  }

  /** Resolves with the reason when the shutdown may continue. */
  get over(): Promise<string> {
    return this.#over.promise;
  }

  /** A short status text that says what the shutdown is waiting for. */
  get state(): string {
    return this.#tasks === undefined
      ? "the host shuts down: asks the coordinator to move tasks away"
      : `tasks that move away before the host shuts down: ${this.#tasks}`;
  }

  /** Records the coordinator's report of how many tasks are still moving. */
  hear(tasks: number): void {
    this.#tasks = tasks;
    this.#judge();
  }

  #look(): void {
    if (!this.#judge()) this.#input.clock.after(LOOK_MS, () => this.#look());
  }

  #judge(): boolean {
    const end = this.#end();
    if (end !== undefined) this.#over.resolve(end);
    return end !== undefined;
  }

  #end(): string | undefined {
    const { clock, isConnected, isGranted } = this.#input;
    const waitedMs = clock.bootMs() - this.#startedMs;
    if (this.#tasks === 0) return "nothing is left to move";
    if (!isConnected() || !isGranted()) return "no coordinator is in contact";
    if (this.#tasks === undefined) return waitedMs >= ANSWER_MS ? "the coordinator does not answer" : undefined;
    return waitedMs >= LEAVE_MS ? `tasks that did not get away in time: ${this.#tasks}` : undefined;
  }
}
