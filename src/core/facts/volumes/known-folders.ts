// Tells which folders of a host a task must find again, and keeps the list of them. The list is
// outside the data, because a missing disk or a new host has lost whatever is stored beside it. Pure.

import { deepEqual } from "../../base/canonical.ts";
import { optionalField } from "../../base/optional-field.ts";
import { quoteWord } from "../../base/shell-word.ts";
import { listOf, replaceList } from "../../model/lists.ts";
import type { Change, Node } from "../../model/records.ts";
import type { ContainerSpec, VolumeSpec } from "../../model/services/service-spec.ts";
import { isFolderGone, isTemporaryPath, type KnownFolder, type PlaceFacts } from "../../model/volumes/known-folder.ts";
import type { State } from "../../model/world.ts";
import { isOnNetwork } from "./host-folders.ts";
import { isSystemPath, plainPath } from "./local-data.ts";

/** Previews and paths with a task's ID come and go, so only the newest are kept. Ten hosts have a few hundred. */
const MAX_KNOWN_FOLDERS = 2_000;

export type MountedFolder = { readonly path: string; readonly target: string; readonly readOnly: boolean };

/** A task's use of a folder. */
export type FolderUse = MountedFolder & { readonly stack: string | undefined; readonly isUnpinned: boolean };

/** Returns the host's folders that may hold data, also those that a volume mounts with `o: bind`. */
export function mountedFoldersOf(
  { mounts }: Pick<ContainerSpec, "mounts">,
  volumeOf: (name: string) => Pick<VolumeSpec, "driverOpts"> | undefined,
): readonly MountedFolder[] {
  return mounts.flatMap((mount) => {
    if (mount.kind !== "bind" && mount.kind !== "volume") return [];
    const source = mount.kind === "bind" ? mount.source : boundPathOf(volumeOf(mount.volume)?.driverOpts ?? {});
    const path = source?.startsWith("/") === true ? plainPath(source) : undefined;
    if (path === undefined || isSystemPath(path) || isTemporaryPath(path)) return [];
    return { path, target: mount.target, readOnly: mount.readOnly };
  });
}

/** Returns the folder that a volume with these options mounts. */
export function boundPathOf({ o = "", device }: VolumeSpec["driverOpts"]): string | undefined {
  return /\br?bind\b/.test(o) ? device : undefined;
}

export function knownFoldersOf(state: State): readonly KnownFolder[] {
  return listOf(state, "knownFolder");
}

export function knownFoldersOn(state: State, { id, name }: Pick<Node, "id" | "name">): readonly KnownFolder[] {
  return knownFoldersOf(state).filter(
    ({ nodeId, nodeName }) => nodeId === id || (nodeName === name && !state.node.has(nodeId)),
  );
}

export function findKnownFolder(state: State, node: Node, path: string): KnownFolder | undefined {
  return knownFoldersOn(state, node).find((folder) => folder.path === path);
}

export function saveKnownFolders(state: State, all: readonly KnownFolder[]): readonly Change[] {
  return replaceList(state, "knownFolder", all.slice(-MAX_KNOWN_FOLDERS));
}

/** Returns the list after a node has looked at the folders in `uses`. */
export function knownFoldersAfterLook(
  state: State,
  node: Node,
  uses: readonly FolderUse[],
  found: ReadonlyMap<string, PlaceFacts>,
): readonly KnownFolder[] {
  let all = knownFoldersOf(state);
  for (const [path, ofPath] of Map.groupBy(uses, (use) => use.path)) {
    const [old, facts] = [findKnownFolder(state, node, path), found.get(path)];
    const next = facts === undefined ? old : folderAfterLook(state, node, ofPath, old, facts);
    if (!deepEqual(old, next)) all = [...all.filter((one) => one !== old), ...(next === undefined ? [] : [next])];
  }
  return all;
}

function folderAfterLook(
  state: State,
  node: Node,
  uses: readonly FolderUse[],
  old: KnownFolder | undefined,
  facts: PlaceFacts,
): KnownFolder | undefined {
  const { path = "", stack } = uses.at(-1) ?? {};
  const isShare = isOnNetwork(state.nodeStatus.get(node.id), path) || old?.isShare === true;
  // `x-davit.unpinned` says that the data does not matter, or that all nodes share it.
  if (uses.every(({ isUnpinned }) => isUnpinned) && !isShare) return undefined;
  if (facts.missingMount !== undefined || (old !== undefined && isFolderGone(old.directory, facts))) return old;
  // Without its disk, an empty folder would get files that the disk hides when it is back.
  const awaitsFiles = facts.isOnOtherDisk === true && uses.some(({ readOnly }) => !readOnly);
  if (facts.directory === undefined || facts.isTemporary === true) return undefined;
  if (old === undefined && !facts.hasFiles && !awaitsFiles) return undefined;
  const marks = { ...optionalField("stack", stack), ...(isShare && { isShare }) };
  return { nodeId: node.id, nodeName: node.name, path, directory: facts.directory, ...marks };
}

export function adoptCommand(source: string, node: string): string {
  return `\`davit volume adopt ${quoteWord(source)} --node ${node}\``;
}
