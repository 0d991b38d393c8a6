// Delays a host shutdown while the coordinator moves the node's tasks to other nodes. The agent requests the move with
// a `shuttingDown` frame. The wait ends when the tasks have moved, when the coordinator is unreachable, or after a
// timeout.

import type { ShuttingDownFrame } from "#core/protocol/frames.ts";
import type { Clock } from "#ports/clock.ts";

/**
 * The timeout for the coordinator's first response. If none arrives in time, the coordinator is stuck.
 */
export const FIRST_RESPONSE_TIMEOUT_MS = 5_000;
/**
 * The maximum delay of a shutdown. It is enough to start a replacement and then stop the task, and shorter than
 * systemd's stop timeout for other services.
 */
export const MAX_SHUTDOWN_DELAY_MS = 60_000;
/**
 * How long to wait for peers (the other nodes' agents) to acknowledge that this node has no ready tasks. A peer on a
 * busy host can take this long.
 */
export const PEER_ACK_TIMEOUT_MS = 5_000;
/** The time that peers need to stop routing to this node, once they know that the node has no ready tasks. */
export const PEER_REROUTE_MS = 1_000;
/** The time that load balancers get to notice the failing health check: three checks, two seconds apart, and a reserve. */
export const BALANCER_NOTICE_MS = 10_000;
const POLL_INTERVAL_MS = 1_000;

export type HostShutdownInput = {
  readonly clock: Clock;
  readonly sendFrame: (frame: ShuttingDownFrame) => void;
  readonly isConnected: () => boolean;
  /** Whether the coordinator has recently acknowledged a heartbeat. A session can look open while the link is down. */
  readonly hasLease: () => boolean;
};

export class HostShutdown {
  readonly #input: HostShutdownInput;
  readonly #startedMs: number;
  readonly #done = Promise.withResolvers<string>();
  /** The number of tasks that are still moving, as last reported by the coordinator. */
  #movingTaskCount: number | undefined;

  constructor(input: HostShutdownInput) {
    this.#input = input;
    this.#startedMs = input.clock.bootMs();
    input.sendFrame({ type: "shuttingDown" });
    this.#poll();
  }

  /** Resolves with the reason when the shutdown may continue. */
  get done(): Promise<string> {
    return this.#done.promise;
  }

  /** A short status text that says what the shutdown is waiting for. */
  get statusText(): string {
    return this.#movingTaskCount === undefined
      ? "the host is shutting down: asking the coordinator to move tasks away"
      : `tasks still moving to other nodes before the host shuts down: ${this.#movingTaskCount}`;
  }

  /** Records the coordinator's report of how many tasks are still moving. */
  setMovingTaskCount(tasks: number): void {
    this.#movingTaskCount = tasks;
    this.#resolveIfDone();
  }

  #poll(): void {
    if (!this.#resolveIfDone()) this.#input.clock.after(POLL_INTERVAL_MS, () => this.#poll());
  }

  #resolveIfDone(): boolean {
    const reason = this.#doneReason();
    if (reason !== undefined) this.#done.resolve(reason);
    return reason !== undefined;
  }

  #doneReason(): string | undefined {
    const { clock, isConnected, hasLease } = this.#input;
    const waitedMs = clock.bootMs() - this.#startedMs;
    if (this.#movingTaskCount === 0) return "nothing is left to move";
    if (!isConnected() || !hasLease()) return "no coordinator is in contact";
    if (this.#movingTaskCount === undefined)
      return waitedMs >= FIRST_RESPONSE_TIMEOUT_MS ? "the coordinator does not answer" : undefined;
    return waitedMs >= MAX_SHUTDOWN_DELAY_MS ? `tasks that did not move in time: ${this.#movingTaskCount}` : undefined;
  }
}
