// Builds the hint for a task that cannot run because its volume's data is unavailable. The task cannot move to another
// node, so the usual hints about placement and lost nodes would mislead. Pure.

import { knownBackupTime } from "#core/backups/volume-backups.ts";
import type { NodeId } from "#core/base/ids.ts";
import { engineDownCondition, nodeName } from "#core/facts/nodes/nodes.ts";
import { templateOf } from "#core/facts/services/tasks.ts";
import { addDataHostCommand } from "#core/facts/volumes/add-again.ts";
import { volumeBlockReason } from "#core/facts/volumes/blocked-volumes.ts";
import { copyOn, dataNodesOf, isDataMissing, nodesWith, pinOf } from "#core/facts/volumes/copies.ts";
import {
  folderTiesOf,
  nodeOfPin,
  type TiedTask,
  unpinnedLine,
  type FolderTie,
  folderPinsOf,
} from "#core/facts/volumes/host-folders.ts";
import { imageVolumePinsOf } from "#core/facts/volumes/image-volumes.ts";
import { adoptCommand, findKnownFolder } from "#core/facts/volumes/known-folders.ts";
import { leavingAdvice, placeOf } from "#core/facts/volumes/local-data.ts";
import { volumeNames } from "#core/facts/volumes/per-replica-volumes.ts";
import { earlierDataNodesOf } from "#core/facts/volumes/removed-volumes.ts";
import { isConfiguration } from "#core/facts/volumes/sent-files.ts";
import { dataOf } from "#core/facts/volumes/task-data.ts";
import { isOnlyReplicaLeft } from "#core/facts/volumes/volume-replicas.ts";
import { servicesMounting } from "#core/facts/volumes/volume-users.ts";
import type { Service, Task, Volume } from "#core/model/records.ts";
import type { FolderPin } from "#core/model/volumes/volume-pin.ts";
import { type State, volumeByName, type World } from "#core/model/world.ts";
import { unavailableFolders } from "#core/place/place.ts";
import { targetNodeProblem } from "#core/place/volume-move.ts";
import { recoveryAdvice, type RecoveryContext } from "#core/volumes/data-advice.ts";
import { planRecovery } from "#core/volumes/restore-node.ts";
import { volumeView } from "../volumes/volume-views.ts";

/** Returns the hint for the volumes that a task mounts. */
export function taskUnavailableVolumeHint(world: World, nowMs: number, task: Task | undefined): string | undefined {
  if (task === undefined) return undefined;
  const [service, template] = [world.state.service.get(task.serviceId), templateOf(world.state, task)];
  if (service === undefined || template === undefined) return undefined;
  if (service.firstReplicaOnly?.database !== undefined && task.slot > 1)
    return `keep one replica: run \`davit service scale ${service.name}=1\`, and correct the Compose file. If the program can share its files, run that command with the number of replicas that you want, and agree`;
  return (
    dataObstacleHint(world, nowMs, task) ??
    unavailableVolumeHint(world, nowMs, service, volumeNames(template, task.slot)) ??
    unavailableFolderHint(world, { ...task, template })
  );
}

/** Whether the task's agent holds it back, and no user has adopted its folder since. */
export function waitsForData({ state }: World, task: Task): boolean {
  const [obstacle, node] = [state.taskStatus.get(task.id)?.dataObstacle, state.node.get(task.nodeId ?? "")];
  if (obstacle === undefined || node === undefined || task.desired !== "running") return false;
  return obstacle.kind !== "folder_gone" || findKnownFolder(state, node, obstacle.source) !== undefined;
}

function dataObstacleHint(world: World, nowMs: number, task: Task): string | undefined {
  const { state } = world;
  const { kind, source = "", hasOtherFiles } = state.taskStatus.get(task.id)?.dataObstacle ?? {};
  if (!waitsForData(world, task)) return undefined;
  const node = state.node.get(task.nodeId ?? "")?.name ?? "";
  const adopt = adoptCommand(source, node);
  if (kind === "other_writer")
    return `stop that container on ${node}, and the task starts by itself. If both may write to the volume, run ${adopt}`;
  if (hasOtherFiles === true)
    return `is its disk mounted? Mount it, and the task starts by itself. To go on with the files that are there now, run ${adopt}`;
  const volume = volumeByName(state, source);
  if (volume === undefined)
    return `is its disk mounted? Mount it, or copy the files back to ${source} on ${node}, and the task starts by itself. To start without that data, run ${adopt}`;
  const advice = recoveryAdvice(volumeView(state, volume), (time) => nowMs - Date.parse(time), { node });
  return `is its disk mounted? Mount it, and the task starts by itself. If the data is lost, ${advice}`;
}

export function unavailableFolderHint(world: World, task: TiedTask): string | undefined {
  return hintForTies(world, unavailableFolders(world, folderTiesOf(world.state, task)));
}

