// Reconciles the state from a backup with the tasks on the nodes, which may be newer. Running tasks keep running. A
// task that is missing from the backup is adopted: records are created for it and its service. If a node no longer has
// a task, the task's record is deleted, so that the planner refills its slot. Pure.

import { stateRank } from "../assignments/merge-status.ts";
import { previewExpiries } from "../commands/stacks/previews.ts";
import { volumesWithExposedCommands } from "../confinement/token-content.ts";
import { nodeName } from "../facts/nodes/nodes.ts";
import { leasedTasks, serviceNameOf, hasTerminated } from "../facts/services/tasks.ts";
import { ADD_AGAIN_WARNING, addAgainCommand } from "../facts/volumes/add-again.ts";
import { volumeNames } from "../facts/volumes/per-replica-volumes.ts";
import { mountsVolume } from "../facts/volumes/volume-users.ts";
import type { MeshNode, RoutesSection } from "../model/network/routes.ts";
import type { Change, Service, Task, TaskStatus } from "../model/records.ts";
import { withoutIdleReplicas } from "../model/scale.ts";
import { isJobMode } from "../model/services/service-spec.ts";
import { type State, versionKey } from "../model/world.ts";
import { deleteTaskRecords } from "../plan/tasks/step.ts";
import { adoptNetworkOwners } from "./adopt-networks.ts";
import { adoptService } from "./adopt-service.ts";
import { disownSharedVolumes, hasSameDriver } from "./adopt-volumes.ts";
import { type AdoptionContext, AdoptionBuilder } from "./draft.ts";
import { releaseReusedAddresses } from "./release-addresses.ts";
import {
  majorityRoutes,
  type ReportedTask,
  tasksInReports,
  tasksOfUnknownVersions,
  type NodeReports,
} from "./reports.ts";
import { disownReusedNames, servicesWithLostAccess } from "./reused-names.ts";

export type Adoption = {
  readonly changes: readonly Change[];
  /** Messages that explain the changes to the user. Empty if the nodes match the backup. */
  readonly notes: readonly string[];
};

/** `reports` come from the nodes that responded. The records for other nodes stay as in the backup. */
export function adoptRunningTasks(backup: State, reports: NodeReports, context: AdoptionContext): Adoption {
  const draft = new AdoptionBuilder(backup, context);
  const routes = majorityRoutes(backup, reports);
  const tasksOnNodes = tasksInReports(backup, reports);
  /** True if the backup lacks the task, or expects it to run with another template, node or address. */
  const isNewer = ({ assignment }: ReportedTask): boolean => {
    const backupTask = backup.task.get(assignment.taskId);
    if (backupTask === undefined) return true;
    // A task that was still waiting in a backup gets a new address each time that backup is restored.
    const hasOtherAddress = backupTask.address !== assignment.address;
    const hasOtherTemplate = templateHashOf(backup, backupTask) !== assignment.templateHash;
    return backupTask.desired === "running" && (hasOtherAddress || hasOtherTemplate);
  };
  const newerTasksByService = Map.groupBy(tasksOnNodes.filter(isNewer), ({ assignment }) => assignment.serviceId);
  const endedTasks = tasksEndedSinceBackup(backup, reports, tasksOnNodes);
  for (const task of endedTasks) draft.apply(...deleteTaskRecords(draft.state, task.id));
  for (const [id, tasks] of newerTasksByService) {
    const allTasks = tasksOnNodes.filter(({ assignment }) => assignment.serviceId === id);
    adoptService(draft, id, { newerTasks: tasks, allTasks }, routes);
  }
  resetAttempts(draft, reports);
  stopSupersededServices(draft, backup, tasksOnNodes);
  stopServicesOnFormerVolumes(draft, backup, reports);
  stopServicesOnOtherDrivers(draft, backup, tasksOnNodes);
  adoptNetworkOwners(draft, routes);
  disownSharedVolumes(draft, backup, reports);
  releaseReusedAddresses(draft, reports, routes);
  disownReusedNames(draft, backup, reports);
  for (const service of servicesWithLostAccess(backup, draft.state, reports))
    stopService(draft, service, "its confined stack may no longer own a volume, network or secret that it uses");
  stopBackupsWithExposedCommands(draft, backup);
  cancelRuns(draft, backup, endedTasks);
  cancelDeletions(draft, backup);
  cancelExpiries(draft);
  reportEmptySlots(draft, endedTasks);
  reportNodeChanges(draft, routes);
  warnOfDuplicateLeasedTasks(draft, reports);
  return { changes: draft.changes, notes: draft.notes };
}

