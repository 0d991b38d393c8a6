// Validates the settings of a service whose number of replicas follows its load. Pure.

import { DavitError } from "../../base/errors.ts";
import { clampToBounds, cpuLimitOf } from "../../model/scale.ts";
import { isNodeLocalVolume, type ServiceSpec, type VolumeSpec } from "../../model/services/service-spec.ts";
import { type ValidationError, validationError } from "./validation-error.ts";

/** `volumes` are those of the service's stack. */
export function validateAutoscale(spec: ServiceSpec, volumes: readonly VolumeSpec[]): readonly ValidationError[] {
  const { name, autoscale, scale, mode, template, ingress = [] } = spec;
  if (autoscale === undefined) return [];
  const { min, max, cpuCores, requestsPerSecond } = autoscale;
  const problems: string[] = [];
  if (mode.kind !== "replicated") problems.push(`is ${mode.kind}: only replicated services can scale with their load`);
  if (max < Math.max(1, min)) problems.push(`'max' is ${max}: it must be at least 1, and at least 'min'`);
  if (scale === undefined ? min === 0 : min !== scale.min)
    problems.push(`'min' is ${min}, so its settings for idle times must have the same 'min'`);
  if (cpuCores === undefined && requestsPerSecond === undefined)
    problems.push("has 'max' but no target: set 'cpu' or 'requests'");
  const cpuLimit = cpuLimitOf(template);
  if (cpuCores !== undefined && cpuLimit > 0 && cpuCores >= cpuLimit)
    problems.push(`'cpu' is ${cpuCores}, but a task may use only ${cpuLimit} cores: set a target below that limit`);
  if (requestsPerSecond !== undefined && ingress.every(({ protocol }) => protocol === "tcp"))
    problems.push(
      "'requests' needs an HTTP route in x-davit.ingress, where requests are counted: add one, or use 'cpu'",
    );
  const mounted = new Set(template.container.mounts.flatMap((mount) => (mount.kind === "volume" ? mount.volume : [])));
  const localVolume = volumes.find((volume) => mounted.has(volume.name) && isNodeLocalVolume(volume));
  if (localVolume !== undefined)
    problems.push(
      `mounts the local volume ${localVolume.name}, so its tasks cannot come and go with the load: remove 'max', or the volume`,
    );
  return problems.map((problem) => validationError(name, `x-davit.scale: ${problem}`));
}

/** Throws `conflict` if a user asks for a count that autoscaling would change back at once. */
export function checkWithinBounds(action: string, { name, autoscale }: ServiceSpec, replicas: number): void {
  if (autoscale === undefined || clampToBounds(autoscale, replicas) === replicas) return;
  throw new DavitError(
    "conflict",
    `cannot ${action} to ${replicas} replicas: it scales with its load, from ${clampToBounds(autoscale, 0)} to ${autoscale.max}`,
    { hint: replicas === 0 ? `run \`davit stop ${name}\`` : "change min or max in x-davit.scale, and deploy it" },
  );
}
