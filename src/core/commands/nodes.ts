// Defines the commands for nodes: update settings, confirm a node as dead, and remove it. A node that was confirmed
// dead gets no tasks until it is activated, because its tasks were replaced elsewhere. Pure.

import { DavitError } from "../model/errors.ts";
import type { NodeId } from "../model/ids.ts";
import { type MeshEndpoint, meshEndpointProblem } from "../model/mesh-endpoint.ts";
import type { RemovedNode } from "../model/left-on-hosts.ts";
import type { Node, Volume } from "../model/records.ts";
import type { NodePatch } from "../../contract/nodes.ts";
import { type Command, unchanged } from "./command.ts";
import { checkIndex, Draft, type IfMatch, type Unindexed } from "./draft.ts";
import { dataOnlyOn, leaveData, type Removal } from "./node-data.ts";
import { resolveRef } from "./resolve.ts";
import { isSame } from "../model/canonical.ts";
import { merged } from "./services.ts";
import { deletionWithout } from "./volume-deletions.ts";

/** Node names appear in task names and on command lines. */
const NODE_NAME = /^[a-zA-Z0-9][a-zA-Z0-9.-]{0,62}$/;
/** The label keys that the engine and placement constraints accept. */
const LABEL_KEY = /^[a-zA-Z0-9][a-zA-Z0-9_./-]{0,127}$/;
const MAX_LABEL_VALUE = 1_024;
/** The IDs and kinds of generic resources. A kind is a name such as `gpu` or `NVIDIA-GPU`. */
const GENERIC_ID = /^[a-zA-Z0-9_./:=@+-]{1,128}$/;
const GENERIC_KIND = /^[a-zA-Z0-9][a-zA-Z0-9_.-]{0,62}$/;

/** Changes a node's name, availability, labels or address. Availability `active` also undoes `confirm-dead`. */
export function updateNode(input: {
  readonly ref: string;
  readonly patch: NodePatch;
  readonly ifMatch?: IfMatch | undefined;
}): Command<Node> {
  return (state, { nowMs }) => {
    const node = resolveRef("node", state.node.values(), input.ref);
    checkIndex(node.name, node, input.ifMatch);
    const { patch } = input;
    checkPatch(node, patch, [...state.node.values()]);
    const { confirmedDeadAtMs, index: _index, drainUntilMs, generic: _generic, meshEndpoint, ...rest } = node;
    const untilMs = patch.drainDeadlineMs === undefined ? undefined : nowMs + patch.drainDeadlineMs;
    // A new availability also resets the drain deadline.
    const drainsUntilMs = patch.availability === undefined ? drainUntilMs : untilMs;
    const generic = genericAfter(node, patch);
    const isStillDead = confirmedDeadAtMs !== undefined && patch.availability !== "active";
    const next: Unindexed<"node"> = {
      ...rest,
      name: patch.name ?? node.name,
      availability: patch.availability ?? node.availability,
      labels: merged(node.labels, patch.labels),
      address: patch.address ?? node.address,
      ...endpointAfter(meshEndpoint, patch),
      ...(isStillDead ? { confirmedDeadAtMs } : {}),
      ...(drainsUntilMs === undefined ? {} : { drainUntilMs: drainsUntilMs }),
      ...(generic === undefined ? {} : { generic }),
    };
    const { index: _before, ...before } = node;
    if (isSame(before, next)) return unchanged(node);
    const draft = new Draft();
    const record = draft.replace("node", node, next);
    draft.event(nodeEvent("node.updated", record, describe(node, record, nowMs)));
    return draft.finish(record);
  };
}

function endpointAfter(
  before: MeshEndpoint | undefined,
  { meshEndpoint = before }: NodePatch,
): { readonly meshEndpoint?: MeshEndpoint } {
  return meshEndpoint === undefined || meshEndpoint === null ? {} : { meshEndpoint };
}

/**
 * Confirms that a node will not return, so that its tasks are replaced immediately. Throws `conflict` for a connected
 * node.
 */
