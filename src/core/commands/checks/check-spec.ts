// Validates a stack's specification before it is deployed: names, ranges, references to volumes and networks, definite
// port conflicts, and features that davit does not support yet. All errors are reported at once, each with its service.
// Pure.

import { type HostPortBinding, PortClaims } from "../../facts/network/ports.ts";
import { MAX_TASK_LEASE_MS, MAX_REPLACE_AFTER_MS, MIN_TASK_LEASE_MS } from "../../facts/services/tasks.ts";
import { hostIpProblem, isPort, portUnlessRange } from "../../model/network/published-port.ts";
import { FENCING_TOKEN_VARIABLE } from "../../model/services/fencing-token.ts";
import { isImageName } from "../../model/services/image-name.ts";
import { VOLUME_NAME } from "../../model/services/mounts.ts";
import {
  type ContainerSpec,
  isJobMode,
  MAX_DRAIN_MS,
  type PortSpec,
  type ServiceSpec,
  type StackSpec,
  type TaskTemplate,
} from "../../model/services/service-spec.ts";
import { isStackName, STACK_NAME_RULE } from "../../model/services/stack-name.ts";
import type { CommandContext } from "../base/command.ts";
import { validateAutoscale } from "./check-autoscale.ts";
import { validateBackup } from "./check-backups.ts";
import { validateConfigs } from "./check-configs.ts";
import { validateDependencies } from "./check-dependencies.ts";
import { validateFunctionData } from "./check-function-data.ts";
import { findIngressConflicts, validateIngress } from "./check-ingress.ts";
import { validateJob, validateJobOrder } from "./check-jobs.ts";
import { validatePerReplicaVolumes } from "./check-per-replica.ts";
import { validateServiceReferences, validatePlacement } from "./check-placement.ts";
import { validateUpdatePolicies } from "./check-policies.ts";
import { validateProgram, validateProgramVolumes } from "./check-program.ts";
import { validateScaleToZero } from "./check-scale.ts";
import { validateSecretUse } from "./check-secrets.ts";
import { validateMainServices, validateSidecar } from "./check-sidecars.ts";
import { validateSize } from "./check-size.ts";
import { validateSleepingService } from "./check-sleeping-stacks.ts";
import { validateNetworkNames, validateTexts } from "./check-texts.ts";
import { validateVolumeReplicas } from "./check-volume-replicas.ts";
import { type ValidationError, validationError, throwIfInvalid } from "./validation-error.ts";

/**
 * The maximum number of replicas. A higher number is almost certainly a typo. Each node has a /24 subnet, so even a
 * cluster of ten nodes has far fewer container addresses.
 */
export const MAX_REPLICAS = 10_000;
/** Maximum number of services in a stack, because all of them are saved in one commit. */
export const MAX_SERVICES = 500;

const SERVICE_NAME = /^[a-z0-9][a-z0-9_.-]{0,62}$/;

/**
 * Throws one DavitError that lists all errors and has the code of the most serious one. `otherServices` are the
 * services outside this stack.
 */
export function checkStack(spec: StackSpec, otherServices: readonly ServiceSpec[], context: CommandContext): void {
  const errors = [...validateStackName(spec.name)];
  if (spec.services.length > MAX_SERVICES)
    errors.push({
      code: "too_large",
      where: "services",
      message: `the stack has ${spec.services.length} services, and the limit is ${MAX_SERVICES}`,
    });
  errors.push(...validateUniqueNames(spec));
  for (const service of spec.services) {
    if (service.stack !== spec.name)
      errors.push(validationError(service.name, `belongs to stack '${service.stack ?? ""}', not to '${spec.name}'`));
    errors.push(
      ...validateService(service, context),
      ...validateSize(service, spec.volumes),
      ...validateAutoscale(service, spec.volumes),
      ...validateReferences(service, spec),
    );
  }
  errors.push(...validateNetworkNames(spec.networks), ...validateStackOwnership(spec));
  for (const volume of spec.volumes)
    if (!VOLUME_NAME.test(volume.name)) errors.push(validationError(`volumes.${volume.name}`, "is not a volume name"));
  const stackServices = [...spec.services, ...otherServices.filter(({ stack }) => stack === spec.name)];
  errors.push(
    ...validateServiceReferences(spec.services, [...spec.services, ...otherServices]),
    ...validateMainServices(spec.services, [...spec.services, ...otherServices]),
    ...validateJobOrder(spec.services, otherServices),
    ...validateDependencies(spec.services),
    ...findIngressConflicts(spec.services, otherServices, context.hasDnsHook === true),
    ...validateConfigs(spec, context.hashBytes),
    ...validatePerReplicaVolumes(spec),
    ...spec.volumes.flatMap((volume) => validateBackup(volume, stackServices, context)),
    ...validateVolumeReplicas(spec),
    ...validateProgramVolumes(spec),
  );
  throwIfInvalid(`deploy ${spec.name}`, errors);
}

