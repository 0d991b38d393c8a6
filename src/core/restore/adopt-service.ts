// After the coordinator is restored from a backup, a service may have running tasks that the backup lacks. This file
// adopts them: it creates records for the tasks, their version and their volumes, and raises the replica count. A
// service that is not in the backup is recreated from the task assignments that its nodes report. Pure.

import { templateValues } from "../assignments/assignments.ts";
import type { NodeId, ServiceId } from "../base/ids.ts";
import { optionalField } from "../base/optional-field.ts";
import { needsVirtualAddress, createAddressAllocator } from "../commands/network/service-address.ts";
import { deploymentKey } from "../facts/services/jobs.ts";
import { versionsOf } from "../facts/services/versions.ts";
import type { TaskAssignment } from "../model/assignments.ts";
import type { RoutesSection, ServiceRoutes } from "../model/network/routes.ts";
import type { Service, ServiceVersion, Task } from "../model/records.ts";
import { FENCING_TOKEN_VARIABLE } from "../model/services/fencing-token.ts";
import { splitDigest } from "../model/services/image.ts";
import { type JobRun, type JobState, runKey } from "../model/services/job.ts";
import { isJobMode, type ServiceMode } from "../model/services/service-spec.ts";
import { specHashes } from "../model/services/spec-hash.ts";
import { versionKey } from "../model/world.ts";
import { adoptNetworks } from "./adopt-networks.ts";
import { adoptVolumes } from "./adopt-volumes.ts";
import type { AdoptionBuilder } from "./draft.ts";
import type { AssignedTask } from "./reconstruct-container.ts";
import { reconstructSpec, genericResourceIdsOf } from "./reconstruct-spec.ts";
import { type ReportedTask, ingressRoutesOf, serviceRoutesOf } from "./reports.ts";

const ADOPTION_REASON = "found on the nodes when the coordinator was restored";

export type ServiceTasks = {
  /** The tasks that are missing from the backup, or whose template or address differs from the one in the backup. */
  readonly newerTasks: readonly ReportedTask[];
  readonly allTasks: readonly ReportedTask[];
};

export function adoptService(
  draft: AdoptionBuilder,
  id: ServiceId,
  { newerTasks: newer, allTasks: all }: ServiceTasks,
  routes: readonly RoutesSection[],
): void {
  const existing = draft.state.service.get(id);
  const service = existing ?? newService(draft, id, all, serviceRoutesOf(routes, id));
  if (service === undefined) return;
  const versions = new Map<string, ServiceVersion>();
  for (const [templateHash, tasks] of Map.groupBy(newer, ({ assignment }) => assignment.templateHash))
    versions.set(templateHash, adoptVersion(draft, service, tasks, routes));
  const run = isJobMode(service.mode) ? adoptRun(draft, service, newer, versions) : undefined;
  for (const foundTask of newer)
    adoptTask(draft, service, foundTask, versions.get(foundTask.assignment.templateHash), run);
  adoptNetworks(draft, id, routes);
  adoptVolumes(draft, service, all);
  const updatedService = isJobMode(service.mode) ? service : withNewestVersion(draft, service, all, versions);
  if (updatedService !== existing)
    draft.apply({ op: "put", kind: "service", record: { ...updatedService, index: service.index + 1 } });
  draft.addNote(describeAdoption(existing, updatedService, newer));
}

