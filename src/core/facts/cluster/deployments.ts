// Reads the stored deployments of stacks: which one a rollback undoes, to which one it returns, and which versions must
// be kept for that. Pure.

import type { DeployedService, Deployment } from "../../model/deployment.ts";
import type { Service } from "../../model/records.ts";
import { type State, versionKey } from "../../model/world.ts";

/** The deployments of one stack, oldest first. */
export type History = readonly Deployment[];

export function deploymentsOf(state: Pick<State, "deployment">, stack: string | undefined): History {
  return [...state.deployment.values()].filter((one) => one.stack === stack).sort(byNumber);
}

export function deploymentsByStack(state: Pick<State, "deployment">): ReadonlyMap<string, History> {
  return Map.groupBy([...state.deployment.values()].sort(byNumber), ({ stack }) => stack);
}

function byNumber(a: Deployment, b: Deployment): number {
  return a.number - b.number;
}

/** The temporary jobs of `davit run` are part of no deployment. */
export function servicesOfStack(state: State, stack: string | undefined): readonly Service[] {
  return [...state.service.values()].filter((one) => one.stack === stack && one.oneOffSourceId === undefined);
}

/** Returns the version that the deployment has left the service with. */
export function finalVersionOf({ version, returnedTo }: DeployedService): number {
  return returnedTo ?? version;
}

/** Rollbacks are not undone, so a second one finds the same deployment, and nothing to do. */
export function deploymentToUndo(history: History): Deployment | undefined {
  return history.findLast(({ isRollback }) => isRollback !== true);
}

/** A rollback with data may have gone further back than the last good deployment. No later rollback leads forward. */
export function deploymentToReturnTo(history: History): Deployment | undefined {
  const undone = deploymentToUndo(history)?.number ?? 0;
  const reached = history.findLast(({ number, returnsTo }) => number > undone && returnsTo !== undefined)?.returnsTo;
  return (
    history.find(({ number }) => number === reached) ??
    history.findLast(({ number, outcome }) => number < undone && outcome === "succeeded")
  );
}

/**
 * Returns the deployments to which the next rollback leads: now, or after another deployment.
 * Those with a backup stay too, because their data goes back only together with their versions.
 */
export function neededDeployments(history: History): readonly Deployment[] {
  return [
    deploymentToReturnTo(history),
    history.findLast(({ outcome }) => outcome === "succeeded"),
    ...history.filter(({ backups }) => backups !== undefined),
  ].filter((one) => one !== undefined);
}

/** Returns the keys of the versions that the next rollback of any stack may need, also those of removed services. */
export function versionsKeptForRollback(state: Pick<State, "deployment">): ReadonlySet<string> {
  const deployments = [...deploymentsByStack(state).values()].flatMap(neededDeployments);
  return new Set(deployments.flatMap(({ services }) => services.map((one) => versionKey(one.id, finalVersionOf(one)))));
}

/** Returns the removed services that a rollback may bring back. */
export function returnableServices(state: Pick<State, "deployment" | "service">): readonly DeployedService[] {
  return [...deploymentsByStack(state).values()]
    .flatMap(neededDeployments)
    .flatMap(({ services }) => services.filter(({ id }) => !state.service.has(id)));
}

/** Returns the newest deployment that has asked for this version of the service. */
export function deploymentOf(state: State, { id, stack }: Service, version: number): Deployment | undefined {
  return deploymentsOf(state, stack).findLast(({ services }) =>
    services.some((one) => one.id === id && one.version === version && one.isChanged),
  );
}

/** Whether `other` was changed together with the service, and has gone back since. */
export function hasGoneBackAlone(state: State, other: Service, service: Service): boolean {
  if (!other.isRollback || service.isRollback) return false;
  const entry = deploymentOf(state, service, service.version)?.services.find(({ id }) => id === other.id);
  return entry?.isChanged === true && entry.version !== other.version;
}
