// Defines the commands for a single service: scale, update, restart, roll back and remove. Each command increments the
// service's `index` (its revision number) once, or changes nothing. Pure.

import type { ServicePatch } from "#contract/services/services.ts";
import { DavitError } from "../../base/errors.ts";
import { optionalField } from "../../base/optional-field.ts";
import { dashboardOf } from "../../facts/access/dashboard.ts";
import { inheritedSkip, withCompletedVersions, withSkipIfCompleted } from "../../facts/services/completed-versions.ts";
import { currentVersion, specOf } from "../../facts/services/current-version.ts";
import { wasReplacedAfterFailure } from "../../facts/services/rollouts.ts";
import { sidecarsByMainId } from "../../facts/services/sidecars.ts";
import { rollbackTarget, versionsOf } from "../../facts/services/versions.ts";
import { removedNeedOf } from "../../facts/stacks/removed-needs.ts";
import { isServerlessFunction } from "../../model/functions/function.ts";
import type { Service } from "../../model/records.ts";
import { withoutIdleReplicas, desiredReplicas } from "../../model/scale.ts";
import { isProgram } from "../../model/services/program.ts";
import { isJobMode, type ServiceSpec } from "../../model/services/service-spec.ts";
import { hasSameSpec } from "../../model/services/spec-hash.ts";
import { automaticAfter } from "../../model/services/update-policy.ts";
import { type State, versionKey } from "../../model/world.ts";
import { checkRecordVersion, ChangeSet, type IfMatch, type Unindexed } from "../base/change-set.ts";
import { type Command, type CommandContext, type CommandOutcome, standardEvent, unchanged } from "../base/command.ts";
import { resolveService } from "../base/resolve.ts";
import { checkWithinBounds } from "../checks/check-autoscale.ts";
import { dependentsToRestart } from "../checks/check-dependencies.ts";
import { checkEditedFiles } from "../checks/check-edited-files.ts";
import { validateFunctionData } from "../checks/check-function-data.ts";
import { findDashboardConflicts } from "../checks/check-ingress.ts";
import { checkHasOwnReplicas, validateMainServices } from "../checks/check-sidecars.ts";
import { definitePortConflict, checkReplicas, checkService } from "../checks/check-spec.ts";
import { checkStartable } from "../checks/check-startable.ts";
import { throwIfInvalid } from "../checks/validation-error.ts";
import { describeDigestChange, nextImageDigest, nextTemplateHash } from "../images/image-digests.ts";
import { recordRejections, withStoredImage } from "../images/images.ts";
import { releaseAddress } from "../network/service-address.ts";
import { needsRestartForFiles } from "../volumes/volume-edits.ts";
import { describeModeChange, describeSpecChange, joinDifferences } from "./describe-change.ts";
import { retryFailedRollout } from "./retry-rollout.ts";
import { addVersion, rejectedAfterRollback, versionBeforeDeployment } from "./versions.ts";

/**
 * `ref` is a name, ID or ID prefix. `ifMatch` is the index (revision number) that the caller expects the service to
 * have, if any.
 */
export type ServiceRef = { readonly ref: string; readonly ifMatch?: IfMatch | undefined };

/**
 * Sets the number of replicas. A service that is stopped, or scaled to zero while idle, starts again. Throws
 * `conflict` for a service that is not replicated.
 */
