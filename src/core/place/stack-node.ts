// Finds the one node of a stack that sleeps as a whole, because only one agent can wake all its tasks at once. The node
// is not stored. It follows from the stack's data, or else from its tasks, or else from its sent files. So it changes
// by itself when the data moves, or when the node of a stack without data is drained or lost. Pure.

import { compareText } from "../base/compare.ts";
import type { NodeId } from "../base/ids.ts";
import { engineDownCondition, isLost, nodeName } from "../facts/nodes/nodes.ts";
import type { Member } from "../facts/stacks/companions.ts";
import { unmetStackNeed } from "../facts/stacks/sleeping-stacks.ts";
import { folderTiesOf, nodeOfPin, unpinnedLine, slotsOf } from "../facts/volumes/host-folders.ts";
import { volumeNames } from "../facts/volumes/per-replica-volumes.ts";
import { isConfiguration } from "../facts/volumes/sent-files.ts";
import { transferOf } from "../facts/volumes/volume-transfers.ts";
import type { State, World } from "../model/world.ts";
import type { ClusterUsage } from "./cluster-usage.ts";
import type { PlacementRequest } from "./placement-request.ts";

/**
 * Data that a service can use only on one of these nodes. Sent files follow their service by themselves, a user can
 * move a volume, and a folder of the host or an image's volume stays.
 */
export type StackData = {
  readonly kind: "sentFiles" | "volume" | "folder";
  readonly service: string;
  readonly name: string;
  readonly nodeIds: readonly NodeId[];
  /** Says how this data stops keeping the stack from another node, which has this name. */
  readonly remedy: (node: string) => string;
};

export type StackPlace = {
  readonly stack: string;
  readonly members: readonly Member[];
  /** Absent while the stack may start on any node that suits it. */
  readonly nodeId?: NodeId;
  readonly isTiedByData?: true;
};

/** Returns undefined if the task does not sleep with its stack, or must stay with data that is on another node. */
export function stackPlaceOf(
  world: World,
  cluster: ClusterUsage,
  { serviceId, template }: Pick<PlacementRequest, "serviceId" | "template">,
): StackPlace | undefined {
  if (template.sleepsWithStack !== true) return undefined;
  const { name, stack = "" } = world.state.service.get(serviceId) ?? {};
  const members = cluster.sleepingMembersOf(stack);
  if (members.length === 0) return undefined;
  const allData = stackDataOf(world.state, cluster, members);
  const data = allData.filter(({ kind }) => kind !== "sentFiles");
  const suits = (id: NodeId): boolean => canTakeStack(world, members, id);
  const taskNodeIds = cluster.newestTaskNodesOf(stack);
  if (data.length === 0) {
    const nodeId = [...taskNodeIds, ...allData.flatMap(({ nodeIds }) => nodeIds)].find(suits);
    return { stack, members, ...(nodeId && { nodeId }) };
  }
  // A restore of one volume can leave the data on two nodes. A stack that runs apart is better than one that waits.
  const common = nodesWithAll(data);
  if (common.length === 0 && data.some(({ service }) => service === name)) return undefined;
  const choices = common.length > 0 ? common : data.flatMap(({ nodeIds }) => nodeIds);
  const nodeId = [...taskNodeIds, ...choices].find((id) => choices.includes(id) && suits(id)) ?? choices[0];
  return { stack, members, ...(nodeId && { nodeId }), isTiedByData: true };
}

/** Returns the data of the services, sorted by name. Sent files that are on their way count as arrived. */
export function stackDataOf(state: State, cluster: ClusterUsage, members: readonly Member[]): readonly StackData[] {
  const dataOf = ({ service, spec: { template } }: Member, slot: number): readonly StackData[] => [
    ...cluster.pinnedVolumesOf(volumeNames(template, slot)).map((pin) => {
      const kind = isConfiguration(state, pin.volume) ? "sentFiles" : "volume";
      const target = kind === "sentFiles" ? transferOf(state, pin.volume.id)?.to : undefined;
      const nodeIds = target ? [target] : cluster.dataNodesFor(pin, { serviceId: service.id, slot });
      const remedy = (node: string): string => `run \`davit volume move ${pin.volume.name} ${node}\``;
      return { kind, service: service.name, name: `volume ${pin.volume.name}`, nodeIds, remedy } as const;
    }),
    ...folderTiesOf(state, { serviceId: service.id, template, slot }, []).map((tie) => ({
      kind: "folder" as const,
      service: service.name,
      name: `${tie.path} of ${service.name}`,
      nodeIds: tie.pins.map((pin) => nodeOfPin(state, pin)?.id ?? pin.nodeId),
      remedy: () => `give ${service.name} a named volume, or ${unpinnedLine([tie])} if that data does not matter`,
    })),
  ];
  return members
    .flatMap((member) => slotsOf(member.service).flatMap((slot) => dataOf(member, slot)))
    .filter(({ nodeIds }) => nodeIds.length > 0)
    .sort((a, b) => compareText(a.name, b.name));
}

/** Returns the nodes that have all of this data. Empty if there is no data. */
export function nodesWithAll(data: readonly StackData[]): readonly NodeId[] {
  return (data[0]?.nodeIds ?? []).filter((id) => data.every(({ nodeIds }) => nodeIds.includes(id)));
}

/** Returns why a task of the stack cannot be on this node, such as "its stack runs on n2". */
export function stackElsewhereReason(state: State, place: StackPlace | undefined, id: NodeId): string | undefined {
  if (place?.nodeId === undefined || place.nodeId === id) return undefined;
  return `its stack ${place.isTiedByData ? "has its data" : "runs"} on ${nodeName(state, place.nodeId)}`;
}

/** A node that is silent, but not lost yet, keeps its stack. */
function canTakeStack(world: World, members: readonly Member[], id: NodeId): boolean {
  const node = world.state.node.get(id);
  return (
    node?.availability === "active" &&
    node.confirmedDeadAtMs === undefined &&
    !isLost(world, id) &&
    world.shuttingDown?.has(id) !== true &&
    engineDownCondition(world.state, id) === undefined &&
    unmetStackNeed(world.state, members, node) === undefined
  );
}
