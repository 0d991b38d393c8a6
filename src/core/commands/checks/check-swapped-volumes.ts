// Warns if a deployment replaces or removes the volume that a service mounts at a path, because the service then starts
// without its data. Pure.

import type { Mount, VolumeMount } from "../../model/mounts.ts";
import type { StackSpec } from "../../model/service-spec.ts";
import type { State } from "../../model/world.ts";
import { specOf } from "../versions.ts";

/** Leaves out the volumes that the stack no longer declares, because their removal has a warning of its own. */
export function swappedVolumeWarnings(state: State, { services, volumes }: StackSpec): readonly string[] {
  return services.flatMap(({ name, template: { container } }) => {
    const service = [...state.service.values()].find((candidate) => candidate.name === name);
    return (service === undefined ? [] : specOf(state, service).template.container.mounts).flatMap((before) => {
      const after = container.mounts.find(({ target }) => target === before.target);
      if (before.kind !== "volume" || !volumes.some((volume) => volume.name === before.volume)) return [];
      if (after?.kind !== "volume") return unmountedPathWarning(name, before, container.mounts) ?? [];
      if (after.volume === before.volume) return [];
      return `${name} gets the volume ${after.volume} instead of ${before.volume} at ${before.target}. Its data so far stays in ${before.volume}, and is not copied`;
    });
  });
}

/** Warns that a path to which the service could write has no volume among `mounts`, as after a typo in that path. */
export function unmountedPathWarning(
  service: string,
  { volume, target, readOnly }: VolumeMount,
  mounts: readonly Mount[],
): string | undefined {
  if (readOnly) return undefined;
  const asFolder = (path: string): string => path.replace(/\/*$/, "/");
  const covering = mounts.filter((mount) => asFolder(target).startsWith(asFolder(mount.target)));
  const isSame = (mount: Mount): boolean =>
    mount.kind === "volume" && mount.volume === volume && asFolder(mount.target) === asFolder(target);
  if (covering.some(isSame)) return undefined;
  const consequence = covering.length === 0 ? ", and what the service writes at that path is lost with each task" : "";
  return `${service} no longer has the volume ${volume} at ${target}. Its data so far stays in ${volume}${consequence}`;
}
