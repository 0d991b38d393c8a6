// Builds the response of `davit service explain`: which nodes can run a task of a service, and why the others cannot.
// Pure.

import type { ServiceExplainView } from "../contract/services.ts";
import { taskName } from "../core/facts/tasks.ts";
import type { Service } from "../core/model/records.ts";
import type { World } from "../core/model/world.ts";
import { explainService } from "../core/plan/explain.ts";
import { maybe } from "./time.ts";

/** Evaluates every node for the service's waiting task, or for one additional task if none is waiting. */
export function explainView(world: World, nowMs: number, service: Service): ServiceExplainView {
  const { about, waiting, nodes } = explainService(world, nowMs, service);
  const task = about === undefined ? undefined : taskName(about, world.state);
  const isEverywhere = service.mode.kind === "global" || service.mode.kind === "global-job";
  const takers = nodes.filter(({ takes }) => takes).map(({ node }) => node.name);
  const summary =
    about?.waiting !== undefined
      ? `${task} waits: ${about.waiting}`
      : takers.length === 0
        ? `no node can run another task of ${service.name} now`
        : isEverywhere
          ? `${takers.length} of ${nodes.length} nodes can run a task of ${service.name}`
          : `the next task of ${service.name} would run on ${takers[0]}`;
  return {
    service: service.name,
    serviceId: service.id,
    ...maybe("task", task),
    summary,
    waiting,
    nodes: nodes.map(({ node, takes, reason, missingLabel, rank, scores, tasks }) => ({
      node: node.name,
      nodeId: node.id,
      takes,
      reason,
      ...maybe("missingLabel", missingLabel),
      ...maybe("rank", isEverywhere ? undefined : rank),
      scores,
      tasks,
    })),
  };
}
