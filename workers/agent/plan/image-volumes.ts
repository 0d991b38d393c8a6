// Reports the volumes that a task has for its image's VOLUME paths, and lets only one task at a time use them. Has no
// side effects.

import { deepEqual } from "#core/base/canonical.ts";
import type { TaskAssignment } from "#core/model/assignments.ts";
import { isUp, type ObservedContainer, type PlanInput, type TaskRun } from "./base/types.ts";

export function withImageVolumes(run: TaskRun, container: ObservedContainer | undefined): TaskRun {
  const imageVolumes = container?.state === "created" ? undefined : container?.imageVolumes;
  if (imageVolumes === undefined || deepEqual(imageVolumes, run.status.imageVolumes)) return run;
  return { ...run, status: { ...run.status, imageVolumes } };
}

/** A task and its replacement can meet on one node, as when that node returns, or its drain is cancelled. */
export function otherWriterReason(
  { containers, runs, tasks }: Pick<PlanInput, "containers" | "runs" | "tasks">,
  { taskId, imageVolumes }: TaskAssignment,
): string | undefined {
  const names = Object.values(imageVolumes ?? {});
  if (names.length === 0) return undefined;
  const shares = (other?: Pick<TaskAssignment, "imageVolumes">): boolean =>
    Object.values(other?.imageVolumes ?? {}).some((name) => names.includes(name));
  const hasRun = runs.get(taskId)?.status.imageVolumes !== undefined;
  // A previous task that is between two attempts is about to use them again.
  const isTaken =
    containers.some((container) => isUp(container) && container.hasDied !== true && shares(container)) ||
    (!hasRun &&
      [...runs].some(
        ([id, { status }]) => tasks.get(id)?.desired === "running" && !status.exhausted && shares(status),
      ));
  return isTaken ? "waits until the previous task has stopped, whose data it takes over" : undefined;
}
