// Decides which logs to read and which nodes to ask when a user requests logs. Each attempt (one start of a task) has
// its own log. Nodes also keep logs of tasks and services that the coordinator has deleted, so the rules use the log
// descriptions that the nodes send. Pure.

import { nodesForTemplates } from "../facts/nodes/node-constraints.ts";
import { failedTaskOfRollback } from "../facts/services/failed-update.ts";
import { isDesiredOrNotTerminated } from "../facts/services/tasks.ts";
import type { Node, Service, Task } from "../model/records.ts";
import { type State, versionKey } from "../model/world.ts";
import type { AttemptLog } from "../protocol/log-calls.ts";

/** A log must match every field that is set. */
export type LogSelection = {
  readonly stack?: string;
  /** Full names. A name also selects the logs of removed services with the same name. */
  readonly services?: readonly string[];
  /** Each entry is a task's name, its ID or the start of its ID. The task must match all entries. */
  readonly taskRefs: readonly string[];
  /** Run numbers start again when a job is created anew, so an existing job is also identified by its ID. */
  readonly run?: { readonly serviceId?: string; readonly number: number };
  readonly attempt?: number;
  /** Selects all logs that the nodes keep. Otherwise, only the last attempts of the newest tasks are selected. */
  readonly includesHistory: boolean;
};

/** A log with its node and the name of its task. */
export type NodeLog = AttemptLog & { readonly node: Node; readonly task: string };

/** The current attempt, and the one before it, which shows why the task was restarted. */
const RECENT_ATTEMPTS = 2;

export function toNodeLog(state: State, node: Node, log: AttemptLog): NodeLog {
  // Containers that older agents created have no label with the job's run number.
  const run = log.run ?? state.task.get(log.taskId)?.run;
  const task = `${log.service}${run === undefined ? "" : `.run-${run}`}.${log.slot === 0 ? node.name : log.slot}`;
  return { ...log, ...(run !== undefined && { run }), node, task };
}

/** Describes the log of a task's current attempt from the coordinator's records. Undefined if it has no node. */
export function currentLogOf(state: State, task: Task): NodeLog | undefined {
  const node = state.node.get(task.nodeId ?? "");
  const spec = state.serviceVersion.get(versionKey(task.serviceId, task.specVersion))?.spec;
  const service = state.service.get(task.serviceId) ?? spec;
  if (node === undefined || service === undefined) return undefined;
  return toNodeLog(state, node, {
    service: service.name,
    serviceId: task.serviceId,
    ...(service.stack !== undefined && { stack: service.stack }),
    taskId: task.id,
    slot: task.slot,
    version: task.specVersion,
    attempt: state.taskStatus.get(task.id)?.attempt ?? 1,
    startedAtMs: task.createdAtMs,
  });
}

/**
 * Whether the log belongs to a selected task. Containers of `davit run` (their service has `oneOffSourceId`) are selected
 * only if the selection names a service or a task.
 */
export function belongsToSelectedTask(state: State, selection: LogSelection, log: NodeLog): boolean {
  const { stack, services, taskRefs, run } = selection;
  const hasServiceOrTaskFilter = services !== undefined || taskRefs.length > 0;
  return (
    (hasServiceOrTaskFilter || state.service.get(log.serviceId)?.oneOffSourceId === undefined) &&
    (stack === undefined || log.stack === stack) &&
    (services?.includes(log.service) ?? true) &&
    taskRefs.every((ref) => log.task === ref || (ref.length >= 4 && log.taskId.startsWith(ref))) &&
    (run === undefined || (log.serviceId === (run.serviceId ?? log.serviceId) && log.run === run.number))
  );
}

/** Returns the current attempt's log of each selected task that its agent has reported on. */
export function selectedTaskLogs(state: State, selection: LogSelection): readonly NodeLog[] {
  return [...state.task.values()]
    .filter((task) => state.taskStatus.has(task.id))
    .flatMap((task) => currentLogOf(state, task) ?? [])
    .filter((log) => belongsToSelectedTask(state, selection, log));
}

/**
 * Like `selectedTaskLogs`, but covers only each replica's current tasks, or else the replica's newest ended task. Adds
 * the task that shows why a service has gone back by itself.
 */
