// Defines the sort order of problems, which the coordinator and the dashboard share. Pure.

import type { ClusterProblem } from "#contract/monitoring/status.ts";

const SUBJECT_RANKS = {
  coordinator: -1,
  node: 0,
  controller: 1,
  service: 2,
  job: 3,
  volume: 4,
  certificate: 5,
  token: 6,
  channel: 7,
  registry: 8,
} as const;

/**
 * Sorts errors before warnings. Within one severity, nodes that refuse the coordinator come first, because they can
 * stop the whole cluster. Other node problems come before service problems, because a node may be the cause.
 */
export function compareProblems(a: ClusterProblem, b: ClusterProblem): number {
  return (
    Number(b.severity === "error") - Number(a.severity === "error") ||
    Number(b.kind === "node_refuses_coordinator") - Number(a.kind === "node_refuses_coordinator") ||
    SUBJECT_RANKS[a.subject.kind] - SUBJECT_RANKS[b.subject.kind] ||
    a.subject.name.localeCompare(b.subject.name, "en", { numeric: true }) ||
    (a.id < b.id ? -1 : 1)
  );
}
