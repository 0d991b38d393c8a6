// Describes how the volumes of a service differ between two of its versions. A service that changes to another volume
// runs without the data that it has written so far. Pure.

import type { Mount } from "../../model/services/mounts.ts";
import type { ServiceSpec } from "../../model/services/service-spec.ts";
import { type DataMount, sourceOf } from "./data-mounts.ts";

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

export function describeMount(mount: DataMount): string {
  return `the ${mount.kind === "volume" ? "volume" : "folder"} ${sourceOf(mount)}`;
}

/** Warns that the data is no longer mounted at its path, as after a typo in that path. */
export function unmountedPathWarning(service: string, before: DataMount, mounts: readonly Mount[]): string | undefined {
  const [{ target, readOnly }, source] = [before, sourceOf(before)];
  const covering = mounts.filter((mount) => asFolder(target).startsWith(asFolder(mount.target)));
  // A parent of a host's folder may be mounted at the parent of its path.
  const isSame = (mount: Mount): boolean =>
    (mount.kind === "volume" || mount.kind === "bind") &&
    `${asFolder(sourceOf(mount))}${asFolder(target).slice(asFolder(mount.target).length)}` === asFolder(source);
  if (covering.some(isSame) || (readOnly && covering.length === 0)) return undefined;
  const consequence =
    covering.length === 0
      ? ", and what the service writes at that path is lost with each task"
      : ", but the service starts without it";
  return `${service} no longer has ${describeMount(before)} at ${target}. Its data so far stays in ${source}${consequence}`;
}

/** Warns of each volume that is newly mounted inside `outer`, because it hides the files at its path. */
export function hiddenPathWarnings(
  service: string,
  outer: DataMount,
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
        `${service} gets the volume ${volume} at ${target}. Files that ${sourceOf(outer)} has at that path are hidden, and are not copied`,
    );
}

function asFolder(path: string): string {
  return path.replace(/\/*$/, "/");
}