export function recentTaskLogs(state: State, selection: LogSelection): readonly NodeLog[] {
  const failedIds = new Set<string>(
    servicesOf(state, selection).flatMap((service) => failedTaskOfRollback(state, service)?.id ?? []),
  );
  return [...Map.groupBy(selectedTaskLogs(state, selection), slotKey).values()].flatMap((logs) => {
    const current = logs.filter(({ taskId }) => isCurrentTask(state, taskId));
    const recent = current.length > 0 ? current : newest(logs);
    return logs.filter((log) => recent.includes(log) || failedIds.has(log.taskId));
  });
}

export function isCurrentTask(state: State, taskId: string): boolean {
  const task = state.task.get(taskId);
  return task !== undefined && isDesiredOrNotTerminated(state, task);
}

/** Whether the selection can include tasks that the coordinator has deleted. Their logs can be on any node. */
export function needsAllNodes(state: State, selection: LogSelection): boolean {
  if (selection.taskRefs.some((ref) => state.task.has(ref))) return false;
  if (selection.includesHistory) return true;
  const names = selection.services ?? servicesOf(state, selection).map(({ name }) => name);
  const namesWithTasks = new Set(selectedTaskLogs(state, selection).map(({ service }) => service));
  return names.length === 0 || names.some((name) => !namesWithTasks.has(name));
}

/**
 * Returns the nodes that may have logs of deleted tasks. An edge node is among them if a stored version of a selected
 * service asks for it. Nothing is known about a removed service, so its logs may be on any node.
 */
export function nodesWithPossibleLogs(state: State, selection: LogSelection): readonly Node[] {
  const { services: names } = selection;
  const services = servicesOf(state, selection).filter(({ name }) => names?.includes(name) ?? true);
  if (services.length < (names?.length ?? 1)) return [...state.node.values()];
  const versions = [...state.serviceVersion.values()].filter(({ serviceId }) =>
    services.some(({ id }) => id === serviceId),
  );
  return nodesForTemplates(
    state,
    versions.map(({ spec }) => spec.template),
  );
}

/** Chooses among the logs that the nodes have listed. */
export function selectLogs(state: State, selection: LogSelection, listed: readonly NodeLog[]): readonly NodeLog[] {
  const logs = listed.filter(
    (log) => belongsToSelectedTask(state, selection, log) && log.attempt === (selection.attempt ?? log.attempt),
  );
  if (selection.includesHistory) return logs;
  const recent = recentTaskLogs(state, selection);
  const taskIds = new Set(
    [...recent, ...lastDeletedTaskLogs(state, selection, logs, recent)].map(({ taskId }) => taskId),
  );
  return [...Map.groupBy(logs, ({ taskId }) => taskId)].flatMap(([taskId, attempts]) =>
    taskIds.has(taskId) ? attempts.toSorted((a, b) => b.attempt - a.attempt).slice(0, RECENT_ATTEMPTS) : [],
  );
}

/**
 * Returns the newest log of each slot, for services without tasks, such as those scaled to zero. A removed service
 * counts only if the selection names that service, or names a stack that has no services left. A new service with the
 * same name hides the removed service.
 */
function lastDeletedTaskLogs(
  state: State,
  selection: LogSelection,
  logs: readonly NodeLog[],
  recent: readonly NodeLog[],
): readonly NodeLog[] {
  const services = servicesOf(state, selection);
  const includesRemoved = selection.services !== undefined || (selection.stack !== undefined && services.length === 0);
  return [...Map.groupBy(logs, ({ service }) => service)].flatMap(([name, logsWithName]) => {
    if (recent.some(({ service }) => service === name)) return [];
    const removedId = includesRemoved ? newest(logsWithName)[0]?.serviceId : undefined;
    const serviceId = services.find((service) => service.name === name)?.id ?? removedId;
    const serviceLogs = logsWithName.filter((log) => log.serviceId === serviceId);
    return [...Map.groupBy(serviceLogs, slotKey).values()].flatMap((slotLogs) => newest(slotLogs));
  });
}

function servicesOf(state: State, { stack }: LogSelection): readonly Service[] {
  return [...state.service.values()].filter(
    (service) => service.oneOffSourceId === undefined && (stack === undefined || service.stack === stack),
  );
}

/** A slot is the number of a replica. Tasks of global services have slot 0, so their node identifies them. */
function slotKey({ serviceId, slot, node }: NodeLog): string {
  return `${serviceId}/${slot === 0 ? node.id : slot}`;
}

/** Returns the log that started last, as a list with at most one entry. */
function newest(logs: readonly NodeLog[]): readonly NodeLog[] {
  return logs.toSorted((a, b) => b.startedAtMs - a.startedAtMs).slice(0, 1);
}
