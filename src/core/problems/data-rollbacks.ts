// Finds the stacks that a rollback of their data has kept stopped for longer than it should. Pure.

import type { ClusterProblem } from "#contract/monitoring/status.ts";
import { waitReasonOf } from "../commands/stacks/data-rollback-stages.ts";
import { dataRollbacksOf, followCommandOf, forbidsTasks } from "../facts/cluster/data-rollbacks.ts";
import { servicesOfStack } from "../facts/cluster/deployments.ts";
import { pendingMigrationsOf } from "../facts/stacks/restore-migrations.ts";
import type { World } from "../model/world.ts";
import { createProblem, subjectOf } from "./problem.ts";

/** The ingress holds a request for this long. */
const REPORT_AFTER_MS = 60_000;

export function dataRollbackProblems(world: World, nowMs: number): readonly ClusterProblem[] {
  return dataRollbacksOf(world.state).flatMap((rollback) => {
    const [service] = servicesOfStack(world.state, rollback.stack);
    if (service === undefined || nowMs - rollback.stageSinceMs < REPORT_AFTER_MS) return [];
    const [migration] = rollback.stage === "starting" ? pendingMigrationsOf(world, rollback) : [];
    if (migration !== undefined)
      return createProblem(subjectOf("service", migration), {
        kind: "data_rollback_waiting",
        severity: "error",
        summary: `has not completed on the restored data of ${rollback.stack}`,
        reason: "the services that need it stay stopped until then",
        remedy: `See \`davit logs ${migration.name}\`. Deploy a correction, or restore another backup. To start them without it, run \`davit stop ${migration.name}\`.`,
      });
    if (!forbidsTasks(rollback)) return [];
    return createProblem(subjectOf("service", service), {
      kind: "data_rollback_waiting",
      severity: "error",
      summary: `is stopped with all of ${rollback.stack}, until its data is ${rollback.restore === undefined ? "rolled back" : "restored"}`,
      reason: waitReasonOf(world, rollback) ?? "the data is being exchanged",
      remedy: `Remove the cause, and davit goes on. To wait for it, run ${followCommandOf(rollback)}. It goes on without the data of a node that you remove.`,
    });
  });
}