/** Undefined means no stack, which is valid. */
export function validateStackName(name: string | undefined): readonly ValidationError[] {
  if (name === undefined || isStackName(name)) return [];
  return [validationError("name", `'${name}' is not a valid stack name: ${STACK_NAME_RULE}`)];
}

/** Like `checkStack`, but for a single service. */
export function checkService(action: string, spec: ServiceSpec, context: CommandContext): void {
  throwIfInvalid(action, [...validateService(spec, context), ...validateSize(spec, [])]);
}

/** Throws `invalid_input` if the number of replicas is out of range. */
export function checkReplicas(action: string, replicas: number): void {
  throwIfInvalid(action, validateReplicaCount(action, replicas));
}

/** The `stack` field of a volume or network can only name the stack that is deployed. */
function validateStackOwnership({ name: stackName, volumes, networks }: StackSpec): readonly ValidationError[] {
  return Object.entries({ volumes, networks }).flatMap(([kind, items]) =>
    items.flatMap(({ name, stack = stackName }) =>
      stack === stackName
        ? []
        : [validationError(`${kind}.${name}`, `belongs to stack '${stack}', not to '${stackName}'`)],
    ),
  );
}

function validateUniqueNames(spec: StackSpec): readonly ValidationError[] {
  const kinds = { services: spec.services, volumes: spec.volumes, networks: spec.networks };
  return Object.entries(kinds).flatMap(([kind, items]) => {
    const seen = new Set<string>();
    return items.flatMap(({ name }) => {
      const isDuplicate = seen.has(name);
      seen.add(name);
      return isDuplicate ? [validationError(`${kind}.${name}`, "is defined twice")] : [];
    });
  });
}

function validateService(spec: ServiceSpec, context: CommandContext): readonly ValidationError[] {
  const where = spec.name;
  const errors: ValidationError[] = [];
  if (!SERVICE_NAME.test(spec.name))
    errors.push(
      validationError(where, "is not a service name: 1–63 characters of [a-z0-9_.-], the first a letter or digit"),
    );
  const { image } = spec.template.container;
  if (image.trim() === "") errors.push(validationError(where, "has no image"));
  else if (!isImageName(image))
    errors.push(validationError(where, `'${image.slice(0, 200)}' is not the name of an image`));
  errors.push(
    ...(spec.mode.kind === "replicated" ? validateReplicaCount(where, spec.mode.replicas) : []),
    ...(spec.autoscale === undefined ? [] : validateReplicaCount(where, spec.autoscale.max)),
    ...validateJob(spec, context),
    ...validateIngress(spec),
    ...validateSidecar(spec),
    ...validateScaleToZero(spec),
    ...validateSleepingService(spec),
    ...validateFunctionData(spec),
    ...validateProgram(spec),
    ...validatePorts(where, spec.template.ports),
    ...validateNetworkMode(where, spec.template),
    ...validateEndpoint(spec),
    ...validatePlacement(spec),
    ...validateUpdatePolicies(spec),
    ...validateTexts(spec),
    ...validateSecretUse(spec),
  );
  return [...errors, ...validateFailover(spec)];
}

