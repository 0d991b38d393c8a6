// Describes how the volumes of a service differ between two of its versions. A service that changes to another volume
// runs without the data that it has written so far. Pure.

import type { Mount, VolumeMount } from "../../model/services/mounts.ts";
import type { ServiceSpec } from "../../model/services/service-spec.ts";

/** Warns if the earlier version mounts no volume at a path, or a different one, whose data may be outdated. */
export function changedVolumeWarnings(current: ServiceSpec, target: ServiceSpec): readonly string[] {
  return current.template.container.mounts.flatMap((mount) => {
    const earlier = target.template.container.mounts.find((candidate) => candidate.target === mount.target);
    if (mount.kind !== "volume") return [];
    if (earlier?.kind !== "volume")
      return unmountedPathWarning(current.name, mount, target.template.container.mounts) ?? [];
    if (earlier.volume === mount.volume) return [];
    return `${current.name} uses the volume ${earlier.volume} again instead of ${mount.volume}. What it has written since stays in ${mount.volume}`;
  });
}

/** Warns that a volume's path has no volume among `mounts`, as after a typo in that path. */
export function unmountedPathWarning(
  service: string,
  { volume, target, readOnly }: VolumeMount,
  mounts: readonly Mount[],
): string | undefined {
  const covering = mounts.filter((mount) => asFolder(target).startsWith(asFolder(mount.target)));
  const isSame = (mount: Mount): boolean =>
    mount.kind === "volume" && mount.volume === volume && asFolder(mount.target) === asFolder(target);
  if (covering.some(isSame) || (readOnly && covering.length === 0)) return undefined;
  const consequence = covering.length === 0 ? ", and what the service writes at that path is lost with each task" : "";
  return `${service} no longer has the volume ${volume} at ${target}. Its data so far stays in ${volume}${consequence}`;
}

/** Warns of each volume that is newly mounted inside `outer`, because it hides the files at its path. */
export function hiddenPathWarnings(
  service: string,
  outer: VolumeMount,
  earlierMounts: readonly Mount[],
  mounts: readonly Mount[],
): readonly string[] {
  return mounts
    .filter((mount) => mount.kind === "volume")
    .filter(
      ({ target }) => target.startsWith(asFolder(outer.target)) && !earlierMounts.some((one) => one.target === target),
    )
    .map(
      ({ volume, target }) =>
        `${service} gets the volume ${volume} at ${target}. Files that ${outer.volume} has at that path are hidden, and are not copied`,
    );
}

function asFolder(path: string): string {
  return path.replace(/\/*$/, "/");
}
