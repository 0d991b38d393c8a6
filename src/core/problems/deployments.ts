// Finds the stacks that a failed deployment has left between two versions of the application. Pure.

import type { ClusterProblem } from "#contract/monitoring/status.ts";
import { deploymentsByStack, servicesOfStack } from "../facts/cluster/deployments.ts";
import { dataRollbackAdvice } from "../facts/cluster/update-backups.ts";
import { awaitedResultOf } from "../facts/stacks/change-result.ts";
import { describeMixture, openDeploymentOf } from "../facts/stacks/mixture.ts";
import { rollbackGoalOf } from "../facts/stacks/rollback-goal.ts";
import type { Service } from "../model/records.ts";
import type { State } from "../model/world.ts";
import { createProblem, subjectOf } from "./problem.ts";
import { ROLLBACK_WARNING_MS } from "./services.ts";

export function deploymentProblems(state: State, nowMs: number): readonly ClusterProblem[] {
  const isStuck = ({ leaving }: Service): boolean =>
    leaving?.awaits.some((one) => awaitedResultOf(state, one) === "failed") === true;
  const stuckByStack = Map.groupBy(state.service.values().filter(isStuck), ({ stack }) => stack);
  return [...deploymentsByStack(state)].flatMap(([stack, history]) => {
    const { outcome, number = 0, createdAtMs = 0, failedServices = [] } = openDeploymentOf(state, history) ?? {};
    const [stuck] = stuckByStack.get(stack) ?? [];
    // A user may want to keep the mixture, but should not forget a service that is in no file.
    const isRecent = outcome === "failed" && nowMs - createdAtMs < ROLLBACK_WARNING_MS;
    const mixture = isRecent || stuck !== undefined ? describeMixture(state, stack) : [];
    const service =
      mixture.length === 0
        ? undefined
        : (servicesOfStack(state, stack).find(({ name }) => failedServices.includes(name)) ?? stuck);
    if (service === undefined) return [];
    const goal = rollbackGoalOf(state, history);
    const canRollBack = goal !== undefined && goal.deployment.number < number;
    const needsConsent = canRollBack && goal.earlierChanges.length > 0;
    const undo = dataRollbackAdvice(state, stack);
    return createProblem(subjectOf("service", service), {
      kind: "deployment_failed",
      severity: "warning",
      summary: failedServices.includes(service.name)
        ? `has stopped deployment ${number} of ${stack} halfway`
        : "waits for a deployment that has failed",
      reason: mixture.join("; "),
      remedy: canRollBack
        ? `Deploy a corrected file, or return to the last good deployment: \`davit stack rollback ${stack}${needsConsent ? " --yes" : ""}\`.${undo === undefined ? "" : ` That leaves the data as it is. ${undo}.`}`
        : "Deploy the whole Compose file, with the services that the stack should have.",
    });
  });
}
