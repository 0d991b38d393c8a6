// Handles the API endpoints for rollouts, and builds the views of rollouts and of a service's version history.

import type { RolloutDetailView, RolloutView, VersionHistoryView } from "#contract/services/rollouts.ts";
import type * as contract from "#contract/services/rollouts.ts";
import { optionalField } from "#core/base/optional-field.ts";
import { resolveService } from "#core/commands/base/resolve.ts";
import { describeDigestChange } from "#core/commands/images/image-digests.ts";
import { describeSpecChange } from "#core/commands/services/describe-change.ts";
import { abortRollout, pauseRollout, promoteRollout, resumeRollout } from "#core/commands/services/rollouts.ts";
import { specOf } from "#core/facts/services/current-version.ts";
import { supersedeCauseOf, isInProgress, phaseOf } from "#core/facts/services/rollouts.ts";
import { versionsOf } from "#core/facts/services/versions.ts";
import { removedNeedOf } from "#core/facts/stacks/removed-needs.ts";
import { rollbackWarnings } from "#core/facts/stacks/rollback-warnings.ts";
import type { Service, ServiceVersion } from "#core/model/records.ts";
import type { Rollout } from "#core/model/services/rollout.ts";
import type { State, World } from "#core/model/world.ts";
import { type Handlers, mutate, requireStackAccess } from "../../server/bind.ts";
import type { ApiDependencies } from "../../server/dependencies.ts";
import { toIsoTime } from "../../views/base/view-helpers.ts";
import { serviceView, summarizeService } from "../../views/services/service-views.ts";

export function rolloutHandlers(deps: ApiDependencies): Handlers<typeof contract> {
  const { backend } = deps;

  const commandHandler =
    (action: string, command: typeof pauseRollout): Handlers<typeof contract>["POST /v1/rollouts/{ref}/abort"] =>
    async ({ params, actor, ifMatch }) => {
      const before = resolveService(backend.world().state, params.ref);
      const { id, stack } = before;
      const specBefore = specOf(backend.world().state, before);
      requireStackAccess(deps, actor, action, stack);
      const service = (await mutate(deps, actor, action, command({ ref: id, ifMatch }))).result;
      const world = backend.world();
      const tasks = [...world.state.task.values()].filter((task) => task.serviceId === id);
      const view = serviceView(world, backend.nowMs(), summarizeService(world, service, tasks));
      const warnings = rollbackWarnings(specBefore, specOf(world.state, service));
      return { ...view, ...(warnings.length > 0 && { warnings }) };
    };
  return {
    "GET /v1/rollouts": ({ query }) => rolloutViews(backend.world(), query.stack),
    "GET /v1/rollouts/{ref}": ({ params }) =>
      rolloutDetailView(backend.world(), resolveService(backend.world().state, params.ref)),
    "POST /v1/rollouts/{ref}/pause": commandHandler("rollout.pause", pauseRollout),
    "POST /v1/rollouts/{ref}/resume": commandHandler("rollout.resume", resumeRollout),
    "POST /v1/rollouts/{ref}/abort": commandHandler("rollout.abort", abortRollout),
    "POST /v1/rollouts/{ref}/promote": commandHandler("rollout.promote", promoteRollout),
  };
}

/** Returns the rollouts of all services, except first deploys. Rollouts in progress come first, then the newest. */
export function rolloutViews({ state }: World, stack?: string): readonly RolloutView[] {
  const views = [...state.service.values()]
    .filter((service) => stack === undefined || service.stack === stack)
    .flatMap((service) => rolloutViewOf(state, service) ?? []);
  return views.sort(
    (a, b) =>
      Number(b.isUnderWay) - Number(a.isUnderWay) ||
      (a.startedAt < b.startedAt ? 1 : a.startedAt > b.startedAt ? -1 : a.service < b.service ? -1 : 1),
  );
}

