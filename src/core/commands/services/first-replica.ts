// Lets only the first replica of a service start on a new volume that all would share. Nobody can tell before that
// whether its program is a database server. If it is, the others wait for consent. Pure.

import { isCompleted, isOverdue } from "../../facts/services/tasks.ts";
import { createdNodesOf } from "../../facts/volumes/copies.ts";
import { hasSentFiles } from "../../facts/volumes/sent-files.ts";
import { type CommonData, mostTasksOf } from "../../facts/volumes/shared-data.ts";
import type { Change, Service } from "../../model/records.ts";
import { type State, volumeByName } from "../../model/world.ts";

export function startsOneAfterTheOther(state: State, { spec, place, twin }: CommonData): boolean {
  const volume = place.kind === "volume" ? volumeByName(state, place.source) : undefined;
  if (volume === undefined || twin !== undefined || spec.mode.kind !== "replicated" || mostTasksOf(spec) < 2)
    return false;
  const hasWorked = state.task
    .values()
    .some(({ id, volumes }) => volumes.includes(volume.name) && hasWritten(state, id));
  return !hasSentFiles(volume) && (createdNodesOf(state.volumePin.get(volume.id)).length === 0 || !hasWorked);
}

/** A server has made its files by the time that its health check has a result. One that crashes may not have. */
export function hasWritten(state: State, taskId: string): boolean {
  const [task, status] = [state.task.get(taskId), state.taskStatus.get(taskId)];
  return status?.healthy !== undefined || isOverdue(status) || (task !== undefined && isCompleted(state, task));
}

/** Returns no change if the service has this value already. It keeps the index, because no user has changed anything. */
export function setFirstReplicaOnly(
  service: Service,
  firstReplicaOnly: Service["firstReplicaOnly"],
): readonly Change[] {
  const { firstReplicaOnly: old, ...rest } = service;
  if (JSON.stringify(old) === JSON.stringify(firstReplicaOnly)) return [];
  return [{ op: "put", kind: "service", record: { ...rest, ...(firstReplicaOnly && { firstReplicaOnly }) } }];
}
