// Builds the views of a stack's deployments. Pure.

import type { DeployedServiceView, DeploymentView } from "#contract/services/stacks.ts";
import { optionalField } from "#core/base/optional-field.ts";
import { describeDigestChange } from "#core/commands/images/image-digests.ts";
import { describeSpecChange } from "#core/commands/services/describe-change.ts";
import { deploymentToUndo } from "#core/facts/cluster/deployments.ts";
import { currentHistoryOf } from "#core/facts/stacks/deployment-history.ts";
import { isStillRunning } from "#core/facts/stacks/late-outcomes.ts";
import { rollbackGoalOf } from "#core/facts/stacks/rollback-goal.ts";
import type { DeployedService } from "#core/model/deployment.ts";
import { type State, versionKey } from "#core/model/world.ts";
import { toIsoTime } from "../base/view-helpers.ts";

/** Returns them newest first. */
export function deploymentViews(state: State, stack: string): readonly DeploymentView[] {
  const history = currentHistoryOf(state, stack);
  const isUndone = history.at(-1)?.returnsTo !== undefined && history.at(-1)?.outcome !== "failed";
  const target =
    isUndone || deploymentToUndo(history) === undefined ? undefined : rollbackGoalOf(state, history)?.deployment;
  return history.toReversed().map((deployment) => ({
    number: deployment.number,
    createdAt: toIsoTime(deployment.createdAtMs),
    ...optionalField("by", deployment.createdBy),
    ...optionalField("person", deployment.person),
    ...optionalField("source", deployment.source),
    isRollback: deployment.isRollback === true,
    ...optionalField("returnsTo", deployment.returnsTo),
    outcome: isStillRunning(state, history, deployment) ? "running" : deployment.outcome,
    failedServices: deployment.failedServices ?? [],
    isRollbackTarget: deployment === target,
    services: deployment.services.map((entry) => serviceView(state, entry)),
    removed: deployment.removed.map(({ name, version }) => ({ name, version })),
  }));
}

function serviceView(
  state: State,
  { id, name, version, isChanged, fromVersion, returnedTo }: DeployedService,
): DeployedServiceView {
  const [from, to] = [fromVersion ?? 0, version].map((number) => state.serviceVersion.get(versionKey(id, number)));
  const kind = fromVersion === undefined ? "added" : fromVersion === version ? "repeated" : "updated";
  return {
    name,
    version,
    change: isChanged ? kind : "unchanged",
    ...optionalField("fromVersion", fromVersion),
    ...optionalField("returnedTo", returnedTo),
    ...optionalField("image", to?.spec.template.container.image),
    differences: from && to ? [...describeDigestChange(from, to), ...describeSpecChange(from.spec, to.spec)] : [],
  };
}
