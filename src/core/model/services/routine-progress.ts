// Words the progress messages that say no more than a service's counts. The coordinator writes them and a waiting
// command leaves them out, so both take them from here. Pure.

import { SKIPPED_PORT_WAIT_MS } from "./service-spec.ts";
import { DEFAULT_UPDATE_POLICY } from "./update-policy.ts";

export const ALL_HEALTHY = "every task is healthy";
export const NONE_WANTED = "no task is wanted";

export function describeMonitoring(monitorMs: number): string {
  return `monitoring for ${monitorMs / 1_000} s`;
}

export function describeCount(count: number, desired: number, state: "updated" | "healthy"): string {
  return `${count} of ${desired} tasks are ${state}`;
}

export function routineMessages(updated: number, desired: number): readonly string[] {
  return [
    ALL_HEALTHY,
    describeMonitoring(DEFAULT_UPDATE_POLICY.monitorMs),
    describeMonitoring(DEFAULT_UPDATE_POLICY.monitorMs + SKIPPED_PORT_WAIT_MS),
    describeCount(updated, desired, "updated"),
    describeCount(updated, desired, "healthy"),
  ];
}
