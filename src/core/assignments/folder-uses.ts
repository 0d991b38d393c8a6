// Lists the host folders that tasks mount on each node, with their placeholders filled. Pure.

import type { NodeId } from "../base/ids.ts";
import { currentSpecOf, isWithin } from "../facts/volumes/host-folders.ts";
import { type FolderUse, knownFoldersOn, mountedFoldersOf } from "../facts/volumes/known-folders.ts";
import { plainPath } from "../facts/volumes/local-data.ts";
import type { Node, Task } from "../model/records.ts";
import { type State, versionKey, volumeByName } from "../model/world.ts";
import { templateValues } from "./assignments.ts";
import { fillTemplate } from "./templates.ts";

/** No later task has such a folder. */
const OWN_FOLDER = /\{\{\s*\.Task\.ID\b/;

export function folderUsesOf(state: State, task: Task): readonly FolderUse[] {
  const spec = state.serviceVersion.get(versionKey(task.serviceId, task.specVersion))?.spec;
  if (spec === undefined) return [];
  const service = state.service.get(task.serviceId);
  const { unpinned = [] } = (service && currentSpecOf(state, service)) ?? spec;
  return mountedFoldersOf(spec.template.container, (name) => volumeByName(state, name))
    .filter(({ path }) => !OWN_FOLDER.test(path))
    .map((folder) => ({
      ...folder,
      path: plainPath(fillTemplate(folder.path, templateValues(state, task, spec.name))),
      stack: spec.stack,
      isUnpinned: unpinned.includes(plainPath(folder.target)),
    }));
}

/** Ended tasks of the present version count too, as those of a job or a stopped service. */
export function folderUsesByNode(state: State): ReadonlyMap<NodeId, readonly (FolderUse & { readonly task: Task })[]> {
  const uses = [...state.task.values()].flatMap((task) => {
    const service = state.service.get(task.serviceId);
    if (task.nodeId === undefined || service === undefined || service.oneOffSourceId !== undefined) return [];
    const isCurrent = task.desired === "running" || task.specVersion === service.version;
    const { nodeId } = task;
    return isCurrent ? folderUsesOf(state, task).map((use) => ({ ...use, task, nodeId })) : [];
  });
  return Map.groupBy(uses, ({ nodeId }) => nodeId);
}

/** Returns the known folders in or below a path that tasks still mount, as in `NodeAssignment`. */
export function knownFoldersIn(state: State, node: Node, source: string): Readonly<Record<string, string>> {
  const used = new Set(
    folderUsesByNode(state)
      .get(node.id)
      ?.map(({ path }) => path),
  );
  const folders = knownFoldersOn(state, node).filter(
    ({ path }) => path === source || (used.has(path) && isWithin(path, source)),
  );
  return Object.fromEntries(folders.map(({ path, directory }) => [path, directory]));
}
