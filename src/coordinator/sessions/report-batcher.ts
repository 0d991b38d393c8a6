// Collects the status reports of agents and commits them in batches. Urgent reports (for example, a task became healthy
// or exited) are committed almost immediately, because the planner waits for them. Other reports wait up to `BATCH_MS`,
// so that starting thirty containers causes a few commits instead of a hundred. If an agent reports on a task of
// another node, the report is ignored.

import { mergeNodeReport } from "#core/assignments/merge-node-report.ts";
import { mergeStatus, stateRank } from "#core/assignments/merge-status.ts";
import { DavitError, DiskFullError, reasonOf } from "#core/base/errors.ts";
import type { NodeId, TaskId } from "#core/base/ids.ts";
import { withoutQuotedArguments } from "#core/base/program-name.ts";
import { withFailureHistory } from "#core/facts/services/crash-loops.ts";
import { downDependencyOf } from "#core/facts/services/down-dependency.ts";
import { MAX_LISTENING_PORTS } from "#core/facts/services/served-ports.ts";
import { serviceNameOf, displayStateOf, taskName } from "#core/facts/services/tasks.ts";
import { MAX_FRONT_ROUTES } from "#core/facts/stacks/front-routes.ts";
import { CONDITION_NAMES, CONDITION_TEXTS, describeCondition } from "#core/model/nodes/node-conditions.ts";
import type { Change, EventDraft, NodeStatus, Task, TaskStatus } from "#core/model/records.ts";
import { MAX_IMAGE_VOLUMES } from "#core/model/services/mounts.ts";
import { applyChanges, copyState, type State } from "#core/model/world.ts";
import { deleteTaskRecords } from "#core/plan/tasks/step.ts";
import type { Welcome } from "#core/protocol/frames.ts";
import { withPresentNodeFields, withPresentTaskFields } from "#core/protocol/previous-reports.ts";
import type { Clock, Timer } from "#ports/clock.ts";
import type { Log } from "#ports/log.ts";
import type { CommitQueue, CommitRequest } from "../base/commit-queue.ts";

export const BATCH_MS = 100;
/** An urgent report is committed after this delay, together with any others that arrive meanwhile. */
export const URGENT_BATCH_MS = 10;
/** Delay between retries while the disk is full. */
const DISK_FULL_RETRY_MS = 1_000;
/** Maximum length of a text in a report. A longer text indicates a faulty agent. */
const MAX_TEXT_CHARS = 4_096;

/** An agent's report about its node, such as the platform, resources and current problems. */
type NodeReport = Welcome["node"];

export class ReportBatcher {
  readonly #queue: CommitQueue;
  readonly #clock: Clock;
  readonly #log: Log;
  readonly #tasks = new Map<TaskId, { readonly nodeId: NodeId; readonly status: TaskStatus }>();
  readonly #removedTasks = new Map<TaskId, NodeId>();
  readonly #nodeReports = new Map<NodeId, NodeReport>();
  #timer: Timer | undefined;
  /** When the timer fires (boot clock). */
  #dueMs = 0;
  /** True if the last commit failed because the disk was full. */
  #isDiskFull = false;
  /**
   * A function that returns the state changes for the most recent batch of reports, even if committing that batch
   * failed.
   */
  #buildLastBatchCommit: ((state: State) => CommitRequest) | undefined;

  constructor(queue: CommitQueue, clock: Clock, log: Log) {
    this.#queue = queue;
    this.#clock = clock;
    this.#log = log;
  }

  addTaskStatuses(nodeId: NodeId, statuses: readonly TaskStatus[], removedTasks: readonly string[]): void {
    for (const status of statuses.map(withPresentTaskFields)) {
      const pending = this.#tasks.get(status.id);
      const newer = mergeStatus(pending?.nodeId === nodeId ? pending.status : undefined, shortenTexts(status));
      if (newer !== undefined) this.#tasks.set(status.id, { nodeId, status: newer });
    }
    for (const id of removedTasks) this.#removedTasks.set(id as TaskId, nodeId);
    const { task: storedTasks } = this.#queue.state;
    const isUrgent = statuses.some((status) => isUrgentReport(status, storedTasks.get(status.id)));
    this.#schedule(isUrgent ? URGENT_BATCH_MS : BATCH_MS);
  }

  addNodeReport(nodeId: NodeId, nodeReport: NodeReport): void {
    this.#nodeReports.set(nodeId, withPresentNodeFields(nodeReport));
    this.#schedule(URGENT_BATCH_MS);
  }

  /**
   * Commits the first report of a connecting node immediately. Resolves when the commit has succeeded or failed. Until
   * then, the stored status of its tasks may be stale.
   */
  commitFirstReport(nodeId: NodeId, nodeReport: NodeReport, statuses: readonly TaskStatus[]): Promise<void> {
    this.addNodeReport(nodeId, nodeReport);
    this.addTaskStatuses(nodeId, statuses, []);
    return this.#flush();
  }

