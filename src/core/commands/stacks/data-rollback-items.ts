// Decides which data of a stack goes back to a backup, and which stays as it is. Pure.

import { type ClusterData, clusterDataOf, isSameData, lastingServices } from "../../backups/cluster/data.ts";
import { isIncidental, LEFT_OUT } from "../../backups/cluster/left-out.ts";
import type { NodeId } from "../../base/ids.ts";
import { describeItem } from "../../facts/cluster/rebuild.ts";
import { specOf } from "../../facts/services/current-version.ts";
import { dataNodesOf, pinOf } from "../../facts/volumes/copies.ts";
import { hostFoldersOf, isWithin, nodeOfPin } from "../../facts/volumes/host-folders.ts";
import { imageVolumePinsOf } from "../../facts/volumes/image-volumes.ts";
import { isConfiguration } from "../../facts/volumes/sent-files.ts";
import { servicesMounting } from "../../facts/volumes/volume-users.ts";
import type { ClusterBackup, DataName } from "../../model/cluster/cluster-backup.ts";
import type { RollbackItem } from "../../model/cluster/data-rollback.ts";
import type { Service } from "../../model/records.ts";
import { type State, volumeByName } from "../../model/world.ts";

export const SINGLE_FILE = "it is a single file of its host";

export type ChosenData = {
  readonly items: readonly Omit<RollbackItem, "id" | "state">[];
  /** The data that the earlier versions use, and that keeps its newer writes. Each text gives the reason. */
  readonly staying: readonly string[];
  /** The same for data that a rebuild would not wait for either. */
  readonly warnings: readonly string[];
};

/** A snapshot, under the name of the data that is to get it. */
export type WantedData = DataName &
  Pick<RollbackItem, "snapshot" | "bytes" | "isOfFolder"> & {
    /** Why the request does not let it go back. */
    readonly refusal?: string | undefined;
  };

type Place = Pick<RollbackItem, "source" | "volumeId"> & {
  readonly nodeId: NodeId | undefined;
  readonly users: readonly Service[];
};

/** In `state`, the services have the versions to which they return. */
export function chooseData(
  state: State,
  stack: string,
  wanted: readonly WantedData[],
  setting: ClusterBackup,
): ChosenData {
  const [placed, others] = [placeData(state, stack, wanted), dataWithoutSnapshot(state, stack, wanted, setting)];
  return { ...others, items: placed.items, staying: [...placed.staying, ...others.staying] };
}

export function placeData(state: State, stack: string, wanted: readonly WantedData[]): Omit<ChosenData, "warnings"> {
  const [items, staying]: [ChosenData["items"][number][], string[]] = [[], []];
  for (const { refusal, ...one } of wanted) {
    const place = placeOf(state, stack, one);
    if (place === undefined) continue;
    const { nodeId, source, volumeId, users } = place;
    const other = users.find((service) => service.stack !== stack);
    const reason = other === undefined ? refusal : `${other.stack ?? other.name} uses it too`;
    const node = state.node.get(nodeId ?? "");
    if (reason !== undefined || node === undefined)
      staying.push(`${describeItem(one)}: ${reason ?? "its node was removed"}`);
    else items.push({ ...one, node: node.name, nodeId: node.id, source, ...(volumeId && { volumeId }) });
  }
  return { items, staying };
}

function dataWithoutSnapshot(
  state: State,
  stack: string,
  wanted: readonly WantedData[],
  setting: ClusterBackup,
): Omit<ChosenData, "items"> {
  const [staying, warnings]: [string[], string[]] = [[], []];
  for (const data of clusterDataOf(state, setting)) {
    if (data.volume !== undefined && isConfiguration(state, data.volume)) continue;
    if (!isWrittenBy(state, stack, data) || wanted.some((one) => isSameData(one, data))) continue;
    const { leftOut } = data;
    const name = data.node === "" ? data.name : describeItem(data);
    if (leftOut === undefined)
      staying.push(`${name}: ${data.stack === stack ? "the backup lacks it" : `it belongs to ${data.stack}`}`);
    else if (!LEFT_OUT[leftOut].startsEmpty)
      staying.push(`${name}: it has no backup, because ${LEFT_OUT[leftOut].reason}`);
    else if (!isIncidental(leftOut)) warnings.push(`${name} stays as it is: ${LEFT_OUT[leftOut].reason}`);
  }
  return { staying, warnings };
}

/** Returns undefined if the data is gone. */
function placeOf(state: State, stack: string, { kind, name, node }: DataName): Place | undefined {
  if (kind === "volume") {
    const volume = volumeByName(state, name);
    if (volume === undefined) return undefined;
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

export function isWrittenBy(state: State, stack: string, { services, volume, leftOut }: ClusterData): boolean {
  if (leftOut === "read_only") return false;
  const isReadOnly = (service: Service): boolean =>
    volume !== undefined &&
    volume.stack !== stack &&
    specOf(state, service).template.container.mounts.every(
      (mount) => mount.kind !== "volume" || mount.volume !== volume.name || mount.readOnly,
    );
  return services.some((service) => service.stack === stack && !isReadOnly(service));
}
