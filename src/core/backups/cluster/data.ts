// Lists all local data of the cluster, of every kind, and says which a backup of the whole cluster leaves out. Backups,
// rebuilds and `davit status` all read this list. Pure.

import { compareBy } from "../../base/compare.ts";
import type { NodeId } from "../../base/ids.ts";
import { servicesAwaiting } from "../../facts/services/completion.ts";
import { specOf } from "../../facts/services/current-version.ts";
import { createdNodesOf, dataNodesOf, isGlobalService, pinOf } from "../../facts/volumes/copies.ts";
import { hostFoldersOf, isOnNetwork, isWithin } from "../../facts/volumes/host-folders.ts";
import { tyingImagePaths } from "../../facts/volumes/image-volumes.ts";
import { isSystemPath, plainPath } from "../../facts/volumes/local-data.ts";
import { declaredVolumeName } from "../../facts/volumes/per-replica-volumes.ts";
import { dataOf } from "../../facts/volumes/task-data.ts";
import { indexMounts, servicesMounting } from "../../facts/volumes/volume-users.ts";
import type { ClusterBackup, DataName } from "../../model/cluster/cluster-backup.ts";
import type { Service, Volume } from "../../model/records.ts";
import { isNodeLocalVolume, type ServiceSpec } from "../../model/services/service-spec.ts";
import { parseRepository } from "../../model/volumes/backup-repository.ts";
import type { State } from "../../model/world.ts";
import { LEFT_OUT, type LeftOutCause } from "./left-out.ts";

export const LOG_FOLDER = "/var/log";

/** `node` is empty for data that is on no single node. */
export type ClusterData = DataName & {
  /** The name of the Docker volume, or the path on the host. */
  readonly source: string;
  readonly nodeId?: NodeId | undefined;
  /** The stack with which it is backed up. A service without a stack counts as one. */
  readonly stack: string;
  readonly services: readonly Service[];
  readonly volume?: Volume;
  readonly leftOut?: LeftOutCause | undefined;
  /** For excluded data: why it would be left out without that. */
  readonly leftOutAnyway?: LeftOutCause | undefined;
  readonly isIncluded?: boolean;
};

export type Selection = Pick<ClusterBackup, "repository" | "included" | "excluded" | "stacks">;

export function stackOf({ stack, name }: Pick<Service, "stack" | "name">): string {
  return stack ?? name;
}

export function lastingServices(state: State): readonly Service[] {
  return [...state.service.values()]
    .filter(({ oneOffSourceId }) => oneOffSourceId === undefined)
    .sort(compareBy(({ name }) => name));
}

/** The size of a folder is not known here: see `isTooLarge`. */
export function clusterDataOf(state: State, selection: Selection): readonly ClusterData[] {
  const servicesOf = indexMounts(state);
  const found = [
    ...[...state.volume.values()]
      .sort(compareBy(({ name }) => name))
      .flatMap((volume) => volumeData(state, volume, servicesOf(volume))),
    ...lastingServices(state).flatMap((service) => [...folderData(state, service), ...imageData(state, service)]),
  ];
  return withoutInnerFolders(
    found.map((data) => select(state, data, selection)),
    selection,
  );
}

/** Also describes a volume that `clusterDataOf` omits, such as one that its node has not created yet. */
export function dataOfVolume(
  state: State,
  volume: Volume,
  mounting: readonly Service[],
  selection: Selection,
): ClusterData {
  const [data] = volumeData(state, volume, mounting);
  if (data !== undefined) return select(state, data, selection);
  const { id, originalName, driverOpts } = volume;
  const isPlain = (originalName ?? driverOpts["device"]) === undefined;
  const place = isPlain && placeOn(state, dataNodesOf(pinOf(state, id))[0]);
  return select(state, { ...unplacedData(volume, mounting), ...place }, selection);
}

export function isSameData(a: DataName, b: DataName): boolean {
  return a.kind === b.kind && a.name === b.name && (a.kind !== "host_folder" || a.node === b.node);
}