/** Builds the record of a service that is not in the backup. Returns undefined if it has no tasks. */
function newService(
  draft: AdoptionBuilder,
  id: ServiceId,
  allTasks: readonly ReportedTask[],
  routes: ServiceRoutes | undefined,
): Service | undefined {
  const [first] = allTasks;
  if (first === undefined) return undefined;
  const { nowMs } = draft.context;
  const { serviceName, stack, specVersion } = first.assignment;
  const mode = modeOf(allTasks);
  const otherServices = [...draft.state.service.values()];
  const name = otherServices.some((other) => other.name === serviceName)
    ? `${serviceName}-${id.slice(0, 4)}`
    : serviceName;
  const address = otherServices.some((other) => other.address === routes?.address) ? undefined : routes?.address;
  return {
    id,
    index: 0,
    name,
    ...optionalField("stack", stack),
    createdAtMs: nowMs,
    updatedAtMs: nowMs,
    mode,
    version: specVersion,
    forceUpdateCount: 0,
    isRollback: false,
    changeReason: ADOPTION_REASON,
    ...(isJobMode(mode) ? { job: { suspended: false, requestedRunCount: 0 } } : {}),
    ...optionalField("address", address),
    ...(routes === undefined || routes.ports.length === 0 ? {} : { ports: routes.ports }),
  };
}

function modeOf(allTasks: readonly ReportedTask[]): ServiceMode {
  const highestSlot = Math.max(...allTasks.map(({ assignment }) => assignment.slot));
  const isJob = allTasks.some(({ assignment }) => assignment.isJob);
  if (highestSlot === 0) return isJob ? { kind: "global-job" } : { kind: "global" };
  return isJob
    ? { kind: "replicated-job", completions: highestSlot, concurrency: 0 }
    : { kind: "replicated", replicas: highestSlot };
}

/**
 * Returns the stored version that has the template of these tasks. If there is none, creates one from their
 * assignments.
 */
function adoptVersion(
  draft: AdoptionBuilder,
  { id, mode, version }: Service,
  tasks: readonly ReportedTask[],
  routes: readonly RoutesSection[],
): ServiceVersion {
  const storedVersions = versionsOf(draft.state, id);
  const assignedTasks = tasks.map(({ node, assignment }): AssignedTask => {
    const task = { id: assignment.taskId, serviceId: id, nodeId: node.id, slot: assignment.slot };
    const container = { ...assignment.container, ...assignment.resolvedFrom };
    return {
      assignment: { ...assignment, container },
      values: templateValues(draft.state, task, assignment.serviceName),
    };
  });
  const [first, ...others] = assignedTasks;
  if (first === undefined) throw new RangeError("cannot adopt a version without tasks");
  const { assignment } = first;
  const matchingVersion = storedVersions.findLast(({ templateHash }) => templateHash === assignment.templateHash);
  if (matchingVersion !== undefined) return matchingVersion;
  const isVersionNumberTaken = storedVersions.some((candidate) => candidate.version === assignment.specVersion);
  const number = isVersionNumberTaken ? (storedVersions.at(-1)?.version ?? 0) + 1 : assignment.specVersion;
  const spec = reconstructSpec({
    tasks: [first, ...others],
    mode,
    nodeIds: nodesOf(tasks),
    backupSpec: (storedVersions.find((candidate) => candidate.version === version) ?? storedVersions.at(-1))?.spec,
    routes: serviceRoutesOf(routes, id),
    ingress: ingressRoutesOf(routes, id),
  });
  const resolvedTask = tasks.find((task) => task.assignment.resolvedFrom !== undefined);
  const imageDigest = splitDigest(resolvedTask?.assignment.container.image ?? "").digest;
  const record: ServiceVersion = {
    ...optionalField("imageDigest", imageDigest),
    id: versionKey(id, number),
    serviceId: id,
    version: number,
    spec,
    hash: specHashes(spec, draft.context.hash).hash,
    // Keeps the hash of the originally deployed template, so that deploying the same file again replaces no task.
    templateHash: assignment.templateHash,
    createdAtMs: draft.context.nowMs,
    stable: true,
    reason: ADOPTION_REASON,
    isRebuiltFromTasks: true,
  };
  draft.apply({ op: "put", kind: "serviceVersion", record });
  return record;
}

