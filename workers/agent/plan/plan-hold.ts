// Keeps a task from starting while the coordinator cannot tell which copy of its data is the newest. Has no side
// effects.

import type { TaskAssignment } from "#core/model/assignments.ts";
import type { ObservedContainer } from "./base/types.ts";

/**
 * Returns why the task must wait while one of its volumes is on hold, or undefined if it may start. `containers` holds
 * the containers of all its attempts.
 */
export function holdWaitReason(
  { volumes, leaseMs }: TaskAssignment,
  containers: readonly ObservedContainer[],
): string | undefined {
  const volume = volumes.find(({ isOnHold }) => isOnHold === true);
  // A task whose process has just crashed was using this data anyway, so it may restart. That does not hold for a task
  // with a lease, which its node may have stopped so that another node can take over.
  const hasJustRun = containers.some(
    ({ state, startedAtMs, isExitUnobserved }) =>
      state === "exited" && startedAtMs !== undefined && isExitUnobserved !== true,
  );
  if (volume === undefined || (hasJustRun && leaseMs === undefined)) return undefined;
  return `waits because another node may have newer data of volume ${volume.name}: see \`davit status\``;
}
