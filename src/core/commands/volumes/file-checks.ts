// Decides which copies of a `./file` or `./folder` their nodes must check for writes, and records the answers. The
// first write makes the current copy data. A copy that davit has left behind is old data only if it has writes. Pure.

import { deepEqual } from "../../base/canonical.ts";
import type { NodeId } from "../../base/ids.ts";
import { nodeName } from "../../facts/nodes/nodes.ts";
import { hasTerminated } from "../../facts/services/tasks.ts";
import { volumeBlockReason } from "../../facts/volumes/blocked-volumes.ts";
import { copiesWith, isDataMissing, pinOf } from "../../facts/volumes/copies.ts";
import { currentSpecOf } from "../../facts/volumes/host-folders.ts";
import { localDataOf, plainPath } from "../../facts/volumes/local-data.ts";
import { hasSentFiles } from "../../facts/volumes/sent-files.ts";
import { volumeReplicaOf } from "../../facts/volumes/volume-replicas.ts";
import { transferOf } from "../../facts/volumes/volume-transfers.ts";
import { hasOutdatedAgent } from "../../model/features.ts";
import type { Volume } from "../../model/records.ts";
import type { CopyContent } from "../../model/volumes/sent-files.ts";
import type { InactiveCopy } from "../../model/volumes/volume-pin.ts";
import type { State } from "../../model/world.ts";
import { configurationGroupOf } from "../../volumes/configuration-groups.ts";
import { putPin, withFields } from "../../volumes/copy-list.ts";
import { observe } from "../../volumes/observe.ts";
import { type Command, eventOf, outcomeOf, unchanged } from "../base/command.ts";
import { removeStaleData } from "./volumes.ts";

export type FileCheck = {
  readonly volume: Volume;
  readonly nodeId: NodeId;
  readonly role: "current" | "inactive";
  readonly content: CopyContent | undefined;
  /** An answer counts only while this stays. It changes when the volume gets other files or other data. */
  readonly key: string;
};

export function fileChecksOf(state: State): readonly FileCheck[] {
  return [...state.volume.values()].filter(hasSentFiles).flatMap((volume) => {
    const pin = pinOf(state, volume.id);
    const transfer = transferOf(state, volume.id);
    // A move may wait long for an image. If the node is lost meanwhile, only a recent check allows a failover.
    const isBeingReplaced = transfer !== undefined && (transfer.from === undefined || transfer.isLocked === true);
    if (isBeingReplaced || volumeBlockReason(state, volume) !== undefined || isDataMissing(pin)) return [];
    return copiesWith(pin, "current", "inactive")
      .filter((copy) =>
        copy.role === "current"
          ? copy.presence === "present" && copy.content !== "written"
          : transfer === undefined && isLeftConfiguration(state, volume, copy) && !isInUse(state, volume, copy.nodeId),
      )
      .filter(({ nodeId }) => !hasOutdatedAgent(state, nodeId))
      .map(({ nodeId, role, content }) => {
        const key = [volume.id, volume.index, nodeId, role, pin.lineage?.generation].join(" ");
        return { volume, nodeId, role, content, key };
      });
  });
}

/** What a user's move has left counts too, because old data on a node would keep the services from failing over to it. */
function isLeftConfiguration(state: State, volume: Volume, { content, cause }: InactiveCopy): boolean {
  return content === "sent" || (cause === "moved" && configurationGroupOf(state, volume) !== undefined);
}

function isInUse(state: State, { id, name }: Volume, nodeId: NodeId): boolean {
  return (
    volumeReplicaOf(state, id)?.nodeId === nodeId ||
    state.task
      .values()
      .filter((task) => task.nodeId === nodeId && task.volumes.includes(name))
      .some((task) => task.desired === "running" || !hasTerminated(state.taskStatus.get(task.id)))
  );
}

/** `targets` are the container's writable paths to the volume, except for those in `x-davit.unpinned`. */
type FolderWriter = {
  readonly taskId: string;
  readonly image: string;
  readonly containerId: string;
  readonly targets: readonly string[];
};

export function folderWritersOf(state: State, { name }: Volume, nodeId: NodeId): readonly FolderWriter[] {
  return [...state.task.values()].flatMap((task) => {
    if (task.nodeId !== nodeId || task.desired !== "running" || !task.volumes.includes(name)) return [];
    const service = state.service.get(task.serviceId);
    const [spec, containerId] = [service && currentSpecOf(state, service), state.taskStatus.get(task.id)?.containerId];
    if (spec === undefined || containerId === undefined) return [];
    const targets = localDataOf(spec.template.container)
      .flatMap(({ source, target }) => (source === name ? plainPath(target) : []))
      .filter((target) => spec.unpinned?.includes(target) !== true);
    return { taskId: task.id, image: spec.template.container.image, containerId, targets };
  });
}

export function recordFileCheck(
  key: string,
  content: CopyContent | undefined,
  expectsWrites: boolean,
): Command<unknown> {
  return (state, context) => {
    const check = fileChecksOf(state).find((one) => one.key === key);
    if (check === undefined) return unchanged(undefined);
    const { volume, nodeId, role } = check;
    if (role === "inactive" && content === "sent")
      return { ...removeStaleData(volume.id, nodeId)(state, context), events: [] };
    const pin = observe(withFields(pinOf(state, volume.id), { expectsWrites }), { kind: "content", nodeId, content });
    if (deepEqual(pin, pinOf(state, volume.id))) return unchanged(undefined);
    const message = `a task has written to '${volume.folder?.path}', so volume ${volume.name} is data from now on, and its services wait for ${nodeName(state, nodeId)}`;
    const isFirstWrite = role === "current" && content === "written" && check.content === "sent";
    return outcomeOf(undefined, [putPin(pin)], isFirstWrite ? [eventOf("volume.written", volume, message)] : []);
  };
}
