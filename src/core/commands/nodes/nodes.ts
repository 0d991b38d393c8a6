// Defines the commands for nodes: update settings, confirm a node as dead, and remove it. A node that was confirmed
// dead gets no tasks until it is activated, because its tasks were replaced elsewhere. Pure.

import type { NodePatch } from "#contract/nodes/nodes.ts";
import { deepEqual } from "../../base/canonical.ts";
import { DavitError } from "../../base/errors.ts";
import type { NodeId } from "../../base/ids.ts";
import { requiresManager } from "../../facts/nodes/constraint.ts";
import { siteOf } from "../../facts/nodes/sites.ts";
import { listOf, putEntry, restoreWaitOf } from "../../model/lists.ts";
import {
  formatMeshEndpoint,
  type MeshEndpoint,
  meshEndpointProblem,
  unencryptedHostProblem,
} from "../../model/network/mesh-endpoint.ts";
import type { RemovedNode } from "../../model/nodes/host-leftovers.ts";
import type { Node, Volume } from "../../model/records.ts";
import { findCluster, type State } from "../../model/world.ts";
import { checkRecordVersion, ChangeSet, type IfMatch, type Unindexed } from "../base/change-set.ts";
import { type Command, type CommandOutcome, eventOf, outcomeOf, standardEvent, unchanged } from "../base/command.ts";
import { findByNameOrId } from "../base/resolve.ts";
import { patchMap } from "../services/services.ts";
import { keepDone } from "../volumes/completed-services.ts";
import { passImageVolumesTo } from "../volumes/host-data.ts";
import { removeNodeFromDeletion } from "../volumes/volume-deletions.ts";
import { describeEdgeChanges, patchedEdgeFields } from "./edge-settings.ts";
import { withdrawInvitationOf } from "./invitations.ts";
import { awaitRemovedHost, type NodeRemoval, nodeRemovalChanges, volumesOnlyOn, confirmHostDead } from "./node-data.ts";

/** Matches a valid node name. Names are restricted because they appear in task names and on command lines. */
const NODE_NAME = /^[a-zA-Z0-9][a-zA-Z0-9.-]{0,62}$/;
/** The label keys that the engine and placement constraints accept. */
const LABEL_KEY = /^[a-zA-Z0-9][a-zA-Z0-9_./-]{0,127}$/;
const MAX_LABEL_VALUE_CHARS = 1_024;
/**
 * These two patterns match the IDs and the kinds of generic resources, which are resources that the user defines for a
 * node. A kind is a name such as `gpu` or `NVIDIA-GPU`.
 */
const GENERIC_RESOURCE_ID = /^[a-zA-Z0-9_./:=@+-]{1,128}$/;
const GENERIC_RESOURCE_KIND = /^[a-zA-Z0-9][a-zA-Z0-9_.-]{0,62}$/;

/** Changes a node's name, availability, role, labels, address or host keys. Availability `active` also undoes `confirm-dead`. */
export function updateNode(input: {
  readonly ref: string;
  readonly patch: NodePatch;
  /** The new SSH host keys of the node and its jump hosts, already accepted by the user. */
  readonly hostKeys?: Pick<Node, "hostKey" | "jump"> | undefined;
  readonly ifMatch?: IfMatch | undefined;
  /** The node on the coordinator's host, if there is one. */
  readonly coordinatorNodeId?: string | undefined;
}): Command<Node> {
  return (state, { nowMs }) => {
    const node = findByNameOrId("node", state.node.values(), input.ref);
    checkRecordVersion(node.name, node, input.ifMatch);
    const { patch } = input;
    checkPatch(node, patch, [...state.node.values()]);
    const { confirmedDeadAtMs, index: _index, drainUntilMs, generic: _generic, meshEndpoint, ...others } = node;
    const { gateway: _gateway, edge: _edge, ...rest } = others;
    const patchedDeadlineMs = patch.drainDeadlineMs === undefined ? undefined : nowMs + patch.drainDeadlineMs;
    // A new availability also resets the drain deadline.
    const nextDeadlineMs = patch.availability === undefined ? drainUntilMs : patchedDeadlineMs;
    const generic = patchedGenericResources(node, patch);
    const isStillDead = confirmedDeadAtMs !== undefined && patch.availability !== "active";
    // If the only manager is demoted and runs the coordinator, it becomes the default manager (see
    // `chooseDefaultManager`). That must happen in this commit, or the planner would stop the tasks that need a
    // manager.
    const staysManager = patch.role === "worker" && node.id === input.coordinatorNodeId && isOnlyManager(state, node);
    const next: Unindexed<"node"> = {
      ...withRole(rest, patch.role),
      ...(staysManager ? { defaultManager: "provisional" as const } : {}),
      ...input.hostKeys,
      name: patch.name ?? node.name,
      availability: patch.availability ?? node.availability,
      labels: patchMap(node.labels, patch.labels),
      address: patch.address ?? node.address,
      ...patchedMeshEndpoint(meshEndpoint, patch),
      ...patchedEdgeFields(state, node, patch),
      ...(isStillDead ? { confirmedDeadAtMs } : {}),
      ...(nextDeadlineMs === undefined ? {} : { drainUntilMs: nextDeadlineMs }),
      ...(generic === undefined ? {} : { generic }),
    };
    const { index: _before, ...before } = node;
    const changeSet = new ChangeSet();
    if (patch.availability === "active") changeSet.addChanges(passImageVolumesTo(state, node));
    if (deepEqual(before, next)) return changeSet.finish(node);
    checkMeshHost(state, node, next);
    const record = changeSet.replace("node", node, next);
    changeSet.addEvent(standardEvent("node.updated", record, describeNodeChange(node, record, nowMs)));
    if (patch.role === "manager") unmarkDefaultManager(changeSet, state, node.id);
    return changeSet.finish(record);
  };
}

