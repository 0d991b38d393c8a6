// Records the first invariant violation of a simulation, which ends the run.

export type Violation = { readonly invariant: string; readonly sentence: string; readonly atMs: number };

export class ViolationRecorder {
  readonly #now: () => number;
  #first: Violation | undefined;

  constructor(now: () => number) {
    this.#now = now;
  }

  get first(): Violation | undefined {
    return this.#first;
  }

  report(invariant: string, sentence: string): void {
    this.#first ??= { invariant, sentence, atMs: this.#now() };
  }

  /** Reports a violation unless `holds` is true. The message is built only on failure. */
  check(invariant: string, holds: boolean, sentence: () => string): void {
    if (!holds) this.report(invariant, sentence());
  }
}
