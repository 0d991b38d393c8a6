// Lists the data outside of volumes that is lost with its node, because no backup of the whole cluster has it: folders
// of the host, and the volumes that images declare. Pure.

import type { HostDataView } from "#contract/monitoring/status.ts";
import { compareBy } from "../base/compare.ts";
import { specOf } from "../facts/services/current-version.ts";
import { isGlobalService } from "../facts/volumes/copies.ts";
import { isOnNetwork, isWithin } from "../facts/volumes/host-folders.ts";
import { findImageVolumePin, tyingImagePaths } from "../facts/volumes/image-volumes.ts";
import { isSystemPath, plainPath, tyingDataOf } from "../facts/volumes/local-data.ts";
import type { SavedData } from "../model/cluster/cluster-backup.ts";
import type { Service } from "../model/records.ts";
import { isNodeLocalVolume } from "../model/services/service-spec.ts";
import { type State, volumeByName } from "../model/world.ts";
import { LOG_FOLDER } from "./cluster/data.ts";
import { clusterBackupOf, entriesOf } from "./cluster/entries.ts";

/** A folder that several services write on the same nodes is listed once. Data counts once a task has been placed. */
export function hostDataOf(state: State, services: readonly Service[]): readonly HostDataView[] {
  const tasksByService = Map.groupBy(state.task.values(), ({ serviceId }) => serviceId);
  const saved = entriesOf(clusterBackupOf(state) ?? { stacks: [] }).flatMap(({ data }) => data);
  const found = services
    .filter((service) => !isGlobalService(service) && service.expiresAtMs === undefined)
    .toSorted(compareBy(({ name }) => name))
    .flatMap((service) => {
      const tasks = tasksByService.get(service.id) ?? [];
      const running = tasks.filter(({ desired }) => desired === "running");
      const nodeIds = new Set((running.length > 0 ? running : tasks).flatMap(({ nodeId }) => nodeId ?? []));
      return placesOf(state, service).map(({ kind, path }) => {
        const local = [...nodeIds].filter(
          (id) => kind === "image_volume" || !isOnNetwork(state.nodeStatus.get(id), path),
        );
        return {
          kind,
          path,
          service: service.name,
          nodes: local
            .flatMap((id) => state.node.get(id)?.name ?? [])
            .filter((node) => !isSaved(saved, { kind, path, service: service.name }, node))
            .sort(),
        };
      });
    })
    .filter(({ nodes }) => nodes.length > 0);
  const byPlace = Map.groupBy(found, ({ kind, path, service, nodes }) =>
    JSON.stringify([path, kind === "host_folder" ? nodes : service]),
  );
  return [...byPlace.values()].flatMap((same) => same.slice(0, 1));
}

function isSaved(
  saved: readonly SavedData[],
  { kind, path, service }: Omit<HostDataView, "nodes">,
  node: string,
): boolean {
  return saved.some((one) =>
    kind === "host_folder"
      ? one.kind === kind && one.node === node && isWithin(path, one.name)
      : one.name === `${service}:${path}`,
  );
}

function placesOf(state: State, service: Service): readonly Pick<HostDataView, "kind" | "path">[] {
  const spec = specOf(state, service);
  const folders = tyingDataOf(spec)
    .flatMap(({ kind, source }) => (kind === "volume" ? (boundFolderOf(state, source) ?? []) : source))
    .filter((path) => !isSystemPath(path) && !isWithin(path, LOG_FOLDER));
  const imagePaths = tyingImagePaths(spec, findImageVolumePin(state, service.id, 1)?.paths ?? []);
  return [
    ...folders.map((path) => ({ kind: "host_folder", path }) as const),
    ...imagePaths.map((path) => ({ kind: "image_volume", path }) as const),
  ];
}

function boundFolderOf(state: State, name: string): string | undefined {
  const volume = volumeByName(state, name);
  const device = volume && isNodeLocalVolume(volume) ? volume.driverOpts["device"] : undefined;
  return device?.startsWith("/") === true ? plainPath(device) : undefined;
}
