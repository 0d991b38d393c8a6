// Renders the plan of an upgrade as a table, which `davit upgrade` shows before it changes anything.

import { renderTable } from "../render/table.ts";
import type { CoordinatorStep, NodeStep } from "./plan.ts";

const COORDINATOR_STEP_LABELS: Readonly<Record<CoordinatorStep | "package", string>> = {
  package: "manual step: install the previous version of its package after this command ends",
  none: "nothing to do: it already has this version",
  restart: "restart: the version is already installed",
  replace: "replace and restart",
};

const NODE_STEP_LABELS: Readonly<Record<NodeStep["method"], string>> = {
  agent: "replace and restart the agent, unless it already has this version",
  login: "replace and restart the agent over SSH, with your keys",
  skip: "not connected: skip",
};

export function renderPlan(
  coordinatorStep: keyof typeof COORDINATOR_STEP_LABELS,
  nodeSteps: readonly NodeStep[],
): string {
  const rows = nodeSteps.map(({ node, method }) => [node.name, node.agentVersion, NODE_STEP_LABELS[method]]);
  const table = renderTable(
    ["WHERE", "VERSION", "WHAT"],
    [["coordinator", "", COORDINATOR_STEP_LABELS[coordinatorStep]], ...rows],
  );
  return `${table}\nNodes are changed one after the other. Containers keep running, except that functions are updated if their runtime changes.`;
}