function isOnlyManager(state: State, node: Node): boolean {
  return [...state.node.values()].every(({ id, isManager = false }) => isManager === (id === node.id));
}

function withRole<Fields extends Pick<Node, "isManager" | "defaultManager">>(node: Fields, role: NodePatch["role"]) {
  const { isManager, defaultManager, ...rest } = node;
  if (role === "manager" || (role === undefined && isManager === true)) return { ...rest, isManager: true as const };
  return defaultManager === undefined ? rest : { ...rest, defaultManager };
}

/**
 * Chooses the default manager: the node that meets the constraint `node.role == manager` while no node is promoted to
 * manager. It is the node on the coordinator's host. The choice is final once a service asks for a manager. Such a
 * service often has data on that node, so the service must not move when a standby coordinator on another host takes
 * over.
 */
export function chooseDefaultManager(state: State, coordinatorNodeId: string | undefined): CommandOutcome<void> {
  const nodes = [...state.node.values()];
  if (nodes.some((node) => node.isManager === true || node.defaultManager === "fixed")) return unchanged(undefined);
  const isNeeded = [...state.serviceVersion.values()].some(({ spec }) =>
    spec.template.placement.constraints.some(requiresManager),
  );
  const marked = nodes.find((node) => node.defaultManager !== undefined);
  const chosen = (isNeeded ? marked : undefined) ?? state.node.get(coordinatorNodeId ?? "");
  if (chosen === marked && (chosen === undefined || !isNeeded)) return unchanged(undefined);
  const changeSet = new ChangeSet();
  unmarkDefaultManager(changeSet, state, chosen?.id);
  if (chosen === undefined) return changeSet.finish(undefined);
  const record = changeSet.replace("node", chosen, { ...chosen, defaultManager: isNeeded ? "fixed" : "provisional" });
  if (isNeeded)
    changeSet.addEvent(standardEvent("node.updated", record, "it meets node.role == manager until a node is promoted"));
  return changeSet.finish(undefined);
}

function unmarkDefaultManager(changeSet: ChangeSet, state: State, exceptId: NodeId | undefined): void {
  for (const node of state.node.values()) {
    const { defaultManager, ...rest } = node;
    if (defaultManager !== undefined && node.id !== exceptId) changeSet.replace("node", node, rest);
  }
}

/** Throws `invalid_input` if the node gets an address that the other nodes cannot send to. */
function checkMeshHost(state: State, before: Node, after: Unindexed<"node">): void {
  const [previousHost, host = ""] = [before, after].map((node) => node.meshEndpoint?.host ?? node.address.host);
  const problem =
    findCluster(state)?.encryption === "off" && host !== previousHost ? unencryptedHostProblem(host) : undefined;
  if (problem === undefined) return;
  throw new DavitError("invalid_input", `cannot update ${before.name}: ${problem}`, {
    hint: "give the node's IPv4 address with --endpoint",
  });
}

function patchedMeshEndpoint(
  before: MeshEndpoint | undefined,
  { meshEndpoint = before }: NodePatch,
): { readonly meshEndpoint?: MeshEndpoint } {
  return meshEndpoint === undefined || meshEndpoint === null ? {} : { meshEndpoint };
}

/**
 * Confirms that a node will not return, so that its tasks are replaced immediately. Throws `conflict` for a connected
 * node. The nodes that were dead in a restored backup may have returned since, so a user must confirm them again.
 */
