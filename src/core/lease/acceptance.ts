// Decides whether a coordinator may run the cluster when some nodes refuse it. Each coordinator start has a number
// (epoch), and a node refuses a coordinator whose history lacks an epoch that the node has accepted. Then either the
// coordinator's data is outdated, or the node was connected to an outdated coordinator. The majority of the main
// site's nodes decides. Pure.

import type { NodeId } from "../base/ids.ts";
import { isEdgeNode } from "../facts/nodes/sites.ts";
import type { Node } from "../model/records.ts";

/**
 * A node's latest vote on this coordinator since the coordinator started. A node that was never reached has no vote.
 * `refusesWithoutProof` means that the node refuses, but does not prove that another coordinator exists. Such a refusal
 * counts as no vote.
 */
export type NodeVote = "accepts" | "refuses" | "refusesWithoutProof";

export type Acceptance = {
  /** `undecided`: some nodes refuse, and neither side has a majority. */
  readonly verdict: "accepted" | "undecided" | "refused";
  /** The number of voting nodes that accept the coordinator. */
  readonly acceptingCount: number;
  /** The sorted names of the voting nodes that refuse the coordinator. */
  readonly refusingNodeNames: readonly string[];
  /** The total number of voting nodes. */
  readonly voterCount: number;
};

/**
 * Describes why the coordinator is paused while the vote is undecided. `isAcceptedByNode` is the vote of the node that
 * the caller asked about.
 */
export type CoordinatorPause = { readonly reason: string; readonly isAcceptedByNode: boolean };

/**
 * Counts the votes. Nodes that were confirmed dead do not vote, unless there are no other nodes. Edge nodes never vote,
 * because they may be offline or stolen.
 */
export function evaluateAcceptance(allNodes: readonly Node[], votes: ReadonlyMap<NodeId, NodeVote>): Acceptance {
  const nodes = allNodes.filter((node) => !isEdgeNode(node));
  const liveNodes = nodes.filter(({ confirmedDeadAtMs }) => confirmedDeadAtMs === undefined);
  const voters = liveNodes.length === 0 ? nodes : liveNodes;
  const acceptingCount = voters.filter(({ id }) => votes.get(id) === "accepts").length;
  const refusingNodeNames = voters.flatMap(({ id, name }) => (votes.get(id) === "refuses" ? [name] : [])).toSorted();
  const counts = { acceptingCount, refusingNodeNames, voterCount: voters.length };
  if (refusingNodeNames.length * 2 > voters.length) return { ...counts, verdict: "refused" };
  const isAccepted = refusingNodeNames.length === 0 || acceptingCount * 2 > voters.length;
  return { ...counts, verdict: isAccepted ? "accepted" : "undecided" };
}
