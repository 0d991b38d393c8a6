// Finds the problems of a cluster with a standby coordinator: the standby is lost, or it would be unable to take over,
// or to reach all nodes afterwards. Pure.

import type { StandbyView } from "#contract/cluster/standby.ts";
import type { ClusterProblem } from "#contract/monitoring/status.ts";
import type { NodeView } from "#contract/nodes/nodes.ts";
import type { Cluster } from "../model/records.ts";
import { lacksNodesForWitness } from "../pair/status.ts";
import { type CoordinatorFacts, downRemedy } from "./nodes.ts";
import { createProblem, subjectOf } from "./problem.ts";

type Facts = CoordinatorFacts & { readonly nodes: readonly NodeView[]; readonly cluster?: Cluster | undefined };
type Cause = Pick<ClusterProblem, "reason" | "remedy">;

export function standbyProblems(view: StandbyView, hostName: string, allFacts: Facts): readonly ClusterProblem[] {
  // An edge node can be neither the standby nor the witness.
  const facts = { ...allFacts, nodes: allFacts.nodes.filter(({ edge }) => edge === undefined) };
  const cause = lostStandbyCause(view, facts) ?? takeoverCause(view, facts) ?? unreachedNodesCause(view);
  if (cause === undefined) return [];
  const subject = subjectOf("coordinator", { id: "coordinator", name: hostName });
  return [
    createProblem(subject, {
      kind: "coordinator_unprotected",
      severity: "warning",
      summary: "is not protected",
      ...cause,
    }),
  ];
}

function lostStandbyCause({ state, lostStandby }: StandbyView, { nodes, ownNodeId }: Facts): Cause | undefined {
  if (state !== "none" || lostStandby === undefined) return undefined;
  const candidates = nodes.filter(({ id, presence }) => presence === "ready" && id !== ownNodeId);
  const best = candidates.find(({ name }) => name === lostStandby.node) ?? candidates[0];
  return {
    reason: `the standby on ${lostStandby.node} has failed and was removed, so nothing can take over`,
    remedy:
      best === undefined
        ? "Add a node for a new standby. To go on without one, run `davit standby accept`."
        : `Run \`davit standby add ${best.name}\`, which gives that node all keys of the cluster.`,
  };
}

function takeoverCause(view: StandbyView, facts: Facts): Cause | undefined {
  const { problem } = view;
  if (problem === undefined) return undefined;
  if (!lacksNodesForWitness(problem, facts.nodes.length))
    return { reason: problem.message, remedy: takeoverRemedy(view, facts) };
  if (facts.cluster?.acceptsMissingWitness === true) return undefined;
  return {
    reason: `there is no third node to be the witness, so the standby ${view.standby} cannot take over by itself`,
    remedy: "Add a third node. To go on with two, and take over by hand after a failure, run `davit standby accept`.",
  };
}

function takeoverRemedy(view: StandbyView, facts: Facts): string {
  const { kind, command } = view.problem ?? {};
  if (kind === "no_witness" || kind === "witness_unreachable") return witnessRemedy(view, facts);
  if (kind === "standby_disk") return `Free disk space on ${view.standby}, or repair its disk.`;
  const standby = facts.nodes.find(({ name }) => name === view.standby);
  if (standby !== undefined && standby.presence !== "ready") return downRemedy(standby, facts);
  return command === undefined
    ? "This ends by itself. If it lasts, `journalctl -u davit` on both machines shows why."
    : `Run \`${command}\`.`;
}

function witnessRemedy({ primary, standby, witness }: StandbyView, facts: Facts): string {
  const thirdNodes = facts.nodes.filter(({ name }) => name !== primary && name !== standby);
  const node =
    thirdNodes.find(({ name }) => name === witness) ??
    thirdNodes.find(({ presence }) => presence === "ready") ??
    thirdNodes[0];
  if (node === undefined) return "Add a third node.";
  if (node.presence !== "ready") return downRemedy(node, facts);
  return `Allow SSH from ${standby} in the firewall of ${node.name}.`;
}

function unreachedNodesCause({ standby, unreachedByStandby }: StandbyView): Cause | undefined {
  if (unreachedByStandby.length === 0) return undefined;
  return {
    reason: `the standby ${standby} does not reach ${unreachedByStandby.join(", ")}, so it could not manage tasks there after a takeover`,
    remedy: `Allow SSH from ${standby} in the firewalls of these nodes.`,
  };
}
