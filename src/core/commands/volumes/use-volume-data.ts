// Defines the command that switches a volume back to stale data: an old copy on another node, or data that an import or
// a restore replaced. The data that was in use is kept as stale data, so the command can be undone. Pure.

import { DavitError } from "../../base/errors.ts";
import { checkNoDataRollback } from "../../facts/cluster/data-rollbacks.ts";
import { nodeName } from "../../facts/nodes/nodes.ts";
import { checkNotBlocked } from "../../facts/volumes/blocked-volumes.ts";
import { dataNodesOf, isDataMissing, nodesWith, pinOf } from "../../facts/volumes/copies.ts";
import { volumeReplicaOf } from "../../facts/volumes/volume-replicas.ts";
import { checkNotPaused, transferInProgressError, transferOf } from "../../facts/volumes/volume-transfers.ts";
import { isMountedOnlyGlobally, servicesMounting } from "../../facts/volumes/volume-users.ts";
import type { Node, Volume } from "../../model/records.ts";
import type { State, World } from "../../model/world.ts";
import { targetNodeProblem } from "../../place/volume-move.ts";
import { checkComesBackTogether } from "../../volumes/same-moment.ts";
import { sameMomentOf, volumesToSwitch } from "../../volumes/volume-groups.ts";
import { ChangeSet } from "../base/change-set.ts";
import { type Command, type CommandContext, type CommandOutcome, eventOf, unchanged } from "../base/command.ts";
import { findByNameOrId } from "../base/resolve.ts";
import { cancelDeletionOn, checkNoPendingDeletion } from "./delayed-deletions.ts";
import { endRestore } from "./end-restores.ts";
import { resolveDataVolume } from "./per-replica-volumes.ts";
import { moveDangers, otherVolumeDanger } from "./switch-dangers.ts";
import { putNewImport } from "./volume-transfers.ts";
import { switchData } from "./volumes.ts";

export type UseVolumeDataInput = {
  readonly ref: string;
  /** The node that has the stale data. For replaced data it is needed only to let other volumes go back too. */
  readonly node?: string | undefined;
  /** The other volumes that the user has agreed to take back. If absent, each is a danger. */
  readonly otherVolumes?: readonly string[] | undefined;
  readonly worldOf: (state: State) => World;
  /** The names of the Docker volumes on the node that has the data. */
  readonly volumeNamesOnNode: ReadonlySet<string>;
};

/**
 * Returns the node that has the data to bring back. Throws if the node does not answer, or if the user had to name a
 * node and did not. A volume with `originalName` holds the replaced data of the volume with that name, so its node is
 * already known.
 */
export function nodeWithStaleData(
  { state, presence }: World,
  { ref, node: nodeRef }: Pick<UseVolumeDataInput, "ref" | "node">,
): Node {
  const volume = resolveDataVolume(state, ref, "use the data of");
  const prefix = `cannot use the data of ${volume.name}`;
  const chosenNodeRef =
    nodeRef ?? (volume.originalName === undefined ? undefined : nodesWith(pinOf(state, volume.id), "current")[0]);
  if (chosenNodeRef === undefined)
    throw new DavitError("invalid_input", `${prefix}: name the node that has the copy to use`, {
      hint: `\`davit volume ls\` lists the copies. Then run \`davit volume use ${volume.name} --node NODE\``,
    });
  const node = findByNameOrId("node", state.node.values(), chosenNodeRef);
  if (presence.get(node.id) === "ready") return node;
  throw new DavitError("unavailable", `${prefix}: ${node.name} does not answer`, { hint: "see `davit node ls`" });
}

/**
 * The command's result is the volume that receives the data. If a service mounts several volumes, they all switch to
 * the new node together.
 */
