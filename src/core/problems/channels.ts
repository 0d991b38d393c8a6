// Reports a notification channel that keeps failing as a problem. Pure.

import type { NotificationChannelView } from "#contract/monitoring/notifications.ts";
import type { ClusterProblem } from "#contract/monitoring/status.ts";
import { createProblem, subjectOf } from "./problem.ts";

export function channelProblems({ name, state, error = "" }: NotificationChannelView): readonly ClusterProblem[] {
  if (state !== "failing") return [];
  return [
    createProblem(subjectOf("channel", { id: name, name }), {
      kind: "channel_failing",
      severity: "warning",
      summary: "has delivery failures",
      reason: error,
      remedy: `Remove the cause, then run \`davit notify test ${name}\`. If that fails, it says how to change the address.`,
    }),
  ];
}
