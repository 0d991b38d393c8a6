// Builds the API's view of the primary coordinator and its standby. Pure.

import type { StandbyView } from "#contract/cluster/standby.ts";
import type { NodeId } from "#core/base/ids.ts";
import { optionalField } from "#core/base/optional-field.ts";
import { clusterOf } from "#core/facts/nodes/nodes.ts";
import { mainSiteNodes } from "#core/facts/nodes/sites.ts";
import type { Node } from "#core/model/records.ts";
import type { State, World } from "#core/model/world.ts";
import { describeProblem, type PairProblem, type PairStatus } from "#core/pair/status.ts";
import { replaceCommand } from "#core/problems/nodes.ts";
import { formatAddress } from "#ssh/base/target.ts";

/**
 * Refines the primary's status with facts that only the running coordinator has: which nodes are disconnected, and on
 * which node a standby is being installed.
 */
export function primaryView(status: PairStatus, world: World, installingOn: Node | undefined): StandbyView {
  const problem = explainProblem(status, world, installingOn);
  // Omit nodes that the primary cannot reach either, because the standby's network is then not the cause.
  const unreachedByStandby = status.unreachedByStandby.filter((id) => world.presence.get(id) === "ready");
  const view = standbyView({ ...status, unreachedByStandby, ...(problem && { problem }) }, world.state);
  const { lostStandby } = clusterOf(world.state);
  if (lostStandby === undefined) return view;
  const { name } = world.state.node.get(lostStandby.nodeId) ?? lostStandby;
  return {
    ...view,
    lostStandby: {
      node: name,
      isReplaced: lostStandby.isReplaced === true && world.state.node.has(lostStandby.nodeId),
    },
  };
}

/** Tells command lines where the coordinators run, so that their contexts can follow. */
export function hostsField(
  state: State,
  ownId: string | undefined,
  { pairRecord }: PairStatus,
): Pick<StandbyView, "hosts"> {
  const nodes = (pairRecord === undefined ? [ownId] : [pairRecord.primary, pairRecord.standby]).flatMap(
    (id) => state.node.get(id ?? "") ?? [],
  );
  const hosts = nodes.map(({ name, address, hostKey }) => ({ node: name, address: formatAddress(address), hostKey }));
  return hosts.length === 0 ? {} : { hosts };
}

function explainProblem(
  { problem, pairRecord }: PairStatus,
  { state, presence }: World,
  installingOn: Node | undefined,
): PairProblem | undefined {
  const isStandbyMissing = problem?.kind === "standby_unreachable" || problem?.kind === "standby_has_no_data";
  if (installingOn !== undefined && isStandbyMissing)
    return describeProblem({ kind: "installing" }, { other: installingOn.name, witness: "" });
  const standby = state.node.get(pairRecord?.standby ?? "");
  if (isStandbyMissing && standby !== undefined && presence.get(standby.id) !== "ready") {
    const message = `${problem.message}. Start its host, or replace it with a fresh one`;
    return { ...problem, message, command: replaceCommand(standby.name, formatAddress(standby.address)) };
  }
  if (problem?.kind !== "no_witness") return problem;
  const thirdNodes = mainSiteNodes(state).filter(({ id }) => id !== pairRecord?.primary && id !== pairRecord?.standby);
  const [first] = thirdNodes;
  if (first === undefined || thirdNodes.some(({ id }) => presence.get(id) === "ready")) return problem;
  const message = `no third node answers, so there is no witness, and the standby cannot take over by itself. Start ${first.name}, or add another node`;
  return { ...problem, message };
}

export function standbyView(status: PairStatus, { node: nodes }: Pick<State, "node">): StandbyView {
  const { role, pairRecord, isPaired, isProtected, problem } = status;
  const nameOf = (id: NodeId): string => nodes.get(id)?.name ?? id;
  const nodeNameField = <Key extends string>(key: Key, id: NodeId | undefined) => optionalField(key, id && nameOf(id));
  const stateOfPrimary = isProtected ? "protected" : "unprotected";
  return {
    state: role === "single" ? "none" : role === "primary" ? stateOfPrimary : "waiting",
    isPaired,
    ...nodeNameField("primary", pairRecord?.primary),
    ...nodeNameField("standby", pairRecord?.standby),
    ...nodeNameField("witness", status.witness),
    ...nodeNameField("answeredBy", status.self),
    ...optionalField("term", pairRecord?.term),
    ...optionalField("problem", problem),
    unreachedByStandby: status.unreachedByStandby.map(nameOf).sort(),
  };
}
