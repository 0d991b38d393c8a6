// Decides how a rollout treats sites. With `by_site` it updates one site at a time: first the main site, then the others
// by name. It waits for an edge node that is offline only briefly, and only if that node's update has begun. Pure.

import { MAIN_SITE } from "../../facts/nodes/sites.ts";
import type { ClusterView } from "../view/cluster-view.ts";
import { type EvaluatedTask, isHealthyOrCompleted, type Slot } from "../view/service-snapshot.ts";
import type { SlotProgress } from "./task-sets.ts";

/** Long enough for a reboot of a device or its router. */
export const SHORT_OUTAGE_MS = 120_000;

/**
 * Whether the slot's update has begun on an edge node that has just gone offline. The next site then waits, because
 * the new version may be the cause, and has not been proven yet. A node that has not reported the task was offline before.
 */
export function isBrieflyInterrupted(view: ClusterView, { active }: Slot): boolean {
  return active.some(
    (task) =>
      task.isCurrent &&
      task.status !== undefined &&
      !isHealthyOrCompleted(task) &&
      task.record.nodeId !== undefined &&
      view.isOfflineForLessThan(task.record.nodeId, SHORT_OUTAGE_MS),
  );
}

/**
 * Returns the outdated slots that may be updated now. The next site begins only when no slot of another site is being
 * updated.
 */
export function outdatedSlotsOfCurrentSite(view: ClusterView, progress: SlotProgress): readonly Slot[] {
  const { outdated, preparing, updating, done } = progress;
  const siteOfSlot = ({ boundNodeId, active, ended }: Slot): string =>
    view.node(boundNodeId ?? (active[0] ?? ended.at(-1))?.record.nodeId)?.edge?.site ?? MAIN_SITE;
  const busySites = [...updating, ...preparing].map(siteOfSlot);
  const outdatedSites = outdated.map(siteOfSlot);
  const updatedSites = new Set(done.map(siteOfSlot));
  // A site that has come back must not interrupt the site that is half done.
  const begunSites = outdatedSites.filter((site) => updatedSites.has(site));
  const currentSite = firstSite(busySites) ?? firstSite(begunSites) ?? firstSite(outdatedSites);
  return outdated.filter((slot) => siteOfSlot(slot) === currentSite);
}

/** Returns the names of the offline edge nodes that still have a task of an earlier version. */
export function offlineNodesWithOldTasks(view: ClusterView, tasks: readonly EvaluatedTask[]): readonly string[] {
  const nodeIds = tasks.flatMap(({ record, isActive, isCurrent }) =>
    isActive && !isCurrent ? (record.boundNodeId ?? record.nodeId ?? []) : [],
  );
  return [...new Set(nodeIds)].flatMap((id) => (view.isOfflineEdgeNode(id) ? view.nodeName(id) : [])).sort();
}

/** Adds to a rollout's message which edge nodes still run an earlier version. */
export function withOutdatedEdgeNodes(view: ClusterView, tasks: readonly EvaluatedTask[], message: string): string {
  const oldTasks = tasks.filter(({ isActive, isCurrent }) => isActive && !isCurrent);
  const nodes = oldTasks.map(({ record }) => view.node(record.boundNodeId ?? record.nodeId));
  const names = [...new Set(nodes.flatMap((node) => (node?.edge === undefined ? [] : node.name)))].sort();
  if (names.length === 0) return message;
  const offlineNames = offlineNodesWithOldTasks(view, tasks);
  const onlineNames = names.filter((name) => !offlineNames.includes(name));
  const isTried = tasks.some((task) => task.isCurrent && isHealthyOrCompleted(task));
  return [
    isTried ? message : "no task runs it yet",
    ...listed("edge nodes that are back, but still run an earlier version", onlineNames),
    ...listed("edge nodes that are offline get this version when they are back", offlineNames),
  ].join("; ");
}

function listed(text: string, names: readonly string[]): readonly string[] {
  return names.length === 0 ? [] : [`${text}: ${names.join(", ")}`];
}

function firstSite(sites: readonly string[]): string | undefined {
  return sites.includes(MAIN_SITE) ? MAIN_SITE : sites.toSorted()[0];
}
