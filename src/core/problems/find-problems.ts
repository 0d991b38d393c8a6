// Finds the problems of the cluster for `davit status` and the dashboard. The input is the views (JSON objects) that
// the API returns, so that a problem never contradicts those views. Pure.

import type { StackGrantsView } from "#contract/access/grants.ts";
import type { StandbyView } from "#contract/cluster/standby.ts";
import type { ControllerStatus } from "#contract/monitoring/controllers.ts";
import type { NotificationChannelView } from "#contract/monitoring/notifications.ts";
import type { ClusterProblem } from "#contract/monitoring/status.ts";
import type { NodeView } from "#contract/nodes/nodes.ts";
import type { JobView } from "#contract/services/jobs.ts";
import type { ServiceView } from "#contract/services/services.ts";
import type { TaskView } from "#contract/services/tasks.ts";
import type { VolumeDeletionView, VolumeView } from "#contract/volumes/volumes.ts";
import { isActiveToken } from "../commands/access/tokens.ts";
import type { RegistryLogin } from "../model/access/registry-login.ts";
import type { Cluster, UserToken } from "../model/records.ts";
import type { JobRun } from "../model/services/job.ts";
import type { UnreportedHost } from "../model/volumes/volume-pin.ts";
import type { ErrorsByRoute } from "../usage/route-errors.ts";
import type { AgeMsOf } from "../volumes/data-advice.ts";
import { certificateProblems, type CertificateWithExpiry } from "./certificates.ts";
import { channelProblems } from "./channels.ts";
import { clusterBackupProblems, waitsForRebuild } from "./cluster-backups.ts";
import { controllerProblems, storageProblems, type StorageStatus } from "./coordinator.ts";
import { type CoordinatorFacts, findRuntimeFailures, nodeProblems } from "./nodes.ts";
import { compareProblems } from "./order.ts";
import { registryProblems } from "./registries.ts";
import { restoreProblems } from "./restore.ts";
import { routeErrorProblems, withUnservedRoutes } from "./route-errors.ts";
import { jobProblems, serviceProblems, type ServiceRecords, serviceWarnings } from "./services.ts";
import { standbyProblems } from "./standby.ts";
import { startingProblems } from "./starting-services.ts";
import { grantProblems, tokenProblems } from "./tokens.ts";
import { deletionProblems, type RemovedNodeOptions, volumeProblems } from "./volumes.ts";

export type ClusterViews = CoordinatorFacts & {
  readonly nodes: readonly NodeView[];
  readonly services: readonly ServiceView[];
  readonly tasks: readonly TaskView[];
  readonly jobs: readonly JobView[];
  readonly volumes: readonly VolumeView[];
  readonly volumeDeletions: readonly VolumeDeletionView[];
  readonly certificates: readonly CertificateWithExpiry[];
  readonly channels: readonly NotificationChannelView[];
  readonly controllers: readonly ControllerStatus[];
  readonly storage: StorageStatus;
  readonly pushShortfallBytes?: number;
  readonly standby?: StandbyView | undefined;
  readonly cluster?: Cluster | undefined;
  readonly unreportedHosts?: readonly UnreportedHost[];
  readonly tokens: readonly UserToken[];
  readonly registryLogins?: readonly RegistryLogin[];
  readonly stackGrants?: readonly StackGrantsView[];
  readonly rootCauseNodeOf: (problem: ClusterProblem) => ClusterProblem["causedByNode"];
  /** The tasks whose containers could not be started, including ended ones, which `tasks` omits. */
  readonly rejectedTasks?: readonly TaskView[];
  /** Stored records, for fields that the views of services and jobs omit. */
  readonly serviceRecords: readonly ServiceRecords[];
  readonly routeErrors?: ErrorsByRoute | undefined;
  readonly runs: readonly JobRun[];
  readonly placementProblems?: readonly ClusterProblem[];
  readonly ageMsOf: AgeMsOf;
  readonly removedNodeOptionsOf?: (volumeId: string) => RemovedNodeOptions;
  /** Returns a hint for the user if the task is waiting for the node that stores its volume's data. */
  readonly volumeWaitHintOf: (taskId: string) => string | undefined;
};

export function findProblems(views: ClusterViews, nowMs: number): readonly ClusterProblem[] {
  const tasksByService = Map.groupBy(views.tasks, ({ serviceId }) => serviceId);
  const runsByJob = Map.groupBy(views.runs, ({ serviceId }): string => serviceId);
  const runtimeFailures = findRuntimeFailures(views.tasks, views.rejectedTasks ?? []);
  return [
    ...views.nodes.flatMap((node) => nodeProblems(node, views, runtimeFailures.get(node.id))),
    ...views.services.flatMap((service) =>
      serviceProblems(service).map((problem) => withUnservedRoutes(problem, service)),
    ),
    ...views.services.flatMap((service) => startingProblems(service, tasksByService.get(service.id) ?? [])),
    ...views.serviceRecords.flatMap((records) => serviceWarnings(records, nowMs)),
    ...views.serviceRecords.flatMap((records) => routeErrorProblems(records, views.services, views.routeErrors, nowMs)),
    ...(views.placementProblems ?? []),
    ...views.jobs.flatMap((job) =>
      jobProblems(job, tasksByService.get(job.id) ?? [], runsByJob.get(job.id) ?? [], views.volumeWaitHintOf),
    ),
    ...views.volumes.flatMap((volume) =>
      volumeProblems(volume, views.ageMsOf, views.volumes, views.removedNodeOptionsOf?.(volume.id)),
    ),
    ...views.volumeDeletions.flatMap((deletion) => deletionProblems(deletion, views.volumes)),
    ...views.certificates.flatMap((certificate) => certificateProblems(certificate, nowMs)),
    ...views.channels.flatMap(channelProblems),
    ...views.controllers.flatMap(controllerProblems),
    ...storageProblems(views.storage, views.pushShortfallBytes),
    ...(views.standby === undefined ? [] : standbyProblems(views.standby, views.storage.hostName, views)),
    ...restoreProblems(
      views.cluster?.restore,
      views.unreportedHosts ?? [],
      views.storage.hostName,
      views.serviceRecords.map(({ service }) => service.id),
      views.tokens.filter((token) => isActiveToken(token, nowMs)),
    ),
    ...clusterBackupProblems(views.cluster ?? {}, views.storage.hostName, nowMs),
    ...(views.registryLogins ?? []).flatMap(registryProblems),
    ...tokenProblems(views.tokens, nowMs),
    ...grantProblems(views.tokens, views.stackGrants ?? [], nowMs),
  ]
    .filter(({ subject }) => !waitsForRebuild(views.cluster?.rebuild, subject))
    .map((problem) => {
      const node = views.rootCauseNodeOf(problem);
      return node === undefined ? problem : { ...problem, causedByNode: { id: node.id, name: node.name } };
    })
    .sort(compareProblems);
}
