// Handles GET /v1/status, which returns the problems of the cluster and the state of the controllers (the coordinator's
// background loops). A token that is limited to a stack sees only that stack's problems. Also handles the request that
// dismisses the warnings left after the coordinator was restored from a backup.

import type * as contract from "#contract/monitoring/status.ts";
import { clusterBackupOf } from "#core/backups/cluster/entries.ts";
import { dismissRestoreWarnings } from "#core/commands/cluster/restore.ts";
import { withAdminNotes } from "#core/confinement/hidden-texts.ts";
import { currentVersion } from "#core/facts/services/current-version.ts";
import { failedTaskOfRollback } from "#core/facts/services/failed-update.ts";
import { isDesiredOrNotTerminated } from "#core/facts/services/tasks.ts";
import { addDataHostCommand } from "#core/facts/volumes/add-again.ts";
import { listOf } from "#core/model/lists.ts";
import { matchesStack } from "#core/model/services/stack-name.ts";
import { findCluster, type State, versionKey } from "#core/model/world.ts";
import { causingNodeOf } from "#core/problems/causing-node.ts";
import { pushShortfallBytes } from "#core/problems/coordinator.ts";
import { dataRollbackProblems } from "#core/problems/data-rollbacks.ts";
import { deploymentProblems } from "#core/problems/deployments.ts";
import { type ClusterViews, findProblems } from "#core/problems/find-problems.ts";
import { memoryProblems } from "#core/problems/growth.ts";
import { placementProblems } from "#core/problems/placement.ts";
import { groupMissing } from "#core/problems/restore.ts";
import { sharedDatabaseProblems } from "#core/problems/shared-databases.ts";
import { unprotectedDataProblems } from "#core/problems/unprotected-data.ts";
import { dismissRebuild } from "#core/restore/rebuild/steps.ts";
import packageJson from "../../../../package.json" with { type: "json" };
import { type Handlers, mutate } from "../../server/bind.ts";
import type { Actor } from "../../server/context.ts";
import type { ApiDependencies, ViewDependencies } from "../../server/dependencies.ts";
import { taskView } from "../../views/base/task-views.ts";
import { toIsoTime } from "../../views/base/view-helpers.ts";
import { recoveryOptionsOf, taskUnavailableVolumeHint } from "../../views/diagnosis/data-hint.ts";
import { certificateViews } from "../../views/network/certificate-views.ts";
import { nodeViews } from "../../views/nodes/node-views.ts";
import { jobViews } from "../../views/services/job-views.ts";
import { serviceViews } from "../../views/services/service-views.ts";
import { hostDataFields } from "../../views/volumes/host-data-views.ts";
import { volumeDeletionViews } from "../../views/volumes/volume-views.ts";
import { volumeViews } from "../../views/volumes/volume-views.ts";
import { visibleGrantViews } from "../access/grants.ts";

export function statusHandlers(deps: ApiDependencies): Handlers<typeof contract> {
  return {
    "GET /v1/status": ({ actor }) => {
      const views = clusterViews(deps);
      const stack = allowedStackOf(deps, actor);
      const problems = problemsOf(deps, views).filter((problem) => isProblemVisible(problem, stack));
      const volumesWithoutBackup = views.volumes
        .filter((volume) => volume.lacksBackup && (stack === undefined || matchesStack(stack, volume.stack)))
        .map(({ name }) => name);
      const { state } = deps.backend.world();
      const { repository, lastRun, stacks = [] } = clusterBackupOf(state) ?? {};
      const isComplete = lastRun?.failure === undefined && stacks.every(({ failure }) => failure === undefined);
      const lastAt = lastRun !== undefined && isComplete && { lastAt: toIsoTime(lastRun.atMs) };
      const asleep = views.services.flatMap((service) => (service.stackAsleep ? (service.stack ?? []) : []));
      const asleepStacks = [...new Set(asleep)]
        .filter((name) => stack === undefined || matchesStack(stack, name))
        .sort();
      const found = {
        problems,
        ...(asleepStacks.length > 0 && { asleepStacks }),
        ...(repository !== undefined && { backup: { repository, ...lastAt } }),
        ...(volumesWithoutBackup.length > 0 && { volumesWithoutBackup }),
        ...hostDataFields(state, stack),
      };
      return stack === undefined ? { ...found, controllers: views.controllers } : { stack, ...found, controllers: [] };
    },
    "DELETE /v1/restore-warnings": async ({ actor }) => {
      const { rebuild, restore } = findCluster(deps.backend.world().state) ?? {};
      const absent = rebuild && (await mutate(deps, actor, "rebuild.dismiss", dismissRebuild())).result;
      if (absent !== undefined && restore === undefined) return { unresolved: absent };
      const { result } = await mutate(deps, actor, "restore.dismiss", dismissRestoreWarnings());
      const endedHolds = result.flatMap((item) =>
        item.kind === "service" && item.heldVolumes !== undefined
          ? `the newest mounts of ${item.name}, which can now start on ${item.heldVolumes.join(", ")}`
          : [],
      );
      return { unresolved: [...(absent ?? []), ...groupMissing(result).map(({ title }) => title), ...endedHolds] };
    },
  };
}

