// Keeps the overlapping runs of jobs within the limits on a stack's tasks, network rules and reservations. A deployment
// counts each job as one run, so the planner must count the further ones. Pure.

import type { ServiceId } from "../../base/ids.ts";
import { confinedPatternsOf } from "../../facts/access/confined-stacks.ts";
import { countedServices, networkRulesOf, reservationsOf, selectorOf } from "../../facts/stacks/stack-size.ts";
import { formatAmount, limitOf, LIMITS } from "../../model/access/limits.ts";
import { listOf } from "../../model/lists.ts";
import type { State } from "../../model/world.ts";

/**
 * Returns the limit that would be exceeded if each job in `starting` got one more run, such as "2500 tasks". The limit
 * of a confined token's pattern holds for its stacks together.
 */
export function exceededTaskLimit(
  state: State,
  stack: string | undefined,
  starting: readonly ServiceId[],
): string | undefined {
  const active = [...state.run.values()].flatMap((run) => (run.state === "running" ? run.serviceId : []));
  const runs = Map.groupBy([...active, ...starting], (id) => id);
  for (const scope of new Set([stack, ...confinedPatternsOf(state, stack)])) {
    const isSelected = selectorOf(scope);
    const services = countedServices(state, isSelected).map(({ serviceId, spec, tasks }) => ({
      spec,
      tasks: tasks * (runs.get(serviceId)?.length ?? 1),
    }));
    const amounts = {
      tasks: services.reduce((sum, { tasks }) => sum + tasks, 0),
      rules: networkRulesOf(state, isSelected, services),
      ...reservationsOf(services),
    };
    for (const name of ["tasks", "rules", "cpus", "memory"] as const) {
      const limit = limitOf(listOf(state, "limitSetting"), name, scope);
      if (amounts[name] > limit) return `${formatAmount(name, limit)} ${LIMITS[name].noun}`;
    }
  }
  return undefined;
}
