// Diagnoses an update or a rollback that a failure has paused, and says how to go on from there. Pure.

import { editsAfterLastVersion } from "#core/commands/checks/check-edited-files.ts";
import { rollbackCommandFor } from "#core/commands/stacks/rollback-stack.ts";
import { dataRollbackAdvice } from "#core/facts/cluster/update-backups.ts";
import { hasRecovered } from "#core/facts/services/recovery.ts";
import { isPausedByFailure } from "#core/facts/services/rollouts.ts";
import { dataOf } from "#core/facts/volumes/task-data.ts";
import type { Service } from "#core/model/records.ts";
import { versionKey, type World } from "#core/model/world.ts";
import type { ServiceProblem } from "./service-summary.ts";

export function hasFailedUpdate({ state }: World, { id }: Service): boolean {
  const rollout = state.rollout.get(id);
  return rollout?.fromVersion !== undefined && isPausedByFailure(rollout);
}

export function pausedUpdateProblem(world: World, service: Service): ServiceProblem | undefined {
  if (!hasFailedUpdate(world, service)) return undefined;
  return {
    cause: "update_paused",
    reason: world.state.rollout.get(service.id)?.message ?? "",
    hint: pausedUpdateHint(world, service),
  };
}

export function withFailedUpdateHint(world: World, service: Service, hint: string): string {
  if (!hasFailedUpdate(world, service)) return hint;
  return `${hint}. ${service.isRollback ? "Then" : "Or"} ${failedUpdateHint(world, service)}`;
}

function pausedUpdateHint(world: World, service: Service): string {
  if (hasRecovered(world.state, service))
    return `all its tasks are healthy again. To keep them, run \`davit rollout resume ${service.name}\``;
  return `${service.isRollback ? "remove the cause, and" : "deploy a corrected version, or"} ${failedUpdateHint(world, service)}`;
}

/** A rollback that has failed is not rolled back, because that leads to the version that was given up. */
function failedUpdateHint({ state }: World, service: Service): string {
  const paths = editsAfterLastVersion(state, [service]);
  if (paths !== "") return `undo your edits of ${paths} and deploy again`;
  // After a failed restart of a version that has worked, a rollback would undo an earlier deployment.
  const hasWorked = state.serviceVersion.get(versionKey(service.id, service.version))?.stable === true;
  if (hasWorked && !service.isRollback && state.rollout.get(service.id)?.fromVersion === service.version)
    return `repeat the restart: \`davit service restart ${service.name}\``;
  const { fromVersion, wasHealthy, isDataNewer } = state.rollout.get(service.id) ?? {};
  const volume = dataOf(state, service).find(({ kind }) => kind === "volume");
  const undo = dataRollbackAdvice(state, service.stack);
  if (undo !== undefined && service.isRollback)
    return `continue the rollback: \`davit rollout resume ${service.name}\`. If this version cannot read the newer data, ${undo}. To keep all writes instead, return to the newer version: \`davit service rollback ${service.name} --to ${fromVersion}\``;
  if (undo !== undefined)
    return `roll back: ${rollbackCommandFor(state, service)} leaves the data as it is, which the new version may have changed. ${undo}`;
  if (service.isRollback && !service.isAutoRollback && wasHealthy === true && volume !== undefined)
    return `continue the rollback: \`davit rollout resume ${service.name}\`. If this version cannot read the newer data, return to the newer version, which keeps all writes: \`davit service rollback ${service.name} --to ${fromVersion}\`. Or restore a backup from before the update, which loses the writes since: \`davit volume restore ${volume.source}\``;
  if (isDataNewer === true && !service.isRollback)
    return `roll back, if the old version can use the files or you restore them, because the new one may have changed the data: ${rollbackCommandFor(state, service)}`;
  return service.isRollback
    ? `continue the rollback: \`davit rollout resume ${service.name}\``
    : `roll back: ${rollbackCommandFor(state, service)}`;
}