/** Returns the name under which the cluster's repository has the snapshots of this data. */
export function labelOf({ kind, name, node }: DataName): string {
  return kind === "host_folder" ? `${node}:${name}` : name;
}

/** Returns the words with which `--include` and `--exclude` can mean this data. */
export function namesOf({ name, volume }: ClusterData): readonly string[] {
  return volume === undefined ? [name] : [name, volume.name, declaredVolumeName(volume)];
}

function placeOn(state: State, nodeId: NodeId | undefined): Pick<ClusterData, "node" | "nodeId"> {
  return { nodeId, node: (state.node.get(nodeId ?? "") ?? state.removedNode.get(nodeId ?? ""))?.name ?? "" };
}

function unplacedData(volume: Volume, mounting: readonly Service[]): ClusterData {
  const { name } = volume;
  const services = mounting.filter(({ oneOffSourceId }) => oneOffSourceId === undefined);
  const stack = volume.stack ?? services.map(stackOf)[0] ?? name;
  return { kind: "volume", name, source: name, node: "", stack, services, volume };
}

function volumeData(state: State, volume: Volume, mounting: readonly Service[]): readonly ClusterData[] {
  const { id, driverOpts, originalName } = volume;
  const data = unplacedData(volume, mounting);
  const { services } = data;
  if (!isNodeLocalVolume(volume)) return services.length === 0 ? [] : [{ ...data, leftOut: "other_storage" }];
  const pin = pinOf(state, id);
  const [nodeId, ...others] = dataNodesOf(pin);
  const { device } = driverOpts;
  if (nodeId === undefined || originalName !== undefined || device?.startsWith("/") === false) return [];
  if (others.length > 0 || (services.length > 0 && services.every(isGlobalService)))
    return [{ ...data, leftOut: "global" }];
  const placed = { ...data, ...placeOn(state, nodeId) };
  if (volume.expiresAtMs !== undefined) return [{ ...placed, leftOut: "preview" }];
  if (device === undefined)
    return createdNodesOf(pin).includes(nodeId) || volume.external
      ? [{ ...placed, leftOut: optInCause(state, volume, services) }]
      : [];
  const path = plainPath(device);
  if (isSystemPath(path)) return path.startsWith("/dev/") ? [{ ...placed, leftOut: "device" }] : [];
  return [{ ...placed, kind: "host_folder", name: path, source: path, leftOut: folderCause(state, path, nodeId) }];
}

function optInCause(state: State, volume: Volume, services: readonly Service[]): LeftOutCause | undefined {
  if (volume.replica !== undefined) return "per_replica";
  const dumps = [...state.volume.values()].filter(({ backup }) => backup?.before !== undefined);
  const isDumped = (service: Service): boolean =>
    dumps.some(
      (dump) =>
        (dump.backup?.service ?? service.name) === service.name && servicesMounting(state, dump).includes(service),
    );
  return volume.backup === undefined && services.some(isDumped) ? "dump" : undefined;
}

function folderCause(state: State, path: string, nodeId: NodeId): LeftOutCause | undefined {
  if (isWithin(path, LOG_FOLDER)) return "logs";
  if (isOnNetwork(state.nodeStatus.get(nodeId), path)) return "share";
  return path.includes("{{") ? "placeholder" : undefined;
}

function serviceCause(service: Service): LeftOutCause | undefined {
  if (service.expiresAtMs !== undefined) return "preview";
  return isGlobalService(service) ? "global" : undefined;
}

function folderData(state: State, service: Service): readonly ClusterData[] {
  const { template, unpinned = [] } = specOf(state, service);
  return hostFoldersOf({ template }).flatMap(({ path, target, readOnly }): readonly ClusterData[] => {
    const data = {
      kind: "host_folder",
      name: path,
      source: path,
      stack: stackOf(service),
      services: [service],
    } as const;
    const leftOut = serviceCause(service) ?? (unpinned.includes(plainPath(target)) ? "unpinned" : undefined);
    if (leftOut !== undefined) return [{ ...data, node: "", leftOut }];
    const pinned = dataOf(state, service).filter(({ kind, source }) => kind === "hostFolder" && source === path);
    const nodeIds = pinned.length > 0 ? pinned.map(({ nodeId }) => nodeId) : taskNodesOf(state, service);
    return nodeIds.map((nodeId) => ({
      ...data,
      ...placeOn(state, nodeId),
      leftOut: folderCause(state, path, nodeId) ?? (readOnly ? "read_only" : undefined),
    }));
  });
}

