// Returns a stack to its last good deployment in one commit. Changed services go back to their versions, removed ones
// return, and added ones are removed. rollback-goal.ts decides which versions those are. Pure.

import { deepEqual } from "../../base/canonical.ts";
import { inOneLine } from "../../base/commands-in-text.ts";
import { byName } from "../../base/compare.ts";
import { type Danger, DavitError } from "../../base/errors.ts";
import { optionalField } from "../../base/optional-field.ts";
import {
  deploymentToReturnTo,
  deploymentToUndo,
  finalVersionOf,
  type History,
  servicesOfStack,
} from "../../facts/cluster/deployments.ts";
import { upToDateTasks } from "../../facts/services/completion.ts";
import { currentVersion, specOf } from "../../facts/services/current-version.ts";
import { currentRolloutOf, isInProgress } from "../../facts/services/rollouts.ts";
import { isCompleted } from "../../facts/services/tasks.ts";
import { runsOutdatedTask } from "../../facts/stacks/change-result.ts";
import { newerDataWarnings } from "../../facts/stacks/completed-migrations.ts";
import { currentHistoryOf } from "../../facts/stacks/deployment-history.ts";
import { neededFrom } from "../../facts/stacks/leaving-services.ts";
import { reclaimAddress, returningService } from "../../facts/stacks/returning-service.ts";
import {
  type GoalService,
  type RollbackGoal,
  rollbackGoalOf,
  withWaitingUpdates,
} from "../../facts/stacks/rollback-goal.ts";
import { rollbackWarnings } from "../../facts/stacks/rollback-warnings.ts";
import { dataOf } from "../../facts/volumes/task-data.ts";
import type { Deployment } from "../../model/deployment.ts";
import { stateAfter } from "../../model/draft-state.ts";
import type { Service, ServiceVersion } from "../../model/records.ts";
import { isRunSkipped } from "../../model/scale.ts";
import { shortReference } from "../../model/services/image.ts";
import { isJobMode } from "../../model/services/service-spec.ts";
import { type State, versionKey } from "../../model/world.ts";
import { ChangeSet } from "../base/change-set.ts";
import { type Command, type CommandContext, type CommandOutcome, standardEvent } from "../base/command.ts";
import { checkEditedFiles, editedFileWarnings } from "../checks/check-edited-files.ts";
import { findIngressConflicts } from "../checks/check-ingress.ts";
import { throwIfInvalid } from "../checks/validation-error.ts";
import { describeDigestChange } from "../images/image-digests.ts";
import { assignPublishedPorts } from "../network/published-ports.ts";
import { createAddressAllocator, needsVirtualAddress } from "../network/service-address.ts";
import { describeSpecChange, joinDifferences } from "../services/describe-change.ts";
import {
  applyRollback,
  checkNothingRemoved,
  restartDependents,
  addRollbackConfirmation,
  alreadyBackNote,
  withoutLastChangeFields,
} from "../services/services.ts";
import { writtenFileWarnings } from "../volumes/volume-edits.ts";
import { deployNetwork } from "./deploy-networks.ts";
import { specsOutsideStack, withoutLeaving } from "./deploy-services.ts";
import { checkRoutes, type DeployResult } from "./deploy-stack.ts";
import { addStep, type DeployContext, nameTakenError, stateSoFar } from "./deployment.ts";
import { deploymentChanges } from "./record-deployment.ts";
import { markLeaving, removeLast } from "./remove-services.ts";

export type RollbackResult = DeployResult & { readonly returnsTo: Pick<Deployment, "number" | "createdAtMs"> };

/**
 * Undoing earlier changes and removing added services that have data are dangers, unless `mayGoFurther` is set. Throws
 * `not_found` for an unknown stack, and `conflict` if there is nothing to roll back.
 */
