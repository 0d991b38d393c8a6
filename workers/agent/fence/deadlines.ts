// Computes the deadlines of tasks that have a lease: a time-limited right to run, which heartbeats renew. The watchdog,
// a script on the host, kills a task at its deadline. Also formats and parses the deadline file that the watchdog
// reads. Has no side effects.

import type { TaskAssignment } from "#core/model/assignments.ts";

/** Milliseconds since boot, by task ID. A task without a deadline must not run. */
export type Deadlines = ReadonlyMap<string, number>;

/**
 * Returns the deadlines that lie in the future. `confirmedBootMs` is when the newest confirmed heartbeat was sent.
 *
 * A task that should stop gets no new deadline once its last deadline has passed. The coordinator may have replaced the
 * task by then, and Docker may still carry out an old request to start the task's container.
 */
export function nextDeadlines(
  previous: Deadlines,
  tasks: Iterable<TaskAssignment>,
  confirmedBootMs: number,
  nowBootMs: number,
): Deadlines {
  const deadlines = new Map([...previous].filter(([, deadlineMs]) => deadlineMs > nowBootMs));
  for (const { taskId, leaseMs, desired, container } of tasks) {
    if (leaseMs === undefined || (desired !== "running" && !deadlines.has(taskId))) continue;
    const deadlineMs = Math.floor(confirmedBootMs + leaseMs + container.stopGraceMs);
    if (deadlineMs > nowBootMs) deadlines.set(taskId, deadlineMs);
  }
  return deadlines;
}

export function formatDeadlines(deadlines: Deadlines): string {
  return [...deadlines].map(([taskId, deadlineMs]) => `${taskId} ${deadlineMs}\n`).join("");
}

/** Skips lines that cannot be read, as the watchdog does. */
export function parseDeadlines(text: string): Deadlines {
  return new Map([...text.matchAll(/^(\S+) (\d+)$/gm)].map(([, taskId = "", ms]) => [taskId, Number(ms)]));
}