export function scaleService(input: ServiceRef & { readonly replicas: number }): Command<Service> {
  return (state, { nowMs }) => {
    const service = findServiceForUpdate(state, "scale", input);
    checkReplicas(`scale ${service.name}`, input.replicas);
    checkHasOwnReplicas(`scale ${service.name}`, specOf(state, service));
    if (isJobMode(service.mode)) {
      throw new DavitError(
        "conflict",
        `cannot scale ${service.name}: it is a job, and its Compose file sets the number of completions`,
        {
          hint: "change deploy.replicas in the Compose file, and deploy it",
        },
      );
    }
    if (service.mode.kind !== "replicated") {
      throw new DavitError(
        "conflict",
        `cannot scale ${service.name}: it is ${service.mode.kind}, so it runs one task on each node`,
        {
          hint: "use a placement constraint to choose the nodes, or deploy it as replicated",
        },
      );
    }
    const scaledSpec = { ...specOf(state, service), mode: { ...service.mode, replicas: input.replicas } };
    throwIfInvalid(`scale ${service.name}`, validateFunctionData(scaledSpec));
    checkWithinBounds(`scale ${service.name}`, specOf(state, service), input.replicas);
    if (service.mode.replicas === input.replicas && service.idleReplicas === undefined && service.stopped !== true)
      return unchanged(service);
    const change = `replicas ${desiredReplicas(service)} → ${input.replicas}`;
    const next: Unindexed<"service"> = {
      ...withoutStoppedFlag(withoutIdleReplicas(service)),
      mode: { kind: "replicated", replicas: input.replicas },
      updatedAtMs: nowMs,
    };
    return replaceService(service, next, "service.scaled", change);
  };
}

/**
 * Applies a patch to the specification. Without `force`, a patch that changes nothing only retries the service's failed
 * update, if there is one.
 */
export function updateService(input: ServiceRef & { readonly patch: ServicePatch }): Command<Service> {
  return (state, context) => {
    const service = findServiceForUpdate(state, "update", input);
    const { patch } = input;
    const current = currentVersion(state, service);
    const patchedSpec = applyPatch(specOf(state, service), patch);
    const spec =
      patch.image === undefined ? patchedSpec : withStoredImage(state, `update ${service.name}`, patchedSpec);
    checkService(`update ${service.name}`, spec, context);
    checkStartable(state, `update ${service.name}`, [spec]);
    if (patch.replicas !== undefined) checkWithinBounds(`update ${service.name}`, spec, patch.replicas);
    const modeChange = describeModeChange(service.mode, spec.mode);
    if (modeChange !== undefined) checkHasOwnReplicas(`update ${service.name}`, spec);
    checkFitsSidecars(state, `update ${service.name}`, spec);
    const imageDigest = nextImageDigest(current, spec, context, patch.force === true);
    const needsNewVersion = !hasSameSpec(current, spec, context.hash) || imageDigest !== current.imageDigest;
    const differences = [
      ...describeDigestChange(current, { spec, imageDigest }),
      ...(needsNewVersion ? describeSpecChange(current.spec, spec) : []),
      ...(modeChange === undefined ? [] : [modeChange]),
      ...(patch.force === true ? ["all tasks replaced (--force)"] : []),
    ];
    const changeSet = new ChangeSet();
    if (differences.length === 0) {
      const retry = retryFailedRollout(state, changeSet, service, context.nowMs);
      return retry === undefined ? unchanged(service) : changeSet.finish(retry.updatedService);
    }
    const next = applySpec(
      state,
      changeSet,
      service,
      spec,
      { createsVersion: needsNewVersion, force: patch.force === true, reason: joinDifferences(differences) },
      context,
    );
    changeSet.addEvent(standardEvent("service.updated", next, joinDifferences(differences)));
    const templateHash = nextTemplateHash(current, spec, imageDigest, context);
    if (patch.force === true || templateHash !== current.templateHash)
      restartDependents(state, changeSet, [next], context);
    return changeSet.finish(next);
  };
}

/**
 * Replaces every task with a new one of the same version, following the update policy. It does so by incrementing the
 * service's `forceUpdateCount` counter. A stopped service is started. Throws `conflict` for a job.
 */