export function rollbackStack(stack: string, mayGoFurther = false): Command<RollbackResult> {
  return (state, context) => {
    const services = servicesOfStack(state, stack);
    if (services.length === 0)
      throw new DavitError("not_found", `there is no stack '${stack}'`, { hint: "list the stacks: `davit stack ls`" });
    checkEditedFiles(state, stack, services);
    const history = currentHistoryOf(state, stack);
    const goal = rollbackGoalOf(state, history);
    if (goal === undefined) throw noGoodDeploymentError(stack, history);
    const deploy = beginRollback(state, context, stack);
    const changed = restoreServices(deploy, goal);
    const added = services.filter(({ id }) => !goal.services.some((one) => one.id === id));
    const dataOwners = added.filter((service) => hasDataOfItsOwn(deploy, service, changed));
    const further = [
      ...goal.earlierChanges.filter((change) => !dataOwners.some(({ name }) => change === `remove ${name}`)),
      ...dataOwners.map(({ name }) => `remove ${name}, which has data (the data stays)`),
    ];
    const removed = removeLast(deploy, added, changed, new Set(goal.deployment.networks.map(({ name }) => name)));
    if (deploy.steps.length === 0) throw nothingToRollBackError(stack, "its last deployment is already rolled back");
    const after = stateSoFar(deploy);
    restartDependents(
      { ...state, service: new Map([...after.service].filter(([id]) => state.service.has(id))) },
      deploy.changeSet,
      changed,
      context,
    );
    const { number, createdAtMs } = goal.deployment;
    const details = {
      isRollback: true,
      isWhole: true,
      removed,
      awaitedIds: new Set(goal.services.flatMap(({ id }) => (isOnItsWay(state, id) ? id : []))),
      returnsTo: number,
    } as const;
    deploy.changeSet.addChanges(deploymentChanges(state, after, stack, context, details));
    const warnings = [...deploy.warnings, ...newerDataWarnings(state, stack, changed)];
    return {
      ...deploy.changeSet.finish({ stack, steps: deploy.steps, warnings, returnsTo: { number, createdAtMs } }),
      dangers: mayGoFurther || further.length === 0 ? [] : [goesFurtherDanger(goal.deployment, further)],
    };
  };
}

function goesFurtherDanger({ stack, number }: Deployment, changes: readonly string[]): Danger {
  return {
    kind: "rollback_goes_further",
    subject: stack,
    message: `to return to deployment ${number}, its last good one, ${stack} must also ${changes.join(", ")}`,
    hint: "to undo the last change of only one service, use `davit service rollback SERVICE`",
  };
}

function noGoodDeploymentError(stack: string, history: History): DavitError {
  if (history.length < 2) return nothingToRollBackError(stack, "it has had no deployment before this one");
  const number = deploymentToReturnTo(history)?.number;
  const reason =
    number === undefined
      ? "none of its earlier deployments has succeeded"
      : `in deployment ${number}, one of its services still had a version that has never worked`;
  return new DavitError("conflict", `cannot roll back ${stack}: ${reason}`, {
    hint: "deploy a corrected file. To return one service to a version that has worked, use `davit service rollback SERVICE`",
  });
}

function beginRollback(state: State, context: CommandContext, stack: string): DeployContext {
  return {
    state,
    context,
    stack,
    changeSet: new ChangeSet(),
    steps: [],
    warnings: [...editedFileWarnings(state, servicesOfStack(state, stack))],
    servicesToRestart: new Set(),
    allocateAddress: createAddressAllocator(state),
    ports: new Map(),
  };
}

/**
 * Returns the stack to exactly the versions that have written a backup. All services get new tasks, apart from jobs and
 * those that have completed. Added services go at once, because they must not see the earlier data.
 */
export function returnWithData(
  state: State,
  context: CommandContext,
  target: Deployment,
): CommandOutcome<DeployResult> {
  const { stack, networks, number } = target;
  const deploy = beginRollback(state, context, stack);
  const services = target.services
    .filter(({ undoneBecause }) => undoneBecause === undefined)
    .map((entry) => ({ ...entry, version: finalVersionOf(entry) }));
  const isAtVersion = ({ id, version }: GoalService): boolean => state.service.get(id)?.version === version;
  const others = services.filter((one) => !isAtVersion(one));
  const changed = restoreServices(deploy, { deployment: target, services: others, earlierChanges: [] });
  const current = servicesOfStack(state, stack);
  const restarted = current.filter(({ id }) => services.some((one) => one.id === id && isAtVersion(one)));
  for (const service of restarted) restartWithData(deploy, service);
  const added = current.filter(({ id }) => !services.some((one) => one.id === id));
  const removed = removeLast(deploy, added, [], new Set(networks.map(({ name }) => name)));
  const awaitedIds = new Set([...changed, ...restarted].map(({ id }) => id));
  const details = {
    isRollback: true,
    isWhole: true,
    hasChanges: true,
    returnsTo: number,
    removed,
    awaitedIds,
  } as const;
  deploy.changeSet.addChanges(deploymentChanges(state, stateSoFar(deploy), stack, context, details));
  return deploy.changeSet.finish({ stack, steps: deploy.steps, warnings: deploy.warnings });
}

