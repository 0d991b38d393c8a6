// Decides which versions the rollback of a stack asks for: those of the last deployment that succeeded. That may also
// undo earlier changes to services that the last deployment left alone. Pure.

import type { ServiceId } from "../../base/ids.ts";
import type { DeployedService, Deployment, Leaving, VersionRef } from "../../model/deployment.ts";
import type { Service } from "../../model/records.ts";
import { type State, versionKey } from "../../model/world.ts";
import {
  deploymentToReturnTo,
  deploymentToUndo,
  finalVersionOf,
  type History,
  servicesOfStack,
} from "../cluster/deployments.ts";
import { servicesAwaiting } from "../services/completion.ts";
import { currentVersion } from "../services/current-version.ts";
import { isGoodVersion, isPausedByFailure, isRejected, wasReplacedAfterFailure } from "../services/rollouts.ts";
import { versionsOf } from "../services/versions.ts";

export type GoalService = Pick<DeployedService, "id" | "name" | "version" | "lastRecord"> & {
  /** The version that the deployment had, if that has failed and is skipped. */
  readonly skippedVersion?: number;
  /** Set if it only stands in for a service that does not work. */
  readonly leaving?: Leaving;
};

export type RollbackGoal = {
  readonly deployment: Deployment;
  readonly services: readonly GoalService[];
  /** What the rollback does to the services that the last deployment left alone, in words. */
  readonly earlierChanges: readonly string[];
};

/** Returns undefined if no deployment before the last one has succeeded, or if that one leads to a broken version. */
export function rollbackGoalOf(state: State, history: History): RollbackGoal | undefined {
  const deployment = deploymentToReturnTo(history);
  if (deployment === undefined) return undefined;
  const services = goalServicesOf(state, deployment);
  if (services.some((one) => returnsToFailure(state, one, services))) return undefined;
  const touchedIds = touchedServices(state, withEarlierAttempts(state, history));
  const isUntouched = ({ id }: { readonly id: ServiceId }): boolean => !touchedIds.has(id);
  const untouched = servicesOfStack(state, deployment.stack).filter(isUntouched);
  return { deployment, services, earlierChanges: describeDifferences(untouched, services.filter(isUntouched)) };
}

/** Whether the service would get back a version that has never worked, while no leaving service stands in for it. */
function returnsToFailure(state: State, { id, version }: GoalService, goal: readonly GoalService[]): boolean {
  const stored = state.serviceVersion.get(versionKey(id, version));
  const isChanged = (state.service.get(id)?.version ?? version) !== version;
  const hasStandIn = goal.some(({ leaving }) => leaving?.awaits.some((one) => one.id === id));
  return isChanged && stored !== undefined && wasReplacedAfterFailure(stored) && !hasStandIn;
}

/** Returns the deployment to undo, preceded by the unsuccessful ones that it only repeats. */
function withEarlierAttempts(state: State, history: History): History {
  const hashOf = ({ id, version }: DeployedService): string =>
    state.serviceVersion.get(versionKey(id, version))?.hash ?? `${version}`;
  const intentOf = ({ services }: Deployment): string => services.map((one) => `${one.name} ${hashOf(one)}`).join();
  const last = deploymentToUndo(history);
  if (last === undefined) return [];
  const upToLast = history.slice(0, history.indexOf(last) + 1);
  const isOther = (one: Deployment): boolean => one.outcome === "succeeded" || intentOf(one) !== intentOf(last);
  return upToLast.slice(upToLast.slice(0, -1).findLastIndex(isOther) + 1);
}

/** A failed migration and the updates that wait for it go back together, even if they are from different deployments. */
function touchedServices(state: State, deployments: History): ReadonlySet<ServiceId> {
  const ids = new Set(
    deployments
      .flatMap(({ services, removed }) => [...services.filter(({ isChanged }) => isChanged), ...removed])
      .map(({ id }) => id),
  );
  const groups = servicesOfStack(state, deployments[0]?.stack)
    .filter((service) => {
      const rollout = state.rollout.get(service.id);
      return rollout !== undefined && isPausedByFailure(rollout) && isUnproven(state, service);
    })
    .map((service) => withWaitingUpdates(state, service))
    .filter((group) => group.some(({ id }) => ids.has(id)));
  return ids.union(new Set(groups.flat().map(({ id }) => id)));
}

/** A deployment can succeed while a service that it left alone has a failed version. No rollback leads to that one. */
function goalServicesOf(state: State, { services }: Deployment): readonly GoalService[] {
  const members = services.filter(({ undoneBecause }) => undoneBecause === undefined);
  const hasWorked = ({ id, version }: VersionRef): boolean =>
    members.some(
      (one) =>
        one.id === id &&
        finalVersionOf(one) >= version &&
        state.serviceVersion.get(versionKey(id, finalVersionOf(one)))?.stable === true,
    );
  return members
    .filter(({ leaving }) => leaving?.awaits.every(hasWorked) !== true)
    .map((entry) => {
      const { id, name, lastRecord, leaving } = entry;
      const version = finalVersionOf(entry);
      const goal = { id, name, version, ...(lastRecord && { lastRecord }), ...(leaving && { leaving }) };
      const [service, stored] = [state.service.get(id), state.serviceVersion.get(versionKey(id, version))];
      if (service === undefined || stored === undefined) return goal;
      const hasFailed =
        service.version === version
          ? isUnproven(state, service) && isStuck(state, service)
          : wasReplacedAfterFailure(stored) || isRejected(service, stored);
      const good = versionsOf(state, id).findLast((one) => one.version < version && isGoodVersion(service, one));
      return hasFailed && good !== undefined ? { ...goal, version: good.version, skippedVersion: version } : goal;
    });
}

function isStuck(state: State, { id }: Service): boolean {
  const rollout = state.rollout.get(id);
  return rollout !== undefined && (isPausedByFailure(rollout) || rollout.isBlocked === true);
}

/** Returns what it takes to get from these services to the goal. */
function describeDifferences(services: readonly GoalService[], goal: readonly GoalService[]): readonly string[] {
  const changed = services.flatMap(({ id, name, version, leaving }) => {
    const wanted = goal.find((one) => one.id === id)?.version;
    if (wanted === version) return [];
    if (wanted === undefined) return leaving === undefined ? `remove ${name}` : [];
    return `return ${name} from version ${version} to ${wanted}`;
  });
  const missing = goal.filter(({ id }) => !services.some((one) => one.id === id));
  return [...changed, ...missing.map(({ name }) => `bring back ${name}`)].sort();
}

/** Returns the service, then those whose update waits for it to complete, and then those that wait for these. */
export function withWaitingUpdates(state: State, awaited: Service): readonly Service[] {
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
