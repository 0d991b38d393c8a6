// Defines the record of a rollout, which is the change of a service from one version to another, and users' requests
// to pause, resume or promote a rollout. Only the control loop writes rollouts. Pure.

import type { RolloutState } from "#contract/base/constants.ts";
import type { ServiceId, TaskId, WallMs } from "../../base/ids.ts";

export type { RolloutState } from "#contract/base/constants.ts";

/** The newest rollout of a service. There is one record per service. Key: the service's id. */
export type Rollout = {
  readonly id: ServiceId;
  readonly fromVersion?: number;
  readonly toVersion: number;
  /** The value of the service's counter of forced restarts that this rollout applies. */
  readonly forceUpdateCount: number;
  readonly state: RolloutState;
  readonly startedAtMs: WallMs;
  readonly completedAtMs?: WallMs;
  readonly message: string;
  /** The TCP ports on which the new tasks must listen, because the old ones served their clients. */
  readonly requiredPorts?: readonly number[];
  /**
   * The routes of other services that must work after the update as they did before, until they have. `askedAgainAtMs`
   * is set once the old tasks are gone.
   */
  readonly fronts?: { readonly routes: readonly FrontRoute[]; readonly askedAgainAtMs?: WallMs };
  /** Set if all tasks had `fromVersion` and were healthy when the rollout began. */
  readonly wasHealthy?: true;
  /** Set once a failed version may have changed the data. Later rollouts keep it until one of them has succeeded. */
  readonly isDataNewer?: true;
  /** Set while the rollout is blocked by a dependency. `message` names that service. */
  readonly isBlocked?: true;
  /** When the last batch became healthy. The next batch starts `delayMs` later. */
  readonly batchDoneAtMs?: WallMs;
  /** When all tasks were healthy. The monitor period (`monitorMs`) starts then. */
  readonly convergedAtMs?: WallMs;
  /** Tasks of `toVersion` that failed in this rollout. Each counts once. */
  readonly failedTaskIds: readonly TaskId[];
  /** How many of the failed tasks are ignored because a user resumed the rollout. */
  readonly ignoredFailures?: number;
  /** The number of unhealthy tasks when the rollout completed. Absent means 0. */
  readonly unhealthyCount?: number;
  /** Set while edge nodes have yet to get the version of a finished rollout: its message once they all have it. */
  readonly finalMessage?: string;
  /** Set if the rollout completed while all of its nodes were offline, so that no task had tried its version. */
  readonly isUntried?: true;
  /**
   * `done` is the highest number of updated slots (replicas) so far, `total` is the total number of slots, and `atMs`
   * is when `done` last increased. The progress deadline is measured from `atMs`.
   */
  readonly progress?: { readonly done: number; readonly total: number; readonly atMs: WallMs };
  /** Since when all new tasks of a canary or blue-green update have been continuously healthy. */
  readonly healthySinceMs?: WallMs;
  /** When the new tasks of a canary or blue-green update were promoted (accepted), which ended their trial. */
  readonly promotedAtMs?: WallMs;
  /** Set while paused: the previous state, the time of the pause, and whether a user paused it. */
  readonly paused?: {
    readonly previousState: RolloutState;
    readonly atMs: WallMs;
    readonly isManual: boolean;
    /** Absent for other failures, and in old records. */
    readonly cause?: PauseCause;
  };
  /** How many promote and resume requests have been handled. Absent means none. */
  readonly handledRequests?: Omit<RolloutRequest, "paused">;
};

/** `address` is the host name and path. `hasWorked` is set once it has answered below 500 before the update's end. */
export type FrontRoute = { readonly serviceId: ServiceId; readonly address: string; readonly hasWorked?: true };

export type PauseCause = "no_progress";

export type UpdateStatus = {
  readonly state: "updating" | "paused" | "completed" | "rollback_started" | "rollback_paused" | "rollback_completed";
  readonly startedAtMs: WallMs;
  readonly completedAtMs?: WallMs;
  readonly message: string;
};

/**
 * Users' requests for a rollout. While `paused` is true, no new task updates start. `promotions` counts the requests to
 * promote. `resumes` counts the requests to resume after a failure.
 */
export type RolloutRequest = { readonly paused: boolean; readonly promotions: number; readonly resumes: number };
