// Reconciles the state from a backup with the tasks that the nodes run, which may be newer. Running tasks keep running:
// those missing from the backup are adopted with their service. Tasks that their nodes no longer have are deleted, so
// the planner refills their slots. Pure.

import { nodeName } from "../commands/volumes/volume-deletions.ts";
import { serviceNameOf } from "../facts/tasks.ts";
import type { Change, Task } from "../model/records.ts";
import type { MeshNode, RoutesSection } from "../model/routes.ts";
import { type State, versionKey } from "../model/world.ts";
import { deleteTaskRecords } from "../plan/step.ts";
import { adoptService } from "./adopt-service.ts";
import { type AdoptionContext, AdoptionDraft } from "./draft.ts";
import { agreedRoutes, type FoundTask, foundTasks, type NodeReports } from "./reports.ts";

export type Adoption = {
  readonly changes: readonly Change[];
  /** Messages that explain the changes to the user. Empty if the nodes match the backup. */
  readonly notes: readonly string[];
};

/** `reports` come from the nodes that responded. The records for other nodes stay as in the backup. */
export function adopt(backup: State, reports: NodeReports, context: AdoptionContext): Adoption {
  const draft = new AdoptionDraft(backup, context);
  const routes = agreedRoutes(reports);
  const found = foundTasks(backup, reports);
  const isNewer = ({ work }: FoundTask): boolean => {
    const backupTask = backup.task.get(work.taskId);
    return (
      backupTask === undefined ||
      (backupTask.desired === "running" && templateHashOf(backup, backupTask) !== work.templateHash)
    );
  };
  const newer = Map.groupBy(found.filter(isNewer), ({ work }) => work.serviceId);
  const ended = tasksEndedSinceBackup(backup, reports, found);
  for (const task of ended) draft.apply(...deleteTaskRecords(draft.state, task.id));
  for (const [id, tasks] of newer) {
    const all = found.filter(({ work }) => work.serviceId === id);
    adoptService(draft, id, { newer: tasks, all }, routes);
  }
  cancelRuns(draft, backup, ended);
  cancelDeletions(draft, backup);
  reportEmptySlots(draft, ended);
  reportNodeChanges(draft, routes);
  return { changes: draft.changes, notes: draft.notes };
}

function templateHashOf(state: State, { serviceId, specVersion }: Task): string | undefined {
  return state.serviceVersion.get(versionKey(serviceId, specVersion))?.templateHash;
}

/**
 * Returns the tasks in the backup that have ended since: their nodes no longer run them, or another task has their
 * slot.
 */
function tasksEndedSinceBackup(state: State, reports: NodeReports, found: readonly FoundTask[]): readonly Task[] {
  const running = new Set<string>(found.map(({ work }) => work.taskId));
  const assigned = new Set<string>([...reports.values()].flatMap(({ tasks }) => tasks.map(({ taskId }) => taskId)));
  const filled = new Set(found.map(({ work }) => `${work.serviceId}/${work.slot}`));
  return [...state.task.values()].filter((task) => {
    if (task.nodeId === undefined) return task.slot !== 0 && filled.has(`${task.serviceId}/${task.slot}`);
    if (!reports.has(task.nodeId)) return false;
    return task.desired === "running" ? !running.has(task.id) : !assigned.has(task.id);
  });
}

/** Cancels job runs whose tasks have ended since the backup. Their result is unknown, so they are not run again. */
function cancelRuns(draft: AdoptionDraft, backup: State, ended: readonly Task[]): void {
  const { nowMs } = draft.context;
  for (const run of backup.run.values()) {
    const belongsToRun = (task: Task): boolean => task.serviceId === run.serviceId && task.run === run.number;
    if (run.state !== "running" || !ended.some(belongsToRun) || [...draft.state.task.values()].some(belongsToRun))
      continue;
    const message = "it ended after the backup was made, and its result is not known";
    draft.apply({ op: "put", kind: "run", record: { ...run, state: "cancelled", endedAtMs: nowMs, message } });
  }
}

/**
 * Cancels the pending deletions of volume data. They may have run since the backup, and the node may now have new data
 * under the same name.
 */
function cancelDeletions(draft: AdoptionDraft, backup: State): void {
  for (const { id: volume, copies } of backup.volumeDeletion.values()) {
    draft.apply({ op: "delete", kind: "volumeDeletion", id: volume });
    const nodes = copies.filter(({ wasUsed }) => wasUsed === true).map(({ nodeId }) => nodeName(backup, nodeId));
    if (nodes.length === 0) continue;
    draft.addNote(
      `the deletion of volume ${volume} on ${nodes.join(", ")} is cancelled, because newer data may be there now. If the data is still there and you do not need it, run docker volume rm ${volume} on the host`,
    );
  }
}

/**
 * Reports the services whose tasks will start again, because a user may have removed or scaled them after the backup.
 */
function reportEmptySlots(draft: AdoptionDraft, ended: readonly Task[]): void {
  const { state } = draft;
  const slotOf = ({ serviceId, slot, onlyNode }: Task): string => `${serviceId}/${slot}/${onlyNode ?? ""}`;
  const filled = new Set([...state.task.values()].filter(({ desired }) => desired === "running").map(slotOf));
  const empty = ended.filter(
    (task) =>
      task.desired === "running" &&
      task.run === undefined &&
      state.service.has(task.serviceId) &&
      !filled.has(slotOf(task)),
  );
  for (const tasks of Map.groupBy(empty, ({ serviceId }) => serviceId).values()) {
    const [first] = tasks;
    if (first === undefined) continue;
    const name = serviceNameOf(first, state);
    draft.addNote(
      `${name}: ${tasks.length} of its tasks ended after the backup was made, and ${tasks.length === 1 ? "starts" : "start"} again. To remove the service: davit service rm ${name}`,
    );
  }
}

/** Reports the nodes that joined or were removed after the backup was made. */
function reportNodeChanges(draft: AdoptionDraft, routes: readonly RoutesSection[]): void {
  const nodes = routes.flatMap((section): readonly MeshNode[] => (section.kind === "mesh" ? section.nodes : []));
  if (nodes.length === 0) return;
  const { node: known } = draft.state;
  for (const { nodeId, name, endpoint } of nodes)
    if (!known.has(nodeId))
      draft.addNote(
        `${name} (${endpoint.host}) joined after the backup was made. Add it again: davit node add root@${endpoint.host}`,
      );
  const meshNodeIds = new Set<string>(nodes.map(({ nodeId }) => nodeId));
  for (const { id, name } of known.values())
    if (!meshNodeIds.has(id))
      draft.addNote(`${name} was removed after the backup was made: davit node rm --force ${name}`);
}
