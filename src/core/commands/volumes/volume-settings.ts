// Decides which settings of an existing volume a deployment changes, and whose they are. Only one stack controls a
// volume's `backup` settings and replica settings (`copy`). That stack is the volume's owner or, if there is no owner,
// the stack that set them. Other stacks only mount the volume. Pure.

import { deepEqual } from "../../base/canonical.ts";
import { optionalField } from "../../base/optional-field.ts";
import { servicesMounting, stacksMounting } from "../../facts/volumes/volume-users.ts";
import type { Volume } from "../../model/records.ts";
import type { VolumeSpec } from "../../model/services/service-spec.ts";
import { allSentFilesOf } from "../../model/volumes/sent-files.ts";
import type { State } from "../../model/world.ts";
import type { BackupHooks } from "../../protocol/backup-calls.ts";
import type { Unindexed } from "../base/change-set.ts";

type Settings = {
  readonly labels: VolumeSpec["labels"];
  readonly backup?: VolumeSpec["backup"] | undefined;
  readonly copy?: VolumeSpec["copy"] | undefined;
};

/** True if the volume has backups or a replica. */
export function hasBackupOrReplica({ backup, copy }: Settings): boolean {
  return backup !== undefined || copy !== undefined;
}

/** True if two volumes have the same backup and replica settings. */
export function hasSameBackupAndReplica(a: Settings, b: Settings): boolean {
  return deepEqual(a.backup, b.backup) && deepEqual(a.copy, b.copy);
}

/**
 * Returns the stack that created the volume. An external volume has no owner: its `stack` is only the first stack that
 * referred to it.
 */
export function owningStackOf({ external, stack }: VolumeSpec): string | undefined {
  return external ? undefined : stack;
}

/**
 * Returns the stack that controls the volume's backup and replica settings. Returns undefined if any stack may set
 * them, for example because the owner was removed.
 */
export function settingsOwnerOf(state: State, volume: Volume): string | undefined {
  const owner = owningStackOf(volume);
  if (owner !== undefined && [...state.service.values()].some(({ stack }) => stack === owner)) return owner;
  const configuringStack = volume.configuredByStack ?? volume.stack;
  return configuringStack !== undefined &&
    hasBackupOrReplica(volume) &&
    stacksMounting(state, volume).has(configuringStack)
    ? configuringStack
    : undefined;
}

/**
 * Returns the volume as it should be after `stack` is deployed. For an external volume or a folder volume (one that
 * starts with the files of an uploaded folder), only the backup and replica settings change, and a folder's labels.
 */
export function desiredVolume(state: State, stack: string, existing: Volume, spec: VolumeSpec): Unindexed<"volume"> {
  const { id, index: _index, createdAtMs, configuredByStack, expiresAtMs, checksDriver, ...existingSpec } = existing;
  // Keep an existing folder volume's specification, unless the volume has got new files.
  const isFolder =
    existing.folder !== undefined &&
    spec.folder !== undefined &&
    (spec.folder.digest === undefined || spec.folder.isEdit === true);
  const isDeclaredExternal = spec.external && !existing.external && existing.stack === stack;
  const lifetime = isDeclaredExternal ? { isDeclaredExternal } : optionalField("expiresAtMs", expiresAtMs);
  const { predatesPreview, hasCommandsFromConfinedToken, editedAtMs } = existing;
  const kept = {
    id,
    createdAtMs,
    ...optionalField("editedAtMs", editedAtMs),
    ...(checksDriver && { checksDriver }),
    ...(predatesPreview && { predatesPreview }),
    ...(hasCommandsFromConfinedToken && { hasCommandsFromConfinedToken }),
  };
  const base = { ...(spec.external || isFolder ? existingSpec : spec), ...lifetime, ...kept };
  const isOwner = owningStackOf(base) === stack;
  if (!isOwner && !canReplaceSettings(state, stack, existing, spec)) {
    const withExistingSettings = withSettings(base, { ...existing, labels: base.labels });
    return configuredByStack === undefined ? withExistingSettings : { ...withExistingSettings, configuredByStack };
  }
  const next = withSettings(base, spec.external ? { ...spec, labels: base.labels } : spec);
  return isOwner || !hasBackupOrReplica(next) ? next : { ...next, configuredByStack: stack };
}