export function restartService(input: ServiceRef): Command<Service> {
  return (state, context) => {
    const service = findServiceForUpdate(state, "restart", input);
    if (isJobMode(service.mode))
      throw new DavitError("conflict", `cannot restart ${service.name}: it is a job`, {
        hint: `to run it now: \`davit job run ${service.name}\``,
      });
    const changeSet = new ChangeSet();
    const [current, spec] = [currentVersion(state, service), specOf(state, service)];
    // With `pull_policy: always`, the tag may have a new digest, which makes a new version.
    const imageDigest = nextImageDigest(current, spec, context, true);
    const reason = joinDifferences(["restarted by request", ...describeDigestChange(current, { spec, imageDigest })]);
    const change = { createsVersion: imageDigest !== current.imageDigest, force: true, reason };
    const next = applySpec(state, changeSet, withoutStoppedFlag(service), spec, change, context);
    changeSet.addEvent(standardEvent("service.restarted", next, "its tasks are replaced as in an update"));
    restartDependents(state, changeSet, [next], context);
    return changeSet.finish(next);
  };
}

/** Rolls a service back to an earlier version, by default the previous one. The number of replicas is kept. */
export function rollbackService(input: ServiceRef & { readonly targetVersion?: number | undefined }): Command<Service> {
  return (state, context) => {
    const service = findServiceForUpdate(state, "roll back", input);
    if (input.targetVersion === undefined) checkEditedFiles(state, service.name, [service]);
    const storedVersions = versionsOf(state, service.id).map((version) => version.version);
    const chooseHint = `available versions: ${storedVersions.join(", ")}. Choose one with --to in \`davit service rollback\``;
    if (service.isAutoRollback === true && (input.targetVersion ?? service.version) === service.version)
      return confirmRollback(state, service);
    if (input.targetVersion === undefined && service.isAborted === true) {
      throw new DavitError(
        "conflict",
        `cannot roll back ${service.name}: it has already returned to version ${service.version}, because the update to version ${service.previousVersion} was aborted`,
        { hint: chooseHint },
      );
    }
    const targetVersion = input.targetVersion ?? rollbackTarget(state, service)?.version ?? service.previousVersion;
    if (targetVersion === undefined) {
      throw new DavitError("conflict", `cannot roll back ${service.name}: it has no previous version`, {
        hint: "change the Compose file and run `davit deploy`",
      });
    }
    const target = state.serviceVersion.get(versionKey(service.id, targetVersion));
    if (input.targetVersion === undefined && target !== undefined && wasReplacedAfterFailure(target))
      throw new DavitError(
        "conflict",
        `cannot roll back ${service.name}: its earlier version ${targetVersion} has never worked`,
        {
          hint: `deploy a corrected file, or try it again with \`davit service rollback ${service.name} --to ${targetVersion}\``,
        },
      );
    if (!storedVersions.includes(targetVersion)) {
      throw new DavitError("not_found", `cannot roll back ${service.name}: there is no version ${targetVersion}`, {
        hint: `available versions: ${storedVersions.join(", ")}`,
      });
    }
    if (targetVersion === service.version) {
      throw new DavitError("conflict", `cannot roll back ${service.name}: it already has version ${targetVersion}`, {
        hint: chooseHint,
      });
    }
    const targetSpec = target?.spec;
    throwIfInvalid(
      `roll back ${service.name}`,
      findDashboardConflicts(targetSpec ? [targetSpec] : [], dashboardOf(state)),
    );
    if (targetSpec !== undefined) checkFitsSidecars(state, `roll back ${service.name}`, targetSpec);
    return revertToVersion(state, service, targetVersion, context);
  };
}

/**
 * Makes an automatic rollback the user's own. A script asks for one after a failed deployment, and cannot know that
 * davit has gone back already.
 */
export function confirmRollback(state: State, service: Service): CommandOutcome<Service> {
  const changeSet = new ChangeSet();
  return changeSet.finish(addRollbackConfirmation(state, changeSet, service));
}

export function addRollbackConfirmation(state: State, changeSet: ChangeSet, service: Service): Service {
  const { isAutoRollback: _isAuto, ...rest } = service;
  const rejectedVersions = rejectedAfterRollback(state, service, service.version);
  changeSet.addEvent(standardEvent("service.rolled_back", service, alreadyBackNote(service)));
  return changeSet.replace("service", service, { ...rest, rejectedVersions, isAborted: true });
}

