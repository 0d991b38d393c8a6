// Defines the command that changes the age and size limits for the logs of removed containers. Pure.

import { clusterOf, putCluster } from "../facts/nodes.ts";
import { DEFAULT_LOG_RETENTION, isRetentionEnabled, type LogRetention } from "../model/log-retention.ts";
import type { State } from "../model/world.ts";
import { describeSize } from "../model/sizes.ts";
import { type Command, eventOf, outcomeOf, unchanged } from "./command.ts";

export function logRetentionOf(state: State): LogRetention {
  return clusterOf(state).logRetention ?? DEFAULT_LOG_RETENTION;
}

/** Changes the given limits and keeps the others. */
export function setLogRetention(limits: Partial<LogRetention>): Command<LogRetention> {
  return (state) => {
    const cluster = clusterOf(state);
    const before = logRetentionOf(state);
    const logRetention = { ...before, ...limits };
    if (logRetention.maxAgeMs === before.maxAgeMs && logRetention.maxBytes === before.maxBytes)
      return unchanged(before);
    const hours = Number((logRetention.maxAgeMs / 3_600_000).toFixed(3));
    const message = isRetentionEnabled(logRetention)
      ? `nodes keep the logs of removed containers for ${hours} h, at most ${describeSize(logRetention.maxBytes)} each`
      : "nodes keep no logs of removed containers";
    const event = eventOf("cluster.log_retention_changed", cluster, message);
    return outcomeOf(logRetention, [putCluster({ ...cluster, logRetention })], [event]);
  };
}
