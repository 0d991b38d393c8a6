// Records what a confined token has written: images, service versions and the backup commands of volumes. Finds that
// content in a service, and the settings through which it would reach outside its stack. Pure.

import { deepEqual } from "../base/canonical.ts";
import type { SuppliedSpecs } from "../commands/base/command.ts";
import { backupHooksOf } from "../commands/volumes/volume-settings.ts";
import { hasConfinedWriter, mayBeTokenVersion } from "../facts/access/confined-stacks.ts";
import { currentVersion } from "../facts/services/current-version.ts";
import { mainServiceOf } from "../facts/services/sidecars.ts";
import { declaredVolumeName, templateMounts } from "../facts/volumes/per-replica-volumes.ts";
import { grantsFor, versionViolations, type Violation, volumeViolations } from "../grants/missing-grants.ts";
import { StackScope } from "../grants/stack-scope.ts";
import { reachesOutside } from "../model/access/grants.ts";
import type { Change, Service, ServiceVersion, Volume } from "../model/records.ts";
import { isClusterImage, shortReference } from "../model/services/image.ts";
import type { VolumeSpec } from "../model/services/service-spec.ts";
import type { State } from "../model/world.ts";

/** Something that a confined token has written, and that runs in a service's containers. */
export type TokenContent = {
  /** Tells whether two versions of a service have the same content. */
  readonly key: string;
  /** A clause for the refusal. */
  readonly cause: string;
  /** How an admin replaces or accepts the content. */
  readonly remedy: string;
};

export const NOTHING_SUPPLIED: SuppliedSpecs = { services: [], volumes: [] };

/**
 * Returns the volumes whose backup commands come from a confined token, and would run in a service that has gained a
 * setting without a grant. A restore of the coordinator can bring together old commands and a newer service.
 */
export function volumesWithExposedCommands(before: State, after: State): readonly Volume[] {
  const grantsIn = (state: State, name: string): readonly string[] =>
    [...state.service.values()]
      .filter((service) => service.name === name)
      .flatMap((service) => grantsFor(outsideSettingsOf(state, new StackScope(state, service.stack ?? ""), service)));
  return [...after.volume.values()].filter((volume) => {
    if (volume.hasCommandsFromConfinedToken !== true) return false;
    const earlierServices = backupHooksOf(before, volume).services;
    return backupHooksOf(after, volume).services.some((name) => {
      const earlierGrants = earlierServices.includes(name) ? grantsIn(before, name) : [];
      return grantsIn(after, name).some((grant) => !earlierGrants.includes(grant));
    });
  });
}

export function hasTokenContent({ serviceVersion, image, volume, userToken }: State): boolean {
  return (
    userToken.values().some(({ confined }) => confined) ||
    serviceVersion.values().some(({ isFromConfinedToken }) => isFromConfinedToken) ||
    image.values().some(({ isFromConfinedToken }) => isFromConfinedToken) ||
    volume.values().some(({ hasCommandsFromConfinedToken }) => hasCommandsFromConfinedToken)
  );
}

/** Records whether a new service version, or the backup commands of a volume, come from a confined token. */
export function withOrigin(before: State, change: Change, isConfined: boolean, supplied: SuppliedSpecs): Change {
  if (change.op !== "put") return change;
  if (change.kind === "volume") return { ...change, record: withCommandOrigin(before, change.record, isConfined) };
  if (change.kind !== "serviceVersion" || before.serviceVersion.has(change.record.id)) return change;
  const isFromToken = isConfined || buildsOnTokenVersion(before, change.record, supplied);
  return isFromToken ? { ...change, record: { ...change.record, isFromConfinedToken: true } } : change;
}

/** A new version keeps parts of the current one, unless the request has supplied the whole service. */
function buildsOnTokenVersion(before: State, { serviceId, spec }: ServiceVersion, supplied: SuppliedSpecs): boolean {
  const service = before.service.get(serviceId);
  if (service === undefined || supplied.services.some(({ name }) => name === spec.name)) return false;
  return mayBeTokenVersion(before, currentVersion(before, service));
}

