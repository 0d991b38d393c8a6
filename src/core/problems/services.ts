// Finds the problems of a service or a job. Pure.

import type { JobView } from "../../contract/jobs.ts";
import type { ServiceView } from "../../contract/services.ts";
import type { ClusterProblem } from "../../contract/status.ts";
import type { TaskView } from "../../contract/tasks.ts";
import { isImageFailure } from "../facts/tasks.ts";
import { problemOf, subjectOf } from "./problem.ts";

/** A service has at most one problem. Its ID stays the same when the cause of the failure changes. */
export function serviceProblems(service: ServiceView): readonly ClusterProblem[] {
  if (service.problem === undefined) return [];
  const { cause, reason, hint, taskId, missingLabel } = service.problem;
  const label = missingLabel && `${missingLabel.name}=${missingLabel.value}`;
  return [
    problemOf(subjectOf("service", service), {
      kind: "service_degraded",
      severity: service.healthy === 0 ? "error" : "warning",
      summary: summaryOf(service),
      reason,
      remedy:
        label === undefined
          ? `${hint.replace(/^./, (first) => first.toUpperCase())}.`
          : `Give a node the label ${label} (davit node label NODE ${label}), or deploy the service without this constraint.`,
      cause,
      ...(taskId === undefined ? {} : { taskId }),
    }),
  ];
}

function summaryOf({ healthy, desired, asleep, problem }: ServiceView): string {
  if (asleep === true && desired === 0) return "sleeps and cannot wake";
  // The containers of a lost node may still run.
  if (healthy === 0) return problem?.cause === "node_lost" ? "has no task on a reachable node" : "does not run";
  return healthy < desired ? `has only ${healthy} of ${desired} healthy tasks` : "has a problem";
}

export function jobProblems(job: JobView, tasks: readonly TaskView[]): readonly ClusterProblem[] {
  const { name, lastRun, active } = job;
  // A run whose task cannot start may wait forever without failing.
  const blocked = active.length === 0 ? undefined : tasks.find(isBlocked);
  if (blocked !== undefined) {
    const { id: taskId, state, reason } = blocked;
    return [
      problemOf(subjectOf("job", job), {
        kind: "job_blocked",
        severity: "warning",
        summary: "cannot start a task",
        reason,
        remedy: "Correct the job, or give a node what it needs.",
        cause: state === "pending" ? "placement" : isImageFailure(reason) ? "image" : "container_start",
        taskId,
      }),
    ];
  }
  if (lastRun?.state !== "failed") return [];
  return [
    problemOf(subjectOf("job", job), {
      kind: "job_failed",
      severity: "warning",
      summary: `failed in run ${lastRun.number}`,
      reason: lastRun.message,
      remedy: `Read the logs of the run (davit job logs ${name}), remove the cause, and run the job again.`,
      run: lastRun.number,
    }),
  ];
}

function isBlocked({ desired, state, reason }: TaskView): boolean {
  return desired === "running" && (state === "pending" || state === "rejected") && reason !== "";
}
