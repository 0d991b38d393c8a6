// Defines the commands that invite a device as an edge node, revoke that, and admit it. An invitation admits one device. That
// device may repeat its join until the invitation expires. Pure.

import { deepEqual } from "../../base/canonical.ts";
import { DavitError } from "../../base/errors.ts";
import type { NodeId } from "../../base/ids.ts";
import { clusterOf } from "../../facts/nodes/nodes.ts";
import { gatewaysOf, MAIN_SITE } from "../../facts/nodes/sites.ts";
import { listOf, putEntry, replaceList } from "../../model/lists.ts";
import {
  type DeviceKeys,
  type NodeInvitation,
  INVITATION_LIFETIME_MS,
  MAX_INVITATIONS,
} from "../../model/nodes/node-invitation.ts";
import type { Change, EdgeSettings, Node, SshAddress } from "../../model/records.ts";
import type { State } from "../../model/world.ts";
import { ChangeSet } from "../base/change-set.ts";
import { type Command, eventOf, outcomeOf } from "../base/command.ts";
import { type AddedNode, addNode, checkNewNodeName, type HostData } from "./add-node.ts";
import { checkSiteName } from "./edge-settings.ts";

export type InviteInput = Pick<NodeInvitation, "name" | "encryptedSecret" | "publicKey" | "invitedBy"> & {
  /** Default: the site that the node has, or else a site with the node's name. */
  readonly site?: string | undefined;
};

export function openInvitationsOf(state: State, nowMs: number): readonly NodeInvitation[] {
  return listOf(state, "invitation").filter(({ expiresAtMs }) => expiresAtMs > nowMs);
}

/** Replaces an earlier invitation for the same name, and drops the expired ones. */
export function inviteNode(input: InviteInput): Command<NodeInvitation> {
  return (state, { nowMs, newId }) => {
    const { name } = input;
    const prefix = `cannot invite ${name}`;
    const node = [...state.node.values()].find((other) => other.name === name);
    if (node === undefined) checkNewNodeName(name, "cannot invite the device");
    else if (node.edge === undefined)
      throw new DavitError("already_exists", `${prefix}: a node of the main site has that name`, {
        hint: "choose another name",
      });
    const site = input.site ?? node?.edge?.site ?? name;
    if (input.site === undefined && site === MAIN_SITE)
      throw new DavitError("invalid_input", `${prefix}: its site would be named '${MAIN_SITE}' too, which is taken`, {
        hint: "choose another name, or set --site",
      });
    checkSiteName(site);
    checkEdgeNodesCanJoin(state, prefix);
    const others = openInvitationsOf(state, nowMs).filter((other) => other.name !== name && other.nodeId !== node?.id);
    if (others.length >= MAX_INVITATIONS)
      throw new DavitError("too_many", `${prefix}: ${MAX_INVITATIONS} devices were invited within the last hour`, {
        hint: "wait until some of these invitations have expired, or end unused ones: `davit node invite NAME --revoke`",
      });
    const nodeId = node?.id ?? newId<"node">();
    const invitation: NodeInvitation = { ...input, site, nodeId, expiresAtMs: nowMs + INVITATION_LIFETIME_MS };
    const message = `${name} was invited${node === undefined ? "" : " again"} to site ${site}`;
    const event = eventOf("node.invited", { id: nodeId, name }, message);
    return outcomeOf(invitation, replaceList(state, "invitation", [...others, invitation]), [event]);
  };
}

/** Ends an invitation that no device has used. */
export function revokeInvitation(name: string): Command<void> {
  return (state, { nowMs }) => {
    const prefix = `cannot revoke the invitation of ${name}`;
    const invitation = openInvitationsOf(state, nowMs).find((other) => other.name === name);
    if (invitation === undefined)
      throw new DavitError("not_found", `${prefix}: there is none, or it has expired`, {
        hint: "`davit node ls` lists the open invitations",
      });
    const { nodeId, usedBy } = invitation;
    if (usedBy !== undefined)
      throw new DavitError("conflict", `${prefix}: a device has already used it, and no other device can`, {
        hint: `to shut that device out, run \`davit node rm --force ${state.node.get(nodeId)?.name ?? name}\``,
      });
    const message = `the invitation of ${name} was revoked`;
    const event = eventOf("node.invitation_revoked", { id: nodeId, name }, message);
    return outcomeOf(undefined, withdrawInvitationOf(state, nodeId), [event]);
  };
}

function checkEdgeNodesCanJoin(state: State, prefix: string): void {
  if (clusterOf(state).encryption === "off")
    throw new DavitError("conflict", `${prefix}: edge nodes need WireGuard, but this cluster has --encryption off`, {
      hint: "that cannot be changed later, so edge nodes need a new cluster",
    });
  if (gatewaysOf(state).length === 0)
    throw new DavitError("conflict", `${prefix}: the cluster has no gateway`, {
      hint: "choose a node that the device can reach, and run `davit node update NODE --gateway HOST`",
    });
}

