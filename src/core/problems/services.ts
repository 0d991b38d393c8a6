// Finds the problems of a service or a job. Pure.

import type { ClusterProblem } from "#contract/monitoring/status.ts";
import type { JobView } from "#contract/services/jobs.ts";
import type { ServiceView } from "#contract/services/services.ts";
import type { TaskView } from "#contract/services/tasks.ts";
import { optionalField } from "../base/optional-field.ts";
import { isImageFailure } from "../facts/services/tasks.ts";
import type { Service, ServiceVersion } from "../model/records.ts";
import type { JobRun } from "../model/services/job.ts";
import { type ProblemDetails, createProblem, subjectOf } from "./problem.ts";
import { deployAgainRemedy } from "./restore.ts";

/**
 * How long the warning about an automatic rollback is shown. The warning expires because a user may want to keep the
 * old version.
 */
export const ROLLBACK_WARNING_MS = 86_400_000;
/**
 * The number of skipped or cancelled runs that triggers a warning. Fewer are normal, because a frequent job sometimes
 * takes longer than its interval.
 */
const MIN_SKIPPED_RUNS = 3;
/**
 * If a run has lasted this long, one skipped run triggers the warning. For an infrequent job, such as a nightly backup,
 * three skipped runs would take days.
 */
const LONG_RUN_MS = 3_600_000;

export type ServiceRecords = {
  readonly service: Service;
  readonly version: ServiceVersion;
  /** After an automatic rollback: a task of the failed version whose container has run. */
  readonly failedTaskId: string | undefined;
  readonly previousImage: string | undefined;
};

/**
 * Returns warnings for a service that was rolled back automatically, was reconstructed from the nodes after a restore,
 * is in maintenance mode, or cannot be scaled to match its load.
 */
export function serviceWarnings(
  { service, version, failedTaskId, previousImage }: ServiceRecords,
  nowMs: number,
): readonly ClusterProblem[] {
  const { name, isAutoRollback, updatedAtMs, changeReason, maintenance } = service;
  const warnings: ProblemDetails[] = [];
  if (isAutoRollback === true && nowMs - updatedAtMs < ROLLBACK_WARNING_MS)
    warnings.push({
      kind: "service_rolled_back",
      severity: "warning",
      summary: "was rolled back after a failed update",
      reason: previousImage === undefined ? changeReason : `${changeReason} (image ${previousImage})`,
      remedy: `Find the cause with \`davit service ${failedTaskId === undefined ? `ps --all ${name}` : `logs ${name} --task ${failedTaskId.slice(0, 12)}`}\`, then deploy a corrected version.`,
      ...optionalField("taskId", failedTaskId),
    });
  if (version.isRebuiltFromTasks === true)
    warnings.push({
      kind: "service_adopted",
      severity: "warning",
      summary: "cannot move to other nodes",
      reason: "its version was found on the nodes when the coordinator was restored, and is bound to those nodes",
      remedy: deployAgainRemedy(service.stack),
    });
  if (maintenance === true)
    warnings.push({
      kind: "service_in_maintenance",
      severity: "warning",
      summary: "shows the maintenance page",
      reason: "",
      remedy: `When the work is done, run \`davit service maintenance off ${name}\`.`,
    });
  const { scalingObstacle } = service;
  if (scalingObstacle !== undefined && version.spec.autoscale !== undefined)
    warnings.push({
      ...obstacleTexts(name)[scalingObstacle.cause],
      severity: "warning",
      reason: scalingObstacle.reason,
    });
  return warnings.map((details) => createProblem(subjectOf("service", service), details));
}

function obstacleTexts(name: string) {
  return {
    maximum: {
      kind: "service_at_maximum",
      summary: "needs more tasks than its maximum",
      remedy: "If the load is wanted, raise max in x-davit.scale (for a function: --max), and deploy again.",
    },
    room: {
      kind: "service_without_room",
      summary: "needs more tasks than the nodes can take",
      remedy: `Add a node, or lower the reservations of this or another service. \`davit service explain ${name}\` shows each node.`,
    },
    figures: {
      kind: "service_load_unknown",
      summary: "does not shrink, because a part of its load is unknown",
      remedy: "Repair the node that the reason names. `davit top` shows what is measured.",
    },
  } as const;
}

/**
 * Returns the problem of a degraded service. There is at most one, and its ID stays the same when the cause of the
 * failure changes.
 */
export function serviceProblems(service: ServiceView): readonly ClusterProblem[] {
  if (service.problem === undefined) return [];
  const { cause, reason, hint, taskId, missingLabel, isCrashLoop, hasFailedUpdate } = service.problem;
  const label = missingLabel && `${missingLabel.name}=${missingLabel.value}`;
  return [
    createProblem(subjectOf("service", service), {
      kind: "service_degraded",
      severity: service.healthy === 0 ? "error" : "warning",
      summary: hasFailedUpdate === true ? failedUpdateSummaryOf(service) : degradedSummaryOf(service),
      reason,
      remedy:
        label === undefined
          ? asSentence(hint)
          : `Give a node the label ${label} (\`davit node label NODE ${label}\`), or deploy the service without this constraint.`,
      cause,
      ...optionalField("taskId", taskId),
      ...optionalField("isCrashLoop", isCrashLoop),
      ...optionalField("hasFailedUpdate", hasFailedUpdate),
    }),
  ];
}

