// Runs the HEALTHCHECK of one container of the fake engine, by Docker's rules.

import type { Clock, Timer } from "#ports/clock.ts";
import type { EngineCheck, EngineHealth } from "#ports/container-engine.ts";

type Container = {
  readonly passes: () => boolean;
  /** `hasEvent` is true if Docker reports the change. */
  readonly onHealth: (health: EngineHealth, hasEvent: boolean) => void;
};

export class FakeHealthMonitor {
  readonly #clock: Clock;
  readonly #check: EngineCheck;
  readonly #container: Container;
  readonly #startedAtMs: number;
  #health: EngineHealth = { status: "starting", failedChecks: 0, output: "" };
  #timer: Timer | undefined;

  constructor(clock: Clock, check: EngineCheck, container: Container) {
    this.#clock = clock;
    this.#check = check;
    this.#container = container;
    this.#startedAtMs = clock.bootMs();
    container.onHealth(this.#health, false);
    this.resume();
  }

  /** The next check runs a whole interval later. */
  resume(): void {
    this.#timer?.cancel();
    this.#timer = this.#clock.after(this.#check.intervalMs, () => this.#runCheck());
  }

  /** A pause and an exit make the container unhealthy, without an event. */
  stop(): void {
    this.#timer?.cancel();
    this.#health = { ...this.#health, status: "unhealthy" };
    this.#container.onHealth(this.#health, false);
  }

  #runCheck(): void {
    const { status } = this.#health;
    this.#health = this.#container.passes()
      ? { status: "healthy", failedChecks: 0, output: "HEALTHCHECK: exit code 0" }
      : this.#afterFailure();
    this.resume();
    this.#container.onHealth(this.#health, this.#health.status !== status);
  }

  #afterFailure(): EngineHealth {
    const { status } = this.#health;
    const isInStartPeriod =
      status === "starting" && this.#clock.bootMs() - this.#startedAtMs < this.#check.startPeriodMs;
    const failedChecks = this.#health.failedChecks + (isInStartPeriod ? 0 : 1);
    const output = "HEALTHCHECK: exit code 1";
    return { status: failedChecks >= this.#check.retries ? "unhealthy" : status, failedChecks, output };
  }
}
