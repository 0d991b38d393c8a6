// Finds the settings of a stack that need a grant which the stack lacks. A grant is an admin's permission to use
// something outside the stack, such as a host port. The stack is checked as a whole, because its services share
// volumes, secrets and networks: whoever can change one service can affect the others. Pure.

import { backupRecordOf, repositoryOf, ownsRepository } from "../backups/volume-backups.ts";
import { confinedPatternsOf, mayBeTokenVersion } from "../facts/access/confined-stacks.ts";
import { runsBothVersions } from "../facts/services/rollouts.ts";
import { hasTerminated } from "../facts/services/tasks.ts";
import { templateMounts } from "../facts/volumes/per-replica-volumes.ts";
import { countsInOldTasks, grantOf, isGranted } from "../model/access/grants.ts";
import type { SecretSettings } from "../model/access/secret.ts";
import type { ServiceVersion, Volume } from "../model/records.ts";
import { VOLUME_NAME } from "../model/services/mounts.ts";
import type { NetworkSpec, StackSpec, VolumeSpec } from "../model/services/service-spec.ts";
import { matchesStack } from "../model/services/stack-name.ts";
import { type State, versionKey } from "../model/world.ts";
import { labelRule } from "./container-rules.ts";
import { type RequiredGrant, requireGrant } from "./field-rules.ts";
import { declaredNameRule, networkRule, loginRule, repositoryRule, serviceRule, volumeRule } from "./spec-rules.ts";
import { fitsOneStack, StackScope } from "./stack-scope.ts";

/** A required grant that the stack lacks. `where` names the service, volume, network or secret. */
export type Violation = RequiredGrant & {
  readonly where: string;
  /** Set if the setting belongs to an earlier version of the service. */
  readonly isInEarlierVersion?: true;
  /** Set if the setting belongs to a container of `davit run`, and so to no version of the service. */
  readonly isInOneOffContainer?: true;
};

export function findMissingGrants(
  scope: StackScope,
  where: string,
  required: readonly RequiredGrant[],
): readonly Violation[] {
  const isPresent = ({ grant, isExact }: RequiredGrant): boolean =>
    grant !== undefined && (isExact === true ? scope.grants.includes(grant) : isGranted(scope.grants, grant));
  return required.filter((one) => !isPresent(one)).map((one) => ({ ...one, where }));
}

export function versionViolations(scope: StackScope, { spec }: ServiceVersion): readonly Violation[] {
  return findMissingGrants(scope, spec.name, serviceRule(spec, scope));
}

export function volumeViolations(scope: StackScope, volume: VolumeSpec): readonly Violation[] {
  return findMissingGrants(scope, `volume ${volume.name}`, volumeRule(volume, scope));
}

/** Somebody else may create a secret of that name later, and a scheduled backup would send it to the repository. */
export function unknownSecretViolations(state: State, scope: StackScope, volume: Volume): readonly Violation[] {
  const { password, sshKey, secretEnv = {} } = volume.backup ?? {};
  const existing = new Set([...state.secret.values()].map(({ name }) => name));
  const required = [password, sshKey, ...Object.values(secretEnv)]
    .flatMap((name) => (name === undefined || existing.has(name) || !scope.owns("secret", name) ? [] : name))
    .map((name) => ({
      what: `names the secret ${name}, which does not exist`,
      grant: grantOf("secret", name),
      remedy: `create it first: \`davit secret create ${name} --stack ${scope.stack}\``,
    }));
  return findMissingGrants(scope, `volume ${volume.name}`, required);
}

/**
 * `davit volume backup --to` records a repository outside the volume's settings, and so does each backup. That
 * repository matters only to requests that use it. So a token can still export and move the volume after the stack has
 * lost the grant for the repository.
 */
export function storedRepositoryViolations(state: State, scope: StackScope, volume: Volume): readonly Violation[] {
  const { repository, login = {}, usedSettings } = state.volumeBackup.get(volume.id) ?? {};
  const repositories = volume.backup === undefined ? [repository ?? usedSettings?.repository ?? []].flat() : [];
  const remedy = `back it up to a granted repository with \`davit volume backup ${volume.name} --to PLACE\``;
  // A backup to the recorded repository gets only its own login, even if the last backup had another.
  const keys = repository === undefined ? (usedSettings ?? {}) : login;
  const required = repositories
    .flatMap((one) => [...repositoryRule(one, scope, keys), ...loginRule(login, scope)])
    .map((one) => ({ remedy, ...one }));
  return findMissingGrants(scope, `volume ${volume.name}`, required);
}

/**
 * A repository finds backups by the volume's name only, and a name such as `shop_a_data` could belong to the stack
 * `shop` or `shop_a`. So backups that were not made from this volume may belong to a removed stack.
 */