function templateHashOf(state: State, { serviceId, specVersion }: Task): string | undefined {
  return state.serviceVersion.get(versionKey(serviceId, specVersion))?.templateHash;
}

/**
 * Returns the tasks in the backup that have ended since: their nodes no longer run them, or another task has their
 * slot.
 */
function tasksEndedSinceBackup(
  state: State,
  reports: NodeReports,
  reportedTasks: readonly ReportedTask[],
): readonly Task[] {
  const runningIds = new Set<string>(reportedTasks.map(({ assignment }) => assignment.taskId));
  const assignedIds = new Set<string>([...reports.values()].flatMap(({ tasks }) => tasks.map(({ taskId }) => taskId)));
  const filledSlots = new Set(reportedTasks.map(({ assignment }) => `${assignment.serviceId}/${assignment.slot}`));
  return [...state.task.values()].filter((task) => {
    if (task.nodeId === undefined) return task.slot !== 0 && filledSlots.has(`${task.serviceId}/${task.slot}`);
    if (!reports.has(task.nodeId)) return false;
    return task.desired === "running" ? !runningIds.has(task.id) : !assignedIds.has(task.id);
  });
}

/**
 * Lets the next report replace the status of each task, unless its node has reported the same status or a later one. An
 * attempt is one run of a task's container. If the node has lost its record of the task since the backup, it counts
 * from attempt 1 again. Without this reset, its reports would be dropped as outdated.
 */
function resetAttempts(draft: AdoptionBuilder, reports: NodeReports): void {
  for (const { id, nodeId } of draft.state.task.values()) {
    const status = draft.state.taskStatus.get(id);
    if (nodeId === undefined || status === undefined || hasTerminated(status)) continue;
    const reported = reports.get(nodeId)?.statuses.find((candidate) => candidate.id === id);
    if (reported === undefined || isEarlier(reported, status))
      draft.apply({ op: "put", kind: "taskStatus", record: { ...status, attempt: 0 } });
  }
}

function isEarlier(a: TaskStatus, b: TaskStatus): boolean {
  return (a.attempt - b.attempt || stateRank(a.state) - stateRank(b.state)) < 0;
}

/**
 * Stops a service from the backup if the user removed it after the backup was made, and a new service with the same
 * name now runs with volumes. Otherwise both services would write to the same data.
 */
function stopSupersededServices(draft: AdoptionBuilder, backup: State, reportedTasks: readonly ReportedTask[]): void {
  const assignments = reportedTasks.map(({ assignment }) => assignment);
  const successors = assignments.filter(
    ({ serviceId, volumes }) => !backup.service.has(serviceId) && volumes.length > 0,
  );
  for (const service of backup.service.values()) {
    const { id, name, mode } = service;
    if (isJobMode(mode) || !successors.some(({ serviceName }) => serviceName === name)) continue;
    if (assignments.some(({ serviceId }) => serviceId === id)) continue;
    stopService(
      draft,
      service,
      "a newer service of that name runs with its volumes. Deploy the stack again to replace both",
    );
  }
}

/**
 * Stops a service without running tasks if a version that the backup lacks has left one of its volumes. Otherwise the
 * backup's version would start on data that the service no longer uses.
 */
