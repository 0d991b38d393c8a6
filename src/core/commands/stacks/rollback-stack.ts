// Rolls back the last deployment of a stack in one commit. Each service that got a new version in that deployment
// returns to its previous version. Versions belong to the same deployment if they have the same creation time. A failed
// migration and the updates that wait for it go back together, even if they are from different deployments. Pure.

import type { DeployStepView } from "#contract/services/stacks.ts";
import { byName } from "../../base/compare.ts";
import { DavitError } from "../../base/errors.ts";
import { servicesAwaiting } from "../../facts/services/completion.ts";
import { currentVersion } from "../../facts/services/current-version.ts";
import { isPausedByFailure } from "../../facts/services/rollouts.ts";
import { rollbackTarget, versionsOf } from "../../facts/services/versions.ts";
import { rollbackWarnings } from "../../facts/stacks/rollback-warnings.ts";
import type { Service } from "../../model/records.ts";
import { isRunSkipped } from "../../model/scale.ts";
import { type State, versionKey } from "../../model/world.ts";
import { ChangeSet } from "../base/change-set.ts";
import type { Command } from "../base/command.ts";
import { checkEditedFiles, editedFileWarnings } from "../checks/check-edited-files.ts";
import { describeDigestChange } from "../images/image-digests.ts";
import { describeSpecChange, joinDifferences } from "../services/describe-change.ts";
import {
  applyRollback,
  checkNothingRemoved,
  restartDependents,
  addRollbackConfirmation,
  alreadyBackNote,
} from "../services/services.ts";
import { writtenFileWarnings } from "../volumes/volume-edits.ts";
import type { DeployResult } from "./deploy-stack.ts";

/** Throws `not_found` for an unknown stack, and `conflict` if no service can be rolled back. */
export function rollbackStack(name: string): Command<DeployResult> {
  return (state, context) => {
    const deployed = servicesToRollBack(state, name);
    const services = servicesOfStack(state, name);
    checkEditedFiles(state, name, services);
    const changeSet = new ChangeSet();
    const steps: DeployStepView[] = [];
    const warnings = [...editedFileWarnings(state, services)];
    const reverted: Service[] = [];
    for (const service of deployed.filter(({ isAutoRollback }) => isAutoRollback !== true)) {
      const target = rollbackTarget(state, service);
      if (target === undefined) {
        warnings.push(`${service.name} is not rolled back, because it has no previous version`);
        continue;
      }
      if (target.version !== service.previousVersion)
        warnings.push(`version ${service.previousVersion} of ${service.name} is skipped, because it failed`);
      const current = currentVersion(state, service);
      warnings.push(
        ...rollbackWarnings(current.spec, target.spec),
        ...writtenFileWarnings(state, current.spec, target.spec),
      );
      checkNothingRemoved(state, service, target.version);
      const next = applyRollback(state, changeSet, service, target.version, context);
      reverted.push(next);
      steps.push({
        kind: "update",
        subject: { kind: "service", name: service.name },
        description: joinDifferences([
          `version ${service.version} → ${target.version}${isRunSkipped(next) ? " (it has completed, and does not run again)" : ""}`,
          ...describeDigestChange(current, target),
          ...describeSpecChange(current.spec, target.spec),
        ]),
        eventType: "service.rolled_back",
        replacesTasks: current.templateHash !== target.templateHash,
      });
    }
    for (const service of deployed.filter(({ isAutoRollback }) => isAutoRollback)) {
      reverted.push(addRollbackConfirmation(state, changeSet, service));
      const subject = { kind: "service", name: service.name } as const;
      steps.push({ kind: "unchanged", subject, description: alreadyBackNote(service), replacesTasks: false });
    }
    if (steps.length === 0) throw nothingToRollBackError(name);
    restartDependents(state, changeSet, reverted, context);
    return changeSet.finish({ stack: name, steps, warnings });
  };
}

/** Returns the command line that undoes the failed update of a service, and the updates that wait for its completion. */
export function rollbackCommandFor(state: State, service: Service): string {
  const { stack } = service;
  const group = withWaitingUpdates(state, service);
  if (stack !== undefined && group.length > 1 && servicesToRollBack(state, stack).some(({ id }) => id === service.id))
    return `davit stack rollback ${stack}`;
  // The waiting services go first, because the rollback of their dependency could let them start.
  return group
    .toReversed()
    .map(({ name }) => `davit service rollback ${name}`)
    .join(" && ");
}

function servicesToRollBack(state: State, stack: string): readonly Service[] {
  const deployed = servicesOfLastDeployment(state, stack);
  const groups = [...state.service.values()]
    .filter((service) => {
      const rollout = state.rollout.get(service.id);
      return (
        service.stack === stack && rollout !== undefined && isPausedByFailure(rollout) && isUnproven(state, service)
      );
    })
    .map((service) => withWaitingUpdates(state, service))
    .filter((group) => group.some((service) => deployed.includes(service)));
  return [...new Set([...deployed, ...groups.flat()])].sort(byName);
}

/** Returns the service, then those whose update waits for it to complete, and then those that wait for these. */
function withWaitingUpdates(state: State, awaited: Service): readonly Service[] {
  const blocked = [...state.service.values()].filter(
    (service) =>
      service.stack === awaited.stack &&
      state.rollout.get(service.id)?.isBlocked === true &&
      isUnproven(state, service),
  );
  const waiting = new Set(servicesAwaiting(state, awaited).filter((service) => blocked.includes(service)));
  for (const { name } of waiting)
    for (const other of blocked)
      if (currentVersion(state, other).spec.dependsOn?.some(({ service }) => service === name)) waiting.add(other);
  return [awaited, ...waiting];
}

/** Whether the service was updated to a version that has not become stable. */
function isUnproven(state: State, service: Service): boolean {
  return !service.isRollback && service.previousVersion !== undefined && !currentVersion(state, service).stable;
}

/** The temporary jobs of `davit run` (`oneOffSourceId`) are left out. */
function servicesOfStack(state: State, stack: string): readonly Service[] {
  const services = [...state.service.values()].filter(
    (service) => service.stack === stack && service.oneOffSourceId === undefined,
  );
  if (services.length === 0)
    throw new DavitError("not_found", `there is no stack '${stack}'`, { hint: "list the stacks: davit stack ls" });
  return services;
}

/** Returns the services that the stack's last deployment has changed, unless a user has undone that. */
function servicesOfLastDeployment(state: State, stack: string): readonly Service[] {
  const services = servicesOfStack(state, stack);
  const deployedAtMs = Math.max(...services.map(({ id }) => versionsOf(state, id).at(-1)?.createdAtMs ?? 0));
  return services.filter(
    ({ id, version, previousVersion = 0, isAutoRollback }) =>
      state.serviceVersion.get(versionKey(id, isAutoRollback ? previousVersion : version))?.createdAtMs ===
      deployedAtMs,
  );
}

function nothingToRollBackError(stack: string): DavitError {
  const reason = "its last deployment is already rolled back, or it only added or removed services";
  return new DavitError("conflict", `cannot roll back ${stack}: ${reason}`, {
    hint: "davit rollout history SERVICE lists a service's versions, and davit service rollback SERVICE --to N returns to one",
  });
}