function adoptTask(
  draft: AdoptionBuilder,
  service: Service,
  { node, assignment, status }: ReportedTask,
  version: ServiceVersion | undefined,
  run: JobRun | undefined,
): void {
  const { nowMs } = draft.context;
  const { taskId: id, slot, address, hostPorts } = assignment;
  const generic = genericResourceIdsOf(assignment);
  const fencingToken = assignment.leaseMs === undefined ? undefined : assignment.container.env[FENCING_TOKEN_VARIABLE];
  const existing = draft.state.task.get(id);
  const record: Task = {
    ...(existing ?? {
      createdAtMs: nowMs,
      assignedAtMs: nowMs,
      desired: "running",
      desiredReason: ADOPTION_REASON,
      weight: 100,
    }),
    id,
    serviceId: service.id,
    slot,
    ...(run === undefined ? {} : { run: run.number }),
    specVersion: version?.version ?? assignment.specVersion,
    forceUpdateCount: service.forceUpdateCount,
    ...(slot === 0 ? { boundNodeId: node.id } : {}),
    nodeId: node.id,
    address,
    hostPorts,
    ...(Object.keys(generic).length === 0 ? {} : { generic }),
    ...optionalField("fencingToken", fencingToken),
    volumes: mountedVolumes(assignment),
  };
  draft.apply({ op: "put", kind: "task", record });
  if (status !== undefined) draft.apply({ op: "put", kind: "taskStatus", record: status });
}

function mountedVolumes({ container }: TaskAssignment): readonly string[] {
  return [...new Set(container.mounts.flatMap((mount) => (mount.kind === "volume" ? [mount.volume] : [])))];
}

/**
 * Creates one run for all running tasks of a job. Also creates the job's state if it is missing. In that state,
 * `deploymentKey` identifies the last deployment that started a run. It is set to the current deployment, so that no
 * further run starts. `triggeringRuns` records the successful runs of other jobs (those in the `after` list) that this
 * job has already reacted to.
 */
function adoptRun(
  draft: AdoptionBuilder,
  service: Service,
  tasks: readonly ReportedTask[],
  versions: ReadonlyMap<string, ServiceVersion>,
): JobRun | undefined {
  const version = versions.get(newestAssignment(tasks).templateHash);
  if (version === undefined) return undefined;
  const { id, mode } = service;
  const existing = draft.state.job.get(id);
  const job: JobState = existing ?? {
    id,
    lastRunNumber: 0,
    lastSucceededRun: 0,
    requestedRunCount: 0,
    deploymentKey: deploymentKey(service, version),
    scheduleKey: "after",
    triggeringRuns: {},
  };
  const number = job.lastRunNumber + 1;
  const run: JobRun = {
    id: runKey(id, number),
    serviceId: id,
    number,
    specVersion: version.version,
    cause: "requested",
    state: "running",
    createdAtMs: draft.context.nowMs,
    ...(mode.kind === "global-job" ? { nodeIds: nodesOf(tasks) } : {}),
    message: "",
  };
  draft.apply(
    { op: "put", kind: "job", record: { ...job, lastRunNumber: number } },
    { op: "put", kind: "run", record: run },
  );
  return run;
}

/**
 * Returns an updated service record. It has the newest version that the tasks run, and enough replicas for all of the
 * tasks.
 */