function stopServicesOnFormerVolumes(draft: AdoptionBuilder, backup: State, reports: NodeReports): void {
  const runningIds = new Set(tasksInReports(backup, reports).map(({ assignment }) => assignment.serviceId));
  for (const { serviceId, slot, volumes } of tasksOfUnknownVersions(backup, reports)) {
    const service = draft.state.service.get(serviceId);
    if (service === undefined || service.stopped === true || runningIds.has(serviceId)) continue;
    const template = backup.serviceVersion.get(versionKey(serviceId, service.version))?.spec.template;
    const names = template === undefined ? [] : volumeNames(template, slot);
    const formerName = names.find((name) => !volumes.some((volume) => volume.name === name));
    if (formerName !== undefined && !isJobMode(service.mode))
      stopService(draft, service, `its newest version does not mount ${formerName}. Deploy the stack again`);
  }
}

/**
 * Stops the services without running tasks whose volume was created again with other driver settings. They were not
 * deployed for that storage, which may be a folder of the node.
 */
function stopServicesOnOtherDrivers(
  draft: AdoptionBuilder,
  backup: State,
  reportedTasks: readonly ReportedTask[],
): void {
  const runningIds = new Set(reportedTasks.map(({ assignment }) => assignment.serviceId));
  for (const volume of backup.volume.values()) {
    if (hasSameDriver(volume, draft.state.volume.get(volume.id) ?? volume)) continue;
    for (const service of draft.state.service.values())
      if (!runningIds.has(service.id) && service.stopped !== true && mountsVolume(draft.state, service, volume))
        stopService(draft, service, `${volume.name} has other driver settings now. Deploy the stack again`);
  }
}

function stopService(draft: AdoptionBuilder, service: Service, reason: string): void {
  const halt = service.job === undefined ? ({ stopped: true } as const) : { job: { ...service.job, suspended: true } };
  const record = { ...withoutIdleReplicas(service), ...halt, index: service.index + 1 };
  draft.apply({ op: "put", kind: "service", record });
  draft.addNote(`${service.name} is ${service.job === undefined ? "stopped" : "suspended"}, because ${reason}`);
}

/** The backups stop as a whole, because one without its `before` command could be useless and still count as good. */
function stopBackupsWithExposedCommands(draft: AdoptionBuilder, backup: State): void {
  for (const volume of volumesWithExposedCommands(backup, draft.state)) {
    const { backup: _settings, hasCommandsFromConfinedToken: _origin, ...record } = volume;
    draft.apply({ op: "put", kind: "volume", record });
    const { run, ...status } = draft.state.volumeBackup.get(volume.id) ?? { id: volume.id };
    if (run !== undefined) draft.apply({ op: "put", kind: "volumeBackup", record: status });
    draft.addNote(
      `${volume.name} is not backed up until you deploy its stack: a confined token has set its backup commands, and its service has since got a setting for which the stack has no grant`,
    );
  }
}

/** Cancels job runs whose tasks have ended since the backup. Their result is unknown, so they are not run again. */
function cancelRuns(draft: AdoptionBuilder, backup: State, endedTasks: readonly Task[]): void {
  const { nowMs } = draft.context;
  for (const run of backup.run.values()) {
    const belongsToRun = (task: Task): boolean => task.serviceId === run.serviceId && task.run === run.number;
    if (run.state !== "running" || !endedTasks.some(belongsToRun) || [...draft.state.task.values()].some(belongsToRun))
      continue;
    const message = "it ended after the backup was made, and its result is not known";
    draft.apply({ op: "put", kind: "run", record: { ...run, state: "cancelled", endedAtMs: nowMs, message } });
  }
}

/**
 * Cancels the pending deletions of volume data. The deletions may have run since the backup, and a node may now have
 * new data under the same name.
 */
function cancelDeletions(draft: AdoptionBuilder, backup: State): void {
  for (const { id: volume, targets } of backup.volumeDeletion.values()) {
    draft.apply({ op: "delete", kind: "volumeDeletion", id: volume });
    const nodes = targets
      .filter(({ isKnownToHaveData }) => isKnownToHaveData === true)
      .map(({ nodeId }) => nodeName(backup, nodeId));
    if (nodes.length === 0) continue;
    draft.addNote(
      `the deletion of volume ${volume} on ${nodes.join(", ")} is cancelled, because newer data may be there now. If the data is still there and you do not need it, run \`docker volume rm ${volume}\` on the host`,
    );
  }
}

