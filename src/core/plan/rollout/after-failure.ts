// Decides what follows a failed update if the Compose file has no `failure_action`. The service returns to the version
// that worked, unless that could harm data: an older program may not understand what a newer one has written. Pure.

import { deepEqual } from "../../base/canonical.ts";
import { failedAttempts } from "../../facts/services/tasks.ts";
import { localDataOf } from "../../facts/volumes/local-data.ts";
import type { ServiceVersion } from "../../model/records.ts";
import type { PauseCause, Rollout } from "../../model/services/rollout.ts";
import type { ClusterView } from "../view/cluster-view.ts";
import { hasData } from "../view/has-data.ts";
import type { EvaluatedTask, ServiceSnapshot } from "../view/service-snapshot.ts";

export type FailureResponse =
  /** `writers` must stop at once, because their next attempt could change the data. */
  | { readonly kind: "rollback"; readonly version: ServiceVersion; readonly writers: readonly EvaluatedTask[] }
  /** `note` is added to the rollout's message. With `mayChange`, the end of a running attempt decides. */
  | { readonly kind: "pause"; readonly note: string; readonly isDataNewer?: true; readonly mayChange?: boolean };

/** `version` is the one to which the service can return. */
export function defaultFailureResponse(
  view: ClusterView,
  snapshot: ServiceSnapshot,
  rollout: Rollout,
  version: ServiceVersion,
  cause: PauseCause | undefined,
): FailureResponse {
  const isPrevious = version.version === rollout.fromVersion;
  const hasWorked = version.stable || (isPrevious && rollout.wasHealthy === true);
  if (!hasWorked || view.mustComplete(snapshot.service)) return { kind: "pause", note: "" };
  const noteOf = (reason: string): string => `; davit did not go back to version ${version.version}, because ${reason}`;
  const pause = (reason: string, mayChange = false): FailureResponse => ({
    kind: "pause",
    note: noteOf(reason),
    isDataNewer: true,
    mayChange,
  });
  const withData = snapshot.tasks.filter((task) => mayHaveRun(task) && hasData(view, task));
  // The version of a rollback also has ended tasks from the time before the update.
  const sinceMs = snapshot.service.isRollback ? rollout.startedAtMs : 0;
  const writers = withData.filter(
    ({ record }) => record.specVersion === rollout.toVersion && record.createdAtMs >= sinceMs,
  );
  const starting = writers.filter(isStarting);
  if (starting.length > 0)
    return pause(
      "the new task still runs, and may be converting its data",
      starting.every(({ status }) => failedAttempts(status) > 0),
    );
  const isNewTaskStarting = snapshot.tasks.some(
    (task) => task.record.specVersion === rollout.toVersion && isStarting(task),
  );
  if (cause === "no_progress" && isNewTaskStarting && view.canReachOtherData(snapshot.version))
    return {
      kind: "pause",
      note: noteOf(
        `the new task still runs, and may be migrating another service's data. If it becomes healthy, run davit rollout resume ${snapshot.service.name}`,
      ),
    };
  const suspects = (
    isPrevious ? writers : withData.filter(({ record }) => record.specVersion > version.version)
  ).filter(({ record }) => !hasSameCodeAndData(snapshot.versionOf(record.specVersion), version));
  const changedPath = suspects.map(({ status }) => status?.dataCheck?.changedPath).find((path) => path !== undefined);
  if (changedPath !== undefined)
    return pause(`${changedPath} has changed since the new version started, and the old one might damage it`);
  if (
    (rollout.isDataNewer && !isPrevious) ||
    suspects.some(({ status }) => status?.dataCheck === undefined || isUp(status.state))
  )
    return pause("the new version may have changed the data, and the old one might damage it");
  return { kind: "rollback", version, writers: writers.filter(({ isActive, isHealthy }) => isActive && !isHealthy) };
}

/** The same rules for a new service, which has taken the place of `earlier`, the version of a removed one. */
export function mayHaveNewerData(
  view: ClusterView,
  { tasks, version }: ServiceSnapshot,
  earlier: ServiceVersion,
): boolean {
  const writers = tasks.filter((task) => mayHaveRun(task) && hasData(view, task));
  if (writers.some(isStarting)) return true;
  return (
    !hasSameCodeAndData(version, earlier) &&
    writers.some(
      ({ status }) =>
        status?.dataCheck === undefined || status.dataCheck.changedPath !== undefined || isUp(status.state),
    )
  );
}

function isStarting({ isActive, isHealthy, status }: EvaluatedTask): boolean {
  return isActive && !isHealthy && isUp(status?.state);
}

function isUp(state: string | undefined): boolean {
  return state === "starting" || state === "running";
}

/** An attempt that could not get its image or create its container has touched nothing. */
function mayHaveRun({ status }: EvaluatedTask): boolean {
  if (status === undefined) return false;
  const { state, startedAtMs, exitCode, dataCheck, failureCause } = status;
  const hasExited = failureCause === "exit" || failureCause === "health_check" || failureCause === "external_stop";
  return isUp(state) || hasExited || (startedAtMs ?? exitCode ?? dataCheck) !== undefined;
}

/** Code can be in any file or folder that a deployment sends. With other volumes, new writes would stay behind. */
function hasSameCodeAndData(version: ServiceVersion | undefined, other: ServiceVersion): boolean {
  const partsOf = ({ imageDigest = "", spec }: ServiceVersion): unknown => {
    const { container } = spec.template;
    const sentFiles = container.mounts.filter(
      (mount) =>
        mount.kind === "folder" || mount.kind === "config" || (mount.kind === "volume" && mount.edit !== undefined),
    );
    return [container.image, imageDigest, sentFiles, localDataOf(container)];
  };
  return version !== undefined && deepEqual(partsOf(version), partsOf(other));
}
