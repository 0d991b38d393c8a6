// Checks and applies changes of a node's gateway address, and of an edge node's site, lease and bandwidth. A gateway is
// the only way to an edge node, so a change that would leave an edge node without one needs `force`. Pure.

import type { NodePatch } from "#contract/nodes/nodes.ts";
import { formatBandwidth } from "../../base/bandwidth.ts";
import { deepEqual } from "../../base/canonical.ts";
import { DavitError } from "../../base/errors.ts";
import { isStoredAsLost } from "../../facts/nodes/nodes.ts";
import { gatewaysOf, hasReached, isEdgeNode, leaseMsOf, MAIN_SITE, withLease } from "../../facts/nodes/sites.ts";
import { formatRoundedDuration } from "../../facts/services/rollouts.ts";
import { hasOutdatedAgent } from "../../model/features.ts";
import { formatMeshEndpoint, meshEndpointProblem } from "../../model/network/mesh-endpoint.ts";
import type { EdgeSettings, Node } from "../../model/records.ts";
import { findCluster, type State } from "../../model/world.ts";

/** Site names are in lower case, because constraints compare values without regard to case. */
const SITE_NAME = /^[a-z0-9][a-z0-9.-]{0,62}$/;
const MIN_LEASE_MS = 15_000;
const MAX_LEASE_MS = 3_600_000;
const MIN_BITS_PER_SECOND = 32_000;
/** A device goes back to the last address that worked if a gateway does not answer at its new one. */
const NEW_NAME_REMARK =
  ". If the old address keeps working, as when you only give it a name, --force cuts no device off for good";

type EdgeFields = Pick<Node, "gateway" | "gatewaySerial" | "edge">;

/** Throws `invalid_input` unless an edge node's site can have this name. */
export function checkSiteName(name: string): void {
  if (name === MAIN_SITE)
    throw new DavitError("invalid_input", `'${MAIN_SITE}' is the site of the nodes that are not edge nodes`, {
      hint: "choose another name for the site",
    });
  if (!SITE_NAME.test(name))
    throw new DavitError(
      "invalid_input",
      `'${name.slice(0, 80)}' is not a site name: 1–63 characters of [a-z0-9.-], the first a letter or digit`,
    );
}

/** Returns the node's `gateway` and `edge` fields after the patch. Throws if the patch is not allowed. */
export function patchedEdgeFields(state: State, node: Node, patch: NodePatch): EdgeFields {
  const gateway = patch.gateway === undefined ? node.gateway : (patch.gateway ?? undefined);
  const isChanged = !deepEqual(gateway ?? {}, node.gateway ?? {});
  if (isChanged) {
    if (gateway !== undefined) checkNewGateway(state, node, meshEndpointProblem(gateway));
    const remark = gateway === undefined ? "" : NEW_NAME_REMARK;
    if (patch.force !== true) checkGatewayIsNotNeeded(state, node, `cannot change the gateway ${node.name}`, remark);
  }
  const edge = patchedEdgeSettings(node, patch);
  const serialField = isChanged ? { gatewaySerial: (node.gatewaySerial ?? 0) + 1 } : {};
  return { ...(gateway && { gateway }), ...serialField, ...(edge && { edge }) };
}

function checkNewGateway(state: State, node: Node, addressProblem: string | undefined): void {
  const prefix = `cannot make ${node.name} a gateway`;
  if (addressProblem !== undefined) throw new DavitError("invalid_input", `${prefix}: ${addressProblem}`);
  if (isEdgeNode(node))
    throw new DavitError("invalid_input", `${prefix}: it is an edge node`, {
      hint: "choose a node of the main site that has a public address",
    });
  if (findCluster(state)?.encryption === "off")
    throw new DavitError("conflict", `${prefix}: edge nodes need WireGuard, but this cluster has --encryption off`);
  if (hasOutdatedAgent(state, node.id))
    throw new DavitError("conflict", `${prefix}: its agent is too old`, { hint: "run `davit upgrade`" });
}

/** Throws `conflict` if the node is a gateway, and an edge node has reached no other one that is up. */
export function checkGatewayIsNotNeeded(state: State, node: Node, prefix: string, remark = ""): void {
  if (node.gateway === undefined) return;
  const others = gatewaysOf(state).filter((other) => other.id !== node.id && !isStoredAsLost(state, other.id));
  const names = [...state.node.values()]
    .filter((edgeNode) => isEdgeNode(edgeNode) && edgeNode.confirmedDeadAtMs === undefined)
    // A node that has never connected has no way to lose.
    .filter(({ id }) => state.nodeStatus.has(id))
    .filter((edgeNode) => !others.some((other) => hasReached(state, edgeNode, other)))
    .map(({ name }) => name)
    .sort();
  if (names.length === 0) return;
  const advice =
    others.length === 0
      ? "no other gateway is up. Repair one, or add a second gateway first: `davit node update NODE --gateway HOST`"
      : "wait until `davit site ls` shows a second gateway for each site";
  throw new DavitError("conflict", `${prefix}: ${names.join(", ")} reached no other gateway yet`, {
    hint: `${advice}. Or use --force, and invite those devices again that do not come back${remark}`,
  });
}

function patchedEdgeSettings({ name, edge }: Node, patch: NodePatch): EdgeSettings | undefined {
  if (patch.site === undefined && patch.leaseMs === undefined && patch.bitsPerSecond === undefined) return edge;
  const prefix = `cannot update ${name}`;
  if (edge === undefined)
    throw new DavitError("invalid_input", `${prefix}: only edge nodes have a site, a lease and a bandwidth to set`, {
      hint: "`davit node invite` adds an edge node",
    });
  const { bitsPerSecond: oldBitsPerSecond, ...rest } = edge;
  const { site = edge.site, leaseMs = edge.leaseMs, bitsPerSecond = oldBitsPerSecond } = patch;
  checkSiteName(site);
  if (leaseMs !== undefined && (leaseMs < MIN_LEASE_MS || leaseMs > MAX_LEASE_MS))
    throw new DavitError("invalid_input", `${prefix}: the lease must be from 15s to 1h`);
  if (bitsPerSecond != null && bitsPerSecond < MIN_BITS_PER_SECOND)
    throw new DavitError("invalid_input", `${prefix}: the bandwidth must be at least 32kbit`);
  return withLease({ ...rest, site, ...(bitsPerSecond == null ? {} : { bitsPerSecond }) }, leaseMs);
}

/** Describes each change of the gateway and edge settings, for the event. */
export function describeEdgeChanges(before: Node, after: Node): readonly string[] {
  const { gateway, edge } = after;
  const gatewayText = gateway === undefined ? "no longer a gateway" : `gateway at ${formatMeshEndpoint(gateway)}`;
  const bandwidth = edge?.bitsPerSecond === undefined ? "unlimited" : formatBandwidth(edge.bitsPerSecond);
  return [
    ...(deepEqual(before.gateway ?? {}, gateway ?? {}) ? [] : [gatewayText]),
    ...(before.edge?.site === edge?.site ? [] : [`site ${edge?.site}`]),
    ...(leaseMsOf(before) === leaseMsOf(after) ? [] : [`lease ${formatRoundedDuration(leaseMsOf(after))}`]),
    ...(before.edge?.bitsPerSecond === edge?.bitsPerSecond ? [] : [`bandwidth ${bandwidth}`]),
  ];
}
