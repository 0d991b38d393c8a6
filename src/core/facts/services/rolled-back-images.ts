// Keeps a stored image that was rolled back out of later deployments, until it is built or pushed again. A rollback does
// not move the image's name, because other services may run that image well. Pure.

import type { Service, ServiceVersion } from "../../model/records.ts";
import { normalizeImageName, referenceHasName, shortReference } from "../../model/services/image.ts";
import type { ServiceSpec, StackSpec } from "../../model/services/service-spec.ts";
import type { State } from "../../model/world.ts";
import { servicesAwaiting, wasCancelledFor } from "./completion.ts";
import { specOf } from "./current-version.ts";
import { isRejected, supersedeCauseOf } from "./rollouts.ts";

/** Returns the version that was rolled back, if the name of the service's image still refers to that version's image. */
export function findRolledBackVersion(state: State, service: Service): ServiceVersion | undefined {
  const running = specOf(state, service).template.container.image;
  const named = [...state.image.values()].filter(({ isTagged, name }) => isTagged && referenceHasName(running, name));
  const latest = named.find(({ stack }) => stack === service.stack) ?? named.find(({ stack }) => stack === undefined);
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
  const keeper = (own === undefined ? users : [own]).find(
    (service) => findRolledBackVersion(state, service) !== undefined && !isStillAwaited(state, service),
  );
  return keeper && imageOf(keeper);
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
