// Finds the problems of a cluster with a standby coordinator: the standby would be unable to take over, or to reach
// all nodes afterwards. Pure.

import type { StandbyView } from "../../contract/standby.ts";
import type { ClusterProblem } from "../../contract/status.ts";
import { lacksNodesForWitness } from "../pair/status.ts";
import { createProblem, subjectOf } from "./problem.ts";

export function standbyProblems(view: StandbyView, hostName: string, nodeCount: number): readonly ClusterProblem[] {
  const cause = reasonAndRemedyOf(view, nodeCount);
  if (cause === undefined) return [];
  const subject = subjectOf("coordinator", { id: "coordinator", name: hostName });
  return [
    createProblem(subject, {
      kind: "coordinator_unprotected",
      severity: "warning",
      summary: "is not protected",
      ...cause,
    }),
  ];
}

function reasonAndRemedyOf(
  { problem, standby, unreachedByStandby }: StandbyView,
  nodeCount: number,
): Pick<ClusterProblem, "reason" | "remedy"> | undefined {
  if (problem !== undefined && !lacksNodesForWitness(problem, nodeCount)) {
    return {
      reason: problem.message,
      remedy: "Run davit standby ls. It names the command that helps, if there is one.",
    };
  }
  if (unreachedByStandby.length === 0) return undefined;
  return {
    reason: `the standby ${standby} does not reach ${unreachedByStandby.join(", ")}, so it could not manage tasks there after a takeover`,
    remedy: `Allow SSH from ${standby} in the firewalls of these nodes.`,
  };
}
