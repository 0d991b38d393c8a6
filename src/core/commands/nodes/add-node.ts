// Defines the command that records a host as a new node, once davit is installed there. The node gets a subnet, and the
// volumes that the host had as an earlier node. Pure.

import { DavitError } from "../../base/errors.ts";
import type { NodeId } from "../../base/ids.ts";
import { parseCidr } from "../../base/ip-address.ts";
import { clusterOf, putCluster } from "../../facts/nodes/nodes.ts";
import { hasRecordedData } from "../../facts/volumes/blocked-volumes.ts";
import { uncopyableReason } from "../../facts/volumes/volume-transfers.ts";
import { isMountedByGlobalService } from "../../facts/volumes/volume-users.ts";
import { stateAfter } from "../../model/draft-state.ts";
import { listOf } from "../../model/lists.ts";
import { nextSubnet } from "../../model/network/subnets.ts";
import type { Node } from "../../model/records.ts";
import type { State } from "../../model/world.ts";
import { ChangeSet } from "../base/change-set.ts";
import { type Command, eventOf } from "../base/command.ts";
import { passFoldersTo } from "../volumes/host-data.ts";
import { awaitVolumesOf, findFormerNode, reassignVolumeData, type ReassignedVolumeData } from "./node-data.ts";

export type NewNode = Pick<
  Node,
  "id" | "name" | "address" | "hostKey" | "agentKey" | "jump" | "labels" | "meshEndpoint" | "edge"
> &
  Partial<Pick<Node, "availability" | "isManager" | "defaultManager" | "gateway" | "generic">>;

/** What a join has found out about the data on a host. */
export type HostData = {
  /** The previous node ID, if the host's files show that it was a node that has since been removed. */
  readonly formerId?: string | undefined;
  /** For each volume that may be on the host of a removed node, whether this host has it. */
  readonly volumeExistsByName: ReadonlyMap<string, boolean>;
  /** True if the host has volumes that another davit cluster has created or may have used. */
  readonly hasVolumesOfOtherCluster: boolean;
  /** The names of the host's volumes that no davit cluster has created. An invited device does not report them. */
  readonly plainVolumeNames?: readonly string[];
};

/** `dataMessage` says which volume data a host has or has lost. It is empty if there is nothing to say. */
export type AddedNode = { readonly node: Node; readonly dataMessage: string };

export function addNode(fields: NewNode, data: HostData): Command<AddedNode> {
  return (state, { nowMs }) => {
    checkIsNewHost(state, fields);
    const node: Node = {
      ...fields,
      index: 1,
      availability: fields.availability ?? "active",
      subnet: freeSubnet(state),
      reserved: { cpus: 0, memoryBytes: 0, generic: {} },
      joinedAtMs: nowMs,
    };
    const changeSet = new ChangeSet();
    changeSet.create("node", node);
    const formerNode = findFormerNode(state, { ...node, formerId: data.formerId });
    const recovered = formerNode && reassignVolumeData(state, formerNode, node.id, data.volumeExistsByName);
    changeSet.addChanges(recovered?.changes ?? []);
    if (data.hasVolumesOfOtherCluster) changeSet.addChanges(awaitVolumesOf(state, node));
    const { acceptsMissingWitness, ...cluster } = clusterOf(state);
    if (acceptsMissingWitness === true && node.edge === undefined) changeSet.addChange(putCluster(cluster));
    const joined = changeSet.finish(undefined).changes;
    changeSet.addChanges(passFoldersTo(stateAfter(state, joined), node));
    const dataMessage = [
      ...(recovered === undefined ? [] : describeRecoveredData(recovered)),
      ...describeOtherData(state, node, data, recovered !== undefined),
    ].join("; ");
    const message = [`${node.name} joined`, dataMessage].filter((text) => text !== "").join("; ");
    changeSet.addEvent(eventOf("node.joined", node, message));
    return changeSet.finish({ node, dataMessage });
  };
}

const NODE_NAME = /^[a-z0-9][a-z0-9.-]{0,62}$/;