/**
 * With `on_lease_lost: stop`, a task may run only while the coordinator renews its lease. Such a task gets its own
 * parent cgroup and a variable with a fencing token. Returns a message for each setting that conflicts with these two.
 */
function describeLeaseConflicts({ runtime, env, secretEnv = [] }: ContainerSpec): readonly string[] {
  const isSet = {
    cgroup_parent: runtime.cgroupParent !== undefined,
    cpu_shares: runtime.cpuShares !== undefined,
    "blkio_config.weight": runtime.blkio?.weight !== undefined,
    "blkio_config.weight_device": runtime.blkio?.weightDevices !== undefined,
  };
  const messages = Object.entries(isSet).flatMap(([key, isUsed]) =>
    isUsed
      ? [`${key} is not possible with on_lease_lost: stop, because each such task has a parent cgroup of its own`]
      : [],
  );
  const setsToken =
    FENCING_TOKEN_VARIABLE in env || secretEnv.some(({ variable }) => variable === FENCING_TOKEN_VARIABLE);
  return setsToken
    ? [...messages, `remove the variable ${FENCING_TOKEN_VARIABLE}: with on_lease_lost: stop, davit sets it`]
    : messages;
}

/** Validates the settings that control what happens to tasks on a lost node. */
function validateFailover({ name, mode, template, replaceAfterMs }: ServiceSpec): readonly ValidationError[] {
  const { onLeaseLost, leaseMs } = template;
  const errors: ValidationError[] = [];
  if (onLeaseLost === "stop")
    errors.push(...describeLeaseConflicts(template.container).map((message) => validationError(name, message)));
  if (onLeaseLost === "stop" && isJobMode(mode))
    errors.push(validationError(name, "x-davit.on_lease_lost: 'stop' is not possible for jobs"));
  if (leaseMs !== undefined && onLeaseLost !== "stop")
    errors.push(validationError(name, "x-davit.lease works only with on_lease_lost: stop"));
  if (leaseMs !== undefined && !(leaseMs >= MIN_TASK_LEASE_MS && leaseMs <= MAX_TASK_LEASE_MS))
    errors.push(
      validationError(
        name,
        `x-davit.lease is ${leaseMs / 1_000} s: it must be from ${MIN_TASK_LEASE_MS / 1_000} s to ${MAX_TASK_LEASE_MS / 3_600_000} h`,
      ),
    );
  if (replaceAfterMs === undefined) return errors;
  if (isJobMode(mode))
    errors.push(
      validationError(
        name,
        "x-davit.replace_after is not possible for jobs: their tasks start again on another node at once",
      ),
    );
  if (mode.kind === "global")
    errors.push(
      validationError(
        name,
        "x-davit.replace_after has no effect on a global service: its tasks always wait for their node",
      ),
    );
  if (!(replaceAfterMs >= 0 && replaceAfterMs <= MAX_REPLACE_AFTER_MS))
    errors.push(
      validationError(
        name,
        `x-davit.replace_after is ${replaceAfterMs / 1_000} s: it must be from 0 to ${MAX_REPLACE_AFTER_MS / 86_400_000} days`,
      ),
    );
  return errors;
}

/**
 * In network mode `host`, a container's ports are the host's own. In network mode `none`, the container is unreachable.
 */
function validateNetworkMode(
  where: string,
  { container, ports, networks, health }: TaskTemplate,
): readonly ValidationError[] {
  const mode = container.networkMode;
  if (mode === undefined) return [];
  const errors: ValidationError[] = [];
  if (ports.length > 0) errors.push(validationError(where, `has network mode ${mode}, so it cannot publish ports`));
  if (networks.length > 0) errors.push(validationError(where, `has network mode ${mode}, so it cannot be on networks`));
  if (mode === "none" && "port" in health.probe)
    errors.push(
      validationError(where, `has network mode 'none', so a ${health.probe.kind} health check cannot reach it`),
    );
  return errors;
}

/**
 * Validates `reach`, the settings for how clients connect to the service, such as the drain time and the access policy.
 */
