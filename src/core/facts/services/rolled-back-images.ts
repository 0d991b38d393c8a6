// Keeps a stored image that was rolled back out of later deployments, until it is built or pushed again. A rollback does
// not move the image's name, because other services may run that image well. A service's history tells what it has
// rejected. When the service is removed, the image's record takes that over. Pure.

import { optionalField } from "../../base/optional-field.ts";
import type { Service, ServiceVersion } from "../../model/records.ts";
import {
  type ImageRejection,
  normalizeImageName,
  referenceHasName,
  shortReference,
  type StoredImage,
} from "../../model/services/image.ts";
import type { ServiceSpec, StackSpec } from "../../model/services/service-spec.ts";
import type { State } from "../../model/world.ts";
import { servicesAwaiting, wasCancelledFor } from "./completion.ts";
import { specOf } from "./current-version.ts";
import { isRejected, supersedeCauseOf } from "./rollouts.ts";

/** Returns the version that was rolled back, if the name of the service's image still refers to that version's image. */
export function findRolledBackVersion(state: State, service: Service): ServiceVersion | undefined {
  const running = specOf(state, service).template.container.image;
  const latest = findLatestImage(state, service, (name) => referenceHasName(running, name));
  if (latest === undefined || latest.reference === running) return undefined;
  // A build for `davit run`, perhaps to study the crash, is no request to deploy the image again.
  const offeredAtMs = latest.build?.isOneOff === true ? 0 : latest.pushedAtMs;
  return [...state.serviceVersion.values()].find(
    (version) =>
      version.serviceId === service.id &&
      version.spec.template.container.image === latest.reference &&
      (rolledBackAtMs(service, version) ?? -Infinity) >= offeredAtMs,
  );
}

/** Returns the image to which a name refers in a service's stack. */
function findLatestImage(
  state: State,
  service: Pick<ServiceSpec, "stack">,
  isName: (name: string) => boolean,
): StoredImage | undefined {
  const named = [...state.image.values()].filter(({ isTagged, name }) => isTagged && isName(name));
  return named.find(({ stack }) => stack === service.stack) ?? named.find(({ stack }) => stack === undefined);
}

/** If no rollout has recorded the time, it returns the earliest possible one. */
function rolledBackAtMs(service: Service, version: ServiceVersion): number | undefined {
  if (supersedeCauseOf(version) === "rollback") return version.outcome?.atMs;
  return isRejected(service, version) ? version.createdAtMs : undefined;
}

/** Returns the image to deploy in place of the one that `spec` names. A new service follows the others of its stack. */
export function findKeptImage(state: State, spec: ServiceSpec): string | undefined {
  const name = normalizeImageName(spec.template.container.image);
  const imageOf = (service: Service): string => specOf(state, service).template.container.image;
  const users = [...state.service.values()].filter(
    (service) => service.stack === spec.stack && referenceHasName(imageOf(service), name),
  );
  const own = users.find((service) => service.name === spec.name);
  const latest = findLatestImage(state, spec, (candidate) => candidate === name);
  if (latest === undefined) return undefined;
  if (own !== undefined) return rejects(state, own, latest) ? imageOf(own) : undefined;
  const keeper = users.find((service) => rejects(state, service, latest));
  return latest.rejections?.find((one) => isOf(one, spec))?.keptImage ?? (keeper && imageOf(keeper));
}

function rejects(state: State, service: Service, latest: StoredImage): boolean {
  if (specOf(state, service).template.container.image === latest.reference) return false;
  const isRecorded = latest.rejections?.some((one) => isOf(one, service)) === true;
  return (isRecorded || findRolledBackVersion(state, service) !== undefined) && !isStillAwaited(state, service);
}

function isOf(rejection: ImageRejection, { name, stack }: Pick<ServiceSpec, "name" | "stack">): boolean {
  return rejection.service === name && rejection.stack === stack;
}

/** Returns the images whose rejections change when these services are removed. */
export function imagesAfterRemoval(state: State, services: readonly Service[]): readonly StoredImage[] {
  const changed = new Map<string, StoredImage>();
  for (const service of services) {
    const keptImage = specOf(state, service).template.container.image;
    const latest = findLatestImage(state, service, (name) => referenceHasName(keptImage, name));
    if (latest === undefined) continue;
    const { rejections: before = [] } = changed.get(latest.id) ?? latest;
    const rejections = before.filter((one) => !isOf(one, service));
    if (rejects(state, service, latest))
      rejections.push({ service: service.name, ...optionalField("stack", service.stack), keptImage });
    if (before.length + rejections.length > 0) changed.set(latest.id, { ...latest, rejections });
  }
  return [...changed.values()];
}

/**
 * Returns the references that must stay although no version may have them. A removed service needs its kept image. One
 * that has returned needs the rejected image, without which its next deployment would look for the name in a registry.
 */
export function imagesHeldByRejections(state: State): ReadonlySet<string> {
  const hasReturned = (one: ImageRejection): boolean => state.service.values().some((service) => isOf(one, service));
  return new Set(
    state.image
      .values()
      .filter(({ isTagged }) => isTagged)
      .flatMap(({ reference, rejections = [] }) =>
        rejections.map((one) => (hasReturned(one) ? reference : one.keptImage)),
      ),
  );
}

/** With the old image of a migration, the update that waits for it would start on data that was not migrated. */
function isStillAwaited(state: State, service: Service): boolean {
  return servicesAwaiting(state, service).some((dependent) => wasCancelledFor(state, service, dependent));
}

export function keptImageWarnings(state: State, { services }: StackSpec): readonly string[] {
  return services.flatMap((spec) => {
    const image = findKeptImage(state, spec);
    return image === undefined
      ? []
      : `${spec.name} keeps ${shortReference(image)}, because the newer image was rolled back; to try again, use --build or push it again`;
  });
}
