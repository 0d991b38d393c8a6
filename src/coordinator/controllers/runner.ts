// Starts all controllers in order, and stops them in reverse order.

import type { ControllerStatus } from "#contract/monitoring/controllers.ts";
import { reasonOf } from "#core/base/errors.ts";
import type { Log } from "#ports/log.ts";
import type { Controller } from "./controller.ts";

export class ControllerRunner {
  readonly #controllers: readonly Controller[];
  readonly #log: Log;

  constructor(controllers: readonly Controller[], log: Log) {
    this.#controllers = controllers;
    this.#log = log;
  }

  start(): void {
    for (const controller of this.#controllers) controller.start();
  }

  /** Lets each controller save its in-memory data. Call it before a graceful `stop`. Never rejects. */
  async flush(): Promise<void> {
    for (const controller of this.#controllers.toReversed()) {
      try {
        await controller.flush();
      } catch (error) {
        this.#log.warn("cannot save in-memory data before the shutdown", {
          part: controller.name,
          reason: reasonOf(error),
        });
      }
    }
  }

  /**
   * Stops all controllers. `reason` is sent to the nodes, so that they can tell a deliberate shutdown from a failure.
   */
  stop(reason: string): void {
    for (const controller of this.#controllers.toReversed()) controller.stop(reason);
  }

  statuses(): readonly ControllerStatus[] {
    return this.#controllers.map((controller) => controller.status());
  }
}
