// Reports a stopping task that ignores its stop signal, as plain Node.js and Python programs do. It works until Docker
// kills it. Many clients would not wait that long for a connection, so it gets theirs again until shortly before. Has
// no side effects.

import type { TaskAssignment } from "#core/model/assignments.ts";
import type { ObservedContainer, PlanInput, TaskRun } from "./base/types.ts";

/** A program that handles the signal only once has closed its port by then. */
const REACTION_MS = 500;
/** In this time the nodes begin to hold connections again, and the last requests end. */
const BEFORE_KILL_MS = 1_500;

export function planIgnoredSignal(
  { ignoresSignal, nowMs }: PlanInput,
  { isLastServing, container: spec }: TaskAssignment,
  run: TaskRun,
  { signal, pid }: ObservedContainer,
): { readonly run: TaskRun; readonly wakeAtMs?: number } {
  // An init process passes signals on without a handler. Hooks take an unknown part of the grace period.
  const isUnknown = spec.init === true || (spec.preStop ?? []).length > 0;
  if (!isLastServing || isUnknown || signal === undefined || pid === undefined) return { run };
  const [fromMs, untilMs] = [signal.atMs + REACTION_MS, signal.atMs + spec.stopGraceMs - BEFORE_KILL_MS];
  if (nowMs < fromMs) return { run, wakeAtMs: fromMs };
  const { ignoresStopSignal: wasIgnoring, ...status } = run.status;
  if (nowMs >= untilMs || !ignoresSignal(pid, signal.number)) return { run: wasIgnoring ? { ...run, status } : run };
  return { run: wasIgnoring ? run : { ...run, status: { ...status, ignoresStopSignal: true } }, wakeAtMs: untilMs };
}
