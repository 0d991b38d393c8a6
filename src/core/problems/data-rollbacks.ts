// Finds the stacks that a rollback of their data has kept stopped for longer than it should. Pure.

import type { ClusterProblem } from "#contract/monitoring/status.ts";
import { waitReasonOf } from "../commands/stacks/data-rollback-stages.ts";
import { dataRollbacksOf, forbidsTasks } from "../facts/cluster/data-rollbacks.ts";
import { servicesOfStack } from "../facts/cluster/deployments.ts";
import type { World } from "../model/world.ts";
import { createProblem, subjectOf } from "./problem.ts";

/** The ingress holds a request for this long. */
const REPORT_AFTER_MS = 60_000;

export function dataRollbackProblems(world: World, nowMs: number): readonly ClusterProblem[] {
  return dataRollbacksOf(world.state).flatMap((rollback) => {
    const [service] = servicesOfStack(world.state, rollback.stack);
    if (service === undefined || !forbidsTasks(rollback) || nowMs - rollback.stageSinceMs < REPORT_AFTER_MS) return [];
    return createProblem(subjectOf("service", service), {
      kind: "data_rollback_waiting",
      severity: "error",
      summary: `is stopped with all of ${rollback.stack}, until its data is rolled back`,
      reason: waitReasonOf(world, rollback) ?? "the data is being exchanged",
      remedy: `Remove the cause, and the rollback goes on. To wait for it, run \`davit stack rollback ${rollback.stack} --data\`. It goes on without the data of a node that you remove.`,
    });
  });
}
