// Defines the command that puts a fresh host in the place of a dead node. One commit removes the old node and adds the
// new one with its settings, so no failure can lose them. Volumes stay bound to the removed node, and their services
// wait until a user chooses a copy or a backup. Pure.

import { folderUsesByNode } from "../../assignments/folder-uses.ts";
import { deepEqual } from "../../base/canonical.ts";
import type { NodeId } from "../../base/ids.ts";
import { meetsConstraint } from "../../facts/nodes/constraint.ts";
import { clusterOf } from "../../facts/nodes/nodes.ts";
import { specOf } from "../../facts/services/current-version.ts";
import { isGlobalService } from "../../facts/volumes/copies.ts";
import { knownFoldersOn } from "../../facts/volumes/known-folders.ts";
import { placeOf } from "../../facts/volumes/local-data.ts";
import { dataOf } from "../../facts/volumes/task-data.ts";
import type { Node, Service } from "../../model/records.ts";
import { applyChanges, copyState, type State } from "../../model/world.ts";
import { type Command, type CommandOutcome, outcomeOf, unchanged } from "../base/command.ts";
import { findByNameOrId } from "../base/resolve.ts";
import { recordLostStandby } from "../cluster/standby-protection.ts";
import { passFoldersTo, passImageVolumesTo } from "../volumes/host-data.ts";
import { type AddedNode, addNode, type HostData, type NewNode } from "./add-node.ts";
import { volumesOnlyOn } from "./node-data.ts";
import { confirmDead, removeNode } from "./nodes.ts";

/** The caller has made sure that the old node is not connected. */
export function replaceNode(oldId: NodeId, fields: NewNode, data: HostData): Command<AddedNode> {
  return (before, context) => {
    const old = findByNameOrId("node", before.node.values(), oldId);
    const emptyData = [...before.service.values()].flatMap((service) => describeEmptyData(before, service, old)).sort();
    const availability = emptyData.length > 0 && old.availability === "active" ? "pause" : old.availability;
    const state = copyState(before);
    const outcomes: CommandOutcome<unknown>[] = [];
    const run = <Result>(command: Command<Result>): Result => {
      const outcome = command(state, context);
      applyChanges(state, outcome.changes);
      outcomes.push(outcome);
      return outcome.result;
    };
    run(confirmDead({ ref: oldId, isConnected: false }));
    run(removeNode(oldId, { isHostCleaned: false, deletedVolumeNames: new Set() }));
    const { node, dataMessage } = run(addNode({ ...withSettingsOf(old, fields), availability }, data));
    run(() => recordDataAsLost(state, oldId));
    run(() => outcomeOf(undefined, passImageVolumesTo(state, node, oldId)));
    run(() => outcomeOf(undefined, passFoldersTo(state, node, oldId, globalFoldersOn(before, old))));
    const { lostStandby } = clusterOf(state);
    if (lostStandby?.nodeId === oldId)
      run(() => recordLostStandby(state, { ...lostStandby, nodeId: node.id, isReplaced: true }));
    const pauseMessage =
      emptyData.length === 0
        ? ""
        : `${node.name} takes no tasks yet, because these would start without their data: ${emptyData.join(", ")}. Bring back what they need, then run \`davit node activate ${node.name}\``;
    const folders = knownFoldersOn(state, node)
      .map(({ path }) => path)
      .sort();
    const folderMessage =
      folders.length === 0 ? "" : `services wait until ${node.name} has their files again in ${folders.join(", ")}`;
    return {
      changes: outcomes.flatMap(({ changes }) => changes),
      preconditions: [{ kind: "node", id: oldId, index: old.index }],
      events: outcomes.flatMap(({ events }) => events),
      audit: [],
      result: {
        node,
        dataMessage: [dataMessage, folderMessage, pauseMessage].filter((text) => text !== "").join("; "),
      },
    };
  };
}

/** Keeps the advice for volumes from counting on the old host. Its data is still recognised if it joins after all. */
function recordDataAsLost(state: State, id: NodeId): CommandOutcome<void> {
  const removed = state.removedNode.get(id);
  if (removed === undefined) return unchanged(undefined);
  const record = { ...removed, hasRejoinedWithoutData: true as const };
  return outcomeOf(undefined, [{ op: "put", kind: "removedNode", record }]);
}

/** Public addresses and devices belong to a machine, so a host at another address does not get those. */
function withSettingsOf(old: Node, fields: NewNode): NewNode {
  const { isManager, defaultManager, meshEndpoint, gateway, generic } = old;
  const machineSettings = {
    ...(meshEndpoint && { meshEndpoint }),
    ...(gateway && { gateway }),
    ...(generic && { generic }),
  };
  return {
    ...(isManager && { isManager }),
    ...(defaultManager && { defaultManager }),
    ...(deepEqual(old.address, fields.address) && machineSettings),
    ...fields,
    labels: { ...old.labels, ...fields.labels },
  };
}

function globalFoldersOn(state: State, { id }: Node): readonly string[] {
  const uses = folderUsesByNode(state).get(id) ?? [];
  return uses.flatMap(({ task, path, readOnly }) => (task.boundNodeId === undefined || readOnly ? [] : path));
}

/**
 * Names the data of a service that the new host would create empty, because no task waits for it: volumes of images, and
 * volumes of which each node has its own. A service whose tasks all run elsewhere does not come back by itself.
 */
function describeEmptyData(state: State, service: Service, old: Node): readonly string[] {
  const spec = specOf(state, service);
  const isGlobal = isGlobalService(service);
  const tasks = [...state.task.values()].filter((task) => task.serviceId === service.id && task.desired === "running");
  const runsElsewhere = !isGlobal && tasks.length > 0 && tasks.every(({ nodeId = old.id }) => nodeId !== old.id);
  const status = state.nodeStatus.get(old.id);
  if (runsElsewhere || !spec.template.placement.constraints.every((one) => meetsConstraint(one, old, status)))
    return [];
  const awaitedNames = isGlobal ? [] : volumesOnlyOn(state, old.id).map(({ name }) => name);
  const lost = dataOf(state, service).filter(
    ({ kind, nodeId, source, isAwaited }) =>
      kind !== "hostFolder" && nodeId === old.id && isAwaited && !awaitedNames.includes(source),
  );
  const places = [...new Set(lost.map(placeOf))];
  return places.length === 0 ? [] : [`${service.name} (${places.join(", ")})`];
}
