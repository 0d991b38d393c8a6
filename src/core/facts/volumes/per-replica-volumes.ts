// Names and creates per-replica volumes (`x-davit.per_replica`), such as `shop_data.1` and `shop_data.2`. The declared
// volume, `shop_data`, has no data and is only their template. Each per-replica volume belongs to a slot (a replica
// number), so every task of that slot gets the same data. Pure.

import type { Volume } from "../../model/records.ts";
import type { VolumeMount } from "../../model/services/mounts.ts";
import type { TaskTemplate, VolumeSpec } from "../../model/services/service-spec.ts";
import type { State } from "../../model/world.ts";

/** Returns the full name of the volume that a task in this slot mounts. */
export function mountedVolumeName({ volume, perReplica }: VolumeMount, slot: number): string {
  return perReplica === true ? `${volume}.${slot}` : volume;
}

/**
 * Returns the name that services use to mount a volume. For a per-replica volume, that is the name of its template
 * (`replica.templateName`).
 */
export function declaredVolumeName({ name, replica }: Pick<Volume, "name" | "replica">): string {
  return replica?.templateName ?? name;
}

/** Whether the task template mounts the volume, either by the volume's name or by its `replica.templateName`. */
export function templateMounts({ container }: TaskTemplate, volume: Volume): boolean {
  return container.mounts.some(
    (mount) => mount.kind === "volume" && (mount.volume === declaredVolumeName(volume) || mount.volume === volume.name),
  );
}

/** Returns the per-replica volumes of a declared volume, sorted by slot. */
export function perReplicaVolumesOf({ volume }: State, { name, perReplica }: Volume): readonly Volume[] {
  if (perReplica !== true) return [];
  const slotOf = ({ replica }: Volume): number => replica?.slot ?? 0;
  return [...volume.values()]
    .filter(({ replica }) => replica?.templateName === name)
    .sort((a, b) => slotOf(a) - slotOf(b));
}

/** Returns all volumes except those that are only the template of existing per-replica volumes. */
export function nonTemplateVolumes(state: State): readonly Volume[] {
  return [...state.volume.values()].filter((volume) => perReplicaVolumesOf(state, volume).length === 0);
}

/** Whether one task can mount both volumes. Per-replica volumes must belong to the same slot. */
export function canMountTogether({ replica: firstReplica }: Volume, { replica: secondReplica }: Volume): boolean {
  return firstReplica === undefined || secondReplica === undefined || firstReplica.slot === secondReplica.slot;
}

export type NewVolume = Omit<Volume, "id" | "index" | "createdAtMs">;

/** Returns the per-replica volumes that do not exist yet for a slot. */
export function missingPerReplicaVolumes(
  { volume }: State,
  { container }: TaskTemplate,
  slot: number,
): readonly NewVolume[] {
  const perReplicaMounts = container.mounts.flatMap((mount) =>
    mount.kind === "volume" && mount.perReplica ? [mount] : [],
  );
  if (perReplicaMounts.length === 0) return [];
  const byName = new Map([...volume.values()].map((existing) => [existing.name, existing]));
  return perReplicaMounts.flatMap((mount) => {
    const templateVolume = byName.get(mount.volume);
    const name = mountedVolumeName(mount, slot);
    if (templateVolume === undefined || byName.has(name)) return [];
    const { id: _id, index: _index, createdAtMs: _created, ...spec } = templateVolume;
    return [perReplicaVolumeFor(spec, slot)];
  });
}

/** Builds the per-replica volume for a slot from the declared volume. */
export function perReplicaVolumeFor({ perReplica: _perReplica, ...spec }: VolumeSpec, slot: number): NewVolume {
  return { ...spec, name: `${spec.name}.${slot}`, replica: { templateName: spec.name, slot } };
}

/**
 * Returns the distinct full names of the volumes that a task in this slot mounts. Without a slot, per-replica volumes
 * are left out.
 */
export function volumeNames(template: TaskTemplate, slot?: number): readonly string[] {
  const names = template.container.mounts.flatMap((mount) => {
    if (mount.kind !== "volume" || (mount.perReplica === true && slot === undefined)) return [];
    return [mountedVolumeName(mount, slot ?? 0)];
  });
  return names.length < 2 ? names : [...new Set(names)];
}
