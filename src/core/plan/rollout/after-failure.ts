// Decides what follows a failed update if the Compose file has no `failure_action`. The service returns to the version
// that worked, unless that could harm data: an older program may not understand what a newer one has written. Pure.

import { deepEqual } from "../../base/canonical.ts";
import { dataRollbackAdvice } from "../../facts/cluster/update-backups.ts";
import { awaitsFronts } from "../../facts/services/rollouts.ts";
import { servesWithErrors } from "../../facts/services/served-ports.ts";
import { failedAttempts } from "../../facts/services/tasks.ts";
import { migrationsSince } from "../../facts/stacks/completed-migrations.ts";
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
  | {
      readonly kind: "pause";
      readonly note: string;
      readonly isDataNewer?: true;
      readonly mayChange?: boolean;
      /** If these running tasks ended and had changed no data, the service could go back. */
      readonly unchecked?: readonly EvaluatedTask[];
    };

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
  const pause = (reason: string, mayChange = false): Extract<FailureResponse, { kind: "pause" }> => ({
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
  const isNewTaskStarting =
    awaitsFronts(rollout) ||
    snapshot.tasks.some(
      (task) => task.record.specVersion === rollout.toVersion && (isStarting(task) || servesWithErrors(task.record)),
    );
  if (cause === "no_progress" && isNewTaskStarting && view.canReachOtherData(snapshot.version))
    return {
      kind: "pause",
      note: noteOf(
        `the new task still runs, and may be migrating another service's data. If it becomes healthy, run \`davit rollout resume ${snapshot.service.name}\``,
      ),
    };
  const migrations = migrationsSince(view.wholeState, [{ id: snapshot.service.id, version: version.version }]);
  if (migrations.length > 0 && !stillServes(snapshot, version))
    return pause(`the migration ${migrations.join(", ")} has run, and the old version might damage its data`);
  const suspects = (
    isPrevious ? writers : withData.filter(({ record }) => record.specVersion > version.version)
  ).filter(({ record }) => !hasSameCodeAndData(snapshot.versionOf(record.specVersion), version));
  const changedPath = suspects.map(({ status }) => status?.dataCheck?.changedPath).find((path) => path !== undefined);
  if (changedPath !== undefined)
    return pause(`${changedPath} has changed since the new version started, and the old one might damage it`);
  const doubt = "the new version may have changed the data, and the old one might damage it";
  if (rollout.isDataNewer && !isPrevious) return pause(doubt);
  const unchecked = suspects.filter(({ status }) => status?.dataCheck === undefined || isUp(status.state));
  if (!unchecked.every(canBeChecked)) return pause(doubt);
  const areEnding = unchecked.every(({ record }) => record.routeCheck?.role === "failed");
  if (unchecked.length > 0) return { ...pause(doubt, areEnding), unchecked };
  return { kind: "rollback", version, writers: writers.filter(({ isActive, isHealthy }) => isActive && !isHealthy) };
}

/** Whether each replica still has its task of this version, so that going back starts nothing. */
function stillServes({ tasks, versionOf }: ServiceSnapshot, { templateHash }: ServiceVersion): boolean {
  const active = tasks.filter(({ isActive }) => isActive);
  const slotOf = ({ record }: EvaluatedTask): string | number => record.boundNodeId ?? record.slot;
  const old = active.filter(({ record }) => versionOf(record.specVersion)?.templateHash === templateHash);
  return old.length > 0 && new Set(old.map(slotOf)).size === new Set(active.map(slotOf)).size;
}

/**
 * The version to which davit has gone back fails too. A change of a variable alone did not keep davit from going back,
 * but what the failed version wrote is now the likely cause.
 */
export function afterFailedReturn(view: ClusterView, { service, tasks }: ServiceSnapshot): FailureResponse {
  const writer = tasks.findLast(
    ({ record, status }) =>
      record.specVersion === service.previousVersion && status?.dataCheck?.changedPath !== undefined,
  );
  if (writer === undefined) return { kind: "pause", note: "" };
  const [volume] = writer.record.volumes;
  const remedy =
    dataRollbackAdvice(view.wholeState, service.stack) ??
    `\`davit rollback --data\` has no backup from before this update${volume === undefined ? "" : `, but \`davit volume restore ${volume}\` returns the last one, if there is any`}`;
  const note = `; version ${service.previousVersion} has changed ${writer.status?.dataCheck?.changedPath}, which version ${service.version} may be unable to use. ${remedy}`;
  return { kind: "pause", note, isDataNewer: true };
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

/** An agent notes the data before the first attempt of an update, and compares it when that has failed. */
function canBeChecked({ record, status, isActive }: EvaluatedTask): boolean {
  return isActive && record.startCause === "update" && status?.attempt === 1 && isUp(status.state);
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
