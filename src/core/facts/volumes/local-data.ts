// Defines what a task's data is, for every rule that protects it: the order of updates, preemption, moves and going
// back. A named volume, a `./folder` and a `./file` are volumes, which davit can copy. An image's VOLUME and a host's
// folder stay on their node. Pure.

import type { Task, TaskStatus } from "../../model/records.ts";
import { isWritableVolume } from "../../model/services/mounts.ts";
import type { ContainerSpec, ServiceSpec } from "../../model/services/service-spec.ts";

/** The paths that hold no data of a service. Below some of them there may be data, as in /etc/letsencrypt. */
const SYSTEM_PATHS = [
  /^\/(dev|proc|sys|boot|run(?!\/media\/)|var\/run|(usr\/)?(s?bin|lib|lib64)|usr\/share\/zoneinfo)(\/|$)/,
  /^\/(|etc|usr|var|tmp|tmp\/\.X11-unix|var\/log(\/journal)?|var\/lib\/docker(\/containers|\/volumes)?)$/,
  /^\/etc\/(localtime|timezone|hosts|hostname|resolv\.conf|passwd|group|machine-id|os-release|ssl\/certs)$/,
  /\.sock(et)?$/,
];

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
  if (mounts.length + imagePaths.length === 0) return [];
  const mounted = mounts.flatMap((mount): readonly LocalData[] => {
    const { target } = mount;
    if (isWritableVolume(mount)) return [{ kind: "volume", target, source: mount.volume }];
    const isHostFolder = mount.kind === "bind" && !mount.readOnly && !isSystemPath(plainPath(mount.source));
    return isHostFolder ? [{ kind: "hostFolder", target, source: plainPath(mount.source) }] : [];
  });
  const unmounted = imagePaths.filter((path) => !mounts.some(({ target }) => target === path));
  return [...mounted, ...unmounted.map((path) => ({ kind: "imageVolume", target: path, source: path }) as const)];
}

/** Returns the data that a task must not leave behind. `x-davit.unpinned` exempts all kinds but volumes. */
export function tyingDataOf(
  { template, unpinned = [] }: Pick<ServiceSpec, "template" | "unpinned">,
  imagePaths?: readonly string[],
): readonly LocalData[] {
  return localDataOf(template.container, imagePaths).filter(
    ({ kind, target }) => kind === "volume" || !unpinned.includes(plainPath(target)),
  );
}

/** Returns the paths of the VOLUMEs of a task's image. Until it has started, those that it takes over count. */
export function imagePathsOf(task: Task, status: TaskStatus | undefined): readonly string[] {
  const takenOver = status?.startedAtMs === undefined ? task.imageVolumes : undefined;
  return Object.keys(status?.imageVolumes ?? takenOver ?? {});
}

export function plainPath(path: string): string {
  return `/${path
    .split("/")
    .filter((part) => part !== "" && part !== ".")
    .join("/")}`;
}

export function isSystemPath(path: string): boolean {
  return SYSTEM_PATHS.some((pattern) => pattern.test(path));
}

/** Returns the name under which users know the data. */
export function placeOf({ kind, source, target }: LocalData): string {
  return kind === "imageVolume" ? `its image's volume ${target}` : source;
}

/** Says how an image's volume or a host's folder gets to another node, while its own node works. */
export function leavingAdvice({ kind, source, target }: LocalData): string {
  return kind === "imageVolume"
    ? `make ${target} a named volume, which \`davit volume move\` can move: declare "NAME: { name: ${source} }" under volumes, mount it as NAME:${target}, and deploy`
    : "copy the folder to another node and deploy with the constraint node.hostname == THAT_NODE";
}
