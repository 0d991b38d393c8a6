// Reports a controller that keeps failing as a problem. Pure.

import type { ControllerStatus } from "#contract/monitoring/controllers.ts";
import type { ClusterProblem } from "#contract/monitoring/status.ts";
import { createProblem, subjectOf } from "./problem.ts";

/**
 * The number of consecutive failures before a controller is reported. Controllers retry automatically, so one or two
 * failures are no problem.
 */
const MIN_FAILURES = 3;

export function controllerProblems({ name, lastRun, failures }: ControllerStatus): readonly ClusterProblem[] {
  if (failures < MIN_FAILURES) return [];
  return [
    createProblem(subjectOf("controller", { id: name, name }), {
      kind: "controller_failing",
      severity: "error",
      summary: `has failed ${failures} times in a row`,
      reason: lastRun?.error ?? "",
      remedy: "Read the coordinator's log and remove the cause; the controller tries again by itself.",
      failures,
    }),
  ];
}
