// Builds the API's views of services. A service's view shows its desired state beside its actual state.

import type {
  EndpointsView,
  ServiceDetailView,
  ServiceVersionView,
  ServiceView,
  UpdateStatusView,
} from "#contract/services/services.ts";
import { byName, compareText } from "#core/base/compare.ts";
import { optionalField } from "#core/base/optional-field.ts";
import { supportsAnyPlatform } from "#core/facts/nodes/constraint.ts";
import { findUnmetConstraint } from "#core/facts/nodes/node-constraints.ts";
import { nodeName } from "#core/facts/nodes/nodes.ts";
import { isEdgeNode } from "#core/facts/nodes/sites.ts";
import { currentVersion, specOf } from "#core/facts/services/current-version.ts";
import { runsBothVersions, phaseOf } from "#core/facts/services/rollouts.ts";
import {
  isCompleted,
  isTaskUpToDate,
  isHealthy,
  isOnLostNode,
  isUnreachableWithoutFailover,
  isDesiredOrNotTerminated,
  taskName,
} from "#core/facts/services/tasks.ts";
import { versionsOf } from "#core/facts/services/versions.ts";
import { isAsleepWithStack } from "#core/facts/stacks/sleeping-stacks.ts";
import { folderNodeNamesOf } from "#core/facts/volumes/host-folders.ts";
import { dataOf } from "#core/facts/volumes/task-data.ts";
import { publishedPortsOf } from "#core/model/network/published-port.ts";
import type { Service, ServiceVersion, Task } from "#core/model/records.ts";
import { desiredReplicas, isRunSkipped } from "#core/model/scale.ts";
import type { Rollout } from "#core/model/services/rollout.ts";
import { isJobMode } from "#core/model/services/service-spec.ts";
import type { State, World } from "#core/model/world.ts";
import { ClusterUsage } from "#core/place/cluster-usage.ts";
import { updateStatusOf } from "#core/plan/rollout/rollout.ts";
import { buildServiceSection } from "#core/routes/service-routes.ts";
import { compareTasks, taskView } from "../base/task-views.ts";
import { toIsoTime } from "../base/view-helpers.ts";
import { serviceProblem } from "../diagnosis/service-problem.ts";
import type { ServiceSummary } from "../diagnosis/service-summary.ts";

export function tasksOf(world: World, serviceId: string): readonly Task[] {
  return [...world.state.task.values()].filter((task) => task.serviceId === serviceId);
}

/** Groups all tasks by service id in one pass, for listing many services. */
export function tasksByService(world: World): ReadonlyMap<string, readonly Task[]> {
  return Map.groupBy(world.state.task.values(), (task) => task.serviceId);
}

/** Classifies a service's tasks as active, serving and healthy, and computes the desired count. */
export function summarizeService(world: World, service: Service, tasks: readonly Task[]): ServiceSummary {
  const version = currentVersion(world.state, service);
  const activeTasks = tasks.filter((task) => task.desired === "running" && task.deregistration === undefined);
  const serving = servingTasks(world.state, service, version, activeTasks);
  const statuses = serving.map(({ id }) => world.state.taskStatus.get(id));
  const runningCount = statuses.filter((status) => status?.state === "running").length;
  const healthy = isJobMode(service.mode)
    ? serving
    : serving.filter((task) => isHealthy(world, task) && !isUnreachableWithoutFailover(world, task));
  const hasNoTasksLeft =
    activeTasks.length === 0 &&
    tasks.every((task) => !isDesiredOrNotTerminated(world.state, task) || isOnLostNode(world, task));
  const desiredTaskCount = desiredCount(world, service, version, activeTasks);
  return { service, version, tasks, activeTasks, serving, runningCount, healthy, desiredTaskCount, hasNoTasksLeft };
}

/**
 * Returns the tasks of the serving version. That leaves out new tasks that are not promoted yet (canary or blue-green),
 * and old tasks that are only kept for a rollback.
 */
function servingTasks(
  state: State,
  service: Service,
  version: ServiceVersion,
  tasks: readonly Task[],
): readonly Task[] {
  const rollout = state.rollout.get(service.id);
  if (
    !runsBothVersions(rollout) ||
    rollout.toVersion !== service.version ||
    rollout.forceUpdateCount !== service.forceUpdateCount
  )
    return tasks;
  return tasks.filter((task) => isTaskUpToDate(state, service, version, task) === (phaseOf(rollout) === "switched"));
}

