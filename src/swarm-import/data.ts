// Finds the data that Compose files do not carry: volumes, paths on hosts and the values of secrets. A Swarm does not
// know where a volume has data, so the nodes are those on which its services' tasks have run. Pure.

import { SECRETS_FOLDER } from "#docker-api/conventions.ts";
import type { SwarmMount, SwarmNode, SwarmService } from "#docker-api/swarm-types.ts";
import { secretPath, volumeName } from "./stack-objects.ts";
import { type StartedTask, startedTasks, type Swarm } from "./swarm.ts";

export type DataCopy = {
  readonly node: SwarmNode;
  /** The name of the Docker volume, or the path, on that node. */
  readonly source: string;
  /** Whether a running task uses the data on this node. Otherwise only an earlier task has used it. */
  readonly isInUse: boolean;
};

export type HostData = {
  readonly kind: "volume" | "path";
  /** The volume's name in davit, or the path. */
  readonly name: string;
  readonly services: readonly SwarmService[];
  /** Copies in use come first, then the others from the newest to the oldest. */
  readonly copies: readonly DataCopy[];
};

/** These paths belong to the host's system, so there is nothing to copy. */
const SYSTEM_PATH = /^\/((proc|sys|dev|run|var\/run|var\/lib\/docker)(\/|$)|etc\/(localtime|timezone)$|$)/;

/** Returns the volumes and paths whose data is on the hosts, sorted by name. */
export function hostData(swarm: Swarm): readonly HostData[] {
  const uses = swarm.services.flatMap((service) => {
    const mounts = service.Spec.TaskTemplate?.ContainerSpec?.Mounts ?? [];
    const tasks = startedTasks(swarm, service);
    return mounts.flatMap((mount) =>
      (tasks.length === 0 ? [undefined] : tasks).flatMap((started) => {
        const hostSource = hostSourceOf(mount, started?.task.Slot);
        return hostSource === undefined ? [] : [{ ...hostSource, service, started }];
      }),
    );
  });
  const groups = Map.groupBy(uses, ({ name }) => name);
  return [...groups.keys()].toSorted().map((name) => {
    const group = groups.get(name) ?? [];
    const copies = group
      .flatMap(({ source, started }) => (started ? [{ node: started.node, source, isInUse: started.isRunning }] : []))
      .toSorted((a, b) => Number(b.isInUse) - Number(a.isInUse));
    return {
      kind: name.startsWith("/") ? "path" : "volume",
      name,
      services: [...new Set(group.map(({ service }) => service))],
      copies: copies.filter(({ node }, at) => copies.findIndex((copy) => copy.node === node) === at),
    };
  });
}

/**
 * Returns the name of the mount's data in davit, and its source on the host. Returns undefined if the mount has no data
 * on the host, for example a volume on a file server.
 */
function hostSourceOf(mount: SwarmMount, slot = 1): { readonly name: string; readonly source: string } | undefined {
  const { Type = "bind", Source = "", VolumeOptions } = mount;
  const pathOf = (path: string) => (SYSTEM_PATH.test(path) ? undefined : { name: path, source: path });
  if (Type === "bind") return pathOf(Source);
  const { Name: driver, Options } = VolumeOptions?.DriverConfig ?? {};
  if (Type !== "volume" || Source === "" || (driver && driver !== "local")) return undefined;
  const device = Options?.["device"];
  if (device !== undefined) return /^\/[^/]/.test(device) ? pathOf(device) : undefined;
  const { name, isPerReplica } = volumeName(Source);
  if (!isPerReplica) return { name, source: Source };
  return { name: `${name}.${slot}`, source: Source.replace(/\{\{.*?\}\}/, String(slot)) };
}

export type UsedSecret = {
  readonly name: string;
  /** The path of the file for the secret's value, relative to the import's output folder. */
  readonly path: string;
  /** A running container that has the value, and the path of the secret's file in that container. */
  readonly readableIn: { readonly node: SwarmNode; readonly container: string; readonly file: string } | undefined;
};

/** Returns the secrets that services use, sorted by name. */
export function usedSecrets(swarm: Swarm): readonly UsedSecret[] {
  const secrets = new Map<string, UsedSecret>();
  for (const service of swarm.services) {
    const running = startedTasks(swarm, service).filter(({ isRunning }) => isRunning);
    for (const { SecretName: name = "" } of service.Spec.TaskTemplate?.ContainerSpec?.Secrets ?? []) {
      const readableIn = secrets.get(name)?.readableIn ?? running.flatMap((task) => secretFileIn(task, name))[0];
      secrets.set(name, { name, path: secretPath(name), readableIn });
    }
  }
  return [...secrets.values()].toSorted((a, b) => (a.name < b.name ? -1 : 1));
}

/** Reads the task's own specification: during an update, an old task may have another secret in the same file. */
function secretFileIn({ task, node }: StartedTask, name: string): readonly NonNullable<UsedSecret["readableIn"]>[] {
  const reference = task.Spec.ContainerSpec?.Secrets?.find(({ SecretName }) => SecretName === name);
  if (reference === undefined) return [];
  const file = reference.File?.Name ?? name;
  const container = task.Status.ContainerStatus?.ContainerID?.slice(0, 12) ?? "";
  return [{ node, container, file: file.startsWith("/") ? file : SECRETS_FOLDER + file }];
}