export function alreadyBackNote({ version, previousVersion }: Service): string {
  return `davit has already gone back to version ${version}, because version ${previousVersion} failed`;
}

function checkFitsSidecars(state: State, action: string, spec: ServiceSpec): void {
  const others = [...state.service.values()].filter(({ stack, name }) => stack === spec.stack && name !== spec.name);
  throwIfInvalid(action, validateMainServices([spec], [spec, ...others.map((other) => specOf(state, other))]));
}

/** Switches the service to `targetVersion` at a user's request. `isAbort` is true if this aborts a running rollout. */
export function revertToVersion(
  state: State,
  service: Service,
  targetVersion: number,
  context: CommandContext,
  isAbort = false,
): CommandOutcome<Service> {
  const changeSet = new ChangeSet();
  checkNothingRemoved(state, service, targetVersion);
  const next = applyRollback(state, changeSet, service, targetVersion, context, isAbort);
  restartDependents(state, changeSet, [next], context);
  return changeSet.finish(next);
}

/** Adds the rollback of one service to a change set. The caller restarts its dependents. */
export function applyRollback(
  state: State,
  changeSet: ChangeSet,
  service: Service,
  targetVersion: number,
  context: CommandContext,
  isAbort = false,
): Service {
  const change = `version ${service.version} → ${targetVersion}${isAbort ? " (rollout aborted)" : ""}`;
  const next = changeSet.replace("service", service, {
    ...withoutLastChangeFields(withSkipIfCompleted(state, service, targetVersion)),
    version: targetVersion,
    ...(needsRestartForFiles(state, service, targetVersion) && { forceUpdateCount: service.forceUpdateCount + 1 }),
    previousVersion: service.version,
    rejectedVersions: rejectedAfterRollback(state, service, targetVersion),
    isRollback: true,
    ...(isAbort ? { isAborted: true } : {}),
    changeReason: `rolled back by request: ${change}`,
    updatedAtMs: context.nowMs,
  });
  changeSet.addEvent(standardEvent("service.rolled_back", next, change));
  return next;
}

/** Throws `conflict` if the version needs a volume, a secret or an image that has been removed. */
export function checkNothingRemoved(state: State, service: Pick<Service, "id" | "name">, version: number): void {
  const removed = removedNeedOf(state, state.serviceVersion.get(versionKey(service.id, version)));
  if (removed === undefined) return;
  const [need, hint] = {
    volume: ["mounts the volume", "deploy the earlier Compose file, with a volume that has the data"],
    secret: [
      "uses the secret",
      "create the secret again with the value that it had, or deploy the earlier Compose file",
    ],
    image: [
      "needs the image",
      "the disk had no room for it. Push that image again, or deploy the earlier files with `davit deploy --build`",
    ],
  }[removed.kind];
  throw new DavitError(
    "conflict",
    `cannot roll back ${service.name}: version ${version} ${need} ${removed.name}, which has been removed`,
    { hint },
  );
}

/** Returns the service without its `stopped` field, so that it has tasks again. */
export function withoutStoppedFlag({ stopped: _stopped, ...rest }: Service): Service {
  return rest;
}

/**
 * Returns the service without the fields that apply only to its last change, such as the user's rollout requests. If
 * the service was scaled down while idle, `withoutIdleReplicas` also scales it up again.
 */
export function withoutLastChangeFields({
  rolloutRequest: _rolloutRequests,
  isAutoRollback: _isAuto,
  isAborted: _isAborted,
  isPartialDeployment: _isPartial,
  scalingObstacle: _obstacle,
  ...rest
}: Service): Service {
  return withoutIdleReplicas(rest);
}

