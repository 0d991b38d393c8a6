// Enforces size limits on a service. Each task must fit into a single frame (one protocol message) when it is sent to
// its node. The service's ingress routes must also fit into a single frame. Pure.

import { describeSize, jsonBytes } from "../../base/sizes.ts";
import type { ServiceSpec, VolumeSpec } from "../../model/services/service-spec.ts";
import type { ValidationError } from "./validation-error.ts";

/**
 * The maximum size of a service's specification. Linux cannot start a program with more than 2 MiB of environment and
 * arguments. A task of this size still fits into one frame after its placeholders are expanded.
 */
const MAX_SERVICE_BYTES = 2 * 1024 * 1024;
/**
 * The maximum total size of a service's ingress routes. It is enough for the maximum number of routes, each with two
 * custom pages (error or maintenance pages) of the maximum size.
 */
const MAX_INGRESS_BYTES = 2 * 1024 * 1024;

/**
 * Returns the size errors of a service. `volumes` are the stack's volumes. The settings of mounted volumes are sent
 * with each task, so they count towards the limit.
 */
export function validateSize(
  { ingress = [], ...spec }: ServiceSpec,
  volumes: readonly VolumeSpec[],
): readonly ValidationError[] {
  const names = new Set(
    spec.template.container.mounts.flatMap((mount) => (mount.kind === "volume" ? mount.volume : [])),
  );
  const mounted = volumes.filter(({ name }) => names.has(name)).map(({ driverOpts, labels }) => [driverOpts, labels]);
  const serviceBytes = jsonBytes([spec, mounted]);
  const ingressBytes = jsonBytes(ingress);
  const errors: ValidationError[] = [];
  if (serviceBytes > MAX_SERVICE_BYTES)
    errors.push({
      code: "too_large",
      where: spec.name,
      message: `its specification has ${describeSize(serviceBytes)}, and the limit is ${describeSize(MAX_SERVICE_BYTES)}`,
      hint: "move large values of 'environment', 'command' and 'labels' into configs. A YAML alias counts at each use",
    });
  if (ingressBytes > MAX_INGRESS_BYTES)
    errors.push({
      code: "too_large",
      where: spec.name,
      message: `its ingress routes have ${describeSize(ingressBytes)}, and the limit is ${describeSize(MAX_INGRESS_BYTES)}`,
      hint: "shorten their headers and pages. A YAML alias counts at each use",
    });
  return errors;
}