/**
 * Turns previews (stacks that are removed at a set time) into ordinary stacks. Since the backup was made, a user may
 * have extended or ended a preview's lifetime, or given its name to another stack. The old expiry would then delete
 * volumes that are still needed.
 */
function cancelExpiries(draft: AdoptionBuilder): void {
  for (const stack of previewExpiries(draft.state).keys())
    draft.addNote(
      `the preview ${stack} no longer expires, because its lifetime may have changed after the backup was made. To remove it: \`davit stack rm ${stack} --volumes\``,
    );
  for (const { expiresAtMs, ...record } of draft.state.service.values())
    if (expiresAtMs !== undefined) draft.apply({ op: "put", kind: "service", record });
  for (const { expiresAtMs, ...record } of draft.state.volume.values())
    if (expiresAtMs !== undefined) draft.apply({ op: "put", kind: "volume", record });
}

/**
 * Tells the user which services will get new tasks in place of tasks that ended after the backup was made. Those tasks
 * may have ended on purpose, because the user removed the service or scaled it down.
 */
function reportEmptySlots(draft: AdoptionBuilder, endedTasks: readonly Task[]): void {
  const { state } = draft;
  const slotOf = ({ serviceId, slot, boundNodeId }: Task): string => `${serviceId}/${slot}/${boundNodeId ?? ""}`;
  const filledSlots = new Set([...state.task.values()].filter(({ desired }) => desired === "running").map(slotOf));
  const tasksOfEmptySlots = endedTasks.filter(
    (task) =>
      task.desired === "running" &&
      task.run === undefined &&
      state.service.has(task.serviceId) &&
      state.service.get(task.serviceId)?.stopped !== true &&
      !filledSlots.has(slotOf(task)),
  );
  for (const tasks of Map.groupBy(tasksOfEmptySlots, ({ serviceId }) => serviceId).values()) {
    const [first] = tasks;
    if (first === undefined) continue;
    const name = serviceNameOf(first, state);
    draft.addNote(
      `${name}: ${tasks.length} of its tasks ended after the backup was made and will be started again. To remove the service: \`davit service rm ${name}\``,
    );
  }
}

/**
 * Warns that a service may run twice: a node that has not responded may still run a task under a lease (the node's
 * time-limited right to run the task) that is not in the backup.
 */
function warnOfDuplicateLeasedTasks(draft: AdoptionBuilder, reports: NodeReports): void {
  const { state } = draft;
  const unresponsiveNodeNames = [...state.node.values()].flatMap(({ id, name }) => (reports.has(id) ? [] : [name]));
  const serviceNames = new Set(leasedTasks(state).map((task) => serviceNameOf(task, state)));
  if (unresponsiveNodeNames.length === 0 || serviceNames.size === 0) return;
  draft.addNote(
    `make sure that the previous coordinator is off. Otherwise ${[...serviceNames].sort().join(", ")} can run twice despite on_lease_lost: stop, because ${unresponsiveNodeNames.sort().join(", ")} did not answer`,
  );
}

/** Reports the nodes that joined or were removed after the backup was made. */
function reportNodeChanges(draft: AdoptionBuilder, routes: readonly RoutesSection[]): void {
  const nodes = routes.flatMap((section): readonly MeshNode[] => (section.kind === "mesh" ? section.nodes : []));
  if (nodes.length === 0) return;
  const { node: knownNodes } = draft.state;
  // A host that was removed and added again gets both notes, and needs the removal first.
  const meshNodeIds = new Set<string>(nodes.map(({ nodeId }) => nodeId));
  for (const { id, name } of knownNodes.values())
    if (!meshNodeIds.has(id))
      draft.addNote(
        `${name} was removed after the backup was made. Remove it again: \`davit node rm --force ${name}\``,
      );
  for (const { nodeId, name, endpoint, site } of nodes)
    if (!knownNodes.has(nodeId))
      draft.addNote(
        `${name} (${endpoint.host}) joined after the backup was made. Add it again: ${addAgainCommand({ name, host: endpoint.host, site })}. ${ADD_AGAIN_WARNING}`,
      );
}
