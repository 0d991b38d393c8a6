// Lists the volumes and host folders that a deployment newly gives to services, and so must ask the nodes about. Pure.

import { deepEqual } from "../../base/canonical.ts";
import type { Service, Volume } from "../../model/records.ts";
import { isNodeLocalVolume, type ServiceSpec } from "../../model/services/service-spec.ts";
import { type State, volumeByName } from "../../model/world.ts";
import { specOf } from "../services/current-version.ts";
import { isPresent } from "../services/present.ts";
import { type DataMount, dataMountsOf, earlierMountsOf, sourceOf } from "../volumes/data-mounts.ts";
import { keptDataOf } from "../volumes/removed-volumes.ts";

/**
 * `added` are the mounts that no task of the service has now. `isMoved` says that its constraints have changed, so that
 * it may leave its folders.
 */
export type DataNeed = {
  readonly service: Service;
  readonly spec: ServiceSpec;
  readonly added: readonly DataMount[];
  readonly isMoved: boolean;
};

export function dataNeedsOf(before: State, after: State, stack: string): readonly DataNeed[] {
  return [...after.service.values()].flatMap((service) => {
    const old = before.service.get(service.id);
    if (service.stack !== stack || !isPresent(service) || service === old) return [];
    const [spec, earlier] = [specOf(after, service), old && specOf(before, old)];
    const had = earlier === undefined || old?.stopped === true ? [] : dataMountsOf(earlier).map(sourceOf);
    const added = dataMountsOf(spec).filter((mount) => !had.includes(sourceOf(mount)) && isOnOneNode(after, mount));
    const isMoved = !deepEqual(earlier?.template.placement.constraints, spec.template.placement.constraints);
    return added.length > 0 || isMoved ? { service, spec, added, isMoved } : [];
  });
}

function isOnOneNode(state: State, mount: DataMount): boolean {
  if (mount.kind === "bind") return !mount.source.includes("{{");
  const volume = volumeByName(state, mount.volume);
  return volume !== undefined && isNodeLocalVolume(volume) && mount.perReplica !== true;
}

/** Returns the volumes that the deployment creates, and under whose names davit knows of no data. */
export function newVolumesOf(before: State, after: State): readonly Volume[] {
  return [...after.volume.values()].filter(
    (volume) =>
      !before.volume.has(volume.id) &&
      isNodeLocalVolume(volume) &&
      !after.volumePin.has(volume.id) &&
      !before.volumeDeletion.has(dockerNameOf(volume)) &&
      keptDataOf(before, dockerNameOf(volume)) === undefined,
  );
}

/** Each replica of a `per_replica` volume has a Docker volume of its own. */
export function dockerNameOf({ name, perReplica }: Volume): string {
  return perReplica === true ? `${name}.1` : name;
}

/** Returns the paths and names to ask the nodes for. `awaited` are those that a service would otherwise start without. */
export function sourcesToInspect(
  before: State,
  after: State,
  stack: string,
): { readonly sources: readonly string[]; readonly awaited: readonly string[] } {
  const needs = dataNeedsOf(before, after, stack);
  const volumes = newVolumesOf(before, after);
  const isFolder = ({ kind }: DataMount): boolean => kind === "bind";
  const moved = needs.flatMap(({ spec, isMoved }) => (isMoved ? dataMountsOf(spec).filter(isFolder) : []));
  const added = needs.flatMap((need) => need.added);
  const changed = earlierMountsOf(before, stack).flatMap(({ service: name, mount }) => {
    const service = after.service.values().find((one) => one.name === name && isPresent(one));
    const mounts = service === undefined ? [] : specOf(after, service).template.container.mounts;
    const earlier = service && before.service.get(service.id);
    const isSame = earlier !== undefined && deepEqual(specOf(before, earlier).template.container.mounts, mounts);
    return isFolder(mount) && !isSame ? mount : [];
  });
  // Compose has no Docker volume for a local path, so nothing is missed there.
  const named = volumes.filter(({ folder }) => folder === undefined).map(dockerNameOf);
  return {
    sources: [...new Set([...volumes.map(dockerNameOf), ...[...added, ...moved, ...changed].map(sourceOf)])],
    awaited: [...new Set([...named, ...added.filter(isFolder).map(sourceOf)])],
  };
}
