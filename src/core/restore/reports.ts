// Combines the reports that nodes send to a coordinator that starts from a backup. A node is trusted about its own
// tasks. Information about other nodes counts only if a majority agrees, so that one broken or hostile node cannot
// change services elsewhere. Pure.

import type { NodeId, ServiceId } from "../base/ids.ts";
import { isEdgeNode } from "../facts/nodes/sites.ts";
import type { TaskAssignment } from "../model/assignments.ts";
import type { IngressRoutes, RoutesSection, ServiceRoutes } from "../model/network/routes.ts";
import type { NodeStateReport } from "../model/node-state-report.ts";
import type { Node, TaskStatus } from "../model/records.ts";
import { type State, versionKey } from "../model/world.ts";

/** The reports of the nodes that responded. */
export type NodeReports = ReadonlyMap<NodeId, NodeStateReport>;

/** A task that a node reported as assigned to it. */
export type ReportedTask = {
  readonly node: Node;
  readonly assignment: TaskAssignment;
  readonly status: TaskStatus | undefined;
};

/**
 * Returns every task that a node is assigned to run. Tasks that are only prepared (created but not started) are left
 * out. Edge nodes come last, because a service is rebuilt from the first of its tasks, and a device may be stolen.
 */
export function tasksInReports({ node: nodes }: State, reports: NodeReports): readonly ReportedTask[] {
  const rank = (id: NodeId): number => Number(isEdgeNode(nodes.get(id)));
  return [...reports]
    .sort(([a], [b]) => rank(a) - rank(b))
    .flatMap(([id, { tasks, statuses }]) => {
      const node = nodes.get(id);
      if (node === undefined) return [];
      const statusById = new Map(statuses.map((status) => [status.id, status]));
      return tasks
        .filter(({ desired, onlyPrepare }) => desired === "running" && onlyPrepare !== true)
        .map((assignment) => ({ node, assignment, status: statusById.get(assignment.taskId) }));
    });
}

/** Returns the tasks, running or ended, whose service version is not in the backup. */
export function tasksOfUnknownVersions(backup: State, reports: NodeReports): readonly TaskAssignment[] {
  return [...reports.values()]
    .flatMap(({ tasks }) => tasks)
    .filter(
      ({ serviceId, specVersion, templateHash, desired, isOneOff }) =>
        desired !== "remove" &&
        isOneOff !== true &&
        backup.serviceVersion.get(versionKey(serviceId, specVersion))?.templateHash !== templateHash,
    );
}

/**
 * Returns the sections of the routes (the network configuration sent to nodes) that are identical on more than half of
 * the reporting nodes. Endpoints are left out, because they differ if the coordinator was lost while tasks changed.
 * Edge nodes have no vote: they have only a part of the routes, and may have been offline for a long time.
 */
export function majorityRoutes({ node: nodes }: State, reports: NodeReports): readonly RoutesSection[] {
  const voters = [...reports].flatMap(([id, report]) => (isEdgeNode(nodes.get(id)) ? [] : [report]));
  const votes = new Map<string, { readonly section: RoutesSection; count: number }>();
  for (const { routes } of voters)
    for (const reported of routes) {
      const section = reported.kind === "service" ? { ...reported, endpoints: [] } : reported;
      const text = JSON.stringify(section);
      const entry = votes.get(text);
      if (entry === undefined) votes.set(text, { section, count: 1 });
      else entry.count += 1;
    }
  return [...votes.values()].filter(({ count }) => count * 2 > voters.length).map(({ section }) => section);
}

export function serviceRoutesOf(routes: readonly RoutesSection[], id: ServiceId): ServiceRoutes | undefined {
  return routes.find((section): section is ServiceRoutes => section.kind === "service" && section.serviceId === id);
}

export function ingressRoutesOf(routes: readonly RoutesSection[], id: ServiceId): IngressRoutes | undefined {
  return routes.find((section): section is IngressRoutes => section.kind === "ingress" && section.serviceId === id);
}

/** Returns the stacks that a confined token could change. The backup may lack that token. */
export function confinedStacksOf(routes: readonly RoutesSection[]): readonly string[] {
  const stacks = routes.flatMap((one) => (one.kind === "service" && one.isConfined === true ? (one.stack ?? []) : []));
  return [...new Set(stacks)].sort();
}
