// Defines the age and size limits for the logs of removed containers that each node keeps. Pure.

/** If either limit is 0, nodes keep no logs of removed containers. `maxBytes` counts compressed bytes per node. */
export type LogRetention = { readonly maxAgeMs: number; readonly maxBytes: number };

export const DEFAULT_LOG_RETENTION: LogRetention = { maxAgeMs: 7 * 86_400_000, maxBytes: 200 * 1024 * 1024 };

export function isRetentionEnabled({ maxAgeMs, maxBytes }: LogRetention): boolean {
  return maxAgeMs > 0 && maxBytes > 0;
}
