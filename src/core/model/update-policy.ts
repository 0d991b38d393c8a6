// Re-exports the types of update and rollback policies from the contract, and adds their defaults. Pure.

import type { UpdatePolicy } from "../../contract/update-policy.ts";

export type * from "../../contract/update-policy.ts";

/** The policy of a service whose Compose file has no update settings. */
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
