// Derives facts about a rollout: its phase, the policy that applies, the rollback target and the outcome of each
// version. Pure.

import type { Change, Service, ServiceVersion, SupersedeCause, Task } from "../../model/records.ts";
import type { Rollout, RolloutState } from "../../model/services/rollout.ts";
import type { ServiceSpec } from "../../model/services/service-spec.ts";
import {
  DEFAULT_PROGRESS_DEADLINE_MS,
  type CountOrPercent,
  type UpdatePolicy,
  type UpdateStrategy,
} from "../../model/services/update-policy.ts";
import { type State, versionKey } from "../../model/world.ts";

/** Returns the rollout of the service's last change, once the planner has started it. */
export function currentRolloutOf(state: State, { id, version, forceUpdateCount }: Service): Rollout | undefined {
  const rollout = state.rollout.get(id);
  return rollout?.toVersion === version && rollout.forceUpdateCount === forceUpdateCount ? rollout : undefined;
}

/** Whether the rollout waits for a user to resume it. */
export function isPaused({ state }: Rollout): boolean {
  return state === "paused" || state === "rollback_paused";
}

/**
 * Whether the rollout was paused by a failure or a missed deadline, rather than by a user. The rollout's target version
 * then gets no new tasks.
 */
export function isPausedByFailure(rollout: Rollout): boolean {
  return isPaused(rollout) && rollout.paused?.isManual !== true;
}

/** Returns the rollout's state or, if it is paused, the state before the pause. */
export function phaseOf(rollout: Rollout): RolloutState {
  if (!isPaused(rollout)) return rollout.state;
  return rollout.paused?.previousState ?? (rollout.state === "paused" ? "updating" : "rolling_back");
}

/**
 * Whether old and new tasks run side by side. `trial` is the canary or blue-green preview phase. `switched` means that
 * a blue-green update has moved traffic to the new tasks.
 */
export function runsBothVersions(rollout: Rollout | undefined): rollout is Rollout {
  if (rollout === undefined) return false;
  const phase = phaseOf(rollout);
  return phase === "trial" || phase === "switched";
}

/** Whether the update has replaced its tasks, and a route in front of it has yet to answer as before. */
export function awaitsFronts(rollout: Rollout | undefined): boolean {
  return rollout?.fronts !== undefined && ["watching", "switched"].includes(phaseOf(rollout));
}

/** Whether the rollout is in progress, even if paused. */
export function isInProgress(rollout: Rollout): boolean {
  return IN_PROGRESS_STATES.has(rollout.state);
}

const IN_PROGRESS_STATES: ReadonlySet<RolloutState> = new Set([
  "trial",
  "switched",
  "updating",
  "rolling_back",
  "paused",
  "rollback_paused",
]);

/** Returns the update policy or, during a rollback, the rollback policy. */
export function policyOf(spec: ServiceSpec, rollout: Rollout): UpdatePolicy {
  return phaseOf(rollout) === "rolling_back" ? spec.rollback : spec.update;
}

/** Returns the policy with its parallelism resolved to a number of slots (replicas). 0 means all. */
export function resolvedPolicyOf(spec: ServiceSpec, rollout: Rollout, slotCount: number): UpdatePolicy {
  const policy = policyOf(spec, rollout);
  return { ...policy, parallelism: parallelismOf(policy, slotCount) };
}

/** Returns how many slots may be updated at once (0 means all). */
export function parallelismOf({ parallelism, parallelismPercent }: UpdatePolicy, slotCount: number): number {
  return parallelismPercent === undefined ? parallelism : resolveCount({ percent: parallelismPercent }, slotCount);
}

/**
 * Resolves a task count or a percentage to a number of at most `total`. A percentage is rounded down, but not below
 * one.
 */
export function resolveCount(amount: CountOrPercent, total: number): number {
  const requested = "tasks" in amount ? amount.tasks : Math.max(1, Math.floor((amount.percent * total) / 100));
  return Math.min(requested, total);
}

/** Returns how many slots get a new task during the canary or blue-green preview phase. */
export function trialSlotCount(strategy: UpdateStrategy | undefined, slotCount: number): number {
  if (strategy === undefined) return 0;
  return strategy.kind === "canary" ? resolveCount(strategy.canaries, slotCount) : slotCount;
}

export function progressDeadlineMs(policy: UpdatePolicy): number {
  return policy.progressDeadlineMs ?? DEFAULT_PROGRESS_DEADLINE_MS;
}

/** Formats a duration, for example "10 min" or "90 s". */
export function formatRoundedDuration(ms: number): string {
  if (ms >= 7_200_000) return `${Math.round(ms / 3_600_000)} h`;
  return ms >= 120_000 ? `${Math.round(ms / 60_000)} min` : `${ms / 1_000} s`;
}

