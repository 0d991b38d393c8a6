// Decides which data of a stack goes back to a backup, and which stays as it is. Pure.

import { type ClusterData, clusterDataOf, isSameData, lastingServices } from "../../backups/cluster/data.ts";
import { LEFT_OUT } from "../../backups/cluster/left-out.ts";
import type { NodeId } from "../../base/ids.ts";
import { quoteWord } from "../../base/shell-word.ts";
import { describeItem } from "../../facts/cluster/rebuild.ts";
import { specOf } from "../../facts/services/current-version.ts";
import { dataNodesOf, pinOf } from "../../facts/volumes/copies.ts";
import { hostFoldersOf, isWithin, nodeOfPin } from "../../facts/volumes/host-folders.ts";
import { imageVolumePinsOf } from "../../facts/volumes/image-volumes.ts";
import { isConfiguration } from "../../facts/volumes/sent-files.ts";
import { servicesMounting } from "../../facts/volumes/volume-users.ts";
import type { ClusterBackup, SavedData, StackEntry } from "../../model/cluster/cluster-backup.ts";
import type { RollbackItem } from "../../model/cluster/data-rollback.ts";
import type { Service } from "../../model/records.ts";
import { type State, volumeByName } from "../../model/world.ts";

export type ChosenData = {
  readonly items: readonly Omit<RollbackItem, "id" | "state">[];
  /** The data that the earlier versions use, and that keeps its newer writes. Each text gives the reason. */
  readonly staying: readonly string[];
  /** The same for data that a rebuild would not wait for either. */
  readonly warnings: readonly string[];
};

type Choice = {
  readonly stack: string;
  readonly entry: StackEntry;
  readonly setting: ClusterBackup;
  /** The paths of the host folders that may go back. */
  readonly include: readonly string[];
};

type Place = Pick<RollbackItem, "source" | "volumeId"> & {
  readonly nodeId: NodeId | undefined;
  readonly users: readonly Service[];
};

/** In `state`, the services have the versions to which they return. */
export function chooseData(state: State, choice: Choice): ChosenData {
  const { stack, entry, setting } = choice;
  const [items, staying, warnings]: [ChosenData["items"][number][], string[], string[]] = [[], [], []];
  const saved = entry.data.filter(({ snapshot }) => snapshot !== undefined);
  for (const one of saved) {
    const place = placeOf(state, stack, one);
    if (place === undefined) continue;
    const { kind, name, snapshot = "", bytes } = one;
    const { nodeId, source, volumeId } = place;
    const reason = reasonToStay(one, place, choice);
    const node = state.node.get(nodeId ?? "");
    if (reason !== undefined || node === undefined)
      staying.push(`${describeItem(one)}: ${reason ?? "its node was removed"}`);
    else
      items.push({
        kind,
        name,
        node: node.name,
        nodeId: node.id,
        source,
        snapshot,
        bytes,
        ...(volumeId && { volumeId }),
      });
  }
  for (const data of clusterDataOf(state, setting)) {
    if (!isWrittenBy(state, stack, data) || saved.some((one) => isSameData(one, data))) continue;
    const { leftOut } = data;
    const name = data.node === "" ? data.name : describeItem(data);
    if (leftOut === undefined)
      staying.push(`${name}: ${data.stack === stack ? "the backup lacks it" : `it belongs to ${data.stack}`}`);
    else if (!LEFT_OUT[leftOut].startsEmpty)
      staying.push(`${name}: it has no backup, because ${LEFT_OUT[leftOut].reason}`);
    else if (leftOut !== "logs") warnings.push(`${name} stays as it is: ${LEFT_OUT[leftOut].reason}`);
  }
  return { items, staying, warnings };
}

/** Returns undefined if the data is gone, or is configuration, which each version brings along. */
function placeOf(state: State, stack: string, { kind, name, node }: SavedData): Place | undefined {
  if (kind === "volume") {
    const volume = volumeByName(state, name);
    if (volume === undefined || isConfiguration(state, volume)) return undefined;
    const [nodeId] = dataNodesOf(pinOf(state, volume.id));
    return { source: name, volumeId: volume.id, nodeId, users: servicesMounting(state, volume) };
  }
  if (kind === "host_folder") {
    const nodeId = state.node.values().find((one) => one.name === node)?.id;
    return { source: name, nodeId, users: usersOfFolder(state, name, nodeId) };
  }
  for (const pin of imageVolumePinsOf(state))
    for (const [path, source] of Object.entries(pin.volumes))
      if (pin.stack === stack && pin.slot === 1 && `${pin.service}:${path}` === name)
        return { source, nodeId: nodeOfPin(state, pin)?.id, users: [] };
  return undefined;
}

/** A container that mounts a folder above it sees the exchange like any other change of files, unless it writes there. */
function usersOfFolder(state: State, folder: string, nodeId: NodeId | undefined): readonly Service[] {
  const serviceIds = new Set(state.task.values().flatMap((task) => (task.nodeId === nodeId ? [task.serviceId] : [])));
  return lastingServices(state).filter(
    (service) =>
      serviceIds.has(service.id) &&
      hostFoldersOf(specOf(state, service)).some(
        ({ path, readOnly }) => isWithin(path, folder) || (!readOnly && isWithin(folder, path)),
      ),
  );
}

function reasonToStay(saved: SavedData, { users }: Place, { stack, include }: Choice): string | undefined {
  const other = users.find((service) => service.stack !== stack);
  if (other !== undefined) return `${other.stack ?? other.name} uses it too`;
  if (saved.isFile === true) return "it is a single file of its host";
  if (saved.consistency === "live") return "its backup is a live one, in which a database may be damaged";
  if (saved.kind === "host_folder" && !include.includes(saved.name))
    return `it is a folder of the host, which only an admin returns, with --include ${quoteWord(saved.name)}`;
  return undefined;
}

function isWrittenBy(state: State, stack: string, { services, volume, leftOut }: ClusterData): boolean {
  if (leftOut === "read_only" || (volume !== undefined && isConfiguration(state, volume))) return false;
  const isReadOnly = (service: Service): boolean =>
    volume !== undefined &&
    volume.stack !== stack &&
    specOf(state, service).template.container.mounts.every(
      (mount) => mount.kind !== "volume" || mount.volume !== volume.name || mount.readOnly,
    );
  return services.some((service) => service.stack === stack && !isReadOnly(service));
}
