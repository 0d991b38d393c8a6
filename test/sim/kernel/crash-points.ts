// Triggers faults at exact points in the code, such as killing a process after a file write and before it gets the
// result.

export class CrashPoints<Name extends string> {
  readonly #armed = new Map<Name, () => void>();

  /** Runs the callback once, the next time that this point is reached. */
  once(name: Name, run: () => void): void {
    this.#armed.set(name, run);
  }

  reach(name: Name): void {
    const run = this.#armed.get(name);
    if (run === undefined) return;
    this.#armed.delete(name);
    run();
  }

  /** Cancels all pending callbacks. */
  clear(): void {
    this.#armed.clear();
  }
}