/** Returns the change that withdraws a node's invitation, so that a removed device cannot join again with it. */
export function withdrawInvitationOf(state: State, id: NodeId): readonly Change[] {
  return state.invitation.has(id) ? [{ op: "delete", kind: "invitation", id }] : [];
}

/**
 * Throws unless the device with this agent key may use the invitation. `agentKey` is undefined if the device has no key
 * yet. Returns the device's node, if it is one already.
 */
export function checkDevice(state: State, invitation: NodeInvitation, agentKey: string | undefined): Node | undefined {
  const { nodeId, name, usedBy } = invitation;
  const invitedNode = state.node.get(nodeId);
  const ownNode = [...state.node.values()].find((node) => node.agentKey === agentKey);
  if (ownNode === invitedNode) return ownNode;
  if (ownNode !== undefined)
    throw new DavitError("already_exists", `cannot join as ${name}: this device is already node ${ownNode.name}`, {
      hint: `to join it as ${name}, first run \`davit node rm ${ownNode.name}\`. If it is a copy of the disk of ${ownNode.name}, run /usr/local/lib/davit/remove here instead`,
    });
  if (usedBy !== undefined) throw alreadyUsedError(name);
  throw new DavitError("already_exists", `cannot join as ${name}: another device is that node`, {
    hint: `if this device replaces it or was installed anew, run \`davit node rm --force ${name}\`, then invite it again`,
  });
}

function alreadyUsedError(name: string): DavitError {
  return new DavitError("conflict", `cannot join as ${name}: another device has already used this token`, {
    hint: "each device needs its own: run `davit node invite NAME`",
  });
}

export type Device = HostData & { readonly keys: DeviceKeys; readonly address: SshAddress };

/** Records the device as a node. A device that is a node already keeps its ID, subnet, settings and volumes. */
export function admitDevice(publicKey: string, device: Device): Command<AddedNode> {
  return (state, context) => {
    const invitation = openInvitationsOf(state, context.nowMs).find((other) => other.publicKey === publicKey);
    if (invitation === undefined) throw new DavitError("unauthenticated", "cannot join: the invitation has ended");
    const { keys, address } = device;
    const { nodeId: id, name, site, usedBy } = invitation;
    const node = checkDevice(state, invitation, keys.agentKey);
    if (usedBy !== undefined && !deepEqual(usedBy, keys)) throw alreadyUsedError(name);
    checkEdgeNodesCanJoin(state, `cannot join as ${name}`);
    checkMeshKeyIsFree(state, id, keys.meshKey);
    const { meshKey, ...loginKeys } = keys;
    const edge = { ...settingsOfSite(state, site), site, meshKey };
    // After the first use, a user may have moved the node to another site.
    const command =
      node === undefined
        ? addNode({ id, name, address, ...loginKeys, jump: [], labels: {}, edge }, device)
        : renewNode(node, device, usedBy === undefined ? site : undefined);
    const outcome = command(state, context);
    return { ...outcome, changes: [...outcome.changes, putEntry("invitation", { ...invitation, usedBy: keys })] };
  };
}

/** WireGuard knows a peer only by its key, so a device with another node's key would take over that node's traffic. */
function checkMeshKeyIsFree(state: State, id: NodeId, meshKey: string): void {
  const owner = [...state.node.values()].find(
    (other) => other.id !== id && [other.edge?.meshKey, state.nodeStatus.get(other.id)?.meshKey].includes(meshKey),
  );
  if (owner !== undefined)
    throw new DavitError("conflict", `cannot join: this device has the WireGuard key of ${owner.name}`, {
      hint: "if its disk is a copy, run /usr/local/lib/davit/remove here, then join again",
    });
}

/** Returns the lease and the bandwidth of the site's oldest node. */
function settingsOfSite(state: State, site: string): Pick<EdgeSettings, "leaseMs" | "bitsPerSecond"> {
  const [oldest] = [...state.node.values()]
    .filter(({ edge }) => edge?.site === site)
    .sort((a, b) => a.joinedAtMs - b.joinedAtMs);
  const { leaseMs, bitsPerSecond } = oldest?.edge ?? {};
  return { ...(leaseMs === undefined ? {} : { leaseMs }), ...(bitsPerSecond === undefined ? {} : { bitsPerSecond }) };
}

function renewNode(node: Node, { keys, address }: Device, newSite: string | undefined): Command<AddedNode> {
  return (state) => {
    const { meshKey, hostKey } = keys;
    const edge = { ...node.edge, site: newSite ?? node.edge?.site ?? node.name, meshKey };
    const changeSet = new ChangeSet();
    const record = changeSet.replace("node", node, { ...node, address, hostKey, edge });
    const status = state.nodeStatus.get(node.id);
    if (status !== undefined && status.meshKey !== meshKey)
      changeSet.addChange({ op: "put", kind: "nodeStatus", record: { ...status, meshKey } });
    changeSet.addEvent(eventOf("node.joined", node, `${node.name} joined again`));
    return changeSet.finish({ node: record, dataMessage: "" });
  };
}