function taskNodesOf(state: State, { id }: Service): readonly NodeId[] {
  const tasks = [...state.task.values()].filter(
    ({ serviceId, nodeId }) => serviceId === id && state.node.has(nodeId ?? ""),
  );
  const running = tasks.filter(({ desired }) => desired === "running");
  return [...new Set((running.length > 0 ? running : tasks).flatMap(({ nodeId }) => nodeId ?? []))].sort();
}

/** A migration often takes the image of its database only for the client, and no other service can read its VOLUME. */
function imageCause(state: State, service: Service, spec: ServiceSpec, target: string): LeftOutCause | undefined {
  if (tyingImagePaths(spec, [target]).length === 0) return "replicas";
  return servicesAwaiting(state, service).length > 0 ? "migration" : undefined;
}

function imageData(state: State, service: Service): readonly ClusterData[] {
  const spec = { ...specOf(state, service), mode: service.mode };
  return dataOf(state, service)
    .filter(({ kind }) => kind === "imageVolume")
    .map(({ target, source, nodeId }) => ({
      kind: "image_volume",
      name: `${service.name}:${target}`,
      source,
      ...placeOn(state, nodeId),
      stack: stackOf(service),
      services: [service],
      leftOut: serviceCause(service) ?? imageCause(state, service, spec, target),
    }));
}

/** The name of some data outranks that of its stack. */
function select(state: State, data: ClusterData, { repository, included, excluded }: Selection): ClusterData {
  const isIncluded = namesOf(data).some((name) => included.includes(name));
  const isExcluded = [...namesOf(data), data.stack].some((name) => excluded.includes(name));
  if (isExcluded && !isIncluded) return { ...data, leftOut: "excluded", leftOutAnyway: data.leftOut };
  if (data.leftOut !== undefined && !(isIncluded && LEFT_OUT[data.leftOut].canInclude)) return data;
  const place = parseRepository(repository);
  const isLocal = place?.kind === "directory" || (place?.kind === "node" && place.node === data.node);
  if (isLocal && data.kind === "host_folder" && isWithin(place.path, data.source))
    return { ...data, leftOut: "repository" };
  const node = state.node.get(data.nodeId ?? "");
  return { ...data, isIncluded, leftOut: node?.edge === undefined ? undefined : "edge" };
}

/**
 * A folder inside another one is saved with it, once that cannot turn out to be too large. Otherwise the same data is
 * listed once.
 */
function withoutInnerFolders(found: readonly ClusterData[], { stacks }: Selection): readonly ClusterData[] {
  const isCertain = (data: ClusterData): boolean =>
    data.isIncluded === true || stacks.some(({ entry }) => entry?.data.some((one) => isSameData(one, data)));
  const saved = found
    .filter(({ kind, leftOut }) => kind === "host_folder" && leftOut === undefined)
    .toSorted((a, b) => a.source.length - b.source.length);
  const groups = Map.groupBy(found, (data) => {
    const outer = saved.find(
      (one) =>
        one.nodeId === data.nodeId &&
        isWithin(data.source, one.source) &&
        (one.source === data.source || isCertain(one)),
    );
    return outer ?? JSON.stringify([data.kind, data.name, data.kind === "host_folder" && data.node]);
  });
  return [...groups].flatMap(([outer, same]) => {
    const first = typeof outer === "string" ? same[0] : outer;
    return first === undefined ? [] : { ...first, services: [...new Set(same.flatMap(({ services }) => services))] };
  });
}
