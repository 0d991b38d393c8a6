// Counts the tasks that a service or a stack should have running, for the command line and the dashboard. Pure.

type TaskCounts = { readonly desired: number; readonly completed?: number | undefined };

/** A task that has completed, such as a migration, is not missing. */
export function expectedTaskCount({ desired, completed = 0 }: TaskCounts): number {
  return Math.max(0, desired - completed);
}

export function hasOnlyCompletedTasks(counts: TaskCounts): boolean {
  return counts.desired > 0 && expectedTaskCount(counts) === 0;
}
