// Finds the tasks of many services with one pass over all tasks, instead of one pass for each service. Pure.

import type { ServiceId } from "../../base/ids.ts";
import type { Task } from "../../model/records.ts";
import type { State } from "../../model/world.ts";

export type TaskLookup = (id: ServiceId) => readonly Task[];

/** The tasks are read at the first call, so do not use the result after the state has changed. */
export function taskLookupOf(state: Pick<State, "task">): TaskLookup {
  let tasksByService: ReadonlyMap<ServiceId, readonly Task[]> | undefined;
  return (id) => (tasksByService ??= Map.groupBy(state.task.values(), ({ serviceId }) => serviceId)).get(id) ?? [];
}
