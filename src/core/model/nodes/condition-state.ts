// Debounces the observations of one node condition, so that a short fault or a short recovery causes no event. Pure.

/** A condition ends when its fault has been absent for this long. */
export const RECOVERY_MS = 15_000;

export type ConditionState = {
  /** The debounced result. "unchecked" means that the observations have been too short for a result. */
  readonly result: "unchecked" | "good" | "bad";
  /** The reason of the last observed fault. */
  readonly reason: string;
  /**
   * Whether the last observation found the fault. `sinceMs` is the time at which this value last changed (boot clock).
   */
  readonly isFaulty: boolean;
  readonly sinceMs: number;
};

/** Adds an observation. `reason` is undefined if it found no fault. A fault counts once it has lasted for `delayMs`. */
export function observeCondition(
  previous: ConditionState | undefined,
  reason: string | undefined,
  delayMs: number,
  nowMs: number,
): ConditionState {
  const isFaulty = reason !== undefined;
  const sinceMs = previous?.isFaulty === isFaulty ? previous.sinceMs : nowMs;
  const isSettled = nowMs - sinceMs >= (isFaulty ? delayMs : RECOVERY_MS);
  const settledResult = isFaulty ? "bad" : "good";
  return {
    result: isSettled ? settledResult : (previous?.result ?? "unchecked"),
    reason: reason ?? previous?.reason ?? "",
    isFaulty,
    sinceMs,
  };
}
