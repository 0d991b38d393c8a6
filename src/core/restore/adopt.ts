// Reconciles the state from a backup with the tasks that the nodes run, which may be newer. Running tasks keep running:
// those missing from the backup are adopted with their service. Tasks that their nodes no longer have are deleted, so
// the planner refills their slots. Pure.

import { serviceNameOf } from "../facts/tasks.ts";
import type { Change, Task } from "../model/records.ts";
import type { MeshNode, RoutesSection } from "../model/routes.ts";
import { type State, versionKey } from "../model/world.ts";
import { forgetTask } from "../plan/step.ts";
import { adoptService } from "./adopt-service.ts";
import { type AdoptionContext, AdoptionDraft } from "./draft.ts";
import { agreedRoutes, type FoundTask, foundTasks, type Reports } from "./reports.ts";

export type Adoption = {
  readonly changes: readonly Change[];
  /** Messages that explain the changes to the user. Empty if the nodes match the backup. */
  readonly notes: readonly string[];
};

/** `reports` come from the nodes that responded. The records for other nodes stay as in the backup. */
export function adopt(before: State, reports: Reports, context: AdoptionContext): Adoption {
  const draft = new AdoptionDraft(before, context);
  const routes = agreedRoutes(reports);
  const found = foundTasks(before, reports);
  const isNewer = ({ work }: FoundTask): boolean => {
    const known = before.task.get(work.taskId);
    return known === undefined || (known.desired === "running" && templateHashOf(before, known) !== work.templateHash);
  };
  const newer = Map.groupBy(found.filter(isNewer), ({ work }) => work.serviceId);
  const gone = goneTasks(before, reports, found);
  for (const task of gone) draft.change(...forgetTask(draft.state, task.id));
  for (const [id, tasks] of newer) {
    const all = found.filter(({ work }) => work.serviceId === id);
    adoptService(draft, id, { newer: tasks, all }, routes);
  }
  cancelRuns(draft, before, gone);
  noteEmptySlots(draft, gone);
  noteNodes(draft, routes);
  return { changes: draft.changes, notes: draft.notes };
}

function templateHashOf(state: State, { serviceId, specVersion }: Task): string | undefined {
  return state.serviceVersion.get(versionKey(serviceId, specVersion))?.templateHash;
}

/**
 * Returns the tasks in the backup that have ended since: their nodes no longer run them, or another task has their
 * slot.
 */
function goneTasks(state: State, reports: Reports, found: readonly FoundTask[]): readonly Task[] {
  const running = new Set<string>(found.map(({ work }) => work.taskId));
  const held = new Set<string>([...reports.values()].flatMap(({ tasks }) => tasks.map(({ taskId }) => taskId)));
  const filled = new Set(found.map(({ work }) => `${work.serviceId}/${work.slot}`));
  return [...state.task.values()].filter((task) => {
    if (task.nodeId === undefined) return task.slot !== 0 && filled.has(`${task.serviceId}/${task.slot}`);
    if (!reports.has(task.nodeId)) return false;
    return task.desired === "running" ? !running.has(task.id) : !held.has(task.id);
  });
}

/** Cancels job runs whose tasks have ended since the backup. Their result is unknown, so they are not run again. */
function cancelRuns(draft: AdoptionDraft, before: State, gone: readonly Task[]): void {
  const { nowMs } = draft.context;
  for (const run of before.run.values()) {
    const isOf = (task: Task): boolean => task.serviceId === run.serviceId && task.run === run.number;
    if (run.state !== "running" || !gone.some(isOf) || [...draft.state.task.values()].some(isOf)) continue;
    const message = "it ended after the backup was made, and its result is not known";
    draft.change({ op: "put", kind: "run", record: { ...run, state: "cancelled", endedAtMs: nowMs, message } });
  }
}

/**
 * Reports the services whose tasks will start again, because a user may have removed or scaled them after the backup.
 */
function noteEmptySlots(draft: AdoptionDraft, gone: readonly Task[]): void {
  const { state } = draft;
  const slotOf = ({ serviceId, slot, onlyNode }: Task): string => `${serviceId}/${slot}/${onlyNode ?? ""}`;
  const filled = new Set([...state.task.values()].filter(({ desired }) => desired === "running").map(slotOf));
  const empty = gone.filter(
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
    draft.note(
      `${name}: ${tasks.length} of its tasks ended after the backup was made, and ${tasks.length === 1 ? "starts" : "start"} again. To remove the service: davit service rm ${name}`,
    );
  }
}

/** Reports the nodes that joined or were removed after the backup was made. */
function noteNodes(draft: AdoptionDraft, routes: readonly RoutesSection[]): void {
  const nodes = routes.flatMap((section): readonly MeshNode[] => (section.kind === "mesh" ? section.nodes : []));
  if (nodes.length === 0) return;
  const { node: known } = draft.state;
  for (const { nodeId, name, endpoint } of nodes)
    if (!known.has(nodeId))
      draft.note(
        `${name} (${endpoint.host}) joined after the backup was made. Add it again: davit node add root@${endpoint.host}`,
      );
  const present = new Set<string>(nodes.map(({ nodeId }) => nodeId));
  for (const { id, name } of known.values())
    if (!present.has(id)) draft.note(`${name} was removed after the backup was made: davit node rm --force ${name}`);
}
