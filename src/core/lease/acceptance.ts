// Decides whether a coordinator may run the cluster when nodes refuse it. A node refuses a coordinator whose data lacks an epoch that the node has
// accepted. Either the coordinator has old data, or the node followed an old coordinator; the majority of the nodes decides which. Pure.

import type { NodeId } from "../model/ids.ts";
import type { Node } from "../model/records.ts";

/** A node's last answer to this start of the coordinator. A node that was never reached has none. */
export type Answer = "accepts" | "refuses";

export type Acceptance = {
  /** `undecided`: some nodes refuse, and neither side has a majority. */
  readonly verdict: "accepted" | "undecided" | "refused";
  readonly accepting: number;
  /** Names of the nodes that count and refuse, sorted. */
  readonly refusing: readonly string[];
  readonly counted: number;
};

/** Nodes that were confirmed dead do not count, unless there are no others. */
export function judgeAcceptance(nodes: readonly Node[], answers: ReadonlyMap<NodeId, Answer>): Acceptance {
  const alive = nodes.filter(({ confirmedDeadAtMs }) => confirmedDeadAtMs === undefined);
  const voters = alive.length === 0 ? nodes : alive;
  const accepting = voters.filter(({ id }) => answers.get(id) === "accepts").length;
  const refusing = voters.flatMap(({ id, name }) => (answers.get(id) === "refuses" ? [name] : [])).toSorted();
  const counts = { accepting, refusing, counted: voters.length };
  if (refusing.length * 2 > voters.length) return { ...counts, verdict: "refused" };
  const isAccepted = refusing.length === 0 || accepting * 2 > voters.length;
  return { ...counts, verdict: isAccepted ? "accepted" : "undecided" };
}
