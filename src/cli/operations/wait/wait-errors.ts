// Builds the error with which a waiting command ends: what has failed, the output of its tasks, and what to do next.
// Pure.

import { formatDuration } from "#client/units.ts";
import type { ProgressView } from "#contract/cluster/system.ts";
import type { TaskView } from "#contract/services/tasks.ts";
import { DavitError, type ErrorDetail } from "#core/base/errors.ts";
import { hasAttemptFailed } from "../../render/tasks.ts";

/** The command to suggest. By default only the failed service is rolled back; false suggests none. */
type RollbackCommand = string | false | undefined;

/** The maximum number of failed tasks that an error lists per service. They usually fail for the same reason. */
const MAX_LISTED_FAILURES = 5;
const UNSCHEDULABLE_HINT = "the service's tasks start as soon as a node can run them; `davit status` shows what to do";

export function timeoutError(timeoutMs: number, lastProgress: readonly ProgressView[]): DavitError {
  const pendingServices = lastProgress.filter((service) => !service.done);
  const onlyRoutesRemain = pendingServices.every(({ state }) => state === "converged");
  const names = pendingServices.map(({ service }) => service).join(" ");
  const command = onlyRoutesRemain ? "`davit status`" : `\`davit service ps ${names}\``;
  const summary = pendingServices.map((service) => `${service.service}: ${service.message}`).join("; ");
  return new DavitError(
    "timeout",
    `timed out after ${formatDuration(timeoutMs)}: ${summary || "the coordinator reported no progress"}`,
    {
      details: pendingServices.flatMap((service) =>
        failureDetails(service, (task) => hasProblem(task) || isWaiting(task)),
      ),
      hint:
        pendingServices.length > 0 && pendingServices.every(({ state }) => state === "unplaceable")
          ? UNSCHEDULABLE_HINT
          : `the change continues in the background: see ${command}. Use --timeout to wait longer`,
    },
  );
}

/** Returns the error if a service has failed. */
export function findFailure(
  progress: readonly ProgressView[],
  rollbackCommand: RollbackCommand,
): DavitError | undefined {
  // The services that only wait for a failed one come last, so that the error starts with the cause.
  const failedServices = progress
    .filter((service) => service.done && !service.ok)
    .toSorted((a, b) => Number(a.failedDependency !== undefined) - Number(b.failedDependency !== undefined));
  const [first, ...others] = failedServices;
  if (first === undefined) return undefined;
  const isUnschedulable = failedServices.some((service) => service.state === "unplaceable");
  const moreSuffix = others.length > 0 ? ` (also not done: ${describeOthers(others)})` : "";
  const { service: name } = first;
  if (!isUnschedulable && others.length === 0 && first.result === "cancelled")
    return new DavitError("rollout_failed", `${name}: ${first.message}`, {
      hint: `\`davit job run ${name}\` starts a new run`,
    });
  return new DavitError(
    isUnschedulable ? "unplaceable" : "rollout_failed",
    `${name}: ${first.message === "" ? `it is ${first.state}` : first.message}${moreSuffix}`,
    {
      details: [
        ...others.map((service) => ({ where: service.service, message: service.message })),
        ...failedServices.flatMap((service) => failureDetails(service, hasProblem)),
        ...updatedServicesDetails(failedServices),
      ],
      hint: isUnschedulable
        ? UNSCHEDULABLE_HINT
        : failureHint(first, rollbackHint(first, others, rollbackCommand)) + dataHint(first),
    },
  );
}

function describeOthers(others: readonly ProgressView[]): string {
  return others.length === 1 ? (others[0]?.service ?? "") : `${others.length} other services`;
}

/** Throws `rollout_failed` if no node serves the routes of a service. */
export function checkRoutesServed(progress: readonly ProgressView[]): void {
  const names = progress.flatMap(({ service, isUnserved }) => (isUnserved === true ? service : []));
  if (names.length === 0) return;
  throw new DavitError(
    "rollout_failed",
    `the stack is deployed, but no node serves the routes of ${names.join(", ")}`,
    {
      hint: "`davit status` says why, such as another program on port 80, unless all nodes have the label davit.ingress=off. The routes work as soon as the cause is gone",
    },
  );
}

