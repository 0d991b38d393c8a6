// Decides whether a node may start tasks on a volume's data before a coordinator has confirmed its assignments. While
// the node was off, another copy may have been promoted, or a backup restored on another node. So it asks the other
// nodes of its site (its peers). Pure.

import type { NodeId } from "../base/ids.ts";
import type { OtherCopies } from "../model/assignments.ts";
import type { MeshNode } from "../model/network/routes.ts";

/** How long a silent node is awaited if it may have a copy. After a power failure, hosts do not boot equally fast. */
const COPY_WAIT_MS = 60_000;
/** How long any other peer is awaited. A peer that is running connects within this time. */
const PEER_WAIT_MS = 15_000;

/** Assignments that an outdated agent has stored may not say where copies are, so any node may have one. */
const UNKNOWN_COPIES: OtherCopies = { nodeIds: [], hasBackup: true };

export type DataWaitInput = {
  readonly otherCopies: OtherCopies | undefined;
  /** Absent in the main site. */
  readonly site: string | undefined;
  /** Undefined if this node has no stored list of nodes. */
  readonly otherNodes: readonly Pick<MeshNode, "nodeId" | "name" | "site">[] | undefined;
  /** The name of a peer that has reported newer data. */
  readonly supersededOn: string | undefined;
  /** The peers that have just answered that they know of no newer data. */
  readonly answeredIds: ReadonlySet<NodeId>;
  /** Whether a coordinator is connected to this node or to a peer. It knows more than the peers do. */
  readonly hasCoordinator: boolean;
  readonly waitedMs: number;
};

export type DataWait =
  | { readonly kind: "superseded"; readonly node: string }
  | { readonly kind: "auto_promote"; readonly node: string }
  /** Without `nodes`, only a coordinator can end the wait early. */
  | { readonly kind: "limited"; readonly nodes: readonly string[]; readonly limitMs: number };

export function mayHaveNewerCopy({ nodeIds, hasBackup }: OtherCopies = UNKNOWN_COPIES): boolean {
  return nodeIds.length > 0 || hasBackup === true;
}

/** For data that may have a newer copy: returns what its tasks wait for, or undefined if they may start. */
export function dataWaitOf(input: DataWaitInput): DataWait | undefined {
  const { otherCopies = UNKNOWN_COPIES, site, otherNodes, supersededOn, answeredIds } = input;
  if (supersededOn !== undefined) return { kind: "superseded", node: supersededOn };
  const silent = (otherNodes ?? []).filter(({ nodeId }) => !answeredIds.has(nodeId));
  const successor = silent.find(({ nodeId }) => nodeId === otherCopies.autoPromoteNodeId);
  if (successor !== undefined) return { kind: "auto_promote", node: successor.name };
  const waitFor = (nodes: typeof silent, limitMs: number): DataWait | undefined =>
    input.waitedMs < limitMs ? { kind: "limited", nodes: nodes.map(({ name }) => name), limitMs } : undefined;
  const withCopy = silent.filter(
    (node) =>
      otherCopies.nodeIds.includes(node.nodeId) ||
      (otherCopies.hasBackup === true && (node.site === undefined || node.site === site)),
  );
  const canAskAll = otherNodes !== undefined && withCopy.every((node) => node.site === site);
  if (input.hasCoordinator || !canAskAll) return waitFor([], COPY_WAIT_MS);
  if (withCopy.length > 0) return waitFor(withCopy, COPY_WAIT_MS);
  const silentPeers = silent.filter((node) => node.site === site);
  // A node without peers has nobody to tell it that a coordinator is running.
  return silentPeers.length > 0 || answeredIds.size === 0 ? waitFor(silentPeers, PEER_WAIT_MS) : undefined;
}

/** Returns a sentence without its subject, which is a task or a service. */
export function describeDataWait(volume: string, wait: DataWait): string {
  const purpose = `to confirm that ${volume} still has its current data on this node`;
  switch (wait.kind) {
    case "superseded":
      return `waits for a coordinator, because ${wait.node} knows of newer data of ${volume} than this node has`;
    case "auto_promote":
      return `waits ${purpose}: auto_promote may have switched to the copy on ${wait.node}, and neither that node nor a coordinator has answered`;
    case "limited": {
      const peers = wait.nodes.length === 0 ? "" : `${wait.nodes.join(" and ")} or `;
      return `waits up to ${wait.limitMs / 1_000} s for ${peers}a coordinator ${purpose}`;
    }
  }
}