export function useVolumeData(input: UseVolumeDataInput): Command<Volume> {
  return (state, context) => {
    const world = input.worldOf(state);
    const node = nodeWithStaleData(world, input);
    const requestedVolume = resolveDataVolume(state, input.ref, "use the data of");
    const prefix = `cannot use ${requestedVolume.name} on ${node.name}`;
    if (!input.volumeNamesOnNode.has(requestedVolume.name))
      throw new DavitError("conflict", `${prefix}: that node has no such data`, {
        hint: "`davit volume ls` lists the copies",
      });
    const volume =
      requestedVolume.originalName === undefined
        ? requestedVolume
        : findByNameOrId("volume", state.volume.values(), requestedVolume.originalName);
    if (state.restoreWait.size > 0) checkNotBlocked(state, volume, prefix);
    // If the services also mount a volume whose data was abandoned (`volume forget`), they cannot start on a node with
    // its old copy. So that volume switches to its old copy too.
    const volumes = volumesToSwitch(state, volume, node.id, requestedVolume === volume);
    const [transfer] = [volume, ...volumes].flatMap(({ id }) => transferOf(state, id) ?? []);
    if (transfer !== undefined) throw transferInProgressError(prefix, state, transfer);
    const missingVolume = volumes.find(
      (candidate) => candidate !== volume && !input.volumeNamesOnNode.has(candidate.name),
    );
    // A confined token's request lists only the volumes that it may see.
    if (missingVolume !== undefined && context.isConfined === true && missingVolume.stack !== volume.stack)
      throw new DavitError("forbidden", `${prefix}: a service needs it on the same node as a volume of another stack`, {
        hint: "leave the volume on its node, or ask an admin",
      });
    checkComesBackTogether(requestedVolume.name, sameMomentOf(state, requestedVolume));
    if (input.node === undefined) checkKeepsOtherVolumes(world, requestedVolume, volumes, prefix);
    if (missingVolume !== undefined)
      throw new DavitError("conflict", `${prefix}: its services also need ${missingVolume.name}, which is not there`, {
        hint: `to keep the current node, export the data and import it: \`davit volume export ${requestedVolume.name} --node ${node.name} | davit volume import ${volume.name}\``,
      });
    const others = volumes.filter((other) => other !== volume);
    checkUserHasAgreed(input, others, prefix);
    checkServicesFit(world, context.nowMs, volumes, node, prefix);
    const outcome =
      requestedVolume === volume
        ? useOldCopy(world, context, { volume, volumes, node }, prefix)
        : useReplacedData(state, context, { volume, replaced: requestedVolume, node }, prefix);
    const unnamed = input.otherVolumes === undefined ? others : [];
    const left = dataNodesOf(state.volumePin.get(volume.id)).filter(
      (id) => id !== node.id && world.presence.get(id) === "ready",
    );
    const dangers = [
      ...unnamed.map(({ name }) => otherVolumeDanger(requestedVolume.name, name, node.name)),
      ...left.flatMap((from) => moveDangers(state, { volumeIds: volumes.map(({ id }) => id), from })),
    ];
    return { ...outcome, dangers };
  };
}

/** Throws `conflict` if a volume that the user has not named would go back to an old copy. */
function checkKeepsOtherVolumes(
  world: World,
  { name, originalName }: Volume,
  switched: readonly Volume[],
  prefix: string,
): void {
  const other = switched.find((volume) => volume.name !== originalName);
  if (other === undefined) return;
  const pin = world.state.volumePin.get(other.id);
  const nodeId = dataNodesOf(pin).find((id) => world.presence.get(id) === "ready");
  if (nodeId === undefined || isDataMissing(pin) || pin?.conflict !== undefined)
    throw new DavitError(
      "conflict",
      `${prefix}: its services also need ${other.name}, whose current data is unavailable`,
      {
        hint: `first get that data back, as \`davit status\` advises. To take ${other.name} back to old data too, add --node with the node of ${name}`,
      },
    );
  const node = nodeName(world.state, nodeId);
  throw new DavitError(
    "conflict",
    `${prefix}: its services also need ${other.name}, whose current data is on ${node}`,
    {
      kind: "move_needed",
      hint: `run \`davit volume move ${name} ${node}\`, and then \`davit volume use ${name}\``,
    },
  );
}

function checkUserHasAgreed({ otherVolumes }: UseVolumeDataInput, switched: readonly Volume[], prefix: string): void {
  const names = switched.flatMap(({ name }) => (otherVolumes?.includes(name) === false ? name : []));
  if (names.length > 0)
    throw new DavitError("conflict", `${prefix}: ${names.join(", ")} would go back to the data on that node too`, {
      hint: "try again, and confirm the new list of volumes (API: otherVolumes)",
    });
}

