// Decides what a waiting command says about a service: a short status, why it waits, and what has failed. Pure.

import type { ProgressView } from "#contract/cluster/system.ts";
import type { TaskView } from "#contract/services/tasks.ts";
import { routineMessages } from "#core/model/services/routine-progress.ts";
import { formatTaskState, hasAttemptFailed } from "../../render/tasks.ts";

/** More names would not fit on the service's line. */
const MAX_NAMED_NODES = 3;
const STATE_LABELS: Readonly<Partial<Record<ProgressView["state"], string>>> = {
  unplaceable: "waiting for a node",
  rolling_back: "rolling back",
  paused: "paused",
  trial: "on trial",
  switched: "switched",
  removing: "removing",
  removed: "removed",
};

/** Returns a few words, such as "2 of 2 healthy on n1, n2". */
export function statusOf(service: ProgressView): string {
  const { state, result, done, ok, desired, healthy, updated, message, tasks } = service;
  if (result === "completed") return completedStatusOf(service);
  const label = result ?? STATE_LABELS[state];
  if (label !== undefined) return label;
  if (done && !ok) return failedStatusOf(service);
  const dependency = service.awaitedDependency;
  if (dependency !== undefined) return `waiting for ${dependency}`;
  if (desired === 0 || tasks.some(({ run }) => run !== undefined) || service.isJob === true)
    return message.split(/[:;] /)[0] ?? "";
  if (done)
    return hasCompleted(service)
      ? completedStatusOf(service)
      : `${healthy} of ${desired} healthy${describeNodes(tasks)}`;
  if (state === "watching") return `${healthy} of ${desired} healthy, monitoring`;
  return `${updated} of ${desired} ${healthy > updated ? "updated" : "healthy"}`;
}

/** A message such as "completed earlier" takes the place of the status, which it would repeat. */
function completedStatusOf({ message }: ProgressView): string {
  return /^completed [^;]+/.exec(message)?.[0] ?? "completed";
}

function failedStatusOf({ state, failedDependency }: ProgressView): string {
  if (failedDependency !== undefined) return `blocked by ${failedDependency}`;
  return state === "rolled_back" ? "rolled back" : "failed";
}

/** The coordinator reports the result `completed` only after the monitor period. */
function hasCompleted({ tasks }: ProgressView): boolean {
  return tasks.length > 0 && tasks.every(({ state }) => state === "complete");
}

function describeNodes(tasks: readonly TaskView[]): string {
  const running = tasks.filter((task) => task.desired === "running" && formatTaskState(task).startsWith("running"));
  const names = [...new Set(running.flatMap(({ node }) => node ?? []))].sort();
  if (names.length === 0) return "";
  return ` on ${names.length > MAX_NAMED_NODES ? `${names.length} nodes` : names.join(", ")}`;
}

/** Returns what the coordinator's message adds to the status. Often empty. */
export function noteOf(service: ProgressView): string {
  const covered = [statusOf(service), ...routineMessages(service.updated, service.desired)];
  return service.message
    .split("; ")
    .filter((part) => !covered.includes(part))
    .join("; ");
}

/** Returns a healthy task's warning in a service that has succeeded, such as a port that is not open. */
export function warningOf(service: ProgressView): string | undefined {
  if (!service.done || !service.ok) return undefined;
  const task = service.tasks.find(
    ({ desired, healthy, reason }) =>
      desired === "running" && healthy === true && reason !== "" && !service.message.includes(reason),
  );
  return task && describeTask(task, task.reason);
}

/** Adds the first reason that the note does not give yet. */
function withTaskReason(note: string, tasks: readonly TaskView[]): string {
  const task = tasks.find(({ reason }) => reason !== "" && !note.includes(reason));
  return task === undefined ? note : [note, describeTask(task, task.reason)].filter((part) => part !== "").join("; ");
}

/** Says what an unfinished service waits for. Empty if its status says so. */
export function waitReasonOf(service: ProgressView): string {
  const note = withTaskReason(noteOf(service), service.tasks);
  if (note !== "") return note;
  const stopping = service.tasks.find(({ desired }) => desired !== "running");
  if (stopping !== undefined) return describeTask(stopping, "stopping");
  const starting = service.tasks.find(({ healthy, state }) => healthy !== true && state !== "complete");
  if (starting === undefined || starting.run !== undefined) return "";
  const state = formatTaskState(starting);
  return describeTask(starting, state === "running" ? "running, not healthy yet" : state);
}

/** `reason` is equal for replicas that fail in the same way. */
export type Failure = { readonly reason: string; readonly text: string };

/** Returns what is failing in an unfinished service. */
export function failureOf(service: ProgressView): Failure | undefined {
  const failed = service.tasks.filter(
    (task) => task.desired === "running" && task.reason !== "" && (hasAttemptFailed(task) || task.healthy === false),
  );
  const task = failed.find(({ isOutdated }) => isOutdated !== true) ?? failed[0];
  return task && { reason: task.reason, text: describeTask(task, task.reason) };
}

/** An outdated task is not always the older one: in a rollback, it is the one that has just failed. */
function describeTask({ name, node, isOutdated, specVersion }: TaskView, text: string): string {
  return `${name}${isOutdated === true ? ` (version ${specVersion})` : ""}${node === undefined ? "" : ` on ${node}`}: ${text}`;
}
