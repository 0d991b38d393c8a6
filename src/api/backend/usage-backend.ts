// Defines the interface through which the API reads resource usage from the coordinator. Calls succeed even if a node
// does not respond.

import type { UsageHistoryView, UsageView } from "#contract/monitoring/usage.ts";
import type { UsageReading } from "#core/model/nodes/usage-counters.ts";
import type { Node } from "#core/model/records.ts";
import type { ErrorsByRoute } from "#core/usage/route-errors.ts";

/** The usage counters of a node, or a string that explains why they are missing. */
export type NodeReading = { readonly node: Node; readonly reading: UsageReading | string };

export interface UsageBackend {
  /** Returns the average usage of the last few seconds. Takes a second if there was no recent call. */
  readonly currentUsage: () => Promise<UsageView>;
  /** Returns the raw counters, for clients that calculate rates themselves. */
  readonly rawCounters: () => Promise<readonly NodeReading[]>;
  /** Returns the 5xx answers of the routes, as of the last full minute. */
  routeErrors(): ErrorsByRoute;
  /** Returns the usage history. `key` is the ID of a node or service, or CLUSTER_SERIES_KEY. */
  history(key: string, seconds: number): Promise<UsageHistoryView>;
}
