// Defines the sort order of problems, which the coordinator and the dashboard share. Pure.

import type { ClusterProblem } from "../../contract/status.ts";

const SUBJECT_RANKS = { node: 0, controller: 1, service: 2, job: 3, volume: 4, certificate: 5 } as const;

/** Errors come first, and nodes come before the services that fail because of them. A refusal may stop the whole cluster. */
export function compareProblems(a: ClusterProblem, b: ClusterProblem): number {
  return (
    Number(b.severity === "error") - Number(a.severity === "error") ||
    Number(b.kind === "node_refuses_coordinator") - Number(a.kind === "node_refuses_coordinator") ||
    SUBJECT_RANKS[a.subject.kind] - SUBJECT_RANKS[b.subject.kind] ||
    a.subject.name.localeCompare(b.subject.name, "en", { numeric: true }) ||
    (a.id < b.id ? -1 : 1)
  );
}
