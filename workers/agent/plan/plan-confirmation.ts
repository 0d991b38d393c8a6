// After the agent starts, tasks with local data wait until a coordinator confirms the stored assignments (the list of
// tasks that this node must run). While the node was off, a user may have switched a volume to its copy on another
// node, or restored a backup there. A task on this node would then run on outdated data. Tasks also wait
// while the coordinator itself cannot tell which copy is the newest. Has no side effects.

import type { TaskAssignment } from "../../../src/core/model/assignments.ts";
import type { ObservedContainer, PlanInput } from "./types.ts";

/** The longest delay. After it, the tasks start anyway, because a node must recover without a coordinator. */
const MAX_CONFIRMATION_WAIT_MS = 60_000;
/** A confirmation from this long before the agent's start still counts, so that a restart of the agent delays nothing. */
const CONFIRMATION_LOOKBACK_MS = 10_000;

/** How often a waiting task checks for the confirmation. */
export const CONFIRMATION_CHECK_MS = 250;

/** Returns why the task must wait for a coordinator, or undefined if it may start. */
export function confirmationWaitReason(
  { uptimeMs, leaseLeftMs }: Pick<PlanInput, "uptimeMs" | "leaseLeftMs">,
  { volumes }: TaskAssignment,
): string | undefined {
  // `lineage` identifies the version of the data that the task must get.
  const volume = volumes.find(({ lineage, mustExist }) => mustExist && lineage !== undefined);
  if (volume === undefined || uptimeMs >= MAX_CONFIRMATION_WAIT_MS) return undefined;
  // `leaseLeftMs(length)` returns how much of `length` is left, counted from the last confirmation. The result below is
  // therefore positive only if a confirmation arrived after the agent's start, or less than `CONFIRMATION_LOOKBACK_MS`
  // before it.
  if (leaseLeftMs(uptimeMs + CONFIRMATION_LOOKBACK_MS) > 0) return undefined;
  return `waits up to ${MAX_CONFIRMATION_WAIT_MS / 1_000} s for a coordinator to confirm that ${volume.name} still has its current data on this node`;
}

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
  return `waits because volume ${volume.name} is on hold: another node may have newer data, see davit status`;
}
