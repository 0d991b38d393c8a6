// Builds the response of `davit service explain`: which nodes can run a task of a service, and why the others cannot.
// Pure.

import type { ServiceExplainView } from "#contract/services/services.ts";
import { optionalField } from "#core/base/optional-field.ts";
import { renderConstraint } from "#core/facts/nodes/constraint.ts";
import { findUnmetConstraint } from "#core/facts/nodes/node-constraints.ts";
import { specOf } from "#core/facts/services/current-version.ts";
import { taskName } from "#core/facts/services/tasks.ts";
import type { Node, Service } from "#core/model/records.ts";
import type { World } from "#core/model/world.ts";
import { explainService } from "#core/plan/explain.ts";

/**
 * Evaluates every node for the service's waiting task, or for one additional task if none is waiting. `takes` means
 * that the node can run the task.
 */
export function explainView(world: World, nowMs: number, service: Service): ServiceExplainView {
  const { checkedTask, waiting, nodes } = explainService(world, nowMs, service);
  const task = checkedTask === undefined ? undefined : taskName(checkedTask, world.state);
  const isGlobal = service.mode.kind === "global" || service.mode.kind === "global-job";
  const eligibleNodes = nodes.filter(({ isEligible }) => isEligible).map(({ node }) => node.name);
  const summary =
    checkedTask?.waitReason !== undefined
      ? `${task} waits: ${checkedTask.waitReason}`
      : eligibleNodes.length === 0
        ? `no node can run another task of ${service.name} now`
        : isGlobal
          ? `${eligibleNodes.length} of ${nodes.length} nodes can run a task of ${service.name}`
          : `the next task of ${service.name} would run on ${eligibleNodes[0]}`;
  return {
    service: service.name,
    serviceId: service.id,
    ...optionalField("task", task),
    summary,
    waiting,
    nodes: nodes.map(({ node, isEligible, reason, missingLabel, rank, scores, taskCount }) => ({
      node: node.name,
      nodeId: node.id,
      takes: isEligible,
      reason,
      ...optionalField("missingLabel", missingLabel),
      ...optionalField("unmetConstraint", unmetConstraintOf(world, service, node)),
      ...optionalField("rank", isGlobal ? undefined : rank),
      scores,
      tasks: taskCount,
    })),
  };
}

function unmetConstraintOf({ state }: World, service: Service, node: Node): string | undefined {
  const unmet = findUnmetConstraint(specOf(state, service).template.placement, node, state.nodeStatus.get(node.id));
  return unmet && renderConstraint(unmet);
}