/**
 * True if a stack that does not own the volume may replace its settings with those in `spec`. `configuredByStack` is the
 * stack that set the current settings, if that stack is not the owner.
 */
function canReplaceSettings(state: State, stack: string, existing: Volume, spec: VolumeSpec): boolean {
  // The oldest volumes do not record which stack configured the backups and the replica.
  const isConfiguringStackUnknown = existing.configuredByStack === undefined && owningStackOf(existing) === undefined;
  if (!hasBackupOrReplica(spec))
    return isConfiguringStackUnknown
      ? (existing.stack ?? stack) === stack && [...stacksMounting(state, existing)].every((other) => other === stack)
      : existing.configuredByStack === stack;
  return (
    (settingsOwnerOf(state, existing) ?? stack) === stack ||
    (isConfiguringStackUnknown && hasSameBackupAndReplica(existing, spec))
  );
}

/** Returns the volume with its labels, backup settings and replica settings replaced by the given ones. */
export function withSettings<VolumeLike extends Settings>(
  volume: VolumeLike,
  { labels, backup, copy }: Settings,
): VolumeLike {
  const { backup: _backup, copy: _copy, ...rest } = volume;
  return {
    ...rest,
    labels,
    ...optionalField("backup", backup),
    ...optionalField("copy", copy),
  } as VolumeLike;
}

/** Describes a change for the deployment plan, like "its backups end, its second copy changed". */
export function describeSettingsChange(before: Unindexed<"volume">, after: Unindexed<"volume">): string {
  const changes = [
    before.isDeclaredExternal === after.isDeclaredExternal
      ? undefined
      : `it is ${after.isDeclaredExternal === true ? "external now" : "no longer external"}`,
    deepEqual(before.labels, after.labels) ? undefined : "its labels changed",
    deepEqual(allSentFilesOf(before), allSentFilesOf(after))
      ? undefined
      : `gets the edited files of '${after.folder?.path}'`,
    describeBackupChange(before, after),
    deepEqual(before.copy, after.copy) ? undefined : `its second copy ${after.copy === undefined ? "ends" : "changed"}`,
  ];
  return changes.filter((change) => change !== undefined).join(", ") || "its settings changed";
}

function describeBackupChange({ backup: before }: Settings, { backup: after }: Settings): string | undefined {
  if (deepEqual(before, after)) return undefined;
  if (after === undefined) return "its backups end";
  const endsSchedule = before?.schedule !== undefined && after.schedule === undefined;
  const change = endsSchedule ? "its scheduled backups end" : "its backup settings changed";
  if (before === undefined || deepEqual(before.keep, after.keep)) return change;
  return `${change} (keep: ${describeRetention(before)} → ${describeRetention(after)})`;
}

function describeRetention({ keep = {} }: NonNullable<Settings["backup"]>): string {
  const counts = Object.entries(keep).map(([period, count]) => `${period} ${count}`);
  return counts.join(", ") || "all";
}

/**
 * Chooses the services whose containers may run the `before` and `after` commands of a volume's backup. The commands
 * come from one stack's Compose file, so they never run in a container of another stack. If no stack owns the volume,
 * `configuredByStack` names the stack that manages its backup settings.
 */
export function backupHooksOf(state: State, volume: Volume): BackupHooks {
  const { service, before, after } = volume.backup ?? {};
  if (service !== undefined) return { services: [service], before, after };
  const stack = volume.configuredByStack ?? owningStackOf(volume) ?? volume.stack;
  const mountingServices = servicesMounting(state, volume).filter((candidate) => candidate.stack === stack);
  return { services: mountingServices.map(({ name }) => name).sort(), before, after };
}
