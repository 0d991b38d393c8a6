// Describes what an unfinished or failed deployment has left: the services that are no longer as in the last good one.
// Pure.

import type { State } from "../../model/world.ts";
import { deploymentsOf, deploymentToReturnTo, finalVersionOf, servicesOfStack } from "../cluster/deployments.ts";
import { changeResultOf } from "./change-result.ts";

/** Returns a phrase for each kind of difference. The failing services themselves are left out. */
export function describeMixture(state: State, stack: string, failing: readonly string[] = []): readonly string[] {
  const history = deploymentsOf(state, stack);
  const services = servicesOfStack(state, stack);
  const leaving = services.flatMap((service) => (service.leaving === undefined ? [] : service.name));
  const newest = history.at(-1);
  const isOpen = newest !== undefined && newest.outcome !== "succeeded" && newest.isRollback !== true;
  const good = isOpen ? (deploymentToReturnTo(history) ?? history.at(-2))?.services : undefined;
  const changed = (good === undefined ? [] : services).filter(
    (service) =>
      service.leaving === undefined &&
      !failing.includes(service.name) &&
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