/** The restart counts as a rollback, so that no slot keeps a later version, and no failure leads to another one. */
function restartWithData(deploy: DeployContext, before: Service): void {
  const { state, changeSet, context } = deploy;
  const service = withoutLeaving(before);
  const tasks = upToDateTasks(state, service).filter(({ desired }) => desired === "running");
  const hasCompleted = isRunSkipped(service) || (tasks.length > 0 && tasks.every((task) => isCompleted(state, task)));
  if (isJobMode(service.mode) || hasCompleted || service.stopped === true) {
    if (before.leaving !== undefined) changeSet.replace("service", before, service);
    return;
  }
  const changeReason = "restarted with the data of a backup";
  changeSet.replace("service", before, {
    ...withoutLastChangeFields(service),
    forceUpdateCount: service.forceUpdateCount + 1,
    isRollback: true,
    changeReason,
    updatedAtMs: context.nowMs,
  });
  changeSet.addEvent(standardEvent("service.restarted", service, changeReason));
  addStep(deploy, "update", "service", service.name, "it restarts", "service.restarted", true);
}

/** Returns the new records of the services that go back, return, or have gone back by themselves. */
function restoreServices(deploy: DeployContext, goal: RollbackGoal): readonly Service[] {
  const { state, changeSet } = deploy;
  const missing = goal.services.filter(({ id }) => !state.service.has(id));
  const changed = [...returnServices(deploy, missing, goal)];
  for (const wanted of goal.services.toSorted(byName)) {
    const service = state.service.get(wanted.id);
    if (service === undefined) continue;
    const { leaving } = wanted;
    const next = leaving === undefined ? withoutLeaving(service) : { ...service, leaving };
    if (service.version !== wanted.version) changed.push(revertService(deploy, next, wanted));
    else if (leaving !== undefined) {
      if (!deepEqual(service.leaving, leaving)) markLeaving(deploy, service, leaving);
    } else if (service.leaving !== undefined) {
      changeSet.replace("service", service, withoutLeaving(service));
      changeSet.addEvent(standardEvent("service.updated", service, "it stays in the stack"));
      addStep(deploy, "update", "service", service.name, "it stays in the stack", "service.updated");
    } else if (service.isAutoRollback === true && !isFailedRollback(service)) {
      changed.push(addRollbackConfirmation(state, changeSet, service));
      addStep(deploy, "unchanged", "service", service.name, alreadyBackNote(service));
    }
  }
  const specs = changed.map((service) => currentVersion(state, service).spec);
  for (const network of goal.deployment.networks)
    if (
      !state.network.values().some(({ name }) => name === network.name) &&
      specs.some(({ template }) => template.networks.some((one) => one.network === network.name))
    )
      deployNetwork(deploy, network);
  return changed;
}

/** Whether an earlier update or rollback of the service has yet to replace tasks. The rollback succeeds only after that. */
function isOnItsWay(state: State, id: string): boolean {
  const service = state.service.get(id);
  if (service === undefined) return false;
  const rollout = currentRolloutOf(state, service);
  if (rollout === undefined) return !isJobMode(service.mode);
  return (rollout.fromVersion !== undefined && isInProgress(rollout)) || runsOutdatedTask(state, service);
}

function isFailedRollback({ version, previousVersion = 0 }: Service): boolean {
  return previousVersion < version;
}

function revertService(deploy: DeployContext, service: Service, wanted: GoalService): Service {
  const { state, changeSet, context } = deploy;
  const [current, target] = [currentVersion(state, service), requireVersion(state, wanted)];
  if (wanted.skippedVersion !== undefined && wanted.skippedVersion !== service.version)
    deploy.warnings.push(`version ${wanted.skippedVersion} of ${service.name} is skipped, because it failed`);
  deploy.warnings.push(
    ...rollbackWarnings(specOf(state, service), target.spec),
    ...writtenFileWarnings(state, current.spec, target.spec),
  );
  checkNothingRemoved(state, service, target.version);
  const next = applyRollback(state, changeSet, service, target.version, context);
  const description = joinDifferences([
    `version ${service.version} → ${target.version}${isRunSkipped(next) ? " (it has completed, and does not run again)" : ""}`,
    ...describeDigestChange(current, target),
    ...describeSpecChange(current.spec, target.spec),
  ]);
  addStep(
    deploy,
    "update",
    "service",
    service.name,
    description,
    "service.rolled_back",
    current.templateHash !== target.templateHash,
  );
  return next;
}

