// Runs the steps that set up a host (bootstrap) and reports their progress. A step is first reported as started, and
// then as done, skipped or failed. Each report has a message and the elapsed time.

import { DavitError, reasonOf } from "#core/base/errors.ts";

export type StepProgress = {
  readonly step: string;
  readonly state: "started" | "done" | "skipped" | "failed";
  readonly message: string;
  readonly note?: string;
  readonly elapsedMs: number;
};

/** The result of a step. `skipped` means that there was nothing to do. */
export type StepOutcome<Value> = {
  readonly value: Value;
  readonly message: string;
  /** The part of the result that the user must see. Empty if all of it is routine. */
  readonly note?: string;
  readonly skipped?: boolean;
};

export type StepRunner = {
  /** Runs a step and reports its start and end. The action can call `reportProgress` in between. */
  run<Value>(
    step: string,
    description: string,
    action: (reportProgress: (message: string) => void) => Promise<StepOutcome<Value>>,
  ): Promise<Value>;
};

/**
 * `nowMs` is a clock for durations. Errors other than DavitError are wrapped as `bootstrap_failed` with the step's
 * name.
 */
export function createStepRunner(report: (progress: StepProgress) => void, nowMs: () => number): StepRunner {
  return {
    async run(step, description, action) {
      const startMs = nowMs();
      const elapsed = (): number => Math.round(nowMs() - startMs);
      report({ step, state: "started", message: description, elapsedMs: 0 });
      try {
        const outcome = await action((message) => report({ step, state: "started", message, elapsedMs: elapsed() }));
        report({
          step,
          state: outcome.skipped === true ? "skipped" : "done",
          message: outcome.message,
          ...(outcome.note !== undefined && { note: outcome.note }),
          elapsedMs: elapsed(),
        });
        return outcome.value;
      } catch (error) {
        report({ step, state: "failed", message: reasonOf(error), elapsedMs: elapsed() });
        if (error instanceof DavitError) throw error;
        throw new DavitError("bootstrap_failed", `${step}: ${reasonOf(error)}`, { cause: error });
      }
    },
  };
}
