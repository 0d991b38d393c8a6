// Adopts the running tasks of one service that are missing from the backup, with their version, replica count and
// volumes. A service that is not in the backup is recreated from the assignments on its nodes. Pure.

import { deploymentKey } from "../facts/jobs.ts";
import { needsVirtualAddress, createAddressAllocator } from "../commands/service-address.ts";
import { versionsOf } from "../commands/versions.ts";
import type { NodeId, ServiceId } from "../model/ids.ts";
import { type JobRun, type JobState, runKey } from "../model/job.ts";
import type { Service, ServiceVersion, Task } from "../model/records.ts";
import type { IngressRoutes, RoutesSection, ServiceRoutes } from "../model/routes.ts";
import { isJobMode, type ServiceMode } from "../model/service-spec.ts";
import { specHashes } from "../model/spec-hash.ts";
import type { TaskAssignment } from "../model/assignments.ts";
import { versionKey } from "../model/world.ts";
import { templateValues } from "../assignments/assignments.ts";
import { adoptNetworks, adoptVolumes } from "./adopt-volumes.ts";
import type { AdoptionDraft } from "./draft.ts";
import type { AssignedTask } from "./reconstruct-container.ts";
import { reconstructSpec, genericIdsOf } from "./reconstruct-spec.ts";
import type { FoundTask } from "./reports.ts";

export const ADOPTION_REASON = "found on the nodes when the coordinator was restored";

export type ServiceTasks = {
  /** Tasks that are missing from the backup, or have another template there. */
  readonly newer: readonly FoundTask[];
  readonly all: readonly FoundTask[];
};

export function adoptService(
  draft: AdoptionDraft,
  id: ServiceId,
  { newer, all }: ServiceTasks,
  routes: readonly RoutesSection[],
): void {
  const existing = draft.state.service.get(id);
  const service = existing ?? newService(draft, id, all, serviceRoutesOf(routes, id));
  if (service === undefined) return;
  const versions = new Map<string, ServiceVersion>();
  for (const [templateHash, tasks] of Map.groupBy(newer, ({ work }) => work.templateHash))
    versions.set(templateHash, adoptVersion(draft, service, tasks, routes));
  const run = isJobMode(service.mode) ? adoptRun(draft, service, newer, versions) : undefined;
  for (const found of newer) adoptTask(draft, service, found, versions.get(found.work.templateHash), run);
  for (const { work } of newer) adoptNetworks(draft, work, routes);
  adoptVolumes(draft, service, all);
  const next = isJobMode(service.mode) ? service : withNewestVersion(draft, service, all, versions);
  if (next !== existing) draft.apply({ op: "put", kind: "service", record: { ...next, index: service.index + 1 } });
  draft.addNote(describeAdoption(existing, next, newer));
}

/** Builds the record of a service that is not in the backup. Returns undefined if it has no tasks. */
function newService(
  draft: AdoptionDraft,
  id: ServiceId,
  all: readonly FoundTask[],
  routes: ServiceRoutes | undefined,
): Service | undefined {
  const [first] = all;
  if (first === undefined) return undefined;
  const { nowMs } = draft.context;
  const { serviceName, stack, specVersion } = first.work;
  const mode = modeOf(all);
  const others = [...draft.state.service.values()];
  const name = others.some((other) => other.name === serviceName) ? `${serviceName}-${id.slice(0, 4)}` : serviceName;
  const address = others.some((other) => other.address === routes?.address) ? undefined : routes?.address;
  return {
    id,
    index: 0,
    name,
    ...(stack === undefined ? {} : { stack }),
    createdAtMs: nowMs,
    updatedAtMs: nowMs,
    mode,
    version: specVersion,
    force: 0,
    isRollback: false,
    changeReason: ADOPTION_REASON,
    ...(isJobMode(mode) ? { job: { suspended: false, requested: 0 } } : {}),
    ...(address === undefined ? {} : { address }),
    ...(routes === undefined || routes.ports.length === 0 ? {} : { ports: routes.ports }),
  };
}

