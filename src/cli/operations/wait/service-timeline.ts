// Follows one service through a wait: when it last advanced, when it finished, and how it has failed. From these comes
// its line, which gives a reason only if the service is late or failing. Pure.

import type { ProgressView } from "#contract/cluster/system.ts";
import type { StatusLine } from "../../render/status-lines.ts";
import { type Failure, failureOf, noteOf, statusOf, waitReasonOf } from "./service-status.ts";

/** Times count from the start of the wait. */
export type ServiceTimeline = {
  readonly view: ProgressView;
  readonly advancedAtMs: number;
  /** False if the service was done from the start. */
  readonly wasAwaited: boolean;
  /** Stays while the task is started again, so that the reason does not flicker. */
  readonly failure: Failure | undefined;
};

export function advance(before: ServiceTimeline | undefined, view: ProgressView, nowMs: number): ServiceTimeline {
  const isSame =
    before !== undefined && before.view.done === view.done && (view.done || statusOf(before.view) === statusOf(view));
  const isRetrying = view.tasks.some(({ attempt, healthy }) => attempt > 1 && healthy !== true);
  return {
    view,
    advancedAtMs: isSame ? before.advancedAtMs : nowMs,
    wasAwaited: before?.wasAwaited === true || !view.done,
    failure: view.done ? undefined : (failureOf(view) ?? (isSame && isRetrying ? before.failure : undefined)),
  };
}

/** A dependency that is between two steps can look failed for a moment. Its own result decides. */
export function withoutEarlyFailure(view: ProgressView, all: readonly ProgressView[]): ProgressView {
  const dependency = all.find(({ service }) => service === view.failedDependency);
  // Leaving out the service itself ends the search even if dependencies form a cycle.
  if (
    dependency === undefined ||
    withoutEarlyFailure(
      dependency,
      all.filter((other) => other !== view),
    ).done
  )
    return view;
  return { ...view, done: false, ok: true, awaitedDependency: dependency.service };
}

/** Whether the service only waits for another one of these, whose own line then gives the reason. */
export function waitsForOneOf({ view }: ServiceTimeline, others: readonly ServiceTimeline[]): boolean {
  return others.some((other) => other.view.service === view.awaitedDependency && !other.view.done);
}

export function lineOf({ view, advancedAtMs, wasAwaited, failure }: ServiceTimeline, isLate: boolean): StatusLine {
  const line = { name: view.service, status: statusOf(view) };
  if (!view.done) return { ...line, tone: "busy", detail: failure?.text ?? (isLate ? waitReasonOf(view) : "") };
  const tookMs = wasAwaited ? advancedAtMs : undefined;
  if (!view.ok) return { ...line, tone: "bad", detail: noteOf(view), tookMs };
  // The command prints the message of a trial or a switch with the next steps.
  const needsNoNote = ["trial", "switched"].includes(view.state);
  return {
    ...line,
    tone: view.state === "trial" ? "busy" : "good",
    detail: needsNoNote ? "" : noteOf(view),
    tookMs,
  };
}