export function confirmDead(input: { readonly ref: string; readonly isConnected: boolean }): Command<Node> {
  return (state, { nowMs }) => {
    const node = findByNameOrId("node", state.node.values(), input.ref);
    const wait = restoreWaitOf(state);
    const wasDeadInBackup = wait?.deadNodeIds.includes(node.id) === true;
    if (node.confirmedDeadAtMs !== undefined && !wasDeadInBackup) return unchanged(node);
    if (input.isConnected) {
      throw new DavitError("conflict", `cannot confirm ${node.name} as dead: it is connected`, {
        hint: `to move its tasks to other nodes: \`davit node drain ${node.name}\``,
      });
    }
    const changeSet = new ChangeSet();
    changeSet.addChanges(confirmHostDead(state, node.name));
    if (wasDeadInBackup)
      changeSet.addChange(
        putEntry("restoreWait", { ...wait, deadNodeIds: wait.deadNodeIds.filter((id) => id !== node.id) }),
      );
    const record = changeSet.replace("node", node, { ...node, confirmedDeadAtMs: nowMs });
    keepDone(state, changeSet, [node.id]);
    changeSet.addEvent(standardEvent("node.confirmed_dead", record, "its tasks are replaced at once"));
    return changeSet.finish(record);
  };
}

/**
 * Confirms that an unknown host will not return. A host is unknown if the coordinator was restored from a backup that
 * was made before the host joined, or if its node was removed while volumes were on hold. After the confirmation,
 * volumes stop waiting for the host.
 */
export function confirmUnknownHostDead(name: string): Command<void> {
  return (state) => {
    const dead = listOf(state, "unreportedHost").find((host) => host.name === name);
    if (dead === undefined) throw new DavitError("not_found", `no volume waits for a host named ${name}`);
    const message = `host ${name} confirmed dead: volumes no longer wait for it`;
    const event = eventOf("node.confirmed_dead", { id: name, name }, message);
    return outcomeOf(undefined, confirmHostDead(state, name), [event]);
  };
}

/**
 * Removes a node. Its tasks are replaced elsewhere, unless they need data that remains on the node's host. The result
 * lists the volumes with such data.
 */
export function removeNode(
  id: NodeId,
  removal: NodeRemoval = { isHostCleaned: true, deletedVolumeNames: new Set() },
): Command<{ readonly node: Node; readonly remainingVolumes: readonly Volume[] }> {
  return (state, { nowMs }) => {
    const node = findByNameOrId("node", state.node.values(), id);
    const changeSet = new ChangeSet();
    changeSet.remove("node", node);
    keepDone(state, changeSet, [node.id]);
    changeSet.addChange({ op: "delete", kind: "nodeStatus", id: node.id });
    changeSet.addChange({ op: "put", kind: "quarantinedAddress", record: { id: node.subnet } });
    const remainingVolumes = volumesOnlyOn(state, node.id).filter(
      ({ name, external }) => external || !removal.deletedVolumeNames.has(name),
    );
    changeSet.addChanges(nodeRemovalChanges(state, node, removal, nowMs));
    changeSet.addChanges([...awaitRemovedHost(state, node), ...withdrawInvitationOf(state, node.id)]);
    const names = remainingVolumes.map(({ name }) => name).join(", ");
    changeSet.addEvent(standardEvent("node.removed", node, names === "" ? "" : `its host keeps the data of ${names}`));
    return changeSet.finish({ node, remainingVolumes });
  };
}

/**
 * Stops trying to clean the host of a removed node, because its owner will clean the host or the host is gone.
 * Pending deletions of volume data on the host are dropped. Volumes whose data is on the host stay bound to it.
 */
export function cancelHostCleanup(ref: string): Command<RemovedNode> {
  return (state) => {
    const removedNode = findByNameOrId("removed node", state.removedNode.values(), ref);
    const deletions = [...state.volumeDeletion.values()].flatMap((deletion) =>
      removeNodeFromDeletion(deletion, removedNode.id),
    );
    if (removedNode.cleanup === undefined && deletions.length === 0) return unchanged(removedNode);
    const { cleanup: _cleanup, ...rest } = removedNode;
    const changeSet = new ChangeSet();
    changeSet.addChanges(deletions);
    changeSet.addChange({ op: "put", kind: "removedNode", record: rest });
    const message = `the host of removed node ${removedNode.name} will not be cleaned, as requested`;
    changeSet.addEvent(eventOf("node.cleanup_given_up", removedNode, message));
    return changeSet.finish(rest);
  };
}

/** Returns the node's user-defined generic resources after the patch, or undefined if there are none. */
function patchedGenericResources({ generic }: Node, patch: NodePatch): Node["generic"] {
  const next = patchMap(generic, patch.generic);
  return Object.keys(next).length === 0 ? undefined : next;
}

