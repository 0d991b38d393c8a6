// Finds the version and the specification that a service has now. Pure.

import { invariant } from "../../base/invariant.ts";
import type { Service, ServiceVersion } from "../../model/records.ts";
import type { ServiceSpec } from "../../model/services/service-spec.ts";
import { type State, versionKey } from "../../model/world.ts";

export function currentVersion(state: State, service: Service): ServiceVersion {
  const version = state.serviceVersion.get(versionKey(service.id, service.version));
  invariant(version !== undefined, `service ${service.name} has no version ${service.version}`);
  return version;
}

/** Returns the specification of the service's current version, with its current mode. */
export function specOf(state: State, service: Service): ServiceSpec {
  return { ...currentVersion(state, service).spec, mode: service.mode };
}
