// Keeps a migration from running again only because its volumes have gone to another node with the same files. Its
// completed task cannot stay, because its container holds the copy that was left. Likewise for a program that is
// done, when its node is gone. Pure.

import type { NodeId } from "../../base/ids.ts";
import { withCompletedVersions } from "../../facts/services/completed-versions.ts";
import { upToDateTasks } from "../../facts/services/completion.ts";
import { isCompleted, hasCompletedUnexpectedly } from "../../facts/services/tasks.ts";
import { servicesMounting } from "../../facts/volumes/volume-users.ts";
import type { Service, Task, Volume } from "../../model/records.ts";
import type { State } from "../../model/world.ts";
import type { ChangeSet } from "../base/change-set.ts";

export function keepCompleted(state: State, changeSet: ChangeSet, volumes: readonly Volume[]): void {
  for (const service of new Set(volumes.flatMap((volume) => servicesMounting(state, volume)))) {
    if (completedTasksOf(state, service).length > 0) skipRun(state, changeSet, service);
  }
}

/** Call it for nodes that will not return. Their tasks are replaced, and a program that is done would run again. */
export function keepDone(state: State, changeSet: ChangeSet, nodeIds: readonly NodeId[]): void {
  const isDoneThere = ({ id, nodeId }: Task): boolean =>
    state.taskStatus.get(id)?.isDone === true && nodeId !== undefined && nodeIds.includes(nodeId);
  const serviceIds = new Set([...state.task.values()].filter(isDoneThere).map(({ serviceId }) => serviceId));
  for (const service of [...serviceIds].flatMap((id) => state.service.get(id) ?? []))
    if (completedTasksOf(state, service).some(isDoneThere)) skipRun(state, changeSet, service);
}

/** Returns none unless all replicas have completed. */
function completedTasksOf(state: State, service: Service): readonly Task[] {
  const completed = upToDateTasks(state, service).filter(
    (task) => task.desired === "running" && isCompleted(state, task) && !hasCompletedUnexpectedly(state, task),
  );
  return service.mode.kind === "replicated" && completed.length >= service.mode.replicas ? completed : [];
}

function skipRun(state: State, changeSet: ChangeSet, service: Service): void {
  const { version, forceUpdateCount } = service;
  changeSet.replace("service", service, {
    ...withCompletedVersions(state, service),
    skippedRun: { version, forceUpdateCount },
  });
}