function checkServicesFit(world: World, nowMs: number, volumes: readonly Volume[], node: Node, prefix: string): void {
  const isMoving = volumes.some(({ id }) => !dataNodesOf(world.state.volumePin.get(id)).includes(node.id));
  const reason = isMoving
    ? targetNodeProblem(
        world,
        nowMs,
        volumes.map(({ id }) => id),
        node.id,
      )
    : undefined;
  if (reason !== undefined)
    throw new DavitError("conflict", `${prefix}: ${reason}`, {
      hint: "`davit service explain SERVICE` shows what its tasks need. If a constraint excludes that node, deploy the stack without it first",
    });
}

function useOldCopy(
  { state, presence }: World,
  { nowMs, newId }: CommandContext,
  { volume, volumes, node }: { readonly volume: Volume; readonly volumes: readonly Volume[]; readonly node: Node },
  prefix: string,
): CommandOutcome<Volume> {
  if (isMountedOnlyGlobally(state, volume))
    throw new DavitError("conflict", `${prefix}: a global service has separate data on each node`, {
      hint: `to delete its old data, run \`davit volume prune ${volume.name}\``,
    });
  if (volumes.length === 0 && isDataMissing(pinOf(state, volume.id)))
    throw new DavitError("conflict", `${prefix}: its data was deleted there, and the volume was created again`, {
      hint: `\`davit status\` shows how to get the data back. To use whatever that volume holds: \`davit volume adopt ${volume.name} --node ${node.name}\``,
    });
  if (volumes.length === 0) return unchanged(volume);
  const changeSet = new ChangeSet();
  for (const volumeToSwitch of volumes) {
    const { id, name } = volumeToSwitch;
    if (volumeReplicaOf(state, id)?.stagedAtMs !== undefined && volumeReplicaOf(state, id)?.nodeId === node.id)
      throw new DavitError("unavailable", `${prefix}: a newer copy is replacing it`, { hint: "try again in a moment" });
    changeSet.addChanges(cancelDeletionOn(state, name, { nodeId: node.id, isConnected: true }, prefix));
    switchData(state, changeSet, volumeToSwitch, {
      targetNodeId: node.id,
      generation: newId(),
      nowMs,
      isKnownToHaveData: true,
      isInformedChoice:
        volumeToSwitch === volume &&
        dataNodesOf(state.volumePin.get(id)).every((nodeId) => presence.get(nodeId) === "ready"),
    });
    const message = `volume ${name} is used on ${node.name} from now on; its old data stays until you run \`davit volume prune ${name}\``;
    changeSet.addEvent(eventOf("volume.located", { id, name }, message));
  }
  return changeSet.finish(volume);
}

/**
 * Brings back data that an import or a restore replaced. This works like an import. An import normally takes its data
 * from a temporary (staging) volume. Here it takes the data from the volume in which the old data was kept.
 */
function useReplacedData(
  state: State,
  { nowMs, newId }: CommandContext,
  { volume, replaced, node }: { readonly volume: Volume; readonly replaced: Volume; readonly node: Node },
  prefix: string,
): CommandOutcome<Volume> {
  checkNotBlocked(state, volume, prefix);
  const userNames = servicesMounting(state, replaced).map(({ name }) => name);
  if (userNames.length > 0)
    throw new DavitError("in_use", `${prefix}: it is used by ${userNames.sort().join(", ")}`, {
      hint: "first remove those services with `davit service rm`. The data stays",
    });
  checkNotPaused(state, { volume, node }, prefix);
  checkNoPendingDeletion(state, volume.name, node.id, prefix);
  checkNoDataRollback(state, volume, node.id, prefix);
  const { id, name } = volume;
  const [replacedNodeId] = dataNodesOf(state.volumePin.get(id));
  const changeSet = new ChangeSet();
  endRestore(state, changeSet, volume);
  changeSet.addChange(
    putNewImport(state, {
      id: newId(),
      volumeIds: [id],
      to: node.id,
      startedAtMs: nowMs,
      undoFromVolume: replaced.name,
      ...(replacedNodeId === undefined ? {} : { replacedNodeId }),
    }),
  );
  const message = `volume ${name} gets the data of ${replaced.name} back on ${node.name}`;
  changeSet.addEvent(eventOf("volume.importing", { id, name }, message));
  return changeSet.finish(volume);
}