function desiredCount(world: World, service: Service, version: ServiceVersion, activeTasks: readonly Task[]): number {
  switch (service.mode.kind) {
    case "replicated":
      return isRunSkipped(service) ? 0 : (desiredReplicas(service) ?? 0);
    // A job has no fixed number of running tasks; its runs report its progress.
    case "replicated-job":
    case "global-job":
      return activeTasks.length;
    case "global":
      return service.stopped === true || isRunSkipped(service) ? 0 : countGlobalNodes(world, version, activeTasks);
  }
}

/**
 * Counts the nodes that should run a task of a global service: those that match its placement and are available. A lost
 * edge node counts if it has a task, because that task stays.
 */
function countGlobalNodes(world: World, version: ServiceVersion, activeTasks: readonly Task[]): number {
  const { placement } = version.spec.template;
  const nodesWithTask = new Set(activeTasks.map((task) => task.boundNodeId ?? task.nodeId));
  let count = 0;
  for (const node of world.state.node.values()) {
    const status = world.state.nodeStatus.get(node.id);
    const presence = world.presence.get(node.id);
    if (
      node.confirmedDeadAtMs !== undefined ||
      node.availability === "drain" ||
      (presence === "lost" && !isEdgeNode(node)) ||
      status === undefined
    )
      continue;
    if (findUnmetConstraint(placement, node, status) !== undefined || !supportsAnyPlatform(placement.platforms, status))
      continue;
    const acceptsTasks =
      node.availability === "active" && presence === "ready" && status.conditions?.engine === undefined;
    if (nodesWithTask.has(node.id) || acceptsTasks) count += 1;
  }
  return count;
}

/**
 * Builds the view of a service as it appears in lists. `asleep` means that the service is scaled down because it is
 * idle.
 */
export function serviceView(
  world: World,
  nowMs: number,
  summary: ServiceSummary,
  usage = lazyUsage(world),
): ServiceView {
  const { state } = world;
  const { service, version, activeTasks, serving, healthy, desiredTaskCount } = summary;
  const rollout = state.rollout.get(service.id);
  const status = updateStatusOf(rollout);
  const updateStatus: UpdateStatusView | undefined =
    status === undefined
      ? undefined
      : {
          state: status.state,
          startedAt: toIsoTime(status.startedAtMs),
          ...optionalField(
            "completedAt",
            status.completedAtMs === undefined ? undefined : toIsoTime(status.completedAtMs),
          ),
          message: status.message,
          ...(isRolloutOutdated(service, rollout) ? { isOutdated: true as const } : {}),
        };
  const problem = serviceProblem(world, nowMs, summary, usage);
  const publishedPorts = publishedPortsOf(version.spec.template.ports, service.ports ?? []);
  const skipped = skippedTaskCount(service);
  const completed = isJobMode(service.mode) ? 0 : skipped || serving.filter((task) => isCompleted(state, task)).length;
  return {
    id: service.id,
    index: service.index,
    name: service.name,
    ...optionalField("stack", service.stack),
    image: version.spec.template.container.image,
    ...optionalField("imageDigest", version.imageDigest),
    mode: service.mode,
    version: service.version,
    ...optionalField("previousVersion", service.previousVersion),
    desired: desiredTaskCount + skipped,
    running: summary.runningCount,
    healthy: healthy.length,
    ...optionalField("address", service.address),
    ports: version.spec.template.ports,
    ...(publishedPorts.length === 0 ? {} : { publishedPorts }),
    ...(completed === 0 ? {} : { completed }),
    ...optionalField("updateStatus", updateStatus),
    ...optionalField("rolloutState", rollout?.state),
    ...(service.idleReplicas === undefined ? {} : { asleep: true as const }),
    ...(activeTasks.some((task) => isAsleepWithStack(world, task)) && { stackAsleep: true as const }),
    ...optionalField("autoscale", version.spec.autoscale),
    ...hostDataField(state, service),
    ...folderNodesField(service.keepsHostTies && folderNodeNamesOf(state, service, version.spec)),
    ...optionalField("stopped", service.stopped),
    waiting: uniqueByFrequency(activeTasks.flatMap((task) => (task.waitReason === undefined ? [] : [task.waitReason]))),
    ...optionalField("problem", problem),
    ...(service.maintenance === true ? { maintenance: true as const } : {}),
    createdAt: toIsoTime(service.createdAtMs),
    updatedAt: toIsoTime(service.updatedAtMs),
  };
}

