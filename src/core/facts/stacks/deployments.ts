// Reads the stored deployments of stacks: which one a rollback undoes, to which one it returns, and which versions must
// be kept for that. Pure.

import type { Service } from "../../model/records.ts";
import type { DeployedService, Deployment } from "../../model/services/deployment.ts";
import { type State, versionKey } from "../../model/world.ts";

/** The deployments of one stack, oldest first. */
export type History = readonly Deployment[];

export function deploymentsOf(state: Pick<State, "deployment">, stack: string | undefined): History {
  return [...state.deployment.values().filter((one) => one.stack === stack)].sort(byNumber);
}

export function deploymentsByStack(state: Pick<State, "deployment">): ReadonlyMap<string, History> {
  return Map.groupBy([...state.deployment.values()].sort(byNumber), ({ stack }) => stack);
}

function byNumber(a: Deployment, b: Deployment): number {
  return a.number - b.number;
}

/** The temporary jobs of `davit run` are part of no deployment. */
export function servicesOfStack(state: State, stack: string | undefined): readonly Service[] {
  return [...state.service.values().filter((one) => one.stack === stack && one.oneOffSourceId === undefined)];
}

/** Returns the version that the deployment has left the service with. */
export function finalVersionOf({ version, returnedTo }: DeployedService): number {
  return returnedTo ?? version;
}

/** Rollbacks are not undone, so a second one finds the same deployment, and nothing to do. */
export function deploymentToUndo(history: History): Deployment | undefined {
  return history.findLast(({ isRollback }) => isRollback !== true);
}

export function deploymentToReturnTo(history: History): Deployment | undefined {
  const undone = deploymentToUndo(history)?.number ?? 0;
  return history.findLast(({ number, outcome }) => number < undone && outcome === "succeeded");
}

/** Returns the deployments to which the next rollback leads: now, after a script's single step, or after another deployment. */
export function neededDeployments(history: History): readonly Deployment[] {
  const undone = deploymentToUndo(history)?.number ?? 0;
  return [
    deploymentToReturnTo(history),
    history.findLast(({ number }) => number < undone),
    history.findLast(({ outcome }) => outcome === "succeeded"),
  ].filter((one) => one !== undefined);
}

/** Returns the keys of the versions that the next rollback of any stack may need, also those of removed services. */
export function versionsKeptForRollback(state: Pick<State, "deployment">): ReadonlySet<string> {
  const deployments = [...deploymentsByStack(state).values()].flatMap(neededDeployments);
  return new Set(deployments.flatMap(({ services }) => services.map((one) => versionKey(one.id, finalVersionOf(one)))));
}

/** Returns the last records of the removed services that a rollback may bring back. */
export function returnableServices(state: Pick<State, "deployment" | "service">): readonly Service[] {
  return [...deploymentsByStack(state).values()]
    .flatMap(neededDeployments)
    .flatMap(({ services }) =>
      services.flatMap(({ id, lastRecord }) => (state.service.has(id) ? [] : (lastRecord ?? []))),
    );
}
