// Finds paths that an image declares with `VOLUME` but where the service mounts nothing. Each new task gets an empty
// volume there, so deployments warn about these paths. The coordinator does not have the images, so it asks the agents.

import { posix } from "node:path";
import type { UnmountedVolumeView } from "../contract/images.ts";
import { runningContainersByService } from "../core/facts/running-containers.ts";
import type { Backend } from "./backend.ts";

/** Examines one running container of each service. Leaves out services whose node does not answer. */
export async function unmountedVolumes(backend: Backend, stack: string): Promise<readonly UnmountedVolumeView[]> {
  const views = [...runningContainersByService(backend.world()).values()].map(async ([container]) => {
    if (container === undefined || container.version.spec.stack !== stack) return [];
    const { nodeId, containerId, version } = container;
    const { image, mounts } = version.spec.template.container;
    const inspection = await backend.inspectImage(nodeId, { image, containerId }).catch(() => undefined);
    return (inspection?.volumes ?? [])
      .filter((path) => !mounts.some(({ target }) => posix.resolve("/", target) === path))
      .map((path) => ({ service: version.spec.name, path }));
  });
  return (await Promise.all(views)).flat();
}
