// Builds the API views of volumes and networks.

import { mounts } from "../core/commands/volume-users.ts";
import { hindranceOf, isVolume, nodeName } from "../core/commands/volume-deletions.ts";
import { replicasOf } from "../core/facts/replica-volumes.ts";
import { copyOf, oldCopiesOf } from "../core/facts/volume-copies.ts";
import { transferOf } from "../core/facts/volume-transfers.ts";
import { reasonOf } from "../core/model/errors.ts";
import type { NodeId } from "../core/model/ids.ts";
import type { DoomedCopy } from "../core/model/left-on-hosts.ts";
import type { Network, Volume } from "../core/model/records.ts";
import type { State, World } from "../core/model/world.ts";
import type { NetworkView, VolumeDeletionView, VolumeSizeView, VolumeView } from "../contract/volumes.ts";
import type { Parts } from "./parts.ts";
import { iso, maybe } from "./time.ts";
import { volumeBackupView } from "./volume-backups.ts";

export function volumeView(state: State, volume: Volume): VolumeView {
  const { id, name, stack, driver, external, index, replica, replacedIn } = volume;
  const { nodeIds: ids = [] } = state.volumePin.get(id) ?? {};
  const old = oldCopiesOf(state, volume);
  const removed = ids.filter((nodeId) => !state.node.has(nodeId));
  const removedNodes = removed.map((nodeId) => state.removedNode.get(nodeId)?.name ?? nodeId);
  const services = [...state.service.values()].filter((service) => mounts(state, service, volume));
  const replicas = replicasOf(state, volume).map((one) => one.name);
  return {
    id,
    name,
    ...maybe("stack", stack),
    driver,
    external,
    ...(replicas.length === 0 ? {} : { replicas }),
    ...maybe("replica", replica?.slot),
    ...maybe("folder", volume.folder?.path),
    nodes: ids.flatMap((nodeId) => state.node.get(nodeId)?.name ?? []),
    ...(removedNodes.length === 0 ? {} : { removedNodes }),
    ...(old.length === 0 ? {} : { oldOn: old.map((nodeId) => nodeName(state, nodeId)) }),
    ...(replacedIn === undefined ? {} : { replaced: { volume: replacedIn, at: iso(volume.createdAtMs) } }),
    ...maybe("copy", copyView(state, volume)),
    ...maybe("transfer", transferView(state, volume)),
    ...maybe("backup", volumeBackupView(state, volume)),
    services: services.map((service) => service.name).sort(),
    index,
  };
}

function copyView(state: State, { id }: Volume): VolumeView["copy"] {
  const copy = copyOf(state, id);
  if (copy === undefined) return undefined;
  const { nodeId, atMs, failure } = copy;
  return {
    node: nodeName(state, nodeId),
    ...(atMs === undefined ? {} : { at: iso(atMs) }),
    ...maybe("message", failure),
  };
}

function transferView(state: State, { id }: Volume): VolumeView["transfer"] {
  const transfer = transferOf(state, id);
  if (transfer === undefined) return undefined;
  const { from, to, isHeld = false, failure } = transfer;
  return {
    ...(from === undefined ? {} : { from: nodeName(state, from) }),
    to: nodeName(state, to),
    isHeld,
    ...maybe("message", failure),
  };
}

/**
 * Returns the sizes of volumes, querying each node once and all nodes in parallel. Data on removed nodes is omitted.
 */
export async function volumeSizes({ backend }: Parts, volumes: readonly Volume[]): Promise<readonly VolumeSizeView[]> {
  const { state } = backend.world();
  const namesOn = new Map<NodeId, string[]>();
  for (const { id, name } of volumes) {
    const { nodeIds = [], old = [] } = state.volumePin.get(id) ?? {};
    for (const nodeId of [...nodeIds, ...old])
      if (state.node.has(nodeId)) namesOn.set(nodeId, [...(namesOn.get(nodeId) ?? []), name]);
  }
  const asked = [...namesOn].map(async ([nodeId, names]): Promise<readonly VolumeSizeView[]> => {
    const node = nodeName(state, nodeId);
    try {
      const sizes = await backend.volumeSizes(nodeId, names);
      return names.map((volume) => {
        const size = sizes.get(volume);
        return { volume, node, ...(size === undefined ? { message: "it was not counted in time" } : { bytes: size }) };
      });
    } catch (error) {
      return names.map((volume) => ({ volume, node, message: reasonOf(error) }));
    }
  });
  const compare = (a: VolumeSizeView, b: VolumeSizeView): number =>
    `${a.volume} ${a.node}` < `${b.volume} ${b.node}` ? -1 : 1;
  return (await Promise.all(asked)).flat().sort(compare);
}

/**
 * Lists the pending deletions of volume data. A node that is not known to have data is omitted, unless the deletion
 * failed there.
 */
export function volumeDeletionViews(world: World): readonly VolumeDeletionView[] {
  return [...world.state.volumeDeletion.values()]
    .flatMap(({ id: volume, stack, askedAtMs, copies }) => {
      const known = copies.filter(({ wasUsed, failure }) => wasUsed === true || failure !== undefined);
      const nodes = known.map((copy) => ({
        node: nodeName(world.state, copy.nodeId),
        message: whyKept(world, volume, copy),
      }));
      if (nodes.length === 0) return [];
      const kept = isVolume(world.state, volume) ? ({ isKept: true } as const) : {};
      return [{ volume, ...maybe("stack", stack), ...kept, askedAt: iso(askedAtMs), nodes }];
    })
    .sort((a, b) => (a.volume < b.volume ? -1 : 1));
}

function whyKept(world: World, volume: string, copy: DoomedCopy): string {
  switch (hindranceOf(world, volume, copy)) {
    case "removed":
      return "the node was removed: it is deleted when the host joins again";
    case "down":
      return "the node is down: it is deleted when the node is back";
    case "used":
      return "";
    case undefined:
      return copy.failure ?? "";
  }
}

export function networkView({ id, name, stack, driver, external }: Network): NetworkView {
  return { id, name, ...maybe("stack", stack), driver, external };
}
