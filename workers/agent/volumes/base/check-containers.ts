// Refuses to move or replace a volume's data while a container that davit will not stop has mounted it. That container
// would keep its folder, and so write to data that has got another name.

import { DavitError } from "#core/base/errors.ts";
import type { EngineVolumes, MountingContainer } from "#ports/engine-volumes.ts";

export async function activeContainersOf(volumes: EngineVolumes, name: string): Promise<readonly MountingContainer[]> {
  return (await volumes.containersUsing(name)).filter(isActive);
}

function isActive({ state }: MountingContainer): boolean {
  return ["running", "paused", "restarting"].includes(state);
}

/** Returns the names of those that run, and that are no tasks of davit. */
export function unmanagedNamesOf(containers: readonly MountingContainer[]): readonly string[] {
  const unmanaged = containers.filter((one) => isActive(one) && one.labels["davit.task"] === undefined);
  return [...new Set(unmanaged.map(({ name }) => name))].sort();
}

/** Call it before the volume's services stop. Rejects with `conflict`. */
export async function checkNoUnmanagedContainers(volumes: EngineVolumes, name: string): Promise<void> {
  const names = unmanagedNamesOf(await volumes.containersUsing(name)).join(", ");
  if (names === "") return;
  throw new DavitError("conflict", `container ${names} uses volume ${name}, and davit does not manage that container`, {
    hint: "stop the container on that node, then run the command again",
  });
}

/** Rejects with `conflict` if Docker would refuse to remove the volume. It does so for a stopped container too. */
export async function checkRemovable(volumes: EngineVolumes, name: string): Promise<void> {
  const ids = (await volumes.containersUsing(name)).map(({ id }) => id.slice(0, 12));
  if (ids.length === 0) return;
  throw new DavitError("conflict", `container ${ids.join(", ")} mounts volume ${name}`, {
    hint: `stop it if it runs, remove it on that node with \`docker rm ${ids.join(" ")}\`, then run the command again`,
  });
}