/** Returns a service's rollout, if any, and all stored versions, newest first. */
function rolloutDetailView({ state }: World, service: Service): RolloutDetailView {
  const versions = versionsOf(state, service.id);
  const runningTasks = [...state.task.values()].filter(
    ({ id, serviceId, desired }) =>
      serviceId === service.id && desired === "running" && state.taskStatus.get(id)?.state === "running",
  );
  const replacedBy = ({ replacedVersion }: ServiceVersion, index: number): ServiceVersion | undefined =>
    replacedVersion === undefined ? versions[index - 1] : versions.find(({ version }) => version === replacedVersion);
  const views = versions.map((version, index) => ({
    ...versionView(service, version, replacedBy(version, index)),
    ...optionalField("lacks", describeRemovedNeed(state, version)),
    running: runningTasks.filter(({ specVersion }) => specVersion === version.version).length,
  }));
  return {
    serviceId: service.id,
    service: service.name,
    ...optionalField("rollout", rolloutViewOf(state, service)),
    versions: views.toReversed(),
  };
}

/**
 * Builds the view of a service's current rollout. In the state "trial", new tasks run beside the old tasks and are
 * promoted after `holdMs`. In the state "switched" (blue-green), the new tasks get the traffic and the old tasks are
 * kept for `keepMs`.
 */
function rolloutViewOf(state: State, service: Service): RolloutView | undefined {
  const rollout = state.rollout.get(service.id);
  if (rollout === undefined || rollout.toVersion !== service.version || rollout.fromVersion === undefined)
    return undefined;
  const { strategy } = specOf(state, service).update;
  const phase = phaseOf(rollout);
  const isTrialHealthy = rollout.state === "trial" && rollout.healthySinceMs !== undefined;
  const holdMs = isTrialHealthy ? strategy?.holdMs : undefined;
  const keepMs = rollout.state === "switched" && strategy?.kind === "blue-green" ? strategy.keepMs : undefined;
  return {
    service: service.name,
    serviceId: service.id,
    ...optionalField("stack", service.stack),
    fromVersion: rollout.fromVersion,
    toVersion: rollout.toVersion,
    strategy: service.isRollback ? "rollback" : (strategy?.kind ?? "rolling"),
    state: rollout.state,
    phase,
    isUnderWay: isInProgress(rollout),
    waitsForPromotion: isTrialHealthy && strategy?.holdMs === undefined,
    message: rollout.message,
    ...optionalField("progress", progressOf(rollout)),
    startedAt: toIsoTime(rollout.startedAtMs),
    ...optionalField("completedAt", rollout.completedAtMs === undefined ? undefined : toIsoTime(rollout.completedAtMs)),
    ...optionalField(
      "promotesAt",
      holdMs === undefined ? undefined : toIsoTime((rollout.healthySinceMs ?? 0) + holdMs),
    ),
    ...optionalField("keptUntil", keepMs === undefined ? undefined : toIsoTime((rollout.promotedAtMs ?? 0) + keepMs)),
  };
}

/** Returns the progress of an unfinished rollout: `done` is the number of updated replicas, and `of` is the total. */
function progressOf({ progress, state }: Rollout): RolloutView["progress"] {
  if (progress === undefined || progress.total === 0 || state === "completed" || state === "rolled_back")
    return undefined;
  return { done: progress.done, of: progress.total };
}

function describeRemovedNeed(state: State, version: ServiceVersion): string | undefined {
  const need = removedNeedOf(state, version);
  return need && `${need.kind} ${need.name}`;
}

function versionView(
  service: Service,
  version: ServiceVersion,
  previousVersion: ServiceVersion | undefined,
): VersionHistoryView {
  const { outcome } = version;
  return {
    version: version.version,
    isCurrent: version.version === service.version,
    stable: version.stable,
    image: version.spec.template.container.image,
    ...optionalField("imageDigest", version.imageDigest),
    ...optionalField("by", version.createdBy),
    ...optionalField("person", version.person),
    ...optionalField("reason", version.reason),
    ...optionalField("source", version.source),
    createdAt: toIsoTime(version.createdAtMs),
    ...(supersedeCauseOf(version) === "rollback" ? { wasRolledBack: true as const } : {}),
    ...optionalField(
      "outcome",
      outcome === undefined
        ? undefined
        : { state: outcome.state, message: outcome.message, at: toIsoTime(outcome.atMs) },
    ),
    ...optionalField("comparedTo", previousVersion?.version),
    changes:
      previousVersion === undefined
        ? []
        : [
            ...describeDigestChange(previousVersion, version),
            ...describeSpecChange(previousVersion.spec, version.spec),
          ],
  };
}
