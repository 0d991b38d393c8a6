// After the agent starts, tasks with local data wait until a coordinator confirms the stored assignments (the list of
// tasks that this node must run). While the node was off, a user may have switched a volume to its copy on another
// node, or restored a backup there. A task on this node would then run on outdated data. Has no side effects.

import type { TaskAssignment } from "../../../src/core/model/assignments.ts";
import type { PlanInput } from "./types.ts";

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
