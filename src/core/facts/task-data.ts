// Answers what data a task has, and on which node. A named volume, a `./folder` and a `./file` are volumes, which davit
// can copy. An image's VOLUME and a host's folder stay on their node. Pure.

import type { ContainerSpec } from "../model/service-spec.ts";
import { isSystemPath } from "./host-folders.ts";

export type LocalData = {
  readonly kind: "volume" | "imageVolume" | "hostFolder";
  /** The path in the container. */
  readonly target: string;
  /** The name of the volume, or the path on the host or in the image. */
  readonly source: string;
};

/** Returns the places where a container's writes outlast it. `imagePaths` are those of its image's VOLUME. */
export function localDataOf(
  { mounts }: Pick<ContainerSpec, "mounts">,
  imagePaths: readonly string[] = [],
): readonly LocalData[] {
  const mounted = mounts.flatMap((mount): readonly LocalData[] => {
    const { target } = mount;
    if (mount.kind === "volume" && !mount.readOnly) return [{ kind: "volume", target, source: mount.volume }];
    const isHostFolder = mount.kind === "bind" && !mount.readOnly && !isSystemPath(mount.source);
    return isHostFolder ? [{ kind: "hostFolder", target, source: mount.source }] : [];
  });
  const unmounted = imagePaths.filter((path) => !mounts.some(({ target }) => target === path));
  return [...mounted, ...unmounted.map((path) => ({ kind: "imageVolume", target: path, source: path }) as const)];
}
