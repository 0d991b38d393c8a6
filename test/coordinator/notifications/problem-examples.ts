// Builds problems for the tests of notifications.

import type { ClusterProblem } from "#contract/monitoring/status.ts";
import { createProblem, subjectOf } from "#core/problems/problem.ts";

type Changes = Partial<Pick<ClusterProblem, "severity" | "summary" | "reason" | "remedy" | "causedByNode">>;

const TEXTS = { severity: "error", reason: "the reason", remedy: "The remedy." } as const;

export function nodeDown(name: string, presence: "silent" | "lost" | "confirmed dead" = "lost"): ClusterProblem {
  return createProblem(subjectOf("node", { id: name, name }), {
    ...TEXTS,
    kind: "node_down",
    summary: `is ${presence}`,
    presence,
  });
}

export function meshDown(name: string): ClusterProblem {
  return createProblem(subjectOf("node", { id: name, name }), {
    ...TEXTS,
    kind: "node_mesh_down",
    summary: "has no mesh",
  });
}

export function diskLow(name: string): ClusterProblem {
  return createProblem(subjectOf("node", { id: name, name }), {
    ...TEXTS,
    kind: "node_disk_low",
    summary: "has a full disk",
  });
}

export function serviceDown(name: string, changes: Changes = {}): ClusterProblem {
  const details = { ...TEXTS, kind: "service_degraded", summary: "does not run", cause: "exit", ...changes } as const;
  return createProblem(subjectOf("service", { id: name, name }), details);
}

export function inMaintenance(name: string): ClusterProblem {
  const details = { ...TEXTS, kind: "service_in_maintenance", summary: "shows the maintenance page" } as const;
  return createProblem(subjectOf("service", { id: name, name }), details);
}

export function jobFailed(name: string, run = 1): ClusterProblem {
  return createProblem(subjectOf("job", { id: name, name }), {
    ...TEXTS,
    kind: "job_failed",
    summary: `failed in run ${run}`,
    run,
  });
}
