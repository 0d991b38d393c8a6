// Decides which containers of a node are frozen and thawed together, and may sleep now: all tasks of a stack with
// `x-davit.idle`, or one task of a service that the coordinator has put into light sleep. Pure.

import type { ServiceId, TaskId } from "#core/base/ids.ts";
import type { TaskAssignment } from "#core/model/assignments.ts";
import { isFinalState } from "../plan/base/transitions.ts";
import type { TaskRun } from "../plan/base/types.ts";

export type RunningContainer = { readonly id: string; readonly pid: number; readonly address: string };
export type Member = { readonly task: TaskAssignment; readonly container: RunningContainer };

export type SleepGroup = {
  /** Changes with any container, and with any version, because Docker may then have to change resource limits. */
  readonly key: string;
  readonly members: readonly Member[];
} & (
  | { readonly kind: "stack"; readonly name: string; readonly idleMs: number }
  | { readonly kind: "task"; readonly name: string; readonly serviceId: ServiceId }
);

export type SleepInput = {
  readonly tasks: readonly TaskAssignment[];
  readonly runs: ReadonlyMap<TaskId, TaskRun>;
  /** Returns the container of a task that runs and is healthy. */
  readonly readyContainerOf: (task: TaskAssignment) => RunningContainer | undefined;
  readonly sleepingServices: ReadonlySet<ServiceId>;
};

export function sleepGroupsOf(input: SleepInput): readonly SleepGroup[] {
  const { tasks, sleepingServices } = input;
  const stacks = new Set(tasks.flatMap(({ stack, stackIdleMs }) => (stackIdleMs === undefined ? [] : (stack ?? []))));
  const tasksByStack = Map.groupBy(stacks.size === 0 ? [] : tasks, ({ stack }) => stack);
  const singles = tasks
    .filter(({ serviceId, stackIdleMs }) => sleepingServices.has(serviceId) && stackIdleMs === undefined)
    .flatMap((task) => memberOf(input, task) ?? [])
    .map((member): SleepGroup => {
      const { serviceName: name, serviceId } = member.task;
      return { kind: "task", name, serviceId, key: keyOf([member]), members: [member] };
    });
  return [
    ...singles,
    ...[...stacks].flatMap((stack) => stackGroupOf(input, stack, tasksByStack.get(stack) ?? []) ?? []),
  ];
}

/** A task that starts, stops or does a job may need the others, so all stay awake. */
function stackGroupOf(input: SleepInput, name: string, tasks: readonly TaskAssignment[]): SleepGroup | undefined {
  const members: Member[] = [];
  let idleMs = 0;
  for (const task of tasks) {
    const run = input.runs.get(task.taskId);
    if (isAtRest(task, run)) continue;
    const member = memberOf(input, task);
    if (member === undefined || task.stackIdleMs === undefined) return undefined;
    // A frozen task could not show that its new version keeps running.
    if (task.isJob || task.isOneOff === true || run?.status.isMonitored === true) return undefined;
    members.push(member);
    idleMs = Math.max(idleMs, task.stackIdleMs);
  }
  return members.length === 0
    ? undefined
    : { kind: "stack", name, idleMs, members, key: `${keyOf(members)} ${idleMs}` };
}

/** Whether a task has no process, and gets none without a new assignment. */
function isAtRest({ desired, onlyPrepare, isOneOff }: TaskAssignment, run: TaskRun | undefined): boolean {
  if (run === undefined) return desired === "remove";
  const { state, exhausted } = run.status;
  if (isFinalState(state)) return desired !== "running" || exhausted || run.retryAtMs === undefined;
  return state === "ready" && onlyPrepare === true && isOneOff !== true;
}

function memberOf({ runs, readyContainerOf }: SleepInput, task: TaskAssignment): Member | undefined {
  const isKept = task.desired === "running" && runs.get(task.taskId)?.failureReason === undefined;
  const container = isKept ? readyContainerOf(task) : undefined;
  return container && { task, container };
}

function keyOf(members: readonly Member[]): string {
  const keys = members.map(({ task, container }) => `${container.id}/${container.pid}/${task.specVersion}`);
  return keys.toSorted().join(" ");
}
