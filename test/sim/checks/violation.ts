// Records the first invariant violation of a simulation, which ends the run, and how often each check applied.

import type { CheckName, ExemptionName } from "./check-names.ts";

export type Violation = { readonly invariant: string; readonly sentence: string; readonly atMs: number };

export class ViolationRecorder {
  readonly uses = new Map<string, number>();
  readonly #now: () => number;
  readonly #awaited: string | undefined;
  #first: Violation | undefined;
  #firstOther: Violation | undefined;
  readonly #waived: RegExp[] = [];

  /** With `awaited`, only a violation of that invariant ends the run, so that no other one can hide it. */
  constructor(now: () => number, awaited?: string) {
    this.#now = now;
    this.#awaited = awaited;
  }

  /** The violation that ends the run. */
  get first(): Violation | undefined {
    return this.#first;
  }

  /** The violation that ended the run, or else the first one that did not. */
  get result(): Violation | undefined {
    return this.#first ?? this.#firstOther;
  }

  /** Ignores these checks from now on, because something has happened after which davit does not promise them. */
  waive(name: ExemptionName, checks: RegExp): void {
    this.uses.set(name, 1);
    this.#waived.push(checks);
  }

  /** Returns `applies`, and counts the exemption if it does. */
  exempts(name: ExemptionName, applies: boolean): boolean {
    if (applies) this.#addUse(name);
    return applies;
  }

  /** Counts a case for a check that calls `report` itself. */
  count(name: CheckName): void {
    if (!this.#isWaived(name)) this.#addUse(name);
  }

  /** `name` is an invariant or one of its checks. */
  report(name: string, sentence: string): void {
    if (this.#isWaived(name)) return;
    const [invariant = name] = name.split(" ");
    const violation = { invariant, sentence, atMs: this.#now() };
    if (invariant === (this.#awaited ?? invariant)) this.#first ??= violation;
    else this.#firstOther ??= violation;
  }

  /** Counts a case, and reports a violation unless `holds` is true. The message is built only on failure. */
  check(name: CheckName, holds: boolean, sentence: () => string): void {
    this.count(name);
    if (!holds) this.report(name, sentence());
  }

  #isWaived(name: string): boolean {
    return this.#waived.some((pattern) => pattern.test(name));
  }

  #addUse(name: string): void {
    this.uses.set(name, (this.uses.get(name) ?? 0) + 1);
  }
}
