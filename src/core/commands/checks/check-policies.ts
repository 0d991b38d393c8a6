// Validates the numeric ranges in update and rollback policies. For canary and blue-green updates, also checks that new
// tasks can run next to old ones. Pure.

import { needsStopFirst } from "../../facts/services/stop-first.ts";
import { isJobMode, type ServiceSpec } from "../../model/services/service-spec.ts";
import type { UpdatePolicy, UpdateStrategy } from "../../model/services/update-policy.ts";
import { type ValidationError, validationError } from "./validation-error.ts";

/** The minimum progress deadline. A shorter deadline would fail updates that are merely slow. */
const MIN_PROGRESS_DEADLINE_MS = 1_000;

export function validateUpdatePolicies(spec: ServiceSpec): readonly ValidationError[] {
  const { name: serviceName, update, rollback } = spec;
  const { strategy } = update;
  return [
    ...validatePolicyRanges(serviceName, "update", update),
    ...validatePolicyRanges(serviceName, "rollback", rollback),
    ...(strategy === undefined
      ? []
      : [...validateStrategy(serviceName, strategy), ...validateSideBySide(spec, strategy)]),
    ...(rollback.strategy === undefined
      ? []
      : [
          validationError(
            serviceName,
            `rollback: replaces tasks directly, so it cannot use strategy ${rollback.strategy.kind}`,
          ),
        ]),
  ];
}

function validatePolicyRanges(
  serviceName: string,
  policyName: string,
  policy: UpdatePolicy,
): readonly ValidationError[] {
  const errors: ValidationError[] = [];
  const addError = (message: string): void =>
    void errors.push(validationError(serviceName, `${policyName}: ${message}`));
  if (!Number.isSafeInteger(policy.parallelism) || policy.parallelism < 0)
    addError("parallelism must be a whole number, 0 or more");
  if (policy.parallelismPercent !== undefined && !isPercent(policy.parallelismPercent))
    addError(`a parallelism of ${policy.parallelismPercent} % is not a whole percentage from 1 to 100`);
  if (!(policy.maxFailureRatio >= 0 && policy.maxFailureRatio <= 1)) addError("the failure ratio must be from 0 to 1");
  if (!(policy.delayMs >= 0) || !(policy.monitorMs >= 0)) addError("'delay' and 'monitor' must not be negative");
  if (policy.progressDeadlineMs !== undefined && !(policy.progressDeadlineMs >= MIN_PROGRESS_DEADLINE_MS))
    addError("the progress deadline must be a second or more");
  return errors;
}

function validateStrategy(serviceName: string, strategy: UpdateStrategy): readonly ValidationError[] {
  const errors: ValidationError[] = [];
  const addError = (message: string): void => void errors.push(validationError(serviceName, `update: ${message}`));
  if (strategy.holdMs !== undefined && !(strategy.holdMs >= 0)) addError("'hold' must not be negative");
  if (strategy.kind === "blue-green") {
    if (!(strategy.keepMs >= 0)) addError("'keep' must not be negative");
    return errors;
  }
  const { canaries, weight } = strategy;
  if ("percent" in canaries && !isPercent(canaries.percent))
    addError(`canaries of ${canaries.percent} % are not a whole percentage from 1 to 100`);
  if ("tasks" in canaries && !(Number.isSafeInteger(canaries.tasks) && canaries.tasks >= 1))
    addError(`${canaries.tasks} canaries: must be a whole number, 1 or more`);
  if (!(Number.isSafeInteger(weight) && weight >= 0 && weight <= 100))
    addError(`a weight of ${weight} is not a whole number from 0 to 100`);
  return errors;
}

/**
 * Canary and blue-green updates run new tasks next to the old ones, so the two must not need the same exclusive
 * resources.
 */
function validateSideBySide(
  { name, mode, template }: ServiceSpec,
  { kind }: UpdateStrategy,
): readonly ValidationError[] {
  if (isJobMode(mode)) return [validationError(name, `update: a job is not updated, so it takes no strategy ${kind}`)];
  const errors: ValidationError[] = [];
  if (template.onLeaseLost === "stop")
    errors.push({
      ...validationError(
        name,
        `update: ${kind} runs two versions side by side, but 'on_lease_lost: stop' allows only one task for each replica`,
      ),
      hint: "leave the strategy out: the old task then stops first",
    });
  else if (needsStopFirst(template))
    errors.push({
      ...validationError(
        name,
        `update: ${kind} runs two versions side by side, and both would write to the service's volume`,
      ),
      hint: "mount the volume read-only, or leave the strategy out: the old task then stops first",
    });
  // Only host-mode ports belong to a single task. Ingress-mode ports are open on every node, independently of tasks.
  const fixedHostPort = template.ports.find(
    (port) => port.mode === "host" && port.published.from === port.published.to,
  );
  if (mode.kind === "global" && fixedHostPort !== undefined)
    errors.push({
      ...validationError(
        name,
        `update: ${kind} runs two versions side by side on every node, and both would take port ${fixedHostPort.published.from}`,
      ),
      hint: "publish the port with mode: ingress, or a range of ports, or leave the strategy out: the old task then stops first",
    });
  return errors;
}

function isPercent(value: number): boolean {
  return Number.isSafeInteger(value) && value >= 1 && value <= 100;
}
