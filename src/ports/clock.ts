// Defines the clock interface, so that time can be injected. A lease (a node's time-limited right to run its tasks)
// uses `bootMs`, which keeps counting during suspend. Wall time is for display and for delays between steps.

/** A cancelled timer never fires. */
export interface Timer {
  cancel(): void;
}

export interface Clock {
  /** Milliseconds since 1970. May jump when the clock is set. */
  nowMs(): number;
  /** Milliseconds since the machine booted, including suspend (CLOCK_BOOTTIME). Never decreases. */
  bootMs(): number;
  /** Identifies the boot that bootMs counts from. The ID differs between boots and between machines. */
  bootId(): string;
  /** Calls `run` once, after at least `delayMs`. */
  after(delayMs: number, run: () => void): Timer;
  /** Resolves after `delayMs`. */
  sleep(delayMs: number): Promise<void>;
}

/** The longest delay that `setTimeout` takes: 24.8 days. It runs a longer timer at once. A `Clock` has no such limit. */
export const MAX_TIMEOUT_MS = 2 ** 31 - 1;