function modeOf(all: readonly FoundTask[]): ServiceMode {
  const highestSlot = Math.max(...all.map(({ work }) => work.slot));
  const isJob = all.some(({ work }) => work.isJob);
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
  draft: AdoptionDraft,
  { id, mode, version }: Service,
  tasks: readonly FoundTask[],
  routes: readonly RoutesSection[],
): ServiceVersion {
  const stored = versionsOf(draft.state, id);
  const assignedTasks = tasks.map(({ node, work }): AssignedTask => {
    const task = { id: work.taskId, serviceId: id, nodeId: node.id, slot: work.slot };
    return { work, values: templateValues(draft.state, task, work.serviceName) };
  });
  const [first, ...others] = assignedTasks;
  if (first === undefined) throw new RangeError("a version is adopted for its tasks");
  const { work } = first;
  const matching = stored.findLast(({ templateHash }) => templateHash === work.templateHash);
  if (matching !== undefined) return matching;
  const isTaken = stored.some((candidate) => candidate.version === work.specVersion);
  const number = isTaken ? (stored.at(-1)?.version ?? 0) + 1 : work.specVersion;
  const spec = reconstructSpec({
    tasks: [first, ...others],
    mode,
    nodeIds: nodesOf(tasks),
    base: (stored.find((candidate) => candidate.version === version) ?? stored.at(-1))?.spec,
    routes: serviceRoutesOf(routes, id),
    ingress: routes.find(
      (candidate): candidate is IngressRoutes => candidate.kind === "ingress" && candidate.serviceId === id,
    ),
  });
  const record: ServiceVersion = {
    id: versionKey(id, number),
    serviceId: id,
    version: number,
    spec,
    hash: specHashes(spec, draft.context.hash).hash,
    // Keeps the hash of the originally deployed template, so that deploying the same file again replaces no task.
    templateHash: work.templateHash,
    createdAtMs: draft.context.nowMs,
    stable: true,
    reason: ADOPTION_REASON,
  };
  draft.apply({ op: "put", kind: "serviceVersion", record });
  return record;
}

function adoptTask(
  draft: AdoptionDraft,
  service: Service,
  { node, work, status }: FoundTask,
  version: ServiceVersion | undefined,
  run: JobRun | undefined,
): void {
  const { nowMs } = draft.context;
  const { taskId: id, slot, address, hostPorts } = work;
  const generic = genericIdsOf(work);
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
    specVersion: version?.version ?? work.specVersion,
    force: service.force,
    ...(slot === 0 ? { onlyNode: node.id } : {}),
    nodeId: node.id,
    address,
    hostPorts,
    ...(Object.keys(generic).length === 0 ? {} : { generic }),
    volumes: mountedVolumes(work),
  };
  draft.apply({ op: "put", kind: "task", record });
  if (status !== undefined) draft.apply({ op: "put", kind: "taskStatus", record: status });
}

function mountedVolumes({ container }: TaskAssignment): readonly string[] {
  return [...new Set(container.mounts.flatMap((mount) => (mount.kind === "volume" ? [mount.volume] : [])))];
}

/** Creates one run for all running tasks of a job. */
function adoptRun(
  draft: AdoptionDraft,
  service: Service,
  tasks: readonly FoundTask[],
  versions: ReadonlyMap<string, ServiceVersion>,
): JobRun | undefined {
  const version = versions.get(newestAssignment(tasks).templateHash);
  if (version === undefined) return undefined;
  const { id, mode } = service;
  const existing = draft.state.job.get(id);
  const job: JobState = existing ?? {
    id,
    runs: 0,
    succeeded: 0,
    requested: 0,
    made: deploymentKey(service, version),
    scheduleKey: "after",
    followed: {},
  };
  const number = job.runs + 1;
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
  draft.apply({ op: "put", kind: "job", record: { ...job, runs: number } }, { op: "put", kind: "run", record: run });
  return run;
}

