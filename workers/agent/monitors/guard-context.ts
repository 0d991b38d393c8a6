// Defines what the guards of a host's disk and memory need from the agent.

import type { TaskId } from "#core/base/ids.ts";
import type { TaskAssignment } from "#core/model/assignments.ts";
import { isProgram } from "#core/model/services/program.ts";
import type { Clock } from "#ports/clock.ts";
import type { Log } from "#ports/log.ts";
import type { ObservedContainer, Shortage } from "../plan/base/types.ts";

export type TaskContainer = { readonly task: TaskAssignment; readonly container: ObservedContainer };

export type GuardContext = {
  readonly clock: Clock;
  readonly log: Log;
  /** The containers of the assigned tasks, also the stopped ones. */
  readonly containers: () => readonly TaskContainer[];
  /** Has the task's attempt stopped, and counted as failed for this reason. */
  readonly failAttempt: (taskId: TaskId, shortage: Shortage, reason: string) => void;
  /** Called when something has changed that the agent reports or plans with. */
  readonly onChange: () => void;
};

/** Whether the task belongs to a stack that sleeps, and its file lets it use swap. */
export function mayUseSwap({ stackIdleMs, container, resources }: TaskAssignment): boolean {
  const { runtime } = container;
  // Docker's limit for swap includes the memory.
  const hasNoRoom = resources.limits.memoryBytes > 0 && runtime.memorySwapBytes === resources.limits.memoryBytes;
  // systemd runs a program outside the slice of these stacks.
  return stackIdleMs !== undefined && !hasNoRoom && !isProgram(container);
}

/** Keeps two digits, because each changed report is a write to the coordinator's database. */
export function roundedBytes(bytes: number): number {
  return Number(bytes.toPrecision(2));
}
