// Finds the settings of a stack that need a grant which the stack lacks. The stack is checked as a whole, because its
// services share volumes, secrets and networks: whoever can change one of them can affect the others. Pure.

import { hasTerminated } from "../facts/tasks.ts";
import { isGranted, opensNode } from "../model/grants.ts";
import type { ServiceVersion, Volume } from "../model/records.ts";
import { type State, versionKey } from "../model/world.ts";
import { repositoryRule, serviceRule, volumeRule } from "./spec-rules.ts";
import type { StackScope } from "./stack-scope.ts";
import type { RequiredGrant } from "./field-rules.ts";

/** A required grant that the stack lacks. `where` names the service, volume, network or secret. */
export type Violation = RequiredGrant & {
  readonly where: string;
  /** Set if it is not the current version that has this setting. */
  readonly isInEarlierVersion?: true;
};

export function findMissingGrants(scope: StackScope, where: string, required: readonly RequiredGrant[]): readonly Violation[] {
  const isPresent = ({ grant, isExact }: RequiredGrant): boolean =>
    grant !== undefined && (isExact === true ? scope.grants.includes(grant) : isGranted(scope.grants, grant));
  return required.filter((one) => !isPresent(one)).map((one) => ({ ...one, where }));
}

export function versionViolations(scope: StackScope, { spec }: ServiceVersion): readonly Violation[] {
  return findMissingGrants(scope, spec.name, serviceRule(spec, scope));
}

export function volumeViolations(state: State, scope: StackScope, volume: Volume): readonly Violation[] {
  // `davit volume backup --to` stores a repository outside the volume's settings, and so does each backup.
  const { repository, usedSettings } = state.volumeBackup.get(volume.id) ?? {};
  const repositories = volume.backup === undefined ? [repository ?? usedSettings?.repository ?? []].flat() : [];
  return findMissingGrants(scope, `volume ${volume.name}`, [
    ...volumeRule(volume, scope),
    ...repositories.flatMap(repositoryRule),
  ]);
}

/** Checks the stack's services, the volumes that they mount, and what tasks of earlier versions can do on their nodes. */
export function stackViolations(state: State, scope: StackScope): readonly Violation[] {
  const versions = [...state.service.values()]
    .filter(({ stack }) => stack === scope.stack)
    .flatMap(({ id, version }) => state.serviceVersion.get(versionKey(id, version)) ?? []);
  const mounted = new Set(
    versions.flatMap(({ spec }) =>
      spec.template.container.mounts.flatMap((mount) => (mount.kind === "volume" ? mount.volume : [])),
    ),
  );
  // The settings of another stack's volume are that stack's business. Mounting it needs a grant of its own.
  const volumes = [...state.volume.values()].filter(({ name, stack }) => stack === scope.stack && mounted.has(name));
  return [
    ...versions.flatMap((version) => versionViolations(scope, version)),
    ...volumes.flatMap((volume) => volumeViolations(state, scope, volume).filter(isNotOnlyStored(volume))),
    ...earlierVersionsInUse(state, scope.stack, new Set(versions)).flatMap((one) => earlierVersionViolations(scope, one)),
  ];
}

/** Checks the versions that a change replaces. The planner starts tasks of them until the rollout has ended. */
export function replacedVersionViolations(before: State, after: State, scope: StackScope): readonly Violation[] {
  return [...before.service.values()]
    .filter(
      ({ id, stack, version }) => stack === scope.stack && (after.service.get(id)?.version ?? version) !== version,
    )
    .flatMap(({ id, version }) => before.serviceVersion.get(versionKey(id, version)) ?? [])
    .flatMap((version) => earlierVersionViolations(scope, version));
}

/** Only control over a node counts, so that a deployment can drop a port or a secret that is no longer granted. */
function earlierVersionViolations(scope: StackScope, version: ServiceVersion): readonly Violation[] {
  return versionViolations(scope, version)
    .filter(({ grant }) => grant !== undefined && opensNode(grant))
    .map((one) => ({ ...one, what: `${one.what} in its earlier version ${version.version}`, isInEarlierVersion: true }));
}

/** A repository that an admin has used once matters to commands for that volume, but must not block deployments. */
function isNotOnlyStored({ backup }: Volume): (violation: Violation) => boolean {
  return ({ grant }) => backup !== undefined || grant?.startsWith("backup=") !== true;
}

function earlierVersionsInUse(state: State, stack: string, current: ReadonlySet<ServiceVersion>): ServiceVersion[] {
  const inUse = [...state.task.values()]
    .filter(
      ({ id, desired, nodeId }) => (desired === "running" || nodeId !== undefined) && !hasEnded(state, id, desired),
    )
    .flatMap(({ serviceId, specVersion }) => state.serviceVersion.get(versionKey(serviceId, specVersion)) ?? []);
  return [...new Set(inUse)].filter((version) => version.spec.stack === stack && !current.has(version));
}

/** A task that should run has not ended while its agent may still restart it. */
function hasEnded(state: State, taskId: string, desired: string): boolean {
  const status = state.taskStatus.get(taskId);
  return hasTerminated(status) && (desired !== "running" || status?.exhausted === true);
}

/** Returns the grants that would remove these violations, without duplicates. */
export function grantsFor(violations: readonly Violation[]): readonly string[] {
  return [...new Set(violations.flatMap(({ grant }) => grant ?? []))];
}