/** Returns the service with the newest version that its tasks run and enough replicas for all of them. */
function withNewestVersion(
  draft: AdoptionDraft,
  existing: Service,
  all: readonly FoundTask[],
  versions: ReadonlyMap<string, ServiceVersion>,
): Service {
  const { nowMs } = draft.context;
  const service = withReplicas(draft, existing, all);
  const { templateHash } = newestAssignment(all);
  const newest = versions.get(templateHash);
  const current = draft.state.serviceVersion.get(versionKey(service.id, service.version));
  if (newest === undefined || newest.templateHash === current?.templateHash) return service;
  const isMixed = all.some(({ work }) => work.templateHash !== templateHash);
  draft.apply({
    op: "put",
    kind: "rollout",
    record: {
      id: service.id,
      ...(current === undefined ? {} : { fromVersion: current.version }),
      toVersion: newest.version,
      force: service.force,
      startedAtMs: nowMs,
      failedTaskIds: [],
      // A half-finished update stays paused: a restore is no reason to replace the other half.
      ...(isMixed
        ? { state: "paused", paused: { from: "updating", atMs: nowMs, byHand: true } }
        : { state: "completed", convergedAtMs: nowMs, completedAtMs: nowMs }),
      message: isMixed
        ? `${ADOPTION_REASON} in the middle of an update: deploy the service again to finish it`
        : ADOPTION_REASON,
    },
  });
  const { asked: _, ...rest } = service;
  return {
    ...rest,
    ...(isMixed ? { asked: { paused: true, promotions: 0, resumes: 0 } } : {}),
    version: newest.version,
    ...(current === undefined ? {} : { previousVersion: current.version }),
    isRollback: false,
    changeReason: ADOPTION_REASON,
    updatedAtMs: nowMs,
  };
}

function withReplicas(draft: AdoptionDraft, service: Service, all: readonly FoundTask[]): Service {
  const { mode, asleep, ...rest } = service;
  const highestSlot = Math.max(...all.map(({ work }) => work.slot));
  const adoptedMode =
    mode.kind === "replicated" && mode.replicas < highestSlot ? { ...mode, replicas: highestSlot } : mode;
  const isAsleep = asleep !== undefined && asleep >= highestSlot;
  const version = draft.state.serviceVersion.get(versionKey(service.id, service.version));
  const needsAddress = service.address === undefined && version !== undefined && needsVirtualAddress(version.spec);
  if (adoptedMode === mode && isAsleep === (asleep !== undefined) && !needsAddress) return service;
  return {
    ...rest,
    mode: adoptedMode,
    ...(isAsleep ? { asleep } : {}),
    ...(needsAddress ? { address: createAddressAllocator(draft.state)() } : {}),
  };
}

function describeAdoption(existing: Service | undefined, { name, mode }: Service, newer: readonly FoundTask[]): string {
  const count = newer.length === 1 ? "1 task" : `${newer.length} tasks`;
  const nodeNames = [...new Set(newer.map(({ node }) => node.name))].sort().join(", ");
  if (existing === undefined)
    return `${name} is not in the backup. Its ${count} on ${nodeNames} go${newer.length === 1 ? "es" : ""} on. Deploy its stack again, or remove it: davit service rm ${name}`;
  const replicas =
    mode.kind === "replicated" && existing.mode.kind === "replicated" && mode.replicas !== existing.mode.replicas
      ? `; it has ${mode.replicas} replicas, as on the nodes, and not ${existing.mode.replicas}`
      : "";
  return `${name}: ${count} on ${nodeNames} started after the backup was made, and go${newer.length === 1 ? "es" : ""} on${replicas}`;
}

function newestAssignment(tasks: readonly FoundTask[]): TaskAssignment {
  const [first, ...rest] = tasks.map(({ work }) => work);
  if (first === undefined) throw new RangeError("a service is adopted for its tasks");
  return rest.reduce((newest, work) => (work.specVersion > newest.specVersion ? work : newest), first);
}

function nodesOf(tasks: readonly FoundTask[]): readonly NodeId[] {
  return [...new Set(tasks.map(({ node }) => node.id))].sort();
}

function serviceRoutesOf(routes: readonly RoutesSection[], id: ServiceId): ServiceRoutes | undefined {
  return routes.find((section): section is ServiceRoutes => section.kind === "service" && section.serviceId === id);
}
