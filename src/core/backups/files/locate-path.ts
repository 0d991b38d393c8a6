// Finds the data that holds a path of a service's container, and the path inside that data's backups. It needs no task,
// so it also works for a service that is stopped or crashes. Pure.

import { DavitError } from "../../base/errors.ts";
import { specOf } from "../../facts/services/current-version.ts";
import { isWithin } from "../../facts/volumes/host-folders.ts";
import { plainPath } from "../../facts/volumes/local-data.ts";
import { mountedVolumeName } from "../../facts/volumes/per-replica-volumes.ts";
import { dataOf } from "../../facts/volumes/task-data.ts";
import type { Service, Volume } from "../../model/records.ts";
import { type State, volumeByName } from "../../model/world.ts";
import { clusterDataOf, labelOf } from "../cluster/data.ts";
import { clusterBackupOf } from "../cluster/entries.ts";

export type LocatedPath = {
  /** The name of the data, which is also its label in the cluster's repository. */
  readonly label: string;
  /** Set for a volume. Only a volume can have backups of its own. */
  readonly volume?: Volume;
  /** Begins at the data's own folder, which is "/". */
  readonly path: string;
};

/** `path` is absolute and has no `..`. `slot` is the number of the replica. */
export function locatePath(state: State, service: Service, path: string, slot: number): LocatedPath {
  const placed = dataOf(state, service).filter((data) => data.slot === slot);
  const { mounts } = specOf(state, service).template.container;
  const all = [...placed.flatMap(({ kind, target }) => (kind === "imageVolume" ? { kind, target } : [])), ...mounts];
  const mount = innermost(all, ({ target }) => plainPath(target), path);
  const rest = path.slice(plainPath(mount?.target ?? "").length);
  if (mount?.kind === "imageVolume") return { label: `${service.name}:${mount.target}`, path: plainPath(rest) };
  if (mount?.kind === "bind") {
    const { nodeId } = placed.find(({ target }) => target === mount.target) ?? {};
    return locateOnHost(state, service, plainPath(`${mount.source}/${rest}`), nodeId);
  }
  const volume = mount?.kind === "volume" ? volumeByName(state, mountedVolumeName(mount, slot)) : undefined;
  if (mount?.kind === "volume" && volume !== undefined) {
    const inner = plainPath(`${mount.subpath ?? ""}/${rest}`);
    const { device = "" } = volume.driverOpts;
    if (device.startsWith("/")) return locateOnHost(state, service, plainPath(`${device}/${inner}`), undefined);
    return { label: volume.name, volume, path: inner };
  }
  if (mount?.kind === "volume")
    throw new DavitError("not_found", `${service.name} has no data of a replica ${slot} at ${mount.target}`, {
      hint: "choose another one with --index",
    });
  const targets = all.flatMap(({ kind, target }) => (["imageVolume", "bind", "volume"].includes(kind) ? target : []));
  throw new DavitError("not_found", `no backup has ${path}, because it is in no volume or folder of ${service.name}`, {
    hint:
      targets.length === 0
        ? "to keep such files from now on, mount a volume there"
        : `name a path in ${targets.toSorted().join(" or ")}`,
  });
}

/** A folder of the host may be saved as a part of an outer one. */
function locateOnHost(state: State, service: Service, path: string, nodeId: string | undefined): LocatedPath {
  const backup = clusterBackupOf(state);
  const folders = (backup === undefined ? [] : clusterDataOf(state, backup)).filter(
    (data) => data.kind === "host_folder" && data.services.includes(service) && data.nodeId === (nodeId ?? data.nodeId),
  );
  const folder = innermost(folders, ({ source }) => source, path);
  if (folder === undefined) return { label: path, path: "/" };
  return { label: labelOf(folder), path: plainPath(path.slice(folder.source.length)) };
}

/** Of two with the same folder, the later one counts. */
function innermost<Item>(items: readonly Item[], folderOf: (item: Item) => string, path: string): Item | undefined {
  const around = items.filter((item) => isWithin(path, folderOf(item)));
  return around.sort((a, b) => folderOf(a).length - folderOf(b).length).at(-1);
}
