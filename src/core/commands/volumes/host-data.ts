// Follows the data that davit cannot copy, in a host's folder or an image's VOLUME, when its host is replaced or a Compose
// file gives it a name. Pure.

import { folderPinsOf, nodeOfPin } from "../../facts/volumes/host-folders.ts";
import { imageVolumePinsOf } from "../../facts/volumes/image-volumes.ts";
import { knownFoldersOf, knownFoldersOn, saveKnownFolders } from "../../facts/volumes/known-folders.ts";
import { replaceList } from "../../model/lists.ts";
import type { Change, Node, Volume } from "../../model/records.ts";
import { isTemporaryPath } from "../../model/volumes/known-folder.ts";
import type { FolderPin, ImageVolumePin } from "../../model/volumes/volume-pin.ts";
import type { State } from "../../model/world.ts";
import { putPin } from "../../volumes/copy-list.ts";
import { makeCurrent } from "../../volumes/make-current.ts";

/** Lets the replicas that wait for the image's volumes of a removed node start on `node`. */
export function passImageVolumesTo(state: State, node: Node, oldId?: string): readonly Change[] {
  const pins = imageVolumePinsOf(state);
  const waiting = pins.filter((pin) => waitsFor(state, pin, node, oldId));
  const imageVolumePins = pins.map((pin) =>
    waiting.includes(pin) ? { ...pin, ...placeOf(node), isHostReplaced: true as const } : pin,
  );
  return replaceList(state, "imageVolumePin", imageVolumePins);
}

/**
 * Expects the folders of a removed node on the host that takes its place. Tasks then wait there as for a missing disk.
 * `paths` are further folders, of services that have no pins.
 */
export function passFoldersTo(
  state: State,
  node: Node,
  oldId?: string,
  paths: readonly string[] = [],
): readonly Change[] {
  const waiting = folderPinsOf(state).filter((pin) => waitsFor(state, pin, node, oldId));
  const known = knownFoldersOf(state).filter(({ nodeId }) => nodeId === oldId);
  const lasting = [...waiting.flatMap((pin) => pin.paths), ...paths].filter((path) => !isTemporaryPath(path));
  const place = { nodeId: node.id, nodeName: node.name };
  // The old host may have failed before davit has looked into its folders.
  const unknown = [...new Set(lasting)]
    .filter((path) => ![...known, ...knownFoldersOn(state, node)].some((folder) => folder.path === path))
    .map((path) => ({ ...place, path, directory: "" }));
  const folders = knownFoldersOf(state).map((folder) => (known.includes(folder) ? { ...folder, ...place } : folder));
  const folderPins = folderPinsOf(state).map((pin) => (waiting.includes(pin) ? { ...pin, ...placeOf(node) } : pin));
  return [...replaceList(state, "folderPin", folderPins), ...saveKnownFolders(state, [...folders, ...unknown])];
}

/** Whether the pin is that of the node `oldId`, or else of a removed node with the name of `node`. */
function waitsFor(state: State, pin: FolderPin, node: Node, oldId: string | undefined): boolean {
  return oldId === undefined ? pin.nodeName === node.name && nodeOfPin(state, pin) === undefined : pin.nodeId === oldId;
}

function placeOf({ id, name, hostKey }: Node): Pick<FolderPin, "nodeId" | "nodeName" | "hostKey"> {
  return { nodeId: id, nodeName: name, hostKey };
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
