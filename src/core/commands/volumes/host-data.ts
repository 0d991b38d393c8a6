// Follows the data that davit cannot copy, in a host's folder or an image's VOLUME, when its host is replaced or a Compose
// file gives it a name. Pure.

import { clusterOf, putCluster } from "../../facts/nodes/nodes.ts";
import { folderPinsOf, nodeOfPin } from "../../facts/volumes/host-folders.ts";
import { imageVolumePinsOf } from "../../facts/volumes/image-volumes.ts";
import type { Change, Node, Volume } from "../../model/records.ts";
import type { FolderPin, ImageVolumePin } from "../../model/volumes/volume-pin.ts";
import type { State } from "../../model/world.ts";
import { putPin } from "../../volumes/copy-list.ts";
import { makeCurrent } from "../../volumes/make-current.ts";

/** Lets the replicas that wait for a removed node start on `node`: those of `oldId`, or else of a node of its name. */
export function passPinsTo(state: State, node: Node, oldId?: string): readonly Change[] {
  const isPassed = (pin: FolderPin): boolean =>
    oldId === undefined ? pin.nodeName === node.name && nodeOfPin(state, pin) === undefined : pin.nodeId === oldId;
  const passed = <Pin extends FolderPin>(pins: readonly Pin[]): readonly Pin[] =>
    pins.map((pin) =>
      isPassed(pin)
        ? { ...pin, nodeId: node.id, nodeName: node.name, hostKey: node.hostKey, isHostReplaced: true }
        : pin,
    );
  const [folders, images] = [folderPinsOf(state), imageVolumePinsOf(state)];
  if (![...folders, ...images].some(isPassed)) return [];
  return [putCluster({ ...clusterOf(state), folderPins: passed(folders), imageVolumePins: passed(images) })];
}

/** Returns the pin of the stack's replica that has a Docker volume of this name for its image. */
function findImageVolume(state: State, { name, stack }: Pick<Volume, "name" | "stack">): ImageVolumePin | undefined {
  return imageVolumePinsOf(state).find((pin) => pin.stack === stack && Object.values(pin.volumes).includes(name));
}

/** A new volume with the name of an image's volume has that data. */
export function takeOverImageVolume(state: State, volume: Volume): readonly Change[] {
  const pin = findImageVolume(state, volume);
  const node = pin && nodeOfPin(state, pin);
  return node === undefined ? [] : [putPin(makeCurrent({ id: volume.id, copies: [] }, [node.id], { kind: "found" }))];
}
