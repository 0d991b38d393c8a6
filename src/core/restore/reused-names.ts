// After the coordinator's backup was made, a confined stack may have removed a volume, secret or network, and another
// stack may have created one of the same name. This file keeps the restored confined stack away from it. Pure.

import { hasConfinedWriter } from "../facts/access/confined-stacks.ts";
import { currentVersion } from "../facts/services/current-version.ts";
import { declaredVolumeName } from "../facts/volumes/per-replica-volumes.ts";
import { mountsVolume } from "../facts/volumes/volume-users.ts";
import { versionViolations } from "../grants/missing-grants.ts";
import { StackScope } from "../grants/stack-scope.ts";
import { secretUses } from "../model/access/secret.ts";
import type { TaskAssignment } from "../model/assignments.ts";
import type { Service, Volume } from "../model/records.ts";
import { type State, versionKey } from "../model/world.ts";
import type { AdoptionBuilder } from "./draft.ts";
import { majorityRoutes, type NodeReports, tasksInReports, tasksOfUnknownVersions } from "./reports.ts";

export function disownReusedNames(draft: AdoptionBuilder, backup: State, reports: NodeReports): void {
  const running = tasksInReports(backup, reports).map(({ assignment }) => assignment);
  const newer = tasksOfUnknownVersions(backup, reports);
  const stacks = majorityRoutes(backup, reports).flatMap((one) => (one.kind === "service" ? (one.stack ?? []) : []));
  for (const volume of draft.state.volume.values()) {
    const { id, stack, external } = volume;
    if (external || !backup.volume.has(id) || !hasConfinedWriter(backup, stack)) continue;
    if (running.some((task) => task.stack === stack && mounts(task, volume))) continue;
    const isNewUser = (task: TaskAssignment): boolean => {
      const service = backup.service.get(task.serviceId);
      return task.stack !== stack && mounts(task, volume) && !(service && mountsVolume(backup, service, volume));
    };
    if (newer.some(isNewUser) || stacks.some((other) => fitsBetter(other, volume))) disownVolume(draft, volume);
  }
  for (const secret of backup.secret.values().filter(({ stack }) => hasConfinedWriter(backup, stack))) {
    const hasNewValue = ({ container }: TaskAssignment): boolean =>
      secretUses(container).some((use) => use.secret === secret.name && !backup.secretValue.has(use.value ?? ""));
    const stack = newer.find((task) => fitsBetter(task.stack, secret) && hasNewValue(task))?.stack;
    if (stack !== undefined) draft.apply({ op: "put", kind: "secret", record: { ...secret, stack } });
  }
}

/** Returns the services of confined stacks that do not run, and that use something which is no longer their stack's. */
export function servicesWithLostAccess(backup: State, state: State, reports: NodeReports): readonly Service[] {
  const runningIds = new Set(tasksInReports(backup, reports).map(({ assignment }) => assignment.serviceId));
  return [...state.service.values()].filter((service) => {
    const { id, stack, version } = service;
    if (stack === undefined || runningIds.has(id) || !hasConfinedWriter(backup, stack)) return false;
    const countIn = (one: State): number =>
      versionViolations(new StackScope(one, stack), currentVersion(state, service)).length;
    return backup.serviceVersion.has(versionKey(id, version)) && countIn(state) > countIn(backup);
  });
}

function mounts({ volumes }: TaskAssignment, volume: Volume): boolean {
  return volumes.some(({ name }) => [name, name.replace(/\.\d+$/, "")].includes(declaredVolumeName(volume)));
}

/** For example, the stack `shop_a` fits the name `shop_a_data` better than the stack `shop`. */
function fitsBetter(other: string | undefined, { name, stack }: Pick<Volume, "name" | "stack">): boolean {
  return other?.startsWith(`${stack}_`) === true && name.startsWith(`${other}_`);
}

/** Backups end too, because they would copy the other stack's data to the confined stack's repository. */
function disownVolume(draft: AdoptionBuilder, { stack, backup: _settings, ...volume }: Volume): void {
  draft.apply({ op: "put", kind: "volume", record: { ...volume, isUnclaimed: true } });
  const { run, ...record } = draft.state.volumeBackup.get(volume.id) ?? { id: volume.id };
  if (run !== undefined) draft.apply({ op: "put", kind: "volumeBackup", record });
  draft.addNote(
    `${volume.name} may have passed from the confined stack ${stack} to another. It has no owner and is not backed up until you deploy the stack whose data it has`,
  );
}