function withNewestVersion(
  draft: AdoptionBuilder,
  existing: Service,
  allTasks: readonly ReportedTask[],
  versions: ReadonlyMap<string, ServiceVersion>,
): Service {
  const { nowMs } = draft.context;
  const service = fitServiceToRunningTasks(draft, existing, allTasks);
  const { templateHash } = newestAssignment(allTasks);
  const newestVersion = versions.get(templateHash);
  const currentVersion = draft.state.serviceVersion.get(versionKey(service.id, service.version));
  if (newestVersion === undefined || newestVersion.templateHash === currentVersion?.templateHash) return service;
  const hasMixedVersions = allTasks.some(({ assignment }) => assignment.templateHash !== templateHash);
  draft.apply({
    op: "put",
    kind: "rollout",
    record: {
      id: service.id,
      ...(currentVersion === undefined ? {} : { fromVersion: currentVersion.version }),
      toVersion: newestVersion.version,
      forceUpdateCount: service.forceUpdateCount,
      startedAtMs: nowMs,
      failedTaskIds: [],
      // A half-finished update stays paused, as if a user had requested the pause. A restore is no reason to replace
      // the remaining tasks.
      ...(hasMixedVersions
        ? { state: "paused", paused: { previousState: "updating", atMs: nowMs, isManual: true } }
        : { state: "completed", convergedAtMs: nowMs, completedAtMs: nowMs }),
      message: hasMixedVersions
        ? `${ADOPTION_REASON} in the middle of an update: deploy the service again to finish it`
        : ADOPTION_REASON,
    },
  });
  const { rolloutRequest: _, isPartialDeployment: _isPartial, ...rest } = service;
  return {
    ...rest,
    ...(hasMixedVersions ? { rolloutRequest: { paused: true, promotions: 0, resumes: 0 } } : {}),
    version: newestVersion.version,
    ...(currentVersion === undefined ? {} : { previousVersion: currentVersion.version }),
    isRollback: false,
    changeReason: ADOPTION_REASON,
    updatedAtMs: nowMs,
  };
}

/**
 * Raises the replica count to cover all running tasks, and allocates a missing virtual address. Clears `stopped`,
 * because the service has running tasks. Also clears `idleReplicas` (the reduced count of an idle service) if more
 * tasks than that are running.
 */
function fitServiceToRunningTasks(
  draft: AdoptionBuilder,
  service: Service,
  allTasks: readonly ReportedTask[],
): Service {
  const { mode, idleReplicas, stopped, ...rest } = service;
  const highestSlot = Math.max(...allTasks.map(({ assignment }) => assignment.slot));
  const adoptedMode =
    mode.kind === "replicated" && mode.replicas < highestSlot ? { ...mode, replicas: highestSlot } : mode;
  const staysIdle = idleReplicas !== undefined && idleReplicas >= highestSlot;
  const version = draft.state.serviceVersion.get(versionKey(service.id, service.version));
  const needsAddress = service.address === undefined && version !== undefined && needsVirtualAddress(version.spec);
  if (adoptedMode === mode && staysIdle === (idleReplicas !== undefined) && !needsAddress && stopped !== true)
    return service;
  return {
    ...rest,
    mode: adoptedMode,
    ...(staysIdle ? { idleReplicas } : {}),
    ...(needsAddress ? { address: createAddressAllocator(draft.state)() } : {}),
  };
}

function describeAdoption(
  existing: Service | undefined,
  { name, mode }: Service,
  newerTasks: readonly ReportedTask[],
): string {
  const count = newerTasks.length === 1 ? "1 task" : `${newerTasks.length} tasks`;
  const nodeNames = [...new Set(newerTasks.map(({ node }) => node.name))].sort().join(", ");
  if (existing === undefined)
    return `${name} is not in the backup. Its ${count} on ${nodeNames} go${newerTasks.length === 1 ? "es" : ""} on. Deploy its stack again, or remove it: \`davit service rm ${name}\``;
  const replicas =
    mode.kind === "replicated" && existing.mode.kind === "replicated" && mode.replicas !== existing.mode.replicas
      ? `; it has ${mode.replicas} replicas, as on the nodes, and not ${existing.mode.replicas}`
      : "";
  return `${name}: ${count} on ${nodeNames} started after the backup was made, and go${newerTasks.length === 1 ? "es" : ""} on unless an older task still runs in the same slot${replicas}`;
}

function newestAssignment(tasks: readonly ReportedTask[]): TaskAssignment {
  const [first, ...rest] = tasks.map(({ assignment }) => assignment);
  if (first === undefined) throw new RangeError("cannot adopt a service without tasks");
  return rest.reduce(
    (newest, assignment) => (assignment.specVersion > newest.specVersion ? assignment : newest),
    first,
  );
}

function nodesOf(tasks: readonly ReportedTask[]): readonly NodeId[] {
  return [...new Set(tasks.map(({ node }) => node.id))].sort();
}
