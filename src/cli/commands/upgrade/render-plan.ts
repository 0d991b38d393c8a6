// Renders the plan of an upgrade as a table, which `davit upgrade` shows before it changes anything.

import { renderTable } from "../../render/table.ts";
import type { OtherMemberStep, Pair } from "./pair-plan.ts";
import type { CoordinatorStep, NodeStep } from "./plan.ts";

const COORDINATOR_STEP_LABELS: Readonly<Record<CoordinatorStep | "package", string>> = {
  package: "manual step: install the previous version of its package after this command ends",
  none: "nothing to do: it already has this version",
  restart: "restart: the version is already installed",
  replace: "replace and restart",
};

/** With a primary and a standby: the labels for the coordinator on the machine that the command does not reach. */
const OTHER_MEMBER_STEP_LABELS: Readonly<Record<OtherMemberStep, string>> = {
  none: COORDINATOR_STEP_LABELS.none,
  replace: "replace and restart, while it is the standby",
  skip: "its node is not connected: skip",
};

const NODE_STEP_LABELS: Readonly<Record<NodeStep["method"], string>> = {
  agent: "replace and restart the agent, unless it already has this version",
  ssh: "replace and restart the agent over SSH, with your keys",
  skip: "not connected: skip",
  background: "edge node: replace the agent in the background, when it is connected",
};

export function renderPlan(
  coordinatorStep: keyof typeof COORDINATOR_STEP_LABELS,
  nodeSteps: readonly NodeStep[],
  pair?: Pair,
  width?: number,
): string {
  const rows = nodeSteps.map(({ node, method }) => [node.name, node.agentVersion, NODE_STEP_LABELS[method]]);
  const table = renderTable(
    ["WHERE", "VERSION", "WHAT"],
    [...coordinatorRows(COORDINATOR_STEP_LABELS[coordinatorStep], pair), ...rows],
    width,
  );
  return `${table}\nNodes are changed one after the other. Containers keep running, except that functions are updated if their runtime changes.`;
}

function coordinatorRows(label: string, pair: Pair | undefined): readonly (readonly string[])[] {
  if (pair === undefined) return [["coordinator", "", label]];
  const row = ({ role, node, installation }: Pair["own"], what: string) => [
    `${role} on ${node}`,
    installation?.version ?? "",
    what,
  ];
  return [row(pair.own, label), row(pair.other, OTHER_MEMBER_STEP_LABELS[pair.otherStep])];
}