/** Brings removed services back. Other stacks may have taken their names, routes and ports since. */
function returnServices(
  deploy: DeployContext,
  missing: readonly GoalService[],
  goal: RollbackGoal,
): readonly Service[] {
  if (missing.length === 0) return [];
  const { state, context, changeSet, stack, allocateAddress } = deploy;
  const specs = missing.map((wanted) => requireVersion(state, wanted).spec);
  const others = specsOutsideStack(state, stack);
  throwIfInvalid(`roll back ${stack}`, findIngressConflicts(specs, others, context.hasDnsHook === true));
  checkRoutes(state, { name: stack, services: specs });
  const records = missing.map((wanted) => {
    const owner = others.find(({ name }) => name === wanted.name);
    if (owner !== undefined) throw nameTakenError("service", wanted.name, owner.stack);
    checkNothingRemoved(state, wanted, wanted.version);
    const change = { nowMs: context.nowMs, reason: `rolled back by request: version ${wanted.version} returns` };
    const record = returningService(state, requireVersion(state, wanted), wanted.lastRecord, change);
    return { ...record, ...optionalField("leaving", wanted.leaving) };
  });
  const withReturned = stateAfter(
    state,
    records.map((record) => ({ op: "put", kind: "service", record })),
  );
  const allSpecs = goal.services.map((wanted) => requireVersion(state, wanted).spec);
  const ports = assignPublishedPorts(withReturned, stack, allSpecs, context);
  return records.map((record) => {
    const spec = specOf(state, record);
    const description = `it returns with version ${record.version}, ${shortReference(spec.template.container.image)}`;
    const service = changeSet.create("service", {
      ...record,
      ...(needsVirtualAddress(spec) && { address: record.address ?? allocateAddress() }),
      ...optionalField("ports", ports.get(record.name)),
    });
    changeSet.addChanges(reclaimAddress(state, service));
    changeSet.addEvent(standardEvent("service.created", service, description));
    addStep(deploy, "create", "service", service.name, description, "service.created");
    return service;
  });
}

/** Throws `conflict` if the version is gone. */
function requireVersion(state: State, { id, name, version }: GoalService): ServiceVersion {
  const stored = state.serviceVersion.get(versionKey(id, version));
  if (stored !== undefined) return stored;
  throw new DavitError("conflict", `cannot roll back ${name}: its version ${version} is no longer stored`, {
    hint: "deploy the earlier Compose file",
  });
}

/** Data that a returning service takes over does not count, and neither does that of a service that must make room. */
function hasDataOfItsOwn(deploy: DeployContext, service: Service, changed: readonly Service[]): boolean {
  const { state } = deploy;
  const after = stateSoFar(deploy);
  if (service.leaving !== undefined || changed.some((one) => neededFrom(state, after, service, one) !== undefined))
    return false;
  const { mounts } = specOf(state, service).template.container;
  const isWritable = (target: string): boolean =>
    !mounts.some((one) => one.target === target && "readOnly" in one && one.readOnly);
  return dataOf(state, service).some(
    ({ kind, target, isAwaited }) => isWritable(target) && (isAwaited || kind !== "volume"),
  );
}

/** Returns the command line that undoes the failed update of a service, and the updates that wait for its completion. */
export function rollbackCommandFor(state: State, service: Service): string {
  const { stack } = service;
  const group = withWaitingUpdates(state, service);
  const history = stack === undefined ? [] : currentHistoryOf(state, stack);
  const undone = rollbackGoalOf(state, history) && deploymentToUndo(history);
  const changed = undone?.services.filter(({ isChanged }) => isChanged) ?? [];
  const isOfLastDeployment = changed.some(({ id }) => group.some((one) => one.id === id));
  if (isOfLastDeployment && (group.length > 1 || changed.length + (undone?.removed.length ?? 0) > 1))
    return `\`davit stack rollback ${stack}\``;
  // The waiting services go first, because the rollback of their dependency could let them start.
  return inOneLine(group.toReversed().map(({ name }) => `davit service rollback ${name}`));
}

function nothingToRollBackError(stack: string, reason: string): DavitError {
  return new DavitError("conflict", `cannot roll back ${stack}: ${reason}`, {
    hint: "`davit rollout history SERVICE` lists a service's versions, and `davit service rollback SERVICE --to N` returns to one",
  });
}
