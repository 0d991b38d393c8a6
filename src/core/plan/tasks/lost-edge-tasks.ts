// Decides whether a task on a lost edge node is replaced. Such a node has usually only lost its link, and its containers
// keep running. So a task stays in its slot unless another node can really take it. Pure.

import type { NodeId } from "../../base/ids.ts";
import { leaseMsOf } from "../../facts/nodes/sites.ts";
import type { ClusterView } from "../view/cluster-view.ts";
import type { EvaluatedTask, ServiceSnapshot } from "../view/service-snapshot.ts";

/**
 * An edge node takes the tasks of a lost one only after it has been in contact for this long. Nodes that were cut off
 * together return within this time, and the first one must not get the tasks of the others.
 */
const STEADY_CONTACT_MS = 60_000;
/** Heartbeats change no record, so the planner looks again after this time. */
export const RECHECK_MS = 5_000;

/**
 * Returns the edge nodes that may share the outage of the task's node: they have only just returned, or have sent no
 * heartbeat since that node fell silent. Empty unless the task is on a lost edge node.
 */
export function nodesSharingOutage(view: ClusterView, task: EvaluatedTask | undefined): ReadonlySet<NodeId> {
  const lostNode = view.node(task?.record.nodeId);
  if (lostNode?.edge === undefined || !view.isLost(lostNode.id)) return new Set();
  const maxSilenceMs = view.contactOf(lostNode.id).silentMs - leaseMsOf(lostNode) / 2;
  const ids = view.readyEdgeNodeIds().filter((id) => {
    const { silentMs, steadyMs } = view.contactOf(id);
    return steadyMs < STEADY_CONTACT_MS || silentMs > maxSilenceMs;
  });
  return new Set(ids);
}

/** Returns why a task stays on its lost edge node, or undefined if a task of `version` can replace it now. */
export function reasonToStayOnEdgeNode(
  view: ClusterView,
  { service }: ServiceSnapshot,
  task: EvaluatedTask,
  version: number,
): string | undefined {
  const { record, template, isActive, isOnDeadNode } = task;
  const node = view.node(record.nodeId);
  if (node?.edge === undefined || !view.isLost(node.id) || !isActive || isOnDeadNode) return undefined;
  const nodesToAvoid = nodesSharingOutage(view, task);
  const target = { slot: record.slot, boundNodeId: record.boundNodeId, nodesToAvoid };
  const nodeId = view.simulatePlacement(service, version, target)?.nodeId;
  if (nodeId !== undefined && nodesToAvoid.has(nodeId)) {
    view.recheckIn(RECHECK_MS);
    return `${node.name} is lost; the task moves to ${view.nodeName(nodeId)} once that node has a steady connection`;
  }
  if (nodeId !== undefined) return undefined;
  if (template?.placement.preempt === true && view.wouldFitIfEmpty(service, version, target)) return undefined;
  if (nodesToAvoid.size > 0 && template?.placement.preempt === true) view.recheckIn(RECHECK_MS);
  return `${node.name} is lost, and no other node can run the task; it stays there`;
}
