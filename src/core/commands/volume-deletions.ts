// Tracks the deletion of removed volumes' data on all nodes, so that a new volume with the same name starts empty. Data
// that cannot be deleted now is retried later. Pure.

import type { NodeId } from "../model/ids.ts";
import type { DoomedCopy, VolumeDeletion } from "../model/left-on-hosts.ts";
import type { Change, Volume } from "../model/records.ts";
import type { State, World } from "../model/world.ts";
import { type CommandOutcome, unchanged } from "./command.ts";
import { Draft } from "./draft.ts";

/** Agents of the first release cannot run commands, so they cannot delete data. */
export const FIRST_PROTOCOL_WITH_COMMANDS = 2;

export type Doomed = {
  readonly changes: readonly Change[];
  /** The names of the nodes whose data will be deleted, including removed nodes. */
  readonly on: readonly string[];
  /** The names of the nodes that keep their data because their agent is too old to delete it. */
  readonly keptOn: readonly string[];
};

/** Marks a volume's data for deletion on every node. */
export function doomData(state: State, volume: Volume, nowMs: number): Doomed {
  const { nodeIds = [], madeOn = [], old = [] } = state.volumePin.get(volume.id) ?? {};
  const used = new Set([...madeOn, ...old, ...nodeIds.filter((id) => isRemoved(state, id))]);
  return doomCopies(
    state,
    volume,
    used,
    nowMs,
    [...state.node.values()].map(({ id }) => id),
  );
}

function isRemoved(state: State, id: NodeId): boolean {
  return !state.node.has(id) && state.removedNode.has(id);
}

/** Marks the volume's data on the `used` nodes for deletion, and anything that davit created for it on `others`. */
export function doomCopies(
  state: State,
  volume: Volume,
  used: ReadonlySet<NodeId>,
  nowMs: number,
  others: readonly NodeId[] = [],
): Doomed {
  const earlier = state.volumeDeletion.get(volume.name)?.copies ?? [];
  const ids = new Set([...others, ...used, ...earlier.map(({ nodeId }) => nodeId)]);
  const copies: DoomedCopy[] = [];
  const keptOn: string[] = [];
  for (const nodeId of [...ids].sort()) {
    const wasUsed = used.has(nodeId) || earlier.some((copy) => copy.nodeId === nodeId && copy.wasUsed === true);
    const isAble =
      isRemoved(state, nodeId) || (state.nodeStatus.get(nodeId)?.protocol ?? 1) >= FIRST_PROTOCOL_WITH_COMMANDS;
    if (isAble) copies.push({ nodeId, ...(wasUsed ? { wasUsed } : {}) });
    else if (wasUsed) keptOn.push(nodeName(state, nodeId));
  }
  const on = copies.filter(({ wasUsed }) => wasUsed === true).map(({ nodeId }) => nodeName(state, nodeId));
  const { name, stack } = volume;
  const record: VolumeDeletion = { id: name, copies, askedAtMs: nowMs, ...(stack === undefined ? {} : { stack }) };
  return { changes: putDeletion(record), on: on.sort(), keptOn: keptOn.sort() };
}

/** Saves a pending deletion, or removes it when nothing is left to delete. */
export function putDeletion(record: VolumeDeletion): readonly Change[] {
  if (record.copies.length === 0) return [{ op: "delete", kind: "volumeDeletion", id: record.id }];
  return [{ op: "put", kind: "volumeDeletion", record }];
}

/**
 * Removes a node from a pending deletion, unless `shouldKeep` returns true for its entry. Returns no change if nothing
 * is removed.
 */
export function deletionWithout(
  deletion: VolumeDeletion,
  id: NodeId,
  stays: (copy: DoomedCopy) => boolean = () => false,
): readonly Change[] {
  const copies = deletion.copies.filter((copy) => copy.nodeId !== id || stays(copy));
  return copies.length === deletion.copies.length ? [] : putDeletion({ ...deletion, copies });
}

/** Records that a node no longer has data of a removed volume. `isDeleted` is true if it had any. */
export function copyDeleted(
  volume: string,
  nodeId: NodeId,
  isDeleted: boolean,
): (state: State) => CommandOutcome<void> {
  return (state) => {
    const deletion = state.volumeDeletion.get(volume);
    if (deletion === undefined) return unchanged(undefined);
    const draft = new Draft();
    for (const change of deletionWithout(deletion, nodeId)) draft.change(change);
    if (isDeleted)
      draft.event({
        type: "volume.data_deleted",
        subject: { kind: "volume", id: volume, name: volume },
        message: `${dataOf(state, volume)} deleted on ${nodeName(state, nodeId)}`,
      });
    return draft.finish(undefined);
  };
}

/** Records why the data of a removed volume could not be deleted. */
export function copyKept(volume: string, nodeId: NodeId, failure: string): (state: State) => CommandOutcome<void> {
  return (state) => {
    const deletion = state.volumeDeletion.get(volume);
    const copy = deletion?.copies.find((one) => one.nodeId === nodeId);
    if (deletion === undefined || copy === undefined || copy.failure === failure) return unchanged(undefined);
    const copies = deletion.copies.map((one) => (one === copy ? { ...copy, failure } : one));
    const draft = new Draft();
    for (const change of putDeletion({ ...deletion, copies })) draft.change(change);
    draft.event({
      type: "volume.data_kept",
      subject: { kind: "volume", id: volume, name: volume },
      message: `${dataOf(state, volume)} cannot be deleted on ${nodeName(state, nodeId)}: ${failure}`,
    });
    return draft.finish(undefined);
  };
}

/** Describes the deleted data for an event. If the volume still exists, only stale data is deleted. */
function dataOf(state: State, name: string): string {
  return isVolume(state, name) ? `old data of volume ${name}` : `data of removed volume ${name}`;
}

export function isVolume(state: State, name: string): boolean {
  return [...state.volume.values()].some((volume) => volume.name === name);
}

/** Returns the reason why the data on a node cannot be deleted yet, or undefined if it can. */
export function hindranceOf(
  { state, presence }: Pick<World, "state" | "presence">,
  volume: string,
  { nodeId }: DoomedCopy,
): "removed" | "down" | "used" | undefined {
  if (!state.node.has(nodeId)) return "removed";
  if (presence.get(nodeId) !== "ready") return "down";
  for (const task of state.task.values()) if (task.nodeId === nodeId && task.volumes.includes(volume)) return "used";
  return undefined;
}

export function nodeName(state: State, id: NodeId): string {
  return state.node.get(id)?.name ?? state.removedNode.get(id)?.name ?? id;
}
