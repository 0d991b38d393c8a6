// Combines the reports that nodes send to a coordinator that starts from a backup. A node is trusted about its own
// tasks. Information about other nodes counts only if a majority agrees, so that one broken or hostile node cannot
// change services elsewhere. Pure.

import type { NodeStateReport } from "../model/node-state-report.ts";
import type { NodeId } from "../model/ids.ts";
import type { Node, TaskStatus } from "../model/records.ts";
import type { RoutesSection } from "../model/routes.ts";
import type { TaskAssignment } from "../model/assignments.ts";
import type { State } from "../model/world.ts";

/** The reports of the nodes that responded. */
export type NodeReports = ReadonlyMap<NodeId, NodeStateReport>;

/** A task that a node reported as assigned to it. */
export type FoundTask = {
  readonly node: Node;
  readonly assignment: TaskAssignment;
  readonly status: TaskStatus | undefined;
};

/**
 * Returns every task that a node is assigned to run. Tasks that are only prepared (created but not started) are left
 * out.
 */
export function foundTasks({ node: nodes }: State, reports: NodeReports): readonly FoundTask[] {
  return [...reports].flatMap(([id, { tasks, statuses }]) => {
    const node = nodes.get(id);
    if (node === undefined) return [];
    const statusById = new Map(statuses.map((status) => [status.id, status]));
    return tasks
      .filter(({ desired, onlyPrepare }) => desired === "running" && onlyPrepare !== true)
      .map((assignment) => ({ node, assignment, status: statusById.get(assignment.taskId) }));
  });
}

/**
 * Returns the sections of the routes (the network configuration sent to nodes) that are identical on more than half of
 * the reporting nodes.
 */
export function agreedRoutes(reports: NodeReports): readonly RoutesSection[] {
  const votes = new Map<string, { readonly section: RoutesSection; count: number }>();
  for (const { routes } of reports.values())
    for (const section of routes) {
      const text = JSON.stringify(section);
      const entry = votes.get(text);
      if (entry === undefined) votes.set(text, { section, count: 1 });
      else entry.count += 1;
    }
  return [...votes.values()].filter(({ count }) => count * 2 > reports.size).map(({ section }) => section);
}