/** Removes a service. The scheduler stops its tasks afterwards. */
export function removeService(input: ServiceRef): Command<Service> {
  return (state, context) => {
    const service = findServiceForUpdate(state, "remove", input);
    const sidecars = (sidecarsByMainId(state).get(service.id) ?? []).map((sidecar) => sidecar.service.name).join(" ");
    if (sidecars !== "")
      throw new DavitError("in_use", `cannot remove ${service.name}: its network is used by ${sidecars}`, {
        hint: `first run \`davit service rm ${sidecars}\`, or remove the whole stack with \`davit stack rm\``,
      });
    const changeSet = new ChangeSet();
    changeSet.remove("service", service);
    changeSet.addChanges(recordRejections(state, [service], context));
    releaseAddress(changeSet, service);
    changeSet.addEvent(standardEvent("service.removed", service, "its tasks stop"));
    return changeSet.finish(service);
  };
}

/** Returns the outcome of a command that changes only the service's record. */
export function replaceService(
  service: Service,
  next: Unindexed<"service">,
  eventType: string,
  detail = "",
): CommandOutcome<Service> {
  const changeSet = new ChangeSet();
  changeSet.addEvent(standardEvent(eventType, next, detail));
  return changeSet.finish(changeSet.replace("service", service, next));
}

export function findServiceForUpdate(state: State, verb: string, { ref, ifMatch }: ServiceRef): Service {
  const service = resolveService(state, ref);
  checkRecordVersion(`${service.name} (${verb})`, service, ifMatch);
  return service;
}

/**
 * Restarts the services that depend on a changed service, if that dependency has `restart: true`. A rollback does not
 * restart a completed migration.
 */
export function restartDependents(
  state: State,
  changeSet: ChangeSet,
  changedServices: readonly Service[],
  { nowMs }: { readonly nowMs: number },
): void {
  const changedDependencies = changedServices.filter(({ stack, mode }) => stack !== undefined && !isJobMode(mode));
  const stacks = new Set(changedDependencies.map(({ stack }) => stack));
  const others = [...state.service.values()].filter(
    ({ stack, id }) => stacks.has(stack) && !changedServices.some((other) => other.id === id),
  );
  const names = dependentsToRestart(
    others.map((service) => specOf(state, service)),
    new Set(changedDependencies.map(({ name }) => name)),
  );
  for (const service of others.filter(({ name, mode }) => names.has(name) && !isJobMode(mode))) {
    const hasCompleted = withCompletedVersions(state, service).completedVersions?.includes(service.version) === true;
    if (hasCompleted && changedDependencies.every(({ isRollback }) => isRollback)) continue;
    const dependencyNames = changedDependencies.flatMap(({ name, stack }) => (stack === service.stack ? name : []));
    const changeReason = `restarted with ${dependencyNames.join(", ")}, which it depends on`;
    addRestart(changeSet, service, changeReason, nowMs);
  }
}

/** Replaces the service's tasks by incrementing its `forceUpdateCount` counter. */
export function addRestart(changeSet: ChangeSet, service: Service, changeReason: string, nowMs: number): void {
  changeSet.replace("service", service, restartedService(service, changeReason, nowMs));
  changeSet.addEvent(standardEvent("service.restarted", service, changeReason));
}

export function restartedService(service: Service, changeReason: string, nowMs: number): Service {
  return {
    ...withoutLastChangeFields(service),
    forceUpdateCount: service.forceUpdateCount + 1,
    isRollback: false,
    changeReason,
    updatedAtMs: nowMs,
  };
}

/** Returns the record of a new service, without the fields that depend on its kind. */
export function newService(id: Service["id"], { name, stack, mode }: ServiceSpec, nowMs: number): Unindexed<"service"> {
  return {
    id,
    name,
    ...optionalField("stack", stack),
    createdAtMs: nowMs,
    updatedAtMs: nowMs,
    mode,
    version: 1,
    forceUpdateCount: 0,
    isRollback: false,
    changeReason: "created",
    keepsHostTies: true,
  };
}