export function earlierBackupViolations(state: State, scope: StackScope, volume: Volume): readonly Violation[] {
  const record = backupRecordOf(state, volume.id);
  const repository = repositoryOf(volume, record);
  if (repository === undefined || fitsOneStack(volume.name)) return [];
  if (ownsRepository(record, repository) || record.usedSettings?.repository === repository) return [];
  const what = `has made no backup in ${repository} yet, and earlier backups of that name may be another stack's`;
  const remedy = `make its first backup with \`davit volume backup ${volume.name}\`, without --force. If that finds earlier backups, give the volume another name`;
  return findMissingGrants(scope, `volume ${volume.name}`, [{ what, grant: grantOf("volume", volume.name), remedy }]);
}

export function secretViolations(scope: StackScope, { name, labels = {} }: SecretSettings): readonly Violation[] {
  return findMissingGrants(scope, `secret ${name}`, [...declaredNameRule("secret", name, scope), ...labelRule(labels)]);
}

export function networkViolations(scope: StackScope, network: NetworkSpec): readonly Violation[] {
  return findMissingGrants(scope, `network ${network.name}`, networkRule(network, scope));
}

/** Checks a stack as a request describes it, before it is deployed. */
export function requestViolations(
  scope: StackScope,
  { services, volumes, networks }: StackSpec,
  secrets: readonly SecretSettings[],
): readonly Violation[] {
  const declared = [
    ...volumes.map((one) => [grantOf("volume", one.name), requestedVolumeViolations(scope, one)] as const),
    ...networks.map((one) => [grantOf("network", one.name), networkViolations(scope, one)] as const),
    ...secrets.map((one) => [grantOf("secret", one.name), secretViolations(scope, one)] as const),
  ];
  // A name that is refused where the file declares it is not listed again for each service that uses it.
  const refusedNames = new Set(declared.flatMap(([name, violations]) => (violations.length > 0 ? name : [])));
  const ofServices = services.flatMap((spec) => findMissingGrants(scope, spec.name, serviceRule(spec, scope)));
  return [
    ...ofServices.filter(({ grant = "" }) => !refusedNames.has(grant)),
    ...declared.flatMap(([, violations]) => violations),
  ];
}

/** A file can declare an existing volume as external. A deployment then leaves most of its settings as they are. */
function requestedVolumeViolations(scope: StackScope, volume: VolumeSpec): readonly Violation[] {
  const { name, external } = volume;
  if (!external || !VOLUME_NAME.test(name)) return volumeViolations(scope, volume);
  return findMissingGrants(
    scope,
    `volume ${name}`,
    scope.owns("volume", name) ? [] : requireGrant("is not the stack's own", "volume", name),
  );
}

/**
 * Checks the stack's services, the volumes that they mount, and what tasks of earlier versions can reach. If `state` is
 * the result of a request, `before` is the state that stays when the request is refused.
 */
export function stackViolations(state: State, scope: StackScope, before = state): readonly Violation[] {
  const versions = currentVersions(state, scope.stack);
  const mounted = new Set(
    versions.flatMap(({ spec }) =>
      spec.template.container.mounts.flatMap((mount) => (mount.kind === "volume" ? mount.volume : [])),
    ),
  );
  // The settings of another stack's volume are not checked here. Mounting such a volume needs a separate grant.
  const volumes = [...state.volume.values()].filter(({ name, stack }) => stack === scope.stack && mounted.has(name));
  return [
    ...versions.flatMap((version) => {
      // The temporary service of `davit run` has a name that the user has never seen.
      const source = state.service.get(state.service.get(version.serviceId)?.oneOffSourceId ?? "");
      const violations = versionViolations(scope, version).map((one) => ({ ...one, where: source?.name ?? one.where }));
      return source === undefined || !before.service.has(version.serviceId)
        ? violations
        : violations.map(blameOneOffContainer);
    }),
    ...volumes.flatMap((volume) => volumeViolations(scope, volume)),
    ...earlierVersionsInUse(state, scope.stack, new Set(versions)).flatMap((one) =>
      earlierVersionViolations(scope, one, describeEarlierVersion(before, state, one)),
    ),
  ];
}

/** A container of `davit run` may come from another file than the deployed service, and ends by itself. */
function blameOneOffContainer(violation: Violation): Violation {
  const what = `has a container of \`davit run\` that ${violation.what}`;
  return {
    ...violation,
    what,
    remedy: "wait until that container has ended",
    isOnlyRemedy: true,
    isInOneOffContainer: true,
  };
}

function describeEarlierVersion(before: State, after: State, { serviceId, version }: ServiceVersion): string {
  return !after.service.has(serviceId) && before.service.get(serviceId)?.version === version
    ? `would still run while this removes it, and in its deployed version ${version}`
    : `in its earlier version ${version}`;
}

/** Checks the service versions that a change replaces. The planner starts their tasks until the rollout ends. */
export function replacedVersionViolations(before: State, after: State, scope: StackScope): readonly Violation[] {
  return [...before.service.values()]
    .filter(
      ({ id, stack, version }) => stack === scope.stack && (after.service.get(id)?.version ?? version) !== version,
    )
    .flatMap(({ id, version }) => before.serviceVersion.get(versionKey(id, version)) ?? [])
    .flatMap((version) => earlierVersionViolations(scope, version, `in its deployed version ${version.version}`));
}