function hintForTies(world: World, ties: readonly FolderTie[]): string | undefined {
  const [tie] = ties;
  const pin = tie?.pins[0];
  if (tie === undefined || pin === undefined) return undefined;
  const { state } = world;
  const { nodeName: name } = pin;
  const imageVolume = imageVolumePinsOf(state).find((one) => one === pin)?.volumes[tie.target];
  const canLeave =
    imageVolume === undefined ||
    (pin.isHostReplaced !== true && world.presence.get(nodeOfPin(state, pin)?.id ?? pin.nodeId) === "ready");
  const data = {
    kind: imageVolume ? "imageVolume" : "hostFolder",
    source: imageVolume ?? tie.path,
    target: tie.target,
  } as const;
  const ways = [
    ...(canLeave ? [leavingAdvice(data)] : []),
    `start without the data by deploying with the constraint node.hostname != ${name}`,
  ];
  return `${repairAdvice(state, pin)}. To go on without that host, ${ways.join(", or ")}. If the data does not matter or all nodes share it, give ${tie.service} ${unpinnedLine(ties)}`;
}

function repairAdvice(state: State, pin: FolderPin): string {
  const { nodeName: name } = pin;
  const node = nodeOfPin(state, pin);
  if (node === undefined || (pin.isHostReplaced === true && node.availability !== "active"))
    return state.node.values().some((other) => other.name === name)
      ? `${name} is another host now, without that data: to start there, run \`davit node activate ${name}\``
      : `add the host again under the name ${name}`;
  return node.availability === "active" && node.confirmedDeadAtMs === undefined
    ? `bring ${name} back`
    : `once ${name} is ready for tasks, run \`davit node activate ${name}\``;
}

/** Returns the hints for all of these volumes whose data is unavailable. Those of one lost node share a hint. */
export function unavailableVolumeHint(
  world: World,
  nowMs: number,
  { mode }: Service,
  names: readonly string[],
): string | undefined {
  // A global service has a separate volume on each node.
  if (mode.kind === "global" || mode.kind === "global-job") return undefined;
  const volumes = [...world.state.volume.values()].filter(({ name }) => names.includes(name));
  const volumeByHint = new Map(volumes.map((volume) => [hintForVolume(world, nowMs, volume), volume.name]));
  const hints = [...volumeByHint].flatMap(([hint, name]) => (hint === undefined ? [] : [{ hint, name }]));
  if (hints.length > 0) return hints.map(({ hint, name }, at) => (at === 0 ? hint : `For ${name}: ${hint}`)).join(". ");
  return hintForSplitVolumes(world, volumes) ?? hintForOldCopies(world, nowMs, volumes);
}

export function isDataUnavailable(world: World, service: Service, names: readonly string[]): boolean {
  // The time affects only the wording of a hint, so any value will do.
  return unavailableVolumeHint(world, 0, service, names) !== undefined;
}

function hintForVolume(world: World, nowMs: number, volume: Volume): string | undefined {
  const { state } = world;
  const { id } = volume;
  const blocker = volumeBlockReason(state, volume);
  if (blocker !== undefined) return blocker.hint;
  const earlier = earlierDataNodesOf(state, volume).flatMap((nodeId) => state.node.get(nodeId) ?? []);
  if (
    earlier.length > 0 &&
    !earlier.some(({ id: nodeId }) => targetNodeProblem(world, nowMs, [id], nodeId) === undefined)
  )
    return `the service gets the data under the name ${volume.name} on ${earlier.map(({ name }) => name).join(" or ")}, so let it run there; \`davit volume move\` can take the data elsewhere afterwards. To start empty instead, run \`davit volume forget ${volume.name}\``;
  const hostDataHint = hintForHostData(world, volume);
  if (hostDataHint !== undefined) return hostDataHint;
  const pin = state.volumePin.get(id);
  const view = volumeView(state, volume);
  const ageMsOf = (time: string): number => nowMs - Date.parse(time);
  const options = recoveryOptionsOf(world, nowMs, id);
  const advice = recoveryAdvice(view, ageMsOf, options);
  const hasOtherData = options.group?.some(({ copy, backup }) => copy?.at ?? knownBackupTime(backup)) === true;
  const hints = dataNodesOf(pin).map((nodeId) => hintForNode(world, nodeId, volume, { advice, hasOtherData }));
  if (hints.length > 0 && !hints.includes(undefined)) return hints[0];
  if (isOnlyReplicaLeft(state, id)) return advice;
  return isDataMissing(pin) ? recoveryAdvice(view, ageMsOf, { node: view.nodes[0] }) : undefined;
}

export function recoveryOptionsOf(world: World, nowMs: number, volumeId: string): RecoveryContext {
  const { volumes = [], ...target } = planRecovery(world, nowMs, volumeId) ?? {};
  return { ...target, ...(volumes.length > 0 && { group: volumes.map((one) => volumeView(world.state, one)) }) };
}

