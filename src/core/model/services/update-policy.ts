// Re-exports the types of update and rollback policies from the contract, and adds their defaults. Pure.

import type { ServiceSpec } from "#contract/services/service-spec.ts";
import type { UpdatePolicy } from "#contract/services/update-policy.ts";

export type * from "#contract/services/update-policy.ts";

/** Swarm's defaults. `ServiceSpec.automatic` says where davit decides instead. */
export const DEFAULT_UPDATE_POLICY: UpdatePolicy = {
  parallelism: 1,
  delayMs: 0,
  order: "stop-first",
  failureAction: "pause",
  maxFailureRatio: 0,
  monitorMs: 5_000,
};

/** The default time that a rollout may go without progress. */
export const DEFAULT_PROGRESS_DEADLINE_MS = 600_000;

type Policies = Pick<ServiceSpec, "update" | "rollback" | "automatic">;

/** Returns undefined if davit chooses the order. A rollback without an order of its own uses the update's. */
export function chosenOrderOf(
  { update, rollback, automatic = [] }: Policies,
  isRollback = false,
): UpdatePolicy["order"] | undefined {
  if (isRollback && !(automatic.includes("rollbackOrder") && rollback.order === "stop-first")) return rollback.order;
  return automatic.includes("order") && update.order === "stop-first" ? undefined : update.order;
}

/** Returns undefined if davit chooses. A failed canary or blue-green update has the old tasks, and waits for a user. */
export function chosenFailureActionOf({ update, automatic = [] }: Policies): UpdatePolicy["failureAction"] | undefined {
  const isOpen = automatic.includes("failureAction") && update.failureAction === "pause";
  return isOpen && update.strategy === undefined ? undefined : update.failureAction;
}

/** Returns the spec's `automatic` without the settings that a command makes. */
export function automaticAfter(
  { automatic }: Policies,
  isSet: (policy: "update" | "rollback", field: "order" | "failureAction") => boolean,
): Pick<ServiceSpec, "automatic"> {
  const kept = automatic?.filter(
    (name) => !(name === "rollbackOrder" ? isSet("rollback", "order") : isSet("update", name)),
  );
  return kept === undefined ? {} : { automatic: kept };
}
