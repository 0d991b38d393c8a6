// Tells a node which files the volume of a `./file` or `./folder` must have for a task. A node fetches files before it
// starts the task, so they are named only if the volume is new or has been edited. Pure.

import { withSetFields } from "../base/set-fields.ts";
import { copyOn, createdNodesOf, pinOf } from "../facts/volumes/copies.ts";
import { areStored, filesForTask, knownFilesOf } from "../facts/volumes/sent-files.ts";
import type { VolumeAssignment } from "../model/assignments.ts";
import { nodeSupports } from "../model/features.ts";
import type { Task, Volume } from "../model/records.ts";
import type { State } from "../model/world.ts";

type Fields = Pick<VolumeAssignment, "parts" | "image" | "noCopy" | "wantedFiles" | "isConfiguration">;

export function sentFileFields(state: State, volume: Volume, task: Task): Fields {
  const files = filesForTask(state, volume, task);
  if (files === undefined) return {};
  const { parts, image, digest } = files;
  const { nodeId } = task;
  const pin = pinOf(state, volume.id);
  const { content } = copyOn(pin, nodeId, "current") ?? {};
  const takesFiles = content !== "written" || (nodeId !== undefined && nodeSupports(state, nodeId, "mergedEdits"));
  const mayDiffer = volume.edits !== undefined && digest !== undefined && takesFiles && areStored(state, files);
  const needsFiles = mayDiffer || !(volume.external || createdNodesOf(pin).some((id) => id === nodeId));
  return withSetFields<Fields>({
    parts: needsFiles && parts,
    image: needsFiles && image,
    noCopy: parts !== undefined,
    wantedFiles: mayDiffer && {
      ...knownFilesOf(state, volume),
      digest,
      ...(volume.folder?.isFile && { isFile: true }),
    },
    isConfiguration: content === "sent",
  });
}