function withCommandOrigin(before: State, volume: Volume, isConfined: boolean): Volume {
  const { hasCommandsFromConfinedToken: _earlier, ...rest } = volume;
  if ((volume.backup?.before ?? volume.backup?.after) === undefined) return rest;
  const stored = before.volume.get(volume.id);
  const isUnchanged = stored !== undefined && hasSameCommands(stored, volume);
  const isFromToken = isUnchanged ? stored.hasCommandsFromConfinedToken === true : isConfined;
  return isFromToken ? { ...rest, hasCommandsFromConfinedToken: true } : rest;
}

function hasSameCommands({ backup: first }: VolumeSpec, { backup: second }: VolumeSpec): boolean {
  return deepEqual(first?.before, second?.before) && deepEqual(first?.after, second?.after);
}

/** Leaves out an image that the request names by its digest, and backup commands that the request has itself. */
export function tokenContentOf(state: State, service: Service, supplied: SuppliedSpecs): readonly TokenContent[] {
  const version = currentVersion(state, service);
  const reference = version.spec.template.container.image;
  const isAccepted = supplied.services.some(({ template }) =>
    [reference, shortReference(reference)].includes(template.container.image),
  );
  const contents: TokenContent[] = isAccepted ? [] : [...tokenImageOf(state, service.stack, reference)];
  if (mayBeTokenVersion(state, version))
    contents.push({
      key: "version",
      cause: "it would keep what a confined token may have deployed, such as commands, hooks and variables",
      remedy: "deploy the whole service from your own Compose file with `davit deploy`",
    });
  const volumeNames = [...state.volume.values()]
    .filter((volume) => volume.hasCommandsFromConfinedToken === true && !hasSuppliedCommands(volume, supplied))
    .filter((volume) => backupHooksOf(state, volume).services.includes(service.name))
    .map(declaredVolumeName);
  for (const name of new Set(volumeNames))
    contents.push({
      key: `volume ${name}`,
      cause: `a confined token has set the backup commands of its volume ${name}`,
      remedy: `declare ${name} in your own Compose file, with your own x-davit.backup or none, and run \`davit deploy\``,
    });
  return contents;
}

/** After a restore, an image can exist only on the nodes, which do not know who has pushed it. */
function tokenImageOf(state: State, stack: string | undefined, reference: string): readonly TokenContent[] {
  const key = `${stack ?? ""}/${reference}`;
  const image = state.image.get(key);
  const trust = `If you trust it, run \`davit deploy\` with image: ${reference}`;
  if (image?.isFromConfinedToken === true) {
    const remedy = `remove that image with \`davit image rm --stack ${stack} ${image.name}\`. ${trust}`;
    return [{ key, cause: `a confined token has pushed its image ${image.name}`, remedy }];
  }
  if (image !== undefined || !isClusterImage(reference)) return [];
  if (!hasConfinedWriter(state, stack) || state.image.values().some((one) => one.reference === reference)) return [];
  const cause = `a confined token may have pushed its image ${shortReference(reference)} before the restore`;
  return [{ key, cause, remedy: `build or push that image yourself. ${trust}` }];
}

function hasSuppliedCommands(volume: Volume, { volumes }: SuppliedSpecs): boolean {
  return volumes.some((spec) => spec.name === declaredVolumeName(volume) && hasSameCommands(spec, volume));
}

/**
 * Returns the settings without a grant through which the service's containers reach outside the stack. A volume's
 * driver options can mount a folder of the node, and a sidecar is on the networks of its main service.
 */
export function outsideSettingsOf(state: State, scope: StackScope, service: Service): readonly Violation[] {
  const version = currentVersion(state, service);
  const { template } = version.spec;
  const ofVolumes = [...state.volume.values()]
    .filter((volume) => templateMounts(template, volume))
    .flatMap((volume) => volumeViolations(scope, volume))
    .filter(({ grant = "" }) => grant.startsWith("volume-driver="))
    .map((one) => ({ ...one, what: `mounts the ${one.where}, which ${one.what}` }));
  const ofMainService = [...state.service.values()]
    .filter(({ name }) => name === mainServiceOf(template))
    .flatMap((main) => versionViolations(scope, currentVersion(state, main)))
    .filter(({ grant = "" }) => grant.startsWith("network="))
    .map((one) => ({ ...one, what: `shares the network of ${one.where}, which ${one.what}` }));
  return [...versionViolations(scope, version), ...ofVolumes, ...ofMainService].filter(
    ({ grant }) => grant !== undefined && reachesOutside(grant),
  );
}
