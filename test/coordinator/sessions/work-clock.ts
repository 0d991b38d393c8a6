// Provides a fake clock that also advances when work is done.

import { FakeClock } from "#test/fakes/fake-clock.ts";

export class WorkClock extends FakeClock {
  #workedMs = 0;

  work(forMs: number): void {
    this.#workedMs += forMs;
  }

  override bootMs(): number {
    return super.bootMs() + this.#workedMs;
  }
}
