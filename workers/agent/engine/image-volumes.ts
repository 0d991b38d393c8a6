// Provides volumes for the paths that an image declares with VOLUME, if the task mounts nothing there. Docker would
// create an anonymous volume for each container. davit instead creates a named volume for each path, which the
// replica's later tasks take over. davit removes these volumes only if they are empty.

import { readdir } from "node:fs/promises";
import { posix } from "node:path";
import type { VolumeAssignment } from "#core/model/assignments.ts";
import {
  IMAGE_VOLUME_PREFIX,
  isImageVolumeName,
  MAX_IMAGE_VOLUMES,
  type VolumeMount,
} from "#core/model/services/mounts.ts";
import { type ContainerRequest, EngineError } from "#ports/container-engine.ts";
import { hasValidHistoryFile } from "../volumes/store/has-history.ts";
import type { ContainerInspectJson } from "./wire.ts";

type ImageVolume = { readonly volume: VolumeAssignment; readonly mount: VolumeMount };

/** Returns a volume for each of the image's paths that the task does not mount. Throws `invalid` if there are too many. */
export function imageVolumesOf({ task, labels }: ContainerRequest, paths: readonly string[]): readonly ImageVolume[] {
  const mountedPaths = new Set(task.container.mounts.map(({ target }) => posix.resolve("/", target)));
  const clusterLabel = { "davit.cluster": labels["davit.cluster"] ?? "" };
  const unmountedPaths = paths.filter((path) => !mountedPaths.has(path));
  if (task.isConfined === true && unmountedPaths.length > MAX_IMAGE_VOLUMES)
    throw new EngineError(
      "invalid",
      `the image declares ${unmountedPaths.length} paths with VOLUME that the service does not mount, and the limit for the stack of a confined token is ${MAX_IMAGE_VOLUMES}: build it with fewer`,
    );
  return unmountedPaths.map((target) => {
    const encodedPath = target.replaceAll(/[^A-Za-z0-9]/g, (char) =>
      char === "/" ? "." : `_${char.charCodeAt(0).toString(16)}`,
    );
    const name =
      task.imageVolumes?.[target] ?? `${IMAGE_VOLUME_PREFIX}${task.serviceName}.${task.taskId}${encodedPath}`;
    return {
      volume: { name, driver: "local", driverOpts: {}, labels: clusterLabel, external: false, mustExist: false },
      mount: { kind: "volume", volume: name, target, readOnly: false },
    };
  });
}

/** Returns the names of a container's volumes for VOLUME paths, if they are empty. */
export async function findEmptyImageVolumes({ Mounts }: ContainerInspectJson): Promise<readonly string[]> {
  const names: string[] = [];
  for (const { Name = "", Source } of Mounts ?? []) {
    if (!isImageVolumeName(Name)) continue;
    const entries = await readdir(Source).catch(() => undefined);
    // One with a history has become a named volume.
    const volume = { name: Name, path: Source, driver: "local", labels: {}, options: {} };
    if (entries?.length === 0 && !(await hasValidHistoryFile(volume))) names.push(Name);
  }
  return names;
}
