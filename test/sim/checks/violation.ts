// Records the first invariant violation of a simulation, which ends the run.

export type Violation = { readonly invariant: string; readonly sentence: string; readonly atMs: number };

export class ViolationRecorder {
  readonly #now: () => number;
  #first: Violation | undefined;
  readonly #waived: RegExp[] = [];

  constructor(now: () => number) {
    this.#now = now;
  }

  get first(): Violation | undefined {
    return this.#first;
  }

  /** Ignores these invariants from now on, because something has happened after which davit does not promise them. */
  waive(invariants: RegExp): void {
    this.#waived.push(invariants);
  }

  report(invariant: string, sentence: string): void {
    if (this.#waived.some((pattern) => pattern.test(invariant))) return;
    this.#first ??= { invariant, sentence, atMs: this.#now() };
  }

  /** Reports a violation unless `holds` is true. The message is built only on failure. */
  check(invariant: string, holds: boolean, sentence: () => string): void {
    if (!holds) this.report(invariant, sentence());
  }
}