function asSentence(hint: string): string {
  return `${hint.replace(/^./, (first) => first.toUpperCase())}.`;
}

/**
 * Summarises a degraded service. `asleep` means that the service is scaled down (usually to zero) because it is idle.
 */
function degradedSummaryOf({ healthy, desired, asleep, problem }: ServiceView): string {
  if (asleep === true && desired === 0) return "is scaled to zero and cannot start";
  if (problem?.cause === "replacement_blocked") return "cannot replace a task";
  if (problem?.isCrashLoop === true && problem.cause === "exit") return "keeps crashing";
  if (problem?.isCrashLoop === true && problem.cause === "health_check") return "keeps failing its health check";
  if (problem?.cause === "slow_start" && healthy === 0) return "is not healthy yet";
  // The containers of a lost node may still run.
  if (healthy === 0) return problem?.cause === "node_lost" ? "has no task on a reachable node" : "does not run";
  if (healthy < desired) return `has only ${healthy} of ${desired} healthy tasks`;
  return problem?.cause === "not_listening" ? "cannot be reached on a port" : "has a task that does not work";
}

function failedUpdateSummaryOf(service: ServiceView): string {
  return service.healthy < service.desired
    ? `${degradedSummaryOf(service)} after a failed update`
    : "has a failed update";
}

export function jobProblems(
  job: JobView,
  tasks: readonly TaskView[],
  runs: readonly JobRun[],
  dataHintOf: (taskId: string) => string | undefined,
): readonly ClusterProblem[] {
  const { name, active: activeRuns } = job;
  const sortedRuns = runs.toSorted((a, b) => a.number - b.number);
  const waitsForData = ({ id, state }: TaskView): boolean =>
    (state === "preparing" || state === "starting") && dataHintOf(id) !== undefined;
  const blockedTask = activeRuns.length === 0 ? undefined : tasks.find((task) => isBlocked(task) || waitsForData(task));
  const stallProblems =
    blockedTask === undefined
      ? [skippedRunsProblem(name, sortedRuns), cancelledRunsProblem(sortedRuns)]
      : [blockedTaskProblem(blockedTask, dataHintOf(blockedTask.id))];
  return [failedRunProblem(name, sortedRuns), ...stallProblems]
    .filter((details) => details !== undefined)
    .map((details) => createProblem(subjectOf("job", job), details));
}

/** Reports a task that cannot start. Its run may wait forever without failing. */
function blockedTaskProblem(task: TaskView, dataHint: string | undefined): ProblemDetails {
  const { id: taskId, state, reason, failureCause } = task;
  return {
    kind: "job_blocked",
    severity: "warning",
    summary: "cannot start a task",
    reason,
    remedy: asSentence(dataHint ?? "correct the job, or give a node what the job needs"),
    cause: state === "pending" ? "placement" : isImageFailure(failureCause) ? "image" : "container_start",
    taskId,
  };
}

/** Reports the last failed run, unless a later run has succeeded. */
function failedRunProblem(name: string, runs: readonly JobRun[]): ProblemDetails | undefined {
  const run = runs.findLast(({ state }) => state === "failed" || state === "succeeded");
  if (run?.state !== "failed") return undefined;
  return {
    kind: "job_failed",
    severity: "warning",
    summary: `failed in run ${run.number}`,
    reason: run.message,
    remedy: `Read the logs of the run (\`davit job logs ${name} --run ${run.number}\`), remove the cause, and run \`davit job run ${name}\`.`,
    run: run.number,
  };
}

function cancelledRunsProblem(runs: readonly JobRun[]): ProblemDetails | undefined {
  const ended = runs.filter(({ state }) => state !== "running" && state !== "skipped").slice(-MIN_SKIPPED_RUNS);
  if (ended.filter(({ state, cause }) => state === "cancelled" && cause === "scheduled").length < MIN_SKIPPED_RUNS)
    return undefined;
  return {
    kind: "job_runs_cancelled",
    severity: "warning",
    summary: "does not finish its runs",
    reason: `its last ${MIN_SKIPPED_RUNS} scheduled runs were cancelled before they ended`,
    remedy: "Make the job faster, or give it a longer interval or another overlap rule, and deploy again.",
  };
}

function skippedRunsProblem(name: string, runs: readonly JobRun[]): ProblemDetails | undefined {
  const [running, last] = [runs.findLast(({ state }) => state === "running"), runs.at(-1)];
  if (running === undefined || last?.state !== "skipped") return undefined;
  const count = last.number - running.number;
  if (count < MIN_SKIPPED_RUNS && last.createdAtMs - running.createdAtMs < LONG_RUN_MS) return undefined;
  return {
    kind: "job_runs_skipped",
    severity: "warning",
    summary: `has skipped ${count === 1 ? "a run" : `${count} runs`}`,
    reason: `run ${running.number} has not ended`,
    remedy: `Read its logs (\`davit job logs ${name} --run ${running.number}\`). If it hangs, run \`davit job cancel ${name}\`, and set x-davit.job.timeout for later runs.`,
    run: running.number,
  };
}

function isBlocked({ desired, state, reason }: TaskView): boolean {
  return desired === "running" && (state === "pending" || state === "rejected") && reason !== "";
}
