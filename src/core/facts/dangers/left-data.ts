// Finds the paths at which a deployment replaces, removes or covers the volume of a service that stays or is renamed.
// That is a danger if the service would start there without the data that it has now. Pure.

import type { Danger } from "../../base/errors.ts";
import type { Service } from "../../model/records.ts";
import type { Mount, VolumeMount } from "../../model/services/mounts.ts";
import { isNodeLocalVolume, type StackSpec } from "../../model/services/service-spec.ts";
import { type State, volumeByName } from "../../model/world.ts";
import { specOf } from "../services/current-version.ts";
import { isPresent } from "../services/present.ts";
import { hiddenPathWarnings, unmountedPathWarning } from "../volumes/changed-volumes.ts";
import { createdNodesOf } from "../volumes/copies.ts";
import { perReplicaVolumesOf } from "../volumes/per-replica-volumes.ts";
import { isConfiguration } from "../volumes/sent-files.ts";

type Findings = { readonly dangers: readonly Danger[]; readonly warnings: readonly string[] };

export function findLeftData(state: State, deployed: State, { services }: StackSpec): Findings {
  const orphaned = orphanedMounts(state, deployed);
  const found = services.flatMap(({ name, template: { container } }) => {
    const service = state.service.values().find((candidate) => candidate.name === name);
    const earlierMounts =
      service === undefined
        ? orphaned.filter(({ target }) => container.mounts.some((mount) => mount.target === target))
        : specOf(state, service).template.container.mounts;
    return earlierMounts
      .filter((mount) => mount.kind === "volume")
      .filter(({ volume }) => hasData(state, volume))
      .flatMap((before) => {
        const after = container.mounts.find(({ target }) => target === before.target);
        // The owner has chosen data that exists, as after a restore.
        const isChosen = after?.kind === "volume" && after.volume !== before.volume && hasData(state, after.volume);
        return describeChange(name, before, earlierMounts, container.mounts).map((message) => ({
          isDanger: !before.readOnly && !isChosen,
          danger: { kind: "data_left_behind", subject: name, message, hint: hintFor(state, before) } as const,
        }));
      });
  });
  return {
    dangers: found.flatMap(({ isDanger, danger }) => (isDanger ? danger : [])),
    warnings: found.flatMap(({ isDanger, danger }) => (isDanger ? [] : danger.message)),
  };
}

/** Returns the mounts of removed services whose volumes no other service has afterwards. */
function orphanedMounts(before: State, after: State): readonly Mount[] {
  const volumeMountsOf = (state: State, services: readonly Service[]): readonly VolumeMount[] =>
    services.flatMap((one) => specOf(state, one).template.container.mounts).filter((mount) => mount.kind === "volume");
  const removed = [...before.service.values()].filter((one) => isPresent(one) && !isPresent(after.service.get(one.id)));
  if (removed.length === 0) return [];
  const used = new Set(
    volumeMountsOf(after, [...after.service.values()].filter(isPresent)).map(({ volume }) => volume),
  );
  return volumeMountsOf(before, removed).filter(({ volume, readOnly }) => !readOnly && !used.has(volume));
}

function describeChange(
  service: string,
  before: VolumeMount,
  earlierMounts: readonly Mount[],
  mounts: readonly Mount[],
): readonly string[] {
  const { volume, target } = before;
  const after = mounts.find((mount) => mount.target === target);
  if (after?.kind !== "volume") return [unmountedPathWarning(service, before, mounts) ?? []].flat();
  if (after.volume === volume) return hiddenPathWarnings(service, before, earlierMounts, mounts);
  return [
    `${service} gets the volume ${after.volume} instead of ${volume} at ${target}. Its data so far stays in ${volume}, and is not copied`,
  ];
}

function hasData(state: State, name: string): boolean {
  const volume = volumeByName(state, name);
  if (volume === undefined || isConfiguration(state, volume)) return false;
  if (!isNodeLocalVolume(volume)) return true;
  return [volume, ...perReplicaVolumesOf(state, volume)].some(
    ({ id }) => createdNodesOf(state.volumePin.get(id)).length > 0,
  );
}

function hintFor(state: State, { volume, target }: VolumeMount): string {
  const path = volumeByName(state, volume)?.folder?.path;
  return path === undefined
    ? `to keep the data, mount that volume at ${target} as before. A volume with a new key keeps it with 'name: ${volume}'`
    : `to keep the data, mount ${path} at ${target} as before`;
}
