// Limits how long a request waits for one node, so that a node whose link is down does not fail the whole request.

import type { Clock } from "#ports/clock.ts";

/** Resolves with `fallback` if the answer has not come in time. */
export function answerWithin<Answer>(
  clock: Pick<Clock, "after">,
  timeoutMs: number,
  answer: Promise<Answer>,
  fallback: Answer,
): Promise<Answer> {
  const { promise, resolve } = Promise.withResolvers<Answer>();
  const timer = clock.after(timeoutMs, () => resolve(fallback));
  return Promise.race([answer, promise]).finally(() => timer.cancel());
}
