// Manages the version history of a service: adds the next version, and deletes old ones. Pure.

import { optionalField } from "../../base/optional-field.ts";
import { deploymentsOf, versionsKeptForRollback } from "../../facts/cluster/deployments.ts";
import { currentVersion } from "../../facts/services/current-version.ts";
import { findRolledBackVersion } from "../../facts/services/rolled-back-images.ts";
import { isGoodVersion, isRejected, phaseOf } from "../../facts/services/rollouts.ts";
import { versionsOf } from "../../facts/services/versions.ts";
import type { Service, ServiceVersion } from "../../model/records.ts";
import { VERSION_HISTORY_LIMIT } from "../../model/records.ts";
import type { ServiceSpec } from "../../model/services/service-spec.ts";
import { specHashes } from "../../model/services/spec-hash.ts";
import { type State, versionKey } from "../../model/world.ts";
import type { ChangeSet } from "../base/change-set.ts";
import type { CommandContext } from "../base/command.ts";
import { nextImageDigest, nextTemplateHash } from "../images/image-digests.ts";

/** A user's rollback rejects the current version and all that are newer than its target, and accepts the target. */
export function rejectedAfterRollback(state: State, service: Service, target: number): readonly number[] {
  return versionsOf(state, service.id)
    .filter((stored) => stored.version > target || stored.version === service.version || isRejected(service, stored))
    .map(({ version }) => version)
    .filter((version) => version !== target);
}

/**
 * Returns the rollback target for the version that is about to be created. Normally the target is the current version.
 * But `docker stack deploy` sends configs and secrets before the services, which creates an intermediate version
 * (`isPartialDeployment`). If that version has not been rolled out, it is skipped, because the old image with the new
 * config may never have worked.
 */
export function versionBeforeDeployment(state: State, service: Service): number {
  const { id, version, previousVersion = version, isPartialDeployment } = service;
  if (isPartialDeployment !== true) return version;
  const rollout = state.rollout.get(id);
  const isRolledOut = rollout?.toVersion === version && !["trial", "updating"].includes(phaseOf(rollout));
  return isRolledOut ? version : previousVersion;
}

/** Builds the record of a new version. `current` is the version before it. */
export function versionRecord(
  serviceId: Service["id"],
  version: number,
  spec: ServiceSpec,
  reason: string,
  context: CommandContext,
  { current, isForced: isRestart }: { readonly current?: ServiceVersion; readonly isForced?: boolean } = {},
): ServiceVersion {
  const imageDigest = nextImageDigest(current, spec, context, isRestart);
  return {
    id: versionKey(serviceId, version),
    serviceId,
    version,
    spec,
    hash: specHashes(spec, context.hash).hash,
    templateHash: nextTemplateHash(current, spec, imageDigest, context),
    ...optionalField("imageDigest", imageDigest),
    createdAtMs: context.nowMs,
    stable: false,
    reason,
    ...optionalField("createdBy", context.actor),
    ...optionalField("person", context.person),
    ...optionalField("replacedVersion", current?.version),
    ...optionalField("source", context.source),
  };
}

/** Gives a new version the commit of its image. The commit of the deployment may never have been built. */
export function withSourceOfImage(
  state: State,
  { stack, template }: ServiceSpec,
  context: CommandContext,
): CommandContext {
  const { image } = template.container;
  const stored = state.image.get(`${stack}/${image}`) ?? state.image.get(`/${image}`);
  const recorded = state.stackProject.get(stack ?? "")?.entry.inputs?.builds ?? [];
  const build = stored?.build ?? [...(context.builds ?? []), ...recorded].find((entry) => entry.image === image)?.build;
  if (build !== undefined) return { ...context, source: build.source };
  if (stored === undefined) return context;
  // An image that davit has not built keeps the commit of its first deployment.
  const [first] = [...state.serviceVersion.values()]
    .filter(({ spec }) => spec.stack === stack && spec.template.container.image === image)
    .sort((a, b) => a.createdAtMs - b.createdAtMs);
  return { ...context, source: (first ?? context).source };
}

/** Adds the next version and deletes old ones. The caller must update `Service` in the same commit. */
export function addVersion(
  state: State,
  changeSet: ChangeSet,
  service: Service,
  spec: ServiceSpec,
  reason: string,
  context: CommandContext,
  isRestart: boolean,
): ServiceVersion {
  const versions = versionsOf(state, service.id);
  // A service that has returned to its stack has lost versions which the stack's history still names.
  const recorded = deploymentsOf(state, service.stack).flatMap(({ services }) =>
    services.flatMap(({ id, version }) => (id === service.id ? version : [])),
  );
  const number = Math.max(versions.at(-1)?.version ?? service.version, ...recorded) + 1;
  const record = versionRecord(service.id, number, spec, reason, withSourceOfImage(state, spec, context), {
    current: currentVersion(state, service),
    isForced: isRestart,
  });
  changeSet.addChange({ op: "put", kind: "serviceVersion", record });
  for (const id of versionsToDelete(state, service, versions))
    changeSet.addChange({ op: "delete", kind: "serviceVersion", id });
  return record;
}

/**
 * Returns the IDs of the versions beyond the history limit. Versions that have tasks or could be a rollback target are
 * kept. So is the version that shows that an image was rolled back.
 */
function versionsToDelete(state: State, service: Service, versions: readonly ServiceVersion[]): readonly string[] {
  const excessCount = versions.length + 1 - VERSION_HISTORY_LIMIT;
  if (excessCount <= 0) return [];
  const neededVersions = new Set<number | undefined>([
    service.version,
    service.previousVersion,
    findRolledBackVersion(state, service)?.version,
    versions.findLast((version) => isGoodVersion(service, version))?.version,
  ]);
  const rollout = state.rollout.get(service.id);
  if (rollout !== undefined) neededVersions.add(rollout.toVersion).add(rollout.fromVersion);
  for (const task of state.task.values()) if (task.serviceId === service.id) neededVersions.add(task.specVersion);
  const kept = versionsKeptForRollback(state);
  return versions
    .filter(({ id, version }) => !neededVersions.has(version) && !kept.has(id))
    .slice(0, excessCount)
    .map((version) => version.id);
}
