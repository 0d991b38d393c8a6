// Lets the stacks with `x-davit.idle` start and stop a few at a time. Together they can be larger than the host's
// memory, and all at once they would only push each other into swap, until their time limits end them. Pure.

import type { TaskAssignment } from "#core/model/assignments.ts";
import { isFinalState } from "./base/transitions.ts";
import type { Operation, PlanInput, StackLimits, TaskRun, TimedWait } from "./base/types.ts";

const TURN_REASON = "waits for its turn: stacks with x-davit.idle start a few at a time";
/** Nothing wakes the planner when memory becomes free or a turn runs out. */
const TURN_CHECK_MS = 1_000;
/** A stack that does not become healthy keeps the others waiting for only this long. */
const MAX_TURN_MS = 120_000;
const MAX_STARTS = 3;
/** Nothing tells how large a stack is before it has started. Most are smaller than this. */
const BYTES_PER_START = 1024 ** 3;

type Input = Pick<PlanInput, "tasks" | "runs" | "bootId" | "nowMs" | "stoppingContainerIds" | "stackLimits">;

export type SleepMemory = {
  /** Without swap. */
  readonly availableBytes: number;
  readonly swappedBytes: number;
};

/** A stop reads at most what is in swap, so stops take turns only if that does not fit into the memory. */
export function stackLimitsOf(memory: SleepMemory | undefined): Omit<StackLimits, "requested"> {
  const { availableBytes = Infinity, swappedBytes = 0 } = memory ?? {};
  return {
    starts: Math.min(MAX_STARTS, Math.max(1, Math.floor(availableBytes / BYTES_PER_START))),
    stops: swappedBytes <= availableBytes ? Infinity : 2,
  };
}

type Progress = {
  /** When its first running task was started. Undefined if none runs. */
  readonly beganAtMs: number | undefined;
  readonly isUnfinished: boolean;
};

/** The turns of one planning pass. The stacks that ask first get the free ones. */
export class StackTurns {
  readonly #input: Input;
  readonly #limits: StackLimits | undefined;
  readonly #progress = new Map<string | undefined, Progress>();
  readonly #starting = new Set<string | undefined>();

  constructor(input: Input) {
    this.#input = input;
    const tasks = [...input.tasks.values()].filter(({ stackIdleMs }) => stackIdleMs !== undefined);
    this.#limits = tasks.length === 0 ? undefined : input.stackLimits?.();
    const wanted = tasks.filter(({ desired, onlyPrepare }) => desired === "running" && onlyPrepare !== true);
    for (const [stack, own] of Map.groupBy(wanted, (task) => task.stack)) {
      const progress = progressOf(input, own);
      const ageMs = Math.abs(input.nowMs - (progress.beganAtMs ?? -Infinity));
      this.#progress.set(stack, progress);
      if (progress.isUnfinished && ageMs < MAX_TURN_MS) this.#starting.add(stack);
    }
  }

  /** Lower numbers must ask first. */
  rankOf(task: TaskAssignment | undefined): number {
    const requested = this.#limits?.requested ?? [];
    return requested.includes(task?.stack ?? "") ? requested.indexOf(task?.stack ?? "") : requested.length;
  }

  /** Call it when nothing else keeps a task from starting. Returns undefined if its stack has a turn, or gets one. */
  take(task: TaskAssignment): TimedWait | undefined {
    return this.#grant(task) ? undefined : { reason: TURN_REASON, wakeAtMs: this.#input.nowMs + TURN_CHECK_MS };
  }

  /** A requested stack need not wait for the others' starts. */
  #grant({ stack, stackIdleMs, onlyPrepare }: TaskAssignment): boolean {
    if (stackIdleMs === undefined || onlyPrepare === true || this.#limits === undefined) return true;
    if (this.#starting.has(stack) || this.#progress.get(stack)?.beganAtMs !== undefined) return true;
    const { starts, requested } = this.#limits;
    if (this.#starting.size >= starts + (requested.includes(stack ?? "") ? 1 : 0)) return false;
    this.#starting.add(stack);
    return true;
  }

  /** Returns how long ago the stack's turn began, 0 while it waits, and undefined if it takes no turns. */
  ageMsOf({ stack, stackIdleMs }: TaskAssignment): number | undefined {
    const { nowMs } = this.#input;
    return stackIdleMs === undefined ? undefined : nowMs - (this.#progress.get(stack)?.beganAtMs ?? nowMs);
  }

  /** Leaves out the stops of whole stacks that must wait. An update keeps some task, and never waits. */
  withoutWaitingStops(operations: readonly Operation[]): readonly Operation[] {
    const { tasks, runs, stoppingContainerIds } = this.#input;
    const { stops = Infinity } = this.#limits ?? {};
    if (stops === Infinity) return operations;
    const leaves = (task: TaskAssignment | undefined): task is TaskAssignment =>
      task?.stackIdleMs !== undefined && task.desired !== "running" && !this.#progress.has(task.stack);
    const isStopping = ({ taskId }: TaskAssignment): boolean =>
      stoppingContainerIds.has(runs.get(taskId)?.status.containerId ?? "");
    const stopping = new Set(
      [...tasks.values()].filter((task) => leaves(task) && isStopping(task)).map((task) => task.stack),
    );
    return operations.filter((operation) => {
      const task =
        operation.kind === "stop" && operation.taskId !== undefined ? tasks.get(operation.taskId) : undefined;
      if (!leaves(task)) return true;
      if (stopping.size < stops) stopping.add(task.stack);
      return stopping.has(task.stack);
    });
  }
}

function progressOf({ runs, bootId }: Input, tasks: readonly TaskAssignment[]): Progress {
  const own = tasks.map(({ taskId }) => runs.get(taskId));
  const isUp = (run: TaskRun | undefined): run is TaskRun =>
    run?.bootId === bootId && (run.status.state === "starting" || run.status.state === "running");
  const starts = own.filter(isUp).map(({ status }) => status.stateAtMs);
  const isDone = (run: TaskRun | undefined): boolean =>
    (isUp(run) && run.status.healthy === true) || (run?.bootId === bootId && isFinalState(run.status.state));
  return {
    beganAtMs: starts.length === 0 ? undefined : Math.min(...starts),
    isUnfinished: !own.every(isDone),
  };
}