/** Applies a specification to a service. */
export function applySpec(
  state: State,
  changeSet: ChangeSet,
  service: Service,
  spec: ServiceSpec,
  change: {
    readonly createsVersion: boolean;
    readonly force: boolean;
    readonly reason: string;
    readonly isPartialDeployment?: boolean;
  },
  context: Parameters<Command<Service>>[1],
): Service {
  const rolloutFields =
    change.createsVersion || change.force
      ? { isRollback: false, changeReason: change.reason, keepsHostTies: true as const }
      : {};
  // Requests for the previous rollout do not apply to a new one.
  const next: Unindexed<"service"> = {
    ...(change.createsVersion || change.force
      ? withoutLastChangeFields(withCompletedVersions(state, service))
      : withoutIdleReplicas(service)),
    mode: spec.mode,
    updatedAtMs: context.nowMs,
  };
  const force = change.force ? { forceUpdateCount: service.forceUpdateCount + 1 } : {};
  const added =
    change.createsVersion && addVersion(state, changeSet, service, spec, change.reason, context, change.force);
  const version = added
    ? {
        version: added.version,
        ...inheritedSkip(state, service, added),
        previousVersion: versionBeforeDeployment(state, service),
        ...(change.isPartialDeployment === true ? { isPartialDeployment: true as const } : {}),
      }
    : {};
  return changeSet.replace("service", service, { ...next, ...rolloutFields, ...force, ...version });
}

/** Throws `conflict` if the service shares a published port with another one, and one of them runs on every node. */
export function checkPorts(spec: ServiceSpec, others: readonly ServiceSpec[]): void {
  for (const other of others) {
    const conflict = definitePortConflict(spec, other);
    if (conflict !== undefined)
      throw new DavitError("conflict", `cannot publish the ports of ${spec.name}: ${conflict}`, {
        hint: "publish another port, or a range",
        details: [{ where: spec.name, message: conflict }],
      });
  }
}

function applyPatch(spec: ServiceSpec, patch: ServicePatch): ServiceSpec {
  const { container } = spec.template;
  if (patch.replicas !== undefined && spec.mode.kind !== "replicated") {
    throw new DavitError(
      "conflict",
      `cannot update ${spec.name}: it is ${spec.mode.kind}, so it has no number of replicas`,
    );
  }
  if (isProgram(container) && patch.image !== undefined)
    throw new DavitError("conflict", `cannot update ${spec.name}: it is a program, so it has no image`, {
      hint: "change its files, and run `davit deploy` again",
    });
  if (isServerlessFunction(container) && (patch.image ?? patch.command) !== undefined)
    throw new DavitError(
      "conflict",
      `cannot update ${spec.name}: it is a function, so it has no image and no command`,
      {
        hint: "change its source file, and run `davit function deploy FILE` or `davit deploy` again",
      },
    );
  const [badName] = Object.entries(patch.env ?? {}).find(([name, value]) => name.includes("=") && value !== null) ?? [];
  if (badName !== undefined)
    throw new DavitError("invalid_input", `cannot update ${spec.name}: the variable name '${badName}' has a '='`, {
      hint: "give the name and the value separately",
    });
  const patchedContainer = {
    ...container,
    ...(patch.image === undefined ? {} : { image: patch.image }),
    ...(patch.command === undefined ? {} : { command: patch.command }),
    env: patchMap(container.env, patch.env),
  };
  return {
    ...spec,
    ...(patch.replicas === undefined ? {} : { mode: { kind: "replicated", replicas: patch.replicas } }),
    labels: patchMap(spec.labels, patch.labels),
    template: { ...spec.template, container: patchedContainer },
    update: { ...spec.update, ...patch.update },
    rollback: { ...spec.rollback, ...patch.rollback },
    ...automaticAfter(spec, (policy, field) => patch[policy]?.[field] !== undefined),
  };
}

/** Applies a patch to a map. A null value removes the key. */
export function patchMap<Value>(
  base: Readonly<Record<string, Value>> | undefined,
  patch: Readonly<Record<string, Value | null>> | undefined,
): Readonly<Record<string, Value>> {
  const next: Record<string, Value> = { ...base };
  for (const [key, value] of Object.entries(patch ?? {})) {
    if (value === null) delete next[key];
    else next[key] = value;
  }
  return next;
}
