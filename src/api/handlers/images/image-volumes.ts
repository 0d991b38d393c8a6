// Finds paths that an image declares with `VOLUME` but where the service mounts nothing.
// The coordinator does not have the images, so it asks the agents.

import { posix } from "node:path";
import type { UnmountedVolumeView } from "#contract/services/images.ts";
import { runningContainersByService } from "#core/facts/services/running-containers.ts";
import { isPlacedOtherwise } from "#core/facts/volumes/host-folders.ts";
import { tyingImagePaths } from "#core/facts/volumes/image-volumes.ts";
import { dataOf } from "#core/facts/volumes/task-data.ts";
import type { Service } from "#core/model/records.ts";
import type { State } from "#core/model/world.ts";
import type { Backend } from "../../backend/backend.ts";

/** Examines one running container of each service. Leaves out services whose node does not answer. */
export async function unmountedVolumes(backend: Backend, stack: string): Promise<readonly UnmountedVolumeView[]> {
  const views = [...runningContainersByService(backend.world()).values()].map(async ([container]) => {
    if (container === undefined || container.version.spec.stack !== stack) return [];
    const { nodeId, containerId, version } = container;
    const { image, mounts } = version.spec.template.container;
    const inspection = await backend.inspectImage(nodeId, { image, containerId }).catch(() => undefined);
    const { state } = backend.world();
    const service = state.service.get(version.serviceId);
    const mayTie =
      service !== undefined &&
      state.node.size > 1 &&
      (!isPlacedOtherwise(state, version.spec.template) || keepsConfigurationOnNode(state, service));
    const tiesService = (path: string): boolean =>
      mayTie && tyingImagePaths({ ...version.spec, mode: service.mode }, [path]).length > 0;
    return (inspection?.volumes ?? [])
      .filter((path) => !mounts.some(({ target }) => posix.resolve("/", target) === path))
      .map((path) => ({ service: version.spec.name, path, tiesService: tiesService(path) }));
  });
  return (await Promise.all(views)).flat();
}

function keepsConfigurationOnNode(state: State, service: Service): boolean {
  const data = dataOf(state, service);
  return (
    data.some(({ kind }) => kind === "volume") &&
    data.some(({ kind, isAwaited }) => kind === "imageVolume" && isAwaited)
  );
}