function checkPatch(node: Node, patch: NodePatch, allNodes: readonly Node[]): void {
  const prefix = `cannot update ${node.name}`;
  if (patch.name !== undefined && patch.name !== node.name) {
    if (!NODE_NAME.test(patch.name))
      throw new DavitError(
        "invalid_input",
        `${prefix}: '${patch.name}' is not a node name: 1–63 characters of [a-zA-Z0-9.-]`,
      );
    if (allNodes.some((other) => other.name === patch.name))
      throw new DavitError("already_exists", `${prefix}: there is a node named ${patch.name} already`);
  }
  for (const [key, value] of Object.entries(patch.labels ?? {})) {
    if (!LABEL_KEY.test(key) || (value ?? "").length > MAX_LABEL_VALUE_CHARS) {
      throw new DavitError(
        "invalid_input",
        `${prefix}: label '${key}': keys are 1–128 characters of [a-zA-Z0-9_./-], values at most ${MAX_LABEL_VALUE_CHARS}`,
      );
    }
  }
  if (patch.drainDeadlineMs !== undefined && patch.availability !== "drain")
    throw new DavitError("invalid_input", `${prefix}: a deadline can only be set together with availability 'drain'`);
  for (const [kind, ids] of Object.entries(patch.generic ?? {})) {
    if (!GENERIC_RESOURCE_KIND.test(kind))
      throw new DavitError(
        "invalid_input",
        `${prefix}: '${kind}' is not a valid resource name: 1–63 characters of [a-zA-Z0-9_.-], the first a letter or digit`,
      );
    if (typeof ids !== "object" || ids === null) continue;
    const invalidId = ids.find((id, index) => !GENERIC_RESOURCE_ID.test(id) || ids.indexOf(id) !== index);
    if (invalidId !== undefined)
      throw new DavitError(
        "invalid_input",
        `${prefix}: '${invalidId}' is not a valid ID for ${kind}, or is listed twice: 1–128 characters of [a-zA-Z0-9_./:=@+-]`,
      );
  }
  const problem = patch.meshEndpoint == null ? undefined : meshEndpointProblem(patch.meshEndpoint);
  if (problem !== undefined) throw new DavitError("invalid_input", `${prefix}: ${problem}`);
  const { address } = patch;
  if (address === undefined) return;
  if (address.host.trim() === "" || !(address.port >= 1 && address.port <= 65_535))
    throw new DavitError("invalid_input", `${prefix}: '${address.host}:${address.port}' is not an address`);
  const conflictingNode = allNodes.find(
    (other) =>
      other.id !== node.id && siteOf(other) === (patch.site ?? siteOf(node)) && deepEqual(other.address, address),
  );
  if (conflictingNode !== undefined)
    throw new DavitError(
      "already_exists",
      `${prefix}: ${address.host}:${address.port} is the address of ${conflictingNode.name}`,
    );
}

function describeNodeChange(before: Node, after: Node, nowMs: number): string {
  const labels = [...new Set([...Object.keys(before.labels), ...Object.keys(after.labels)])]
    .sort()
    .filter((key) => before.labels[key] !== after.labels[key]);
  const descriptions = [
    before.name === after.name ? "" : `renamed from ${before.name}`,
    before.availability === after.availability ? "" : `availability ${before.availability} → ${after.availability}`,
    before.isManager === after.isManager ? "" : `role ${after.isManager === true ? "manager" : "worker"}`,
    ...labels.map((key) =>
      after.labels[key] === undefined ? `label ${key} removed` : `label ${key}=${after.labels[key]}`,
    ),
    deepEqual(before.generic ?? {}, after.generic ?? {})
      ? ""
      : `resources ${
          Object.entries(after.generic ?? {})
            .map(([kind, amount]) => `${kind}=${typeof amount === "number" ? amount : amount.join(",")}`)
            .join(" ") || "none"
        }`,
    after.drainUntilMs === undefined || after.drainUntilMs === before.drainUntilMs
      ? ""
      : `remaining tasks stop after ${Math.round((after.drainUntilMs - nowMs) / 1_000)} s`,
    deepEqual(before.address, after.address)
      ? ""
      : `address ${before.address.host}:${before.address.port} → ${after.address.host}:${after.address.port}`,
    before.hostKey === after.hostKey && deepEqual(before.jump, after.jump) ? "" : "new host key",
    deepEqual(before.meshEndpoint ?? {}, after.meshEndpoint ?? {})
      ? ""
      : `other nodes reach its mesh at ${formatMeshEndpoint(after.meshEndpoint ?? { host: after.address.host })}`,
    ...describeEdgeChanges(before, after),
    before.confirmedDeadAtMs !== undefined && after.confirmedDeadAtMs === undefined
      ? "no longer confirmed as dead"
      : "",
  ];
  return descriptions.filter((text) => text !== "").join(", ");
}