export function confirmDead(input: { readonly ref: string; readonly isInContact: boolean }): Command<Node> {
  return (state, { nowMs }) => {
    const node = resolveRef("node", state.node.values(), input.ref);
    if (node.confirmedDeadAtMs !== undefined) return unchanged(node);
    if (input.isInContact) {
      throw new DavitError("conflict", `cannot confirm ${node.name} as dead: it is connected`, {
        wayOut: `to move its tasks to other nodes: davit node drain ${node.name}`,
      });
    }
    const draft = new Draft();
    const record = draft.replace("node", node, { ...node, confirmedDeadAtMs: nowMs });
    draft.event(nodeEvent("node.confirmed_dead", record, "its tasks are replaced at once"));
    return draft.finish(record);
  };
}

/** Removes a node. Its tasks are replaced elsewhere, except those that wait for data that remains on its host. */
export function removeNode(
  id: NodeId,
  removal: Removal = { isCleaned: true, deleted: new Set() },
): Command<{ readonly node: Node; readonly staying: readonly Volume[] }> {
  return (state, { nowMs }) => {
    const node = resolveRef("node", state.node.values(), id);
    const draft = new Draft();
    draft.remove("node", node);
    draft.change({ op: "delete", kind: "nodeStatus", id: node.id });
    draft.change({ op: "put", kind: "freedAddress", record: { id: node.subnet } });
    const staying = dataOnlyOn(state, node.id).filter(({ name, external }) => external || !removal.deleted.has(name));
    for (const change of leaveData(state, node, removal, nowMs)) draft.change(change);
    const names = staying.map(({ name }) => name).join(", ");
    draft.event(nodeEvent("node.removed", node, names === "" ? "" : `its host keeps the data of ${names}`));
    return draft.finish({ node, staying });
  };
}

/**
 * Stops trying to clean the host of a removed node, because its owner cleans it or it no longer exists. Pending
 * deletions of volume data on it are dropped. Other volumes still wait for their data.
 */
export function abandonRemovedNode(ref: string): Command<RemovedNode> {
  return (state) => {
    const removed = resolveRef("removed node", state.removedNode.values(), ref);
    const deletions = [...state.volumeDeletion.values()].flatMap((one) => deletionWithout(one, removed.id));
    if (removed.cleanup === undefined && deletions.length === 0) return unchanged(removed);
    const { cleanup: _cleanup, ...rest } = removed;
    const draft = new Draft();
    for (const change of deletions) draft.change(change);
    draft.change({ op: "put", kind: "removedNode", record: rest });
    draft.event({
      type: "node.cleanup_given_up",
      subject: { kind: "node", id: removed.id, name: removed.name },
      message: `the host of removed node ${removed.name} will not be cleaned, as requested`,
    });
    return draft.finish(rest);
  };
}

/** Returns the node's user-defined generic resources after the patch, or undefined if there are none. */
function genericAfter({ generic }: Node, patch: NodePatch): Node["generic"] {
  const next: Record<string, number | readonly string[]> = { ...generic };
  for (const [kind, amount] of Object.entries(patch.generic ?? {})) {
    if (amount === null) delete next[kind];
    else next[kind] = amount;
  }
  return Object.keys(next).length === 0 ? undefined : next;
}