/** Returns the number of tasks that are shown as completed because a rollback did not run them again. */
function skippedTaskCount(service: Service): number {
  if (!isRunSkipped(service) || isJobMode(service.mode) || service.stopped === true) return 0;
  return desiredReplicas(service) ?? 1;
}

/** Whether the rollout does not yet reflect the service's last change, or a request to resume. */
function isRolloutOutdated({ version, forceUpdateCount, rolloutRequest }: Service, rollout?: Rollout): boolean {
  if (rollout?.toVersion !== version || rollout.forceUpdateCount !== forceUpdateCount) return true;
  return rollout.state === "paused" && (rolloutRequest?.resumes ?? 0) > (rollout.handledRequests?.resumes ?? 0);
}

/**
 * Returns a function that computes the cluster's resource usage on its first call and caches it, because the
 * computation reads all tasks.
 */
function lazyUsage(world: World): () => ClusterUsage {
  let usage: ClusterUsage | undefined;
  return () => (usage ??= new ClusterUsage(world.state, world.routesGeneration > 0));
}

function uniqueByFrequency(reasons: readonly string[]): readonly string[] {
  const counts = new Map<string, number>();
  for (const reason of reasons) counts.set(reason, (counts.get(reason) ?? 0) + 1);
  return [...counts].sort(([a, countA], [b, countB]) => countB - countA || compareText(a, b)).map(([reason]) => reason);
}

export function serviceDetailView(world: World, nowMs: number, service: Service): ServiceDetailView {
  const tasks = tasksOf(world, service.id);
  const summary = summarizeService(world, service, tasks);
  return {
    ...serviceView(world, nowMs, summary),
    spec: specOf(world.state, service),
    versions: versionsOf(world.state, service.id).map(versionView),
    tasks: tasks
      .filter((task) => isDesiredOrNotTerminated(world.state, task))
      .map((task) => taskView(world, task))
      .sort(compareTasks),
  };
}

function versionView(version: ServiceVersion): ServiceVersionView {
  const { hash, templateHash, stable, spec } = version;
  return { version: version.version, hash, templateHash, stable, createdAt: toIsoTime(version.createdAtMs), spec };
}

/** Returns all services, sorted by name. The temporary jobs of `davit run` (`oneOffSourceId`) are left out. */
export function serviceViews(world: World, nowMs: number, stack?: string): readonly ServiceView[] {
  const usage = lazyUsage(world);
  const tasks = tasksByService(world);
  return [...world.state.service.values()]
    .filter((service) => service.oneOffSourceId === undefined && (stack === undefined || service.stack === stack))
    .sort(byName)
    .map((service) => serviceView(world, nowMs, summarizeService(world, service, tasks.get(service.id) ?? []), usage));
}

/** Builds the view of a service's endpoints. `standing` says whether an endpoint gets new connections. */
export function endpointsView(state: State, service: Service, tasks: readonly Task[]): EndpointsView {
  const routes = buildServiceSection(state, service.id, tasks);
  const taskNames = new Map(tasks.map((task) => [task.id, taskName(task, state)]));
  return {
    service: service.name,
    ...optionalField("address", routes?.address),
    ports: routes?.ports ?? [],
    endpoints: (routes?.endpoints ?? []).map(({ taskId, nodeId, address, weight, standing }) => ({
      task: taskNames.get(taskId) ?? taskId,
      taskId,
      node: state.node.get(nodeId)?.name ?? nodeId,
      address,
      weight,
      standing,
    })),
  };
}

function hostDataField(state: State, service: Service): Pick<ServiceView, "hostData"> {
  const hostData = dataOf(state, service).flatMap(({ kind, source, target, nodeId }) =>
    kind === "volume" ? [] : { kind, source, target, node: nodeName(state, nodeId) },
  );
  return hostData.length === 0 ? {} : { hostData };
}

function folderNodesField(folderNodes: readonly string[] = []): Pick<ServiceView, "folderNodes"> {
  return folderNodes.length === 0 ? {} : { folderNodes };
}