/** Throws `invalid_input` unless a new node can have this name. */
export function checkNewNodeName(name: string, prefix: string): void {
  if (!NODE_NAME.test(name))
    throw new DavitError("invalid_input", `${prefix}: '${name}' is not a valid name for a node`, {
      hint: "use 1–63 characters of [a-z0-9.-], starting with a letter or digit",
    });
}

/** Whether the host of a node has volumes of another cluster that it has not reported yet. */
export function hasUnreportedVolumes(state: State, id: NodeId): boolean {
  return listOf(state, "unreportedHost").some(({ name }) => name === state.node.get(id)?.name);
}

/** Throws `already_exists` if a node has this name, or this address and host key. */
export function checkIsNewHost(
  state: State,
  { name, address, hostKey, edge }: Pick<NewNode, "address" | "hostKey" | "edge"> & { readonly name?: string },
  replacedId?: NodeId,
): void {
  const hasJoinedAfterBackup = listOf(state, "unreportedHost").some(
    (host) => host.hasJoinedAfterBackup === true && (host.host === address.host || host.name === name),
  );
  for (const other of state.node.values()) {
    if (other.id === replacedId) continue;
    const isAtSameAddress =
      other.address.host === address.host && other.address.port === address.port && other.edge?.site === edge?.site;
    if (isAtSameAddress && other.hostKey === hostKey)
      throw new DavitError("already_exists", `cannot join ${address.host}: it is already node ${other.name}`, {
        hint: hasJoinedAfterBackup
          ? `the restored coordinator still has the host's earlier record. Remove it with \`davit node rm --force ${other.name}\`, which keeps the volumes, and add the host again`
          : `\`davit node inspect ${other.name}\``,
      });
    if (other.name === name)
      throw new DavitError("already_exists", `cannot join ${address.host}: there is already a node '${name}'`, {
        hint: "choose another name",
      });
  }
}

function freeSubnet(state: State): string {
  const pool = clusterOf(state).addressPool;
  const used = new Set([...[...state.node.values()].map((node) => node.subnet), ...state.quarantinedAddress.keys()]);
  const subnet = nextSubnet(parseCidr(pool), used);
  if (subnet !== undefined) return subnet;
  throw new DavitError("conflict", `cannot join the host: the address pool ${pool} has no free subnet`, {
    hint: "remove nodes that no longer exist: `davit node rm --force NODE`",
  });
}

function describeRecoveredData({ found, missing, awaitingDeletion }: ReassignedVolumeData): readonly string[] {
  const missingMessages = missing.map(
    (name) => `it no longer has volume ${name} (\`davit status\` shows what is left of it)`,
  );
  return [
    ...(found.length === 0 ? [] : [`it has the data of ${found.join(", ")}`]),
    ...missingMessages,
    ...(awaitingDeletion.length === 0
      ? []
      : [`the deletion of ${awaitingDeletion.join(", ")} has waited for it, and goes on now`]),
  ];
}

/** Names the Docker volumes that a host brings along under names that the cluster uses. A task may get one at once. */
function describeOtherData(state: State, node: Node, data: HostData, wasNode: boolean): readonly string[] {
  const { plainVolumeNames = [], volumeExistsByName, hasVolumesOfOtherCluster } = data;
  // The volumes of another cluster are compared with this one's, and put on hold if that is needed.
  if (hasVolumesOfOtherCluster) return [];
  return [...state.volume.values()]
    .flatMap((volume) => {
      const { id, name, external } = volume;
      const isKnown = external || (wasNode && volumeExistsByName.has(name));
      if (isKnown || !plainVolumeNames.includes(name) || uncopyableReason(volume) !== undefined) return [];
      const consequence =
        isMountedByGlobalService(state, volume) || !hasRecordedData(state, id)
          ? "and a task there gets its data"
          : `which davit leaves alone (to use that data instead, run \`davit volume use ${name} --node ${node.name}\`)`;
      return `it already has a Docker volume ${name}, ${consequence}`;
    })
    .sort();
}

/** Turns a host name into a valid node name. It leaves room for a suffix such as "-2". */
export function nodeNameOfHost(hostName: string): string {
  const name = hostName.toLowerCase().replaceAll(/[^a-z0-9.-]/g, "-");
  return name.replace(/^[.-]+/, "").slice(0, 58) || "node";
}
