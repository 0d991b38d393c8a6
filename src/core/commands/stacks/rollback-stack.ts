// Rolls back the last deployment of a stack: every service that got a new version from it returns to its previous
// version, in one commit. The versions of one deployment are recognised by their common creation time. Pure.

import type { DeployStepView } from "../../../contract/stacks.ts";
import { wasReplacedAfterFailure } from "../../facts/rollouts.ts";
import { DavitError } from "../../model/errors.ts";
import type { Service, ServiceVersion } from "../../model/records.ts";
import { type State, versionKey } from "../../model/world.ts";
import { ChangeSet } from "../change-set.ts";
import type { Command } from "../command.ts";
import { describeDigestChange } from "../image-digests.ts";
import { applyRollback, restartDependents } from "../services.ts";
import { currentVersion, versionsOf } from "../versions.ts";
import type { DeployResult } from "./deploy-stack.ts";
import { byName } from "./deployment.ts";
import { describeSpecChange, joinDifferences } from "./describe-change.ts";

/** Throws `not_found` for an unknown stack, and `conflict` if no service can return. */
export function rollbackStack(name: string): Command<DeployResult> {
  return (state, context) => {
    const deployed = servicesWithLastDeployment(state, name);
    const changeSet = new ChangeSet();
    const steps: DeployStepView[] = [];
    const warnings: string[] = [];
    const reverted: Service[] = [];
    for (const service of deployed) {
      const previous = state.serviceVersion.get(versionKey(service.id, service.previousVersion ?? 0));
      const target = previous && wasReplacedAfterFailure(previous) ? lastWorkingVersion(state, previous) : previous;
      if (target !== previous)
        warnings.push(`version ${previous?.version} of ${service.name} is skipped, because it failed`);
      if (target === undefined) {
        warnings.push(`${service.name} stays, because it has no previous version`);
        continue;
      }
      const current = currentVersion(state, service);
      reverted.push(applyRollback(changeSet, service, target.version, context));
      steps.push({
        kind: "update",
        subject: { kind: "service", name: service.name },
        description: joinDifferences([
          `version ${service.version} → ${target.version}`,
          ...describeDigestChange(current, target),
          ...describeSpecChange(current.spec, target.spec),
        ]),
        eventType: "service.rolled_back",
        replacesTasks: current.templateHash !== target.templateHash,
      });
    }
    if (steps.length === 0) throw nothingToRollBack(name);
    restartDependents(state, changeSet, reverted, context);
    return changeSet.finish({ stack: name, steps, warnings });
  };
}

function lastWorkingVersion(state: State, failed: ServiceVersion): ServiceVersion | undefined {
  return versionsOf(state, failed.serviceId).findLast(({ version, stable }) => stable && version < failed.version);
}

/** Returns the services whose current version was created by the stack's last deployment. */
function servicesWithLastDeployment(state: State, stack: string): readonly Service[] {
  const services = [...state.service.values()].filter(
    (service) => service.stack === stack && service.oneOffOf === undefined,
  );
  if (services.length === 0)
    throw new DavitError("not_found", `there is no stack '${stack}'`, { hint: "list the stacks: davit stack ls" });
  const deployedAtMs = Math.max(...services.map(({ id }) => versionsOf(state, id).at(-1)?.createdAtMs ?? 0));
  return services.filter((service) => currentVersion(state, service).createdAtMs === deployedAtMs).sort(byName);
}

function nothingToRollBack(stack: string): DavitError {
  const reason = "its last deployment is already rolled back, or has no working version before it";
  return new DavitError("conflict", `cannot roll back ${stack}: ${reason}`, {
    hint: "davit rollout history SERVICE lists a service's versions, and davit service rollback SERVICE --to N returns to one",
  });
}