function checkPatch(node: Node, patch: NodePatch, all: readonly Node[]): void {
  const what = `cannot update ${node.name}`;
  if (patch.name !== undefined && patch.name !== node.name) {
    if (!NODE_NAME.test(patch.name))
      throw new DavitError(
        "invalid_input",
        `${what}: '${patch.name}' is not a node name: 1–63 characters of [a-zA-Z0-9.-]`,
      );
    if (all.some((other) => other.name === patch.name))
      throw new DavitError("already_exists", `${what}: there is a node named ${patch.name} already`);
  }
  for (const [key, value] of Object.entries(patch.labels ?? {})) {
    if (!LABEL_KEY.test(key) || (value ?? "").length > MAX_LABEL_VALUE) {
      throw new DavitError(
        "invalid_input",
        `${what}: label '${key}': keys are 1–128 characters of [a-zA-Z0-9_./-], values at most ${MAX_LABEL_VALUE}`,
      );
    }
  }
  if (patch.drainDeadlineMs !== undefined && patch.availability !== "drain")
    throw new DavitError("invalid_input", `${what}: a deadline needs availability drain`);
  for (const [kind, ids] of Object.entries(patch.generic ?? {})) {
    if (!GENERIC_KIND.test(kind))
      throw new DavitError(
        "invalid_input",
        `${what}: '${kind}' is not a valid resource name: 1–63 characters of [a-zA-Z0-9_.-], the first a letter or digit`,
      );
    if (typeof ids !== "object" || ids === null) continue;
    const bad = ids.find((id, at) => !GENERIC_ID.test(id) || ids.indexOf(id) !== at);
    if (bad !== undefined)
      throw new DavitError(
        "invalid_input",
        `${what}: '${bad}' is not a valid ID for ${kind}, or is listed twice: 1–128 characters of [a-zA-Z0-9_./:=@+-]`,
      );
  }
  const wrong = patch.meshEndpoint == null ? undefined : meshEndpointProblem(patch.meshEndpoint);
  if (wrong !== undefined) throw new DavitError("invalid_input", `${what}: ${wrong}`);
  const { address } = patch;
  if (address === undefined) return;
  if (address.host.trim() === "" || !(address.port >= 1 && address.port <= 65_535))
    throw new DavitError("invalid_input", `${what}: '${address.host}:${address.port}' is not an address`);
  const neighbour = all.find(
    (other) => other.id !== node.id && other.address.host === address.host && other.address.port === address.port,
  );
  if (neighbour !== undefined)
    throw new DavitError(
      "already_exists",
      `${what}: ${address.host}:${address.port} is the address of ${neighbour.name}`,
    );
}

function describe(before: Node, after: Node, nowMs: number): string {
  const labels = [...new Set([...Object.keys(before.labels), ...Object.keys(after.labels)])]
    .sort()
    .filter((key) => before.labels[key] !== after.labels[key]);
  const differing = [
    before.name === after.name ? "" : `renamed from ${before.name}`,
    before.availability === after.availability ? "" : `availability ${before.availability} → ${after.availability}`,
    ...labels.map((key) =>
      after.labels[key] === undefined ? `label ${key} removed` : `label ${key}=${after.labels[key]}`,
    ),
    isSame(before.generic ?? {}, after.generic ?? {})
      ? ""
      : `resources ${
          Object.entries(after.generic ?? {})
            .map(([kind, what]) => `${kind}=${typeof what === "number" ? what : what.join(",")}`)
            .join(" ") || "none"
        }`,
    after.drainUntilMs === undefined || after.drainUntilMs === before.drainUntilMs
      ? ""
      : `remaining tasks stop after ${Math.round((after.drainUntilMs - nowMs) / 1_000)} s`,
    isSame(before.address, after.address)
      ? ""
      : `address ${before.address.host}:${before.address.port} → ${after.address.host}:${after.address.port}`,
    isSame(before.meshEndpoint ?? {}, after.meshEndpoint ?? {})
      ? ""
      : `other nodes reach its mesh at ${describeEndpoint(after.meshEndpoint ?? { host: after.address.host })}`,
    before.confirmedDeadAtMs !== undefined && after.confirmedDeadAtMs === undefined
      ? "no longer confirmed as dead"
      : "",
  ];
  return differing.filter((text) => text !== "").join(", ");
}

function describeEndpoint({ host, port }: MeshEndpoint): string {
  return port === undefined ? host : `${host}:${port}`;
}

function nodeEvent(
  type: string,
  node: Node,
  what: string,
): {
  readonly type: string;
  readonly subject: { readonly kind: "node"; readonly id: string; readonly name: string };
  readonly message: string;
} {
  const verb = type.slice(type.indexOf(".") + 1).replaceAll("_", " ");
  return {
    type,
    subject: { kind: "node", id: node.id, name: node.name },
    message: `node ${node.name} ${verb}${what === "" ? "" : `: ${what}`}`,
  };
}