  /**
   * Returns the state including the reports that cannot be saved because the disk is full. Use it for display only, not
   * for decisions.
   */
  withUnsavedReports(state: State): State {
    if (!this.#isDiskFull || this.#buildLastBatchCommit === undefined) return state;
    const copy = copyState(state);
    applyChanges(copy, this.#buildLastBatchCommit(state).changes);
    return copy;
  }

  #schedule(withinMs: number): void {
    const delayMs = this.#isDiskFull ? DISK_FULL_RETRY_MS : withinMs;
    const dueMs = this.#clock.bootMs() + delayMs;
    if (this.#timer !== undefined && this.#dueMs <= dueMs) return;
    this.#timer?.cancel();
    this.#dueMs = dueMs;
    this.#timer = this.#clock.after(delayMs, () => void this.#flush());
  }

  #flush(): Promise<void> {
    this.#timer?.cancel();
    this.#timer = undefined;
    const taskStatuses = [...this.#tasks.values()];
    const removedTasks = [...this.#removedTasks];
    const nodeReports = [...this.#nodeReports];
    const requeue = (): void => this.#requeue(taskStatuses, removedTasks, nodeReports);
    this.#tasks.clear();
    this.#removedTasks.clear();
    this.#nodeReports.clear();
    const buildCommit = (state: State): CommitRequest =>
      applyReports(state, taskStatuses, removedTasks, nodeReports, this.#clock.nowMs());
    this.#buildLastBatchCommit = buildCommit;
    return this.#queue
      .commit((state) => ({ ...buildCommit(state), result: undefined }))
      .then(() => void (this.#isDiskFull = false))
      .catch((error: unknown) => {
        const wasFull = this.#isDiskFull;
        this.#isDiskFull = error instanceof DiskFullError;
        if (!wasFull || !this.#isDiskFull)
          this.#log.error("cannot save the agents' status reports", { reason: reasonOf(error) });
        // Agents report each change only once. So requeue the reports if the commit failed because of a full disk or
        // because of another change in the same batch.
        if (this.#isDiskFull || (error instanceof DavitError && error.code === "out_of_sequence")) requeue();
      });
  }

  /** Requeues reports after a failed commit, unless newer ones have arrived. */
  #requeue(
    taskStatuses: readonly { readonly nodeId: NodeId; readonly status: TaskStatus }[],
    removedTasks: readonly (readonly [TaskId, NodeId])[],
    nodeReports: readonly (readonly [NodeId, NodeReport])[],
  ): void {
    for (const report of taskStatuses)
      if (!this.#tasks.has(report.status.id)) this.#tasks.set(report.status.id, report);
    for (const [id, nodeId] of removedTasks) this.#removedTasks.set(id, nodeId);
    for (const [id, nodeReport] of nodeReports) if (!this.#nodeReports.has(id)) this.#nodeReports.set(id, nodeReport);
    this.#schedule(BATCH_MS);
  }
}

/**
 * True if the planner may be waiting for this report: the task's container is created and awaits the order to start
 * (`isPrepareOnly`), or the task has a health result or has terminated.
 */
function isUrgentReport({ state, healthy }: TaskStatus, task: Task | undefined): boolean {
  if (state === "ready") return task?.isPrepareOnly === true;
  return state === "running" ? healthy !== undefined : stateRank(state) > stateRank("running");
}

/** Converts reports into state changes and events. Pure, as the commit queue requires. */
function applyReports(
  state: State,
  tasks: readonly { readonly nodeId: NodeId; readonly status: TaskStatus }[],
  removedTasks: readonly (readonly [TaskId, NodeId])[],
  nodeReports: readonly (readonly [NodeId, NodeReport])[],
  nowMs: number,
): CommitRequest {
  const changes: Change[] = [];
  const events: EventDraft[] = [];
  for (const { nodeId, status } of tasks) {
    const task = state.task.get(status.id);
    if (task?.nodeId !== nodeId) continue;
    const stored = state.taskStatus.get(status.id);
    const merged = mergeStatus(stored, status);
    if (merged === undefined) continue;
    // Both records share one string as their ID, which makes the frequent lookup of a task's status faster.
    const record = { ...withFailureHistory(stored, merged, nowMs, () => downDependencyOf(state, task)), id: task.id };
    changes.push({ op: "put", kind: "taskStatus", record });
    const event =
      stored?.state === merged.state &&
      stored.attempt === merged.attempt &&
      stored.healthy === merged.healthy &&
      stored.outage === merged.outage
        ? undefined
        : taskEvent(state, task, merged);
    if (
      merged.keptContainer !== undefined &&
      (stored?.attempt !== merged.attempt || stored.keptContainer === undefined)
    )
      events.push(newContainerEvent(state, task, merged));
    if (event !== undefined) events.push(event);
  }
  for (const [id, nodeId] of removedTasks) {
    const task = state.task.get(id);
    if (task?.nodeId !== nodeId || task.desired !== "remove") continue;
    changes.push(...deleteTaskRecords(state, id));
  }
  for (const [id, nodeReport] of nodeReports) {
    if (!state.node.has(id)) continue;
    const stored = state.nodeStatus.get(id);
    const record = mergeNodeReport(id, stored, nodeReport, nowMs);
    if (JSON.stringify(record) !== JSON.stringify(stored)) changes.push({ op: "put", kind: "nodeStatus", record });
    if (stored !== undefined && stored.bootId !== nodeReport.bootId)
      events.push(nodeEvent(state, id, "node.rebooted", "has rebooted"));
    events.push(...conditionEvents(state, stored, record));
  }
  return { changes, events };
}

/**
 * Returns an event such as "node.engine_failed" when a condition appears, and "node.engine_recovered" when it clears.
 */
export function conditionEvents(
  state: State,
  stored: NodeStatus | undefined,
  { id, conditions }: NodeStatus,
): EventDraft[] {
  return CONDITION_NAMES.flatMap((name) => {
    const [before, after] = [stored?.conditions?.[name], conditions?.[name]];
    if ((before === undefined) === (after === undefined)) return [];
    return after === undefined
      ? nodeEvent(state, id, `node.${name}_recovered`, `has recovered: ${CONDITION_TEXTS[name].recoveryMessage}`)
      : nodeEvent(state, id, `node.${name}_failed`, `has a problem: ${describeCondition(name, after)}`);
  });
}

function taskEvent(state: State, task: Task, status: TaskStatus): EventDraft {
  const node = state.node.get(task.nodeId ?? "")?.name ?? task.nodeId ?? "";
  const healthSuffix = status.healthy === undefined ? "" : status.healthy ? ", healthy" : ", unhealthy";
  // A new attempt keeps the reason of the last failure until it runs. That failure has its own event.
  const isReasonRepeated =
    status.attempt > 1 &&
    stateRank(status.state) < stateRank("running") &&
    status.reason === state.taskStatus.get(task.id)?.reason;
  const reasonSuffix = status.reason === "" || isReasonRepeated ? "" : `: ${status.reason}`;
  const name = taskName(task, state);
  const displayState = displayStateOf(task, status);
  return {
    type: `task.${displayState}`,
    subject: { kind: "task", id: task.id, name },
    message: `${name} on ${node}: ${displayState}${healthSuffix}${status.attempt > 1 ? `, attempt ${status.attempt}` : ""}${reasonSuffix}`,
    data: { service: serviceNameOf(task, state), node, task: task.id, attempt: status.attempt },
  };
}

function newContainerEvent(state: State, task: Task, status: TaskStatus): EventDraft {
  const event = taskEvent(state, task, status);
  const where = `${taskName(task, state)} on ${state.node.get(task.nodeId ?? "")?.name ?? task.nodeId}`;
  const message = `${where}: its container cannot start again, so davit tries a new one. The old one is kept until the next update or \`davit restart\`; to get its files, run \`docker cp ${status.keptContainer}:PATH .\` on that node`;
  return { ...event, type: "task.container_replaced", message };
}

/** Creates an event whose message is the node's name followed by `text`. */
export function nodeEvent(state: State, id: NodeId, type: string, text: string): EventDraft {
  const name = state.node.get(id)?.name ?? id;
  return { type, subject: { kind: "node", id, name }, message: `${name} ${text}` };
}

function shortenTexts(status: TaskStatus): TaskStatus {
  const truncate = (text: string): string =>
    text.length > MAX_TEXT_CHARS ? `${text.slice(0, MAX_TEXT_CHARS)}…` : text;
  const volumes = Object.entries(status.imageVolumes ?? {}).filter(
    (entry) => JSON.stringify(entry).length <= MAX_TEXT_CHARS,
  );
  return {
    ...status,
    ...(status.imageVolumes !== undefined && { imageVolumes: Object.fromEntries(volumes.slice(0, MAX_IMAGE_VOLUMES)) }),
    ...(status.listeningPorts !== undefined && { listeningPorts: status.listeningPorts.slice(0, MAX_LISTENING_PORTS) }),
    ...(status.frontReply !== undefined && {
      frontReply: { id: status.frontReply.id, answers: status.frontReply.answers.slice(0, MAX_FRONT_ROUTES) },
    }),
    ...(status.keptContainer !== undefined && { keptContainer: truncate(status.keptContainer) }),
    ...(status.hostname !== undefined && { hostname: truncate(status.hostname) }),
    ...(status.dataCheck?.changedPath !== undefined && {
      dataCheck: { changedPath: truncate(status.dataCheck.changedPath) },
    }),
    reason: withoutQuotedArguments(truncate(status.reason)),
    ...(status.lastOutput === undefined ? {} : { lastOutput: truncate(status.lastOutput) }),
    ...(status.probeAnswer === undefined ? {} : { probeAnswer: withoutQuotedArguments(truncate(status.probeAnswer)) }),
  };
}