function updatedServicesDetails(failedServices: readonly ProgressView[]): readonly ErrorDetail[] {
  const mixture = failedServices.find(({ deployment }) => deployment !== undefined)?.deployment?.mixture;
  if (mixture !== undefined) return mixture.map((message) => ({ message }));
  // An update that is no part of a deployment has only this.
  const names = new Set(failedServices.flatMap(({ failedUpdate }) => failedUpdate?.updatedServices ?? []));
  for (const { service } of failedServices) names.delete(service);
  if (names.size === 0) return [];
  return [{ message: `${[...names].join(", ")} ${names.size === 1 ? "stays" : "stay"} on the new version` }];
}

function failureHint(service: ProgressView, rollback: string): string {
  const { failedDependency: name = service.service, failedUpdate, tasks } = service;
  const undoneTask = failedUpdate?.task;
  const failedTasks = tasks.filter(hasAttemptFailed);
  const hasNoLogs =
    failedTasks.length === 0 ? failedUpdate !== undefined : failedTasks.every(({ state }) => state === "rejected");
  const taskFlag = undoneTask === undefined ? "" : ` --task ${undoneTask.id.slice(0, 12)}`;
  const logs = hasNoLogs && undoneTask === undefined ? "" : `\`davit service logs ${name}${taskFlag}\` and `;
  const culprit = [undoneTask, ...tasks].some(
    (task) => task?.failureCause === "health_check" && task.probeAnswer !== undefined,
  )
    ? "the program or healthcheck.test (healthcheck.disable: true runs it without a check)"
    : "the service";
  return `see ${logs}davit service ps --all ${name}. Correct ${culprit} and deploy again${rollback}`;
}

/** The message of an automatic rollback may have said this already. */
function dataHint({ dataRollback, message }: ProgressView): string {
  return dataRollback === undefined || message.includes(dataRollback)
    ? ""
    : `. If the new version has changed the data, ${dataRollback}`;
}

function rollbackHint(first: ProgressView, others: readonly ProgressView[], command: RollbackCommand): string {
  const { service: name, tasks, state, failedUpdate } = first;
  if (command === false) return "";
  if (first.deployment?.rollbackCommand !== undefined) return `, or run \`${first.deployment.rollbackCommand}\``;
  if (failedUpdate?.updatedServices.length === 0) return "";
  if (command !== undefined) return `, or run \`${command}\``;
  // A first deployment has no version to roll back to, and an automatic rollback has already happened.
  const isFirstVersion = tasks.length > 0 && tasks.every(({ specVersion }) => specVersion === 1);
  // The rollback of a dependency alone would not undo the change of the services that wait for it.
  const isAwaited = others.some(({ failedDependency }) => failedDependency === name);
  return state === "rolled_back" || isFirstVersion || isAwaited ? "" : `, or run \`davit service rollback ${name}\``;
}

function failureDetails(service: ProgressView, isListed: (task: TaskView) => boolean): readonly ErrorDetail[] {
  const undoneTask = service.failedUpdate?.task;
  const tasks = service.tasks
    .filter((task) => isListed(task) && !(task.node === undefined && service.message.endsWith(task.reason)))
    .filter(({ id }) => id !== undoneTask?.id);
  // The service's message has the reason. A task that was started again has its output in `lastFailure`.
  const undone = undoneTask === undefined ? [] : [{ ...undoneTask, ...undoneTask.lastFailure, reason: "" }];
  return [...undone, ...tasks]
    .slice(0, MAX_LISTED_FAILURES)
    .map((task) => ({ where: `${task.name} on ${task.node ?? "no node"}`, message: describeTaskFailure(task) }))
    .filter(({ message }) => message !== "");
}

function isWaiting({ state, healthy, reason }: TaskView): boolean {
  return state === "running" && healthy === undefined && reason !== "";
}

function hasProblem(task: TaskView): boolean {
  const hasFailed = hasAttemptFailed(task) || task.healthy === false;
  return hasFailed || (task.node === undefined && task.reason !== "");
}

function describeTaskFailure(task: TaskView): string {
  const lines = [task.reason];
  if (task.probeAnswer !== undefined) lines.push(`last health check: ${task.probeAnswer.trim()}`);
  if (task.lastOutput !== undefined && task.lastOutput.trim() !== "")
    lines.push(`last output:\n  ${task.lastOutput.trim().replaceAll("\n", "\n  ")}`);
  return lines.filter((line) => line !== "").join("\n");
}