function validateEndpoint({ name, mode, template, reach = {} }: ServiceSpec): readonly ValidationError[] {
  const { drainMs = 0, policy = [] } = reach;
  const errors: ValidationError[] = [];
  if (drainMs < 0 || drainMs > MAX_DRAIN_MS)
    errors.push(validationError(name, `drain is ${drainMs} ms: it must be from 0 to ${MAX_DRAIN_MS}`));
  for (const { from, ports } of policy) {
    if (ports.length === 0)
      errors.push(validationError(name, `policy: ${from} has no ports: list some, or remove the entry`));
    const invalidPort = ports.find(({ port }) => !isPort(port));
    if (invalidPort !== undefined)
      errors.push(validationError(name, `policy: ${from}: port ${invalidPort.port} is not from 1 to 65535`));
  }
  const hasNoEndpoint = isJobMode(mode) || template.container.networkMode !== undefined;
  if (hasNoEndpoint && Object.keys(reach).length > 0)
    errors.push(
      validationError(
        name,
        "is a job or not on davit's network, so 'endpoint_mode', 'balance', 'drain' and 'policy' cannot be set",
      ),
    );
  return errors;
}

function validateReplicaCount(where: string, replicas: number): readonly ValidationError[] {
  const isValid = Number.isSafeInteger(replicas) && replicas >= 0 && replicas <= MAX_REPLICAS;
  return isValid
    ? []
    : [validationError(where, `${replicas} replicas are not possible: use a whole number from 0 to ${MAX_REPLICAS}`)];
}

function validatePorts(where: string, ports: readonly PortSpec[]): readonly ValidationError[] {
  const errors: ValidationError[] = [];
  const earlierPorts = new PortClaims<HostPortBinding>();
  for (const port of ports) {
    const { from, to } = port.published;
    if (![port.target, from, to].every(isPort) || from > to)
      errors.push(
        validationError(
          where,
          `port ${from}-${to}:${port.target}: ports must be from 1 to 65535, and a range must not end before it starts`,
        ),
      );
    const problem = hostIpProblem(port.hostIp);
    if (problem !== undefined) errors.push(validationError(where, `port ${from}: ${problem}`));
    for (const binding of portUnlessRange(port)) {
      if (earlierPorts.ownersOf(binding).length === 0) earlierPorts.add(binding);
      else errors.push({ code: "conflict", where, message: `publishes ${port.protocol} port ${from} twice` });
    }
  }
  return errors;
}

function validateReferences(service: ServiceSpec, stack: StackSpec): readonly ValidationError[] {
  const volumes = new Set(stack.volumes.map((volume) => volume.name));
  const networks = new Set(stack.networks.map((network) => network.name));
  const mounted = service.template.container.mounts.flatMap((mount) => (mount.kind === "volume" ? [mount.volume] : []));
  return [
    ...mounted
      .filter((name) => !volumes.has(name))
      .map((name) => validationError(service.name, `mounts volume '${name}', which is not defined in the stack`)),
    ...service.template.networks
      .filter(({ network }) => !networks.has(network))
      .map(({ network }) =>
        validationError(service.name, `is on network '${network}', which is not defined in the stack`),
      ),
  ];
}

/**
 * Returns a message if two services publish the same port and one of them runs on every node. The other service could
 * then never be placed.
 */
export function definitePortConflict(a: ServiceSpec, b: ServiceSpec): string | undefined {
  const runsOnEveryNode = (spec: ServiceSpec): boolean =>
    spec.mode.kind === "global" &&
    spec.template.placement.constraints.length === 0 &&
    spec.template.placement.platforms.length === 0;
  if (!runsOnEveryNode(a) && !runsOnEveryNode(b)) return undefined;
  if (a.template.ports.length === 0 || b.template.ports.length === 0) return undefined;
  const others = new PortClaims(b.template.ports.flatMap(portUnlessRange));
  const port = a.template.ports.flatMap(portUnlessRange).find((candidate) => others.ownersOf(candidate).length > 0);
  if (port === undefined) return undefined;
  return `${port.protocol} port ${port.published} is published by both ${a.name} and ${b.name}, and one of them runs on every node`;
}
