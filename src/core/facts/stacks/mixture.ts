// Describes what an unfinished or failed deployment has left: the services that are no longer as in the last good one.
// Pure.

import type { DeployedService, Deployment } from "../../model/deployment.ts";
import type { State } from "../../model/world.ts";
import {
  deploymentsOf,
  deploymentToReturnTo,
  finalVersionOf,
  type History,
  servicesOfStack,
} from "../cluster/deployments.ts";
import { changeResultOf } from "./change-result.ts";
import { isStillRunning } from "./late-outcomes.ts";

/**
 * Returns the deployment that has not succeeded, and was neither corrected nor rolled back. A later change of other
 * services does not end it.
 */
export function openDeploymentOf(state: State, history: History): Deployment | undefined {
  const sinceRollback = history.slice(history.findLastIndex(({ returnsTo }) => returnsTo !== undefined) + 1);
  const stillFails = (entry: DeployedService): boolean => {
    const service = entry.isChanged ? state.service.get(entry.id) : undefined;
    if (service?.version !== finalVersionOf(entry)) return false;
    return entry.returnedTo === undefined ? changeResultOf(state, entry) === "failed" : service.isAutoRollback === true;
  };
  return sinceRollback.findLast(
    (one) =>
      one.outcome !== "succeeded" && !one.isRollback && (one === history.at(-1) || one.services.some(stillFails)),
  );
}

/** Returns a phrase for each kind of difference. The failing services themselves are left out. */
export function describeMixture(state: State, stack: string, failing: readonly string[] = []): readonly string[] {
  const history = deploymentsOf(state, stack);
  const services = servicesOfStack(state, stack);
  const leaving = services.flatMap((service) => (service.leaving === undefined ? [] : service.name));
  const open = openDeploymentOf(state, history);
  const upToOpen = history.filter(({ number }) => number <= (open?.number ?? 0));
  const good = (deploymentToReturnTo(upToOpen) ?? upToOpen.at(-2))?.services;
  const awaited = upToOpen
    .filter((one) => one !== open && isStillRunning(state, history, one))
    .flatMap((one) => one.services.filter(({ isChanged }) => isChanged));
  const changed = (good === undefined ? [] : services).filter(
    (service) =>
      service.leaving === undefined &&
      !failing.includes(service.name) &&
      !awaited.some(({ id }) => id === service.id) &&
      state.rollout.get(service.id)?.isBlocked !== true &&
      changeResultOf(state, service) !== "failed" &&
      !good?.some((one) => one.id === service.id && finalVersionOf(one) === service.version),
  );
  const namesOf = (wasThere: boolean): readonly string[] =>
    changed.flatMap(({ id, name }) => (good?.some((one) => one.id === id) === wasThere ? name : []));
  const removed = (good ?? []).flatMap(({ id, name, undoneBecause }) =>
    state.service.has(id) || undoneBecause ? [] : name,
  );
  return [
    ...phrase(namesOf(true), "stays on the new version", "stay on the new version"),
    ...phrase(namesOf(false), "was added", "were added"),
    ...phrase(removed, "was removed", "were removed"),
    ...phrase(leaving, "is no longer in the file, but still runs", "are no longer in the file, but still run"),
  ];
}

function phrase(names: readonly string[], one: string, several: string): readonly string[] {
  return names.length === 0 ? [] : [`${names.toSorted().join(", ")} ${names.length === 1 ? one : several}`];
}