/**
 * Reports only the settings that a token could misuse in old tasks. A backup command can run in them, a canary update
 * starts more of them, and the service's new tasks are on their networks too. A deployment can still remove other
 * settings, such as a port.
 */
function earlierVersionViolations(scope: StackScope, version: ServiceVersion, prefix: string): readonly Violation[] {
  return versionViolations(scope, version)
    .filter(({ grant }) => grant !== undefined && countsInOldTasks(grant))
    .map((one) => ({
      ...one,
      what: `${prefix} ${one.what}`,
      isInEarlierVersion: true,
    }));
}

export function currentVersions(state: State, stack: string): readonly ServiceVersion[] {
  return [...state.service.values()]
    .filter((service) => service.stack === stack)
    .flatMap(({ id, version }) => state.serviceVersion.get(versionKey(id, version)) ?? []);
}

/** Returns the current versions of the stack's services, and the earlier ones that have tasks or can get some. */
export function versionsInUse(state: State, stack: string): readonly ServiceVersion[] {
  const current = currentVersions(state, stack);
  // A version that changes only routes or the like keeps the tasks, which then count as its own.
  const hasOldTasks = ({ serviceId, templateHash }: ServiceVersion): boolean =>
    !current.some((one) => one.serviceId === serviceId && one.templateHash === templateHash);
  return [...current, ...earlierVersionsInUse(state, stack, new Set(current)).filter(hasOldTasks)];
}

/** Returns all grants that the stack lacks, also for settings of old tasks that do not stop a token's deployment. */
export function missingGrantsOf(state: State, stack: string): readonly string[] {
  const scope = new StackScope(state, stack);
  const ofVersions = versionsInUse(state, stack).flatMap((version) => versionViolations(scope, version));
  return grantsFor([...stackViolations(state, scope), ...ofVersions]);
}

function earlierVersionsInUse(state: State, stack: string, current: ReadonlySet<ServiceVersion>): ServiceVersion[] {
  const inUse = [...state.task.values()]
    .filter(
      ({ id, desired, nodeId }) => (desired === "running" || nodeId !== undefined) && !hasEnded(state, id, desired),
    )
    .flatMap(({ serviceId, specVersion }) => state.serviceVersion.get(versionKey(serviceId, specVersion)) ?? []);
  // In a canary or blue-green update, the planner starts tasks of the old version even if it has none now.
  const startable = [...state.rollout.values()]
    .filter((rollout) => runsBothVersions(rollout))
    .flatMap(({ id, fromVersion = 0 }) => state.serviceVersion.get(versionKey(id, fromVersion)) ?? []);
  return [...new Set([...inUse, ...startable])].filter(
    (version) => version.spec.stack === stack && !current.has(version),
  );
}

/** A task that should run has not ended while its agent may still restart it. */
function hasEnded(state: State, taskId: string, desired: string): boolean {
  const status = state.taskStatus.get(taskId);
  return hasTerminated(status) && (desired !== "running" || status?.exhausted === true);
}

/**
 * Returns the missing grants that an earlier version needs beyond those of the current one. A confined token can make an
 * update fail at any time, so the planner does not return to a version that needs any.
 */
export function grantsToReturnTo(state: State, current: ServiceVersion, earlier: ServiceVersion): readonly string[] {
  const { stack } = current.spec;
  if (stack === undefined || confinedPatternsOf(state, stack).length === 0) return [];
  const scope = new StackScope(state, stack);
  const inUse = grantsFor(versionViolations(scope, current));
  const further = grantsFor(versionViolations(scope, earlier)).filter((grant) => !inUse.includes(grant));
  // A volume may have got its driver settings after the token wrote its version, so the token never had them.
  const driversInUse = mayBeTokenVersion(state, earlier) ? [] : grantsFor(driverViolations(state, scope, current));
  const drivers = grantsFor(driverViolations(state, scope, earlier)).filter((grant) => !driversInUse.includes(grant));
  return [...further, ...drivers];
}

/** Checks the driver settings of the stack's own volumes that the version mounts. They can mount a folder of the node. */
function driverViolations(state: State, scope: StackScope, { spec }: ServiceVersion): readonly Violation[] {
  return [...state.volume.values()]
    .filter((volume) => volume.stack === scope.stack && templateMounts(spec.template, volume))
    .flatMap((volume) => volumeViolations(scope, volume))
    .filter(({ grant = "" }) => grant.startsWith("volume-driver="));
}

/** Returns the missing `image=` grants of the services that use this image, in the stacks that match `pattern`. */
export function missingImageGrants(state: State, pattern: string, image: string): readonly string[] {
  const violations = [...state.service.values()].flatMap(({ id, version, stack = "" }) => {
    const current = state.serviceVersion.get(versionKey(id, version));
    if (!matchesStack(pattern, stack) || current?.spec.template.container.image !== image) return [];
    return versionViolations(new StackScope(state, stack), current);
  });
  return grantsFor(violations).filter((grant) => grant.startsWith("image="));
}

/** Returns the grants that would remove these violations, without duplicates. */
export function grantsFor(violations: readonly Violation[]): readonly string[] {
  return [...new Set(violations.flatMap(({ grant }) => grant ?? []))];
}
