// Handles a Docker outage: triggers regular task checks that do not need Docker, and reports the outage to the
// coordinator as the node condition (health problem) `engine`.

import { reasonOf } from "#core/base/errors.ts";
import type { Welcome } from "#core/protocol/frames.ts";
import type { Clock, Timer } from "#ports/clock.ts";
import { EngineError } from "#ports/container-engine.ts";

/** Time between task checks. Each check reads one small file for every process of the host. */
const CHECK_INTERVAL_MS = 1_000;
/** An outage that ends within this time is not reported. */
const REPORT_AFTER_MS = 2_000;

type EngineOutageContext = {
  readonly clock: Clock;
  readonly checkTasks: () => void;
  /** Called when `facts` has changed. */
  readonly onChange: () => void;
};

type ConditionFacts = Pick<Welcome["node"], "conditions" | "uncheckedConditions">;

export class EngineOutageMonitor {
  readonly #context: EngineOutageContext;
  #facts: ConditionFacts = { uncheckedConditions: ["engine"] };
  /** The current outage, or undefined while Docker responds. */
  #outage: { readonly startedAtBootMs: number; readonly reason: string } | undefined;
  #timer: Timer | undefined;

  constructor(context: EngineOutageContext) {
    this.#context = context;
  }

  get facts(): ConditionFacts {
    return this.#facts;
  }

  /** Call this after each failed attempt to reach Docker. */
  recordFailure(error: unknown): void {
    this.#outage = {
      startedAtBootMs: this.#outage?.startedAtBootMs ?? this.#context.clock.bootMs(),
      reason: outageReason(error),
    };
    this.#timer ??= this.#scheduleCheck();
  }

  /** Call this when Docker responds again. */
  recordRecovery(): void {
    this.stop();
    this.#report({});
  }

  /** Stops the checks. Unlike `recordRecovery`, it does not report that the outage is over. */
  stop(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#outage = undefined;
  }

  #scheduleCheck(): Timer {
    return this.#context.clock.after(CHECK_INTERVAL_MS, () => this.#check());
  }

  #check(): void {
    if (this.#outage === undefined) return;
    const { startedAtBootMs, reason } = this.#outage;
    this.#timer = this.#scheduleCheck();
    this.#context.checkTasks();
    // Half an interval is subtracted, because timers can fire slightly early.
    const shouldReport = this.#context.clock.bootMs() - startedAtBootMs > REPORT_AFTER_MS - CHECK_INTERVAL_MS / 2;
    if (shouldReport) this.#report({ conditions: { engine: { reason } } });
  }

  #report(facts: ConditionFacts): void {
    if (JSON.stringify(facts) === JSON.stringify(this.#facts)) return;
    this.#facts = facts;
    this.#context.onChange();
  }
}

function outageReason(error: unknown): string {
  if (!(error instanceof EngineError) || error.kind === "unreachable") return "Docker does not answer";
  return error.kind === "timeout" ? "Docker does not answer in time" : `Docker does not work (${reasonOf(error)})`;
}