/** Configuration would follow its services, so the hint is about the data that keeps one of them on its node. */
function hintForHostData(world: World, volume: Volume): string | undefined {
  const { state } = world;
  const services = isConfiguration(state, volume) ? servicesMounting(state, volume) : [];
  const awaited = services.flatMap((service) => dataOf(state, service)).filter(({ isAwaited }) => isAwaited);
  const [data] = awaited;
  if (data === undefined || awaited.some(({ kind }) => kind === "volume")) return undefined;
  const pins = data.kind === "imageVolume" ? imageVolumePinsOf(state) : folderPinsOf(state);
  const own = pins.filter(({ service, slot }) => service === data.service && slot === data.slot);
  const ties = awaited
    .filter(({ service }) => service === data.service)
    .map(({ source, target, service }) => ({ path: source, target, service, readOnly: false, pins: own }));
  const hint = hintForTies(world, unavailableFolders(world, ties));
  return hint && `${hint}. It waits for the data in ${placeOf(data)}`;
}

/**
 * Returns the hint for volumes that are on different nodes. A task needs all of its volumes on the same node, but a
 * restore or `davit volume forget` can assign a single volume to another node.
 */
function hintForSplitVolumes({ state }: World, volumes: readonly Volume[]): string | undefined {
  const pinnedVolumes = volumes.flatMap(({ id, name }) => {
    const [nodeId, ...otherNodeIds] = dataNodesOf(state.volumePin.get(id));
    return nodeId === undefined || otherNodeIds.length > 0 ? [] : [{ name, node: nodeName(state, nodeId) }];
  });
  const [first] = pinnedVolumes;
  const other = pinnedVolumes.find(({ node }) => node !== first?.node);
  if (first === undefined || other === undefined) return undefined;
  const moves = `\`davit volume move ${other.name} ${first.node}\`, or \`davit volume move ${first.name} ${other.node}\``;
  return `volume ${first.name} is on ${first.node} and ${other.name} is on ${other.node}, but a task needs both on one node. Run ${moves}. To go on without the data on ${other.node}, run \`davit volume adopt ${other.name} --node ${first.node}\``;
}

/**
 * Returns the hint for a task that is blocked by outdated copies of its volumes. After a user abandons a volume's
 * data, the volume is not assigned to any node. The task then needs a node without an outdated copy of the volume,
 * because davit never starts a task on an outdated copy automatically.
 */
function hintForOldCopies({ state, presence }: World, nowMs: number, volumes: readonly Volume[]): string | undefined {
  const pins = volumes.map((volume) => {
    const pin = pinOf(state, volume.id);
    return { volume, pin, nodeIds: nodesWith(pin, "current") };
  });
  const pinWithData = pins.find(({ nodeIds }) => nodeIds.length > 0);
  const usableIds = [...state.node.values()]
    .filter(({ id, availability }) => availability === "active" && presence.get(id) === "ready")
    .map(({ id }) => id);
  // For each candidate node, find an unassigned volume that has an outdated copy there.
  const blockingPins = (pinWithData?.nodeIds ?? usableIds).map((nodeId) =>
    pins.find(({ pin, nodeIds }) => nodeIds.length === 0 && copyOn(pin, nodeId, "inactive")),
  );
  const volume = blockingPins[0]?.volume;
  if (volume === undefined || blockingPins.includes(undefined)) return undefined;
  const { name } = volume;
  const [nodeId] = pinWithData?.nodeIds ?? [];
  if (pinWithData !== undefined && nodeId !== undefined) {
    const node = nodeName(state, nodeId);
    return `volume ${pinWithData.volume.name} is on ${node}, which has old data of ${name}. To go on with that data, run \`davit volume use ${name} --node ${node}\`. To start with an empty volume, run \`davit volume move ${pinWithData.volume.name} NODE\``;
  }
  return recoveryAdvice(volumeView(state, volume), (time) => nowMs - Date.parse(time));
}

/**
 * Returns the hint for a volume whose data is on this node, or undefined if the node is available. `advice` says how to go
 * on without the node. It comes first if a second copy or a backup is left (`hasOtherData`), unless the host was removed
 * in order.
 */
function hintForNode(
  world: World,
  nodeId: NodeId,
  volume: Volume,
  { advice, hasOtherData }: { readonly advice: string; readonly hasOtherData: boolean },
): string | undefined {
  const node = world.state.node.get(nodeId);
  if (node === undefined) {
    const command = addDataHostCommand(world.state, volume.id);
    if (command === undefined) return advice;
    return hasOtherData && world.state.removedNode.get(nodeId)?.wasRemovedInOrder !== true
      ? `if the host is gone for good, ${advice}. To lose nothing, add the host again: ${command}`
      : `add the host again: ${command}. If it is gone for good, ${advice}`;
  }
  if (node.confirmedDeadAtMs !== undefined) {
    const ifBack = `${node.name} works again, run \`davit node activate ${node.name}\``;
    return hasOtherData ? `${advice}. If ${ifBack}` : `if ${ifBack}. Otherwise ${advice}`;
  }
  if (world.presence.get(node.id) !== "ready") return `bring the node back. If it is gone for good, ${advice}`;
  if (engineDownCondition(world.state, node.id) !== undefined) return `start or restart Docker on ${node.name}`;
  if (node.availability === "active") return undefined;
  return `run \`davit node activate ${node.name}\`, or move the data with \`davit volume move ${volume.name}\``;
}