/** Finds the problems. A confined token is told which of their remedies need an admin. */
export function problemsOf(deps: ViewDependencies, views: ClusterViews): readonly contract.ClusterProblem[] {
  const problems = findProblems(views, deps.backend.nowMs());
  if (deps.confinedGrantViews === undefined) return problems;
  return problems.map((problem) => ({ ...problem, remedy: withAdminNotes(problem.remedy) }));
}

export function clusterViews(deps: ViewDependencies): ClusterViews {
  const world = deps.backend.world();
  // `pause` is set while the coordinator has paused all changes, because too few nodes accept this coordinator.
  const coordinatorPauses = new Map(
    [...world.state.node.values()].map(({ id }) => [String(id), deps.backend.nodeSessionStatus(id).pause]),
  );
  return {
    nodes: nodeViews(deps),
    services: serviceViews(world, deps.backend.nowMs()),
    tasks: [...world.state.task.values()]
      .filter((task) => isDesiredOrNotTerminated(world.state, task))
      .map((task) => taskView(world, task)),
    rejectedTasks: [...world.state.task.values()]
      .filter(({ id }) => world.state.taskStatus.get(id)?.state === "rejected")
      .map((task) => taskView(world, task)),
    jobs: jobViews(world),
    volumes: volumeViews(world.state),
    volumeDeletions: volumeDeletionViews(world),
    certificates: certificateViews(deps).map((view) => ({
      ...view,
      notAfterMs: world.state.certificate.get(view.name)?.notAfterMs,
    })),
    channels: deps.backend.notifications.channels(),
    controllers: deps.backend.controllers(),
    storage: deps.backend.storageStatus(),
    pushShortfallBytes: pushShortfallBytes(world.state, deps.backend.storageStatus(), deps.backend.nowMs()),
    standby: deps.backend.standby?.view(),
    cluster: findCluster(world.state),
    unreportedHosts: listOf(world.state, "unreportedHost"),
    tokens: [...world.state.userToken.values()],
    registryLogins: [...world.state.registryLogin.values()],
    stackGrants: visibleGrantViews(deps),
    rootCauseNodeOf: (problem) => causingNodeOf(world, problem),
    coordinatorVersion: packageJson.version,
    isFailoverSuspended: world.failoverSuspended,
    ownNodeId: deps.backend.ownNodeId?.(),
    connectedNodeIds: new Set([...world.presence].flatMap(([id, presence]) => (presence === "ready" ? id : []))),
    coordinatorPauseOf: (nodeId) => coordinatorPauses.get(nodeId),
    serviceRecords: serviceRecordsOf(world.state),
    routeErrors: deps.backend.usage?.routeErrors(),
    placementProblems: [
      ...placementProblems(world, deps.backend.nowMs()),
      ...deploymentProblems(world.state, deps.backend.nowMs()),
      ...memoryProblems(world.state, deps.backend.nowMs()),
      ...dataRollbackProblems(world, deps.backend.nowMs()),
      // A confined token does not see the cluster's backups, so all its data would seem to have none.
      ...(deps.confinedGrantViews === undefined
        ? unprotectedDataProblems(world.state, deps.backend.storageStatus().hostName, deps.backend.nowMs())
        : []),
      ...sharedDatabaseProblems(world.state, (id, place) => deps.backend.knownDatabase?.(id, place)),
    ],
    runs: [...world.state.run.values()],
    ageMsOf: (isoTime) => deps.backend.nowMs() - Date.parse(isoTime),
    removedNodeOptionsOf: (volumeId) => ({
      addHostCommand: addDataHostCommand(world.state, volumeId),
      ...recoveryOptionsOf(world, deps.backend.nowMs(), volumeId),
    }),
    volumeWaitHintOf: (taskId) => taskUnavailableVolumeHint(world, deps.backend.nowMs(), world.state.task.get(taskId)),
  };
}

/** The stack that the caller's token is limited to, if any. */
export function allowedStackOf({ backend }: ApiDependencies, actor: Actor): string | undefined {
  return backend.world().state.userToken.get(actor.id)?.stack;
}

export function isProblemVisible({ subject }: contract.ClusterProblem, stackLimit: string | undefined): boolean {
  return stackLimit === undefined || matchesStack(stackLimit, subject.stack);
}

function serviceRecordsOf(state: State): ClusterViews["serviceRecords"] {
  return [...state.service.values()].map((service) => ({
    service,
    version: currentVersion(state, service),
    previousImage: state.serviceVersion.get(versionKey(service.id, service.previousVersion ?? 0))?.spec.template
      .container.image,
    failedTaskId: failedTaskOfRollback(state, service)?.id,
  }));
}
