// Validates that a service with `x-davit.scale` can scale to zero. Pure.

import { isServerlessFunction } from "../../model/functions/function.ts";
import { isPort } from "../../model/network/published-port.ts";
import { MAX_WAKE_PORTS, MIN_IDLE_MS, WHOLE_STACK_ADVICE } from "../../model/scale.ts";
import { isProgram } from "../../model/services/program.ts";
import type { ScaleSpec, ServiceSpec, TaskTemplate } from "../../model/services/service-spec.ts";
import { type ValidationError, validationError } from "./validation-error.ts";

/** Returns the errors in the settings for scaling to zero. */
export function validateScaleToZero({ name, scale, mode, template, reach }: ServiceSpec): readonly ValidationError[] {
  if (scale === undefined) return [];
  const problems: string[] = [];
  if (mode.kind !== "replicated") problems.push(`is ${mode.kind}: only replicated services can scale down when idle`);
  if (scale.idleMs < MIN_IDLE_MS)
    problems.push(`'idle' is ${scale.idleMs} ms: the minimum is ${MIN_IDLE_MS / 1_000} s`);
  if (template.container.networkMode !== undefined)
    problems.push(
      `has network mode ${template.container.networkMode}: its containers have no address in davit's network, so davit does not see connections`,
    );
  if (reach?.endpointMode === "dnsrr")
    problems.push("has no address of its own (endpoint_mode: dnsrr): without tasks, clients could not connect");
  if (template.ports.some((port) => port.mode === "host"))
    problems.push("publishes ports in host mode: without tasks, nothing listens on them");
  if (scale.ports.length === 0)
    problems.push(
      `has no TCP port on which a connection can start it again: list one in 'ports', 'expose' or 'x-davit.ingress'. ${WHOLE_STACK_ADVICE}`,
    );
  if (scale.ports.length > MAX_WAKE_PORTS)
    problems.push(
      `has ${scale.ports.length} TCP ports: at most ${MAX_WAKE_PORTS} can be watched for a connection that starts it again`,
    );
  const invalidPort = scale.ports.find((port) => !isPort(port));
  if (invalidPort !== undefined) problems.push(`port ${invalidPort} is not from 1 to 65535`);
  if (scale.sleep === "light") problems.push(...lightSleepProblems(scale, template));
  return problems.map((problem) => validationError(name, `x-davit.scale: ${problem}`));
}

/**
 * With `sleep: light`, davit pauses the last task's processes with the cgroup freezer instead of stopping the task.
 * Docker does not know that the container is frozen, so no setting may need Docker to run a command in it.
 */
function lightSleepProblems({ min }: ScaleSpec, { container, health, onLeaseLost }: TaskTemplate): readonly string[] {
  const problems: string[] = [];
  if (min !== 0) problems.push("freezes the last task, so it needs 'min: 0'");
  if (health.probe.kind === "image" && !isServerlessFunction(container) && !isProgram(container))
    problems.push(
      "cannot pause a HEALTHCHECK of the image: set x-davit.health, healthcheck.test or 'healthcheck: {disable: true}'",
    );
  if (container.mounts.some(({ kind }) => kind === "volume"))
    problems.push(
      `is not possible with a volume, because a frozen task could not take part in its backups and copies. ${WHOLE_STACK_ADVICE}`,
    );
  if (onLeaseLost === "stop") problems.push("is not possible with on_lease_lost: stop");
  return problems.map((problem) => `'sleep: light' ${problem}`);
}