/** Looks up a stored version of one service by its number. */
type VersionLookup = (version: number) => ServiceVersion | undefined;

/** Whether a task of this version has got a node. `tasks` are all tasks of the service. */
export function hasEverStarted({ version, stable }: ServiceVersion, tasks: readonly Task[]): boolean {
  return stable || tasks.some(({ specVersion, nodeId }) => specVersion === version && nodeId !== undefined);
}

/** Whether a rollback has undone this version. davit returns to such a version only if a user asks for it. */
export function isRejected({ rejectedVersions }: Service, version: ServiceVersion): boolean {
  return rejectedVersions?.includes(version.version) ?? supersedeCauseOf(version) === "rollback";
}

/** Whether the version was rolled out without a failure, and has not been rejected since. */
export function isGoodVersion(service: Service, version: ServiceVersion): boolean {
  return version.stable && !isRejected(service, version);
}

/**
 * Returns the target of an automatic rollback: the newest earlier good version, or else the previous version unless it
 * was rejected. Returns undefined for a first deployment and for a forced restart of the same version.
 */
export function lastGoodVersion(
  service: Service,
  versionOf: VersionLookup,
  rollout: Rollout,
): ServiceVersion | undefined {
  if (rollout.fromVersion === undefined || rollout.fromVersion === rollout.toVersion) return undefined;
  for (let version = Math.min(rollout.fromVersion, rollout.toVersion - 1); version > 0; version--) {
    const candidate = versionOf(version);
    if (candidate !== undefined && isGoodVersion(service, candidate)) return candidate;
  }
  const previous = versionOf(rollout.fromVersion);
  return previous === undefined || isRejected(service, previous) ? undefined : previous;
}

/**
 * Returns the target of a manual rollback: the previous version if it was fully rolled out and is still stored, or else
 * the last good version.
 */
export function manualRollbackVersion(state: State, service: Service, rollout: Rollout): ServiceVersion | undefined {
  if (rollout.fromVersion === undefined || rollout.fromVersion === rollout.toVersion) return undefined;
  const versionOf: VersionLookup = (version) => state.serviceVersion.get(versionKey(service.id, version));
  const previousVersion = versionOf(rollout.fromVersion);
  const wasRolledOut =
    previousVersion?.stable === true ||
    previousVersion?.outcome?.state === "completed" ||
    previousVersion?.outcome?.state === "rolled_back";
  return wasRolledOut ? previousVersion : lastGoodVersion(service, versionOf, rollout);
}

/**
 * Returns the changes that save a rollout's state as the outcome of its version. A version that is superseded during
 * its rollout also gets its outcome here.
 */
export function versionOutcomeChanges(rollout: Rollout, atMs: number, state: State): readonly Change[] {
  const putOutcome = (number: number, outcome: ServiceVersion["outcome"] & object): readonly Change[] => {
    const version = state.serviceVersion.get(versionKey(rollout.id, number));
    return version === undefined ? [] : [{ op: "put", kind: "serviceVersion", record: { ...version, outcome } }];
  };
  const previousRollout = state.rollout.get(rollout.id);
  const { toVersion, message } = rollout;
  const isRollingBack = rollout.state === "rolling_back";
  const isSuperseded =
    previousRollout !== undefined &&
    previousRollout.toVersion !== toVersion &&
    (isRollingBack || !hasFinished(previousRollout.state));
  const hasFailed = isSuperseded && hasShownFailure(previousRollout);
  const reason = isRollingBack
    ? message
    : `${hasFailed ? "its update failed; " : ""}version ${toVersion} took over from it`;
  const supersededBy = isRollingBack ? "rollback" : hasFailed ? "update_after_failure" : "update";
  const supersededChanges = isSuperseded
    ? putOutcome(previousRollout.toVersion, { state: "superseded", message: reason, atMs, supersededBy })
    : [];
  return [...supersededChanges, ...putOutcome(toVersion, { state: rollout.state, message, atMs })];
}

/** An update whose dependencies were never met has failed too, and so has a first deployment whose tasks crash. */
function hasShownFailure(rollout: Rollout): boolean {
  const isFailingFirst = rollout.fromVersion === undefined && rollout.failedTaskIds.length > 0;
  return isPausedByFailure(rollout) || rollout.isBlocked === true || isFailingFirst;
}

export function supersedeCauseOf({ outcome }: ServiceVersion): SupersedeCause | undefined {
  return outcome?.state === "superseded" ? outcome.supersededBy : undefined;
}

/** Whether the update to this version had failed when a later deployment replaced it. */
export function wasReplacedAfterFailure(version: ServiceVersion): boolean {
  return !version.stable && supersedeCauseOf(version) === "update_after_failure";
}

function hasFinished(state: RolloutState): boolean {
  return state === "completed" || state === "rolled_back";
}
