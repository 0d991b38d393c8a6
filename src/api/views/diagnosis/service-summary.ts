// Defines the facts about a service from which its view and its problem are derived.

import type { ServiceView } from "#contract/services/services.ts";
import type { Service, ServiceVersion, Task } from "#core/model/records.ts";

export type ServiceProblem = NonNullable<ServiceView["problem"]>;

/** A service with its current tasks, computed once for the service view and the progress view. */
export type ServiceSummary = {
  readonly service: Service;
  readonly version: ServiceVersion;
  /** All stored tasks, including those that have ended. */
  readonly tasks: readonly Task[];
  /** The tasks that should run and are not being removed from load balancing. */
  readonly activeTasks: readonly Task[];
  /**
   * The active tasks that count as the service's replicas. While two versions run side by side, only the tasks of the
   * serving version count.
   */
  readonly serving: readonly Task[];
  readonly runningCount: number;
  readonly healthy: readonly Task[];
  /** The number of tasks that the service should have. */
  readonly desiredTaskCount: number;
  /** True if the service has no active tasks, and no task is still stopping on a reachable node. */
  readonly hasNoTasksLeft: boolean;
};
