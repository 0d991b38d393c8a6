// Validates a stack's specification before it is deployed: names, ranges, references to volumes and networks, definite
// port conflicts, and features that davit does not support yet. All errors are reported at once, each with its service.
// Pure.

import { portOwner } from "../facts/ports.ts";
import { MAX_OWN_LEASE_MS, MAX_REPLACE_AFTER_MS, MIN_OWN_LEASE_MS } from "../facts/tasks.ts";
import {
  isJobMode,
  MAX_DRAIN_MS,
  type PortSpec,
  type ServiceSpec,
  type StackSpec,
  type TaskTemplate,
} from "../model/service-spec.ts";
import { isImageName } from "../model/image-name.ts";
import { isStackName, STACK_NAME_RULE } from "../model/stack-name.ts";
import { hostIpProblem, isPort, singlePort } from "../model/published-port.ts";
import { backupFaults } from "./check-backups.ts";
import { configFaults } from "./check-configs.ts";
import { copyFaults } from "./check-copies.ts";
import { ingressClashes, ingressFaults } from "./check-ingress.ts";
import { scaleFaults } from "./check-scale.ts";
import { sizeFaults } from "./check-size.ts";
import { jobFaults, orderFaults } from "./check-jobs.ts";
import { dependencyFaults } from "./check-dependencies.ts";
import type { CommandContext } from "./command.ts";
import { namedServiceFaults, placementFaults } from "./check-placement.ts";
import { policyFaults } from "./check-policies.ts";
import { networkNameFaults, textFaults } from "./check-texts.ts";
import { secretUseFaults } from "./check-secrets.ts";
import { replicaVolumeFaults } from "./replica-volumes.ts";
import { type Fault, invalid, refuse } from "./fault.ts";

/** More replicas than this are almost certainly a typo: ten nodes with a /24 subnet each could not hold them. */
export const MAX_REPLICAS = 10_000;
/** Maximum number of services in a stack, because all of them are saved in one commit. */
export const MAX_SERVICES = 500;

const SERVICE_NAME = /^[a-z0-9][a-z0-9_.-]{0,62}$/;
const VOLUME_NAME = /^[a-zA-Z0-9][a-zA-Z0-9_.-]{0,254}$/;

/**
 * Throws one DavitError that lists all errors and has the code of the most serious one. `otherServices` are the
 * services outside this stack.
 */
export function checkStack(spec: StackSpec, outside: readonly ServiceSpec[], context: CommandContext): void {
  const faults: Fault[] = [];
  if (!isStackName(spec.name))
    faults.push(invalid("name", `'${spec.name}' is not a valid stack name: ${STACK_NAME_RULE}`));
  if (spec.services.length > MAX_SERVICES)
    faults.push({
      code: "too_large",
      where: "services",
      message: `${spec.services.length} services are more than ${MAX_SERVICES}`,
    });
  faults.push(...checkUnique(spec));
  for (const service of spec.services) {
    if (service.stack !== spec.name)
      faults.push(invalid(service.name, `belongs to stack '${service.stack ?? ""}', not to '${spec.name}'`));
    faults.push(
      ...serviceFaults(service, context),
      ...sizeFaults(service, spec.volumes),
      ...referenceFaults(service, spec),
    );
  }
  faults.push(...networkNameFaults(spec.networks), ...foreignStackFaults(spec));
  for (const volume of spec.volumes)
    if (!VOLUME_NAME.test(volume.name)) faults.push(invalid(`volumes.${volume.name}`, "is not a volume name"));
  faults.push(
    ...namedServiceFaults(spec.services, [...spec.services, ...outside]),
    ...orderFaults(spec.services, outside),
    ...dependencyFaults(spec.services),
    ...ingressClashes(spec.services, outside, context.provesByDns === true),
    ...configFaults(spec, context.hashBytes),
    ...replicaVolumeFaults(spec),
    ...spec.volumes.flatMap((volume) => backupFaults(volume, context)),
    ...copyFaults(spec),
  );
  refuse(`deploy ${spec.name}`, faults);
}

/** Like `checkStack`, but for a single service. */
export function checkService(what: string, spec: ServiceSpec, context: CommandContext): void {
  refuse(what, [...serviceFaults(spec, context), ...sizeFaults(spec, [])]);
}

/** Throws `invalid_input` if the number of replicas is out of range. */
export function checkReplicas(what: string, replicas: number): void {
  refuse(what, replicaFaults(what, replicas));
}

/** The `stack` field of a volume or network can only name the stack that is deployed. */
function foreignStackFaults({ name: own, volumes, networks }: StackSpec): readonly Fault[] {
  return Object.entries({ volumes, networks }).flatMap(([kind, items]) =>
    items.flatMap(({ name, stack = own }) =>
      stack === own ? [] : [invalid(`${kind}.${name}`, `belongs to stack '${stack}', not to '${own}'`)],
    ),
  );
}

function checkUnique(spec: StackSpec): readonly Fault[] {
  const kinds = { services: spec.services, volumes: spec.volumes, networks: spec.networks };
  return Object.entries(kinds).flatMap(([kind, items]) => {
    const seen = new Set<string>();
    return items.flatMap(({ name }) => {
      const isTwice = seen.has(name);
      seen.add(name);
      return isTwice ? [invalid(`${kind}.${name}`, "is defined twice")] : [];
    });
  });
}

function serviceFaults(spec: ServiceSpec, context: CommandContext): readonly Fault[] {
  const where = spec.name;
  const faults: Fault[] = [];
  if (!SERVICE_NAME.test(spec.name))
    faults.push(invalid(where, "is not a service name: 1–63 characters of [a-z0-9_.-], the first a letter or digit"));
  const { image } = spec.template.container;
  if (image.trim() === "") faults.push(invalid(where, "has no image"));
  else if (!isImageName(image)) faults.push(invalid(where, `'${image.slice(0, 200)}' is not the name of an image`));
  faults.push(
    ...(spec.mode.kind === "replicated" ? replicaFaults(where, spec.mode.replicas) : []),
    ...jobFaults(spec, context),
    ...ingressFaults(spec),
    ...scaleFaults(spec),
    ...portFaults(where, spec.template.ports),
    ...networkFaults(where, spec.template),
    ...reachFaults(spec),
    ...placementFaults(spec),
    ...policyFaults(spec),
    ...textFaults(spec),
    ...secretUseFaults(spec),
  );
  return [...faults, ...lossFaults(spec, context)];
}

/** Validates the settings that control what happens to tasks on a lost node. */
function lossFaults(
  { name, mode, template, replaceAfterMs }: ServiceSpec,
  { hasFence }: CommandContext,
): readonly Fault[] {
  const { onLeaseLost, leaseMs } = template;
  const faults: Fault[] = [];
  if (onLeaseLost === "stop" && hasFence !== true)
    faults.push({
      code: "not_supported",
      where: name,
      message:
        "x-davit.on_lease_lost: stop is not supported yet: it needs a watchdog on the node that works without the agent",
      wayOut:
        "leave it out. With a local volume, no second copy starts on another node anyway. To give a lost node time to return, set replace_after",
    });
  if (onLeaseLost === "stop" && isJobMode(mode))
    faults.push(invalid(name, "x-davit.on_lease_lost: stop is not possible for jobs"));
  if (leaseMs !== undefined && onLeaseLost !== "stop")
    faults.push(invalid(name, "x-davit.lease works only with on_lease_lost: stop"));
  if (leaseMs !== undefined && !(leaseMs >= MIN_OWN_LEASE_MS && leaseMs <= MAX_OWN_LEASE_MS))
    faults.push(
      invalid(
        name,
        `x-davit.lease is ${leaseMs / 1_000} s: it must be from ${MIN_OWN_LEASE_MS / 1_000} s to ${MAX_OWN_LEASE_MS / 3_600_000} h`,
      ),
    );
  if (replaceAfterMs === undefined) return faults;
  if (isJobMode(mode))
    faults.push(
      invalid(name, "x-davit.replace_after is not possible for jobs: their tasks start again on another node at once"),
    );
  if (mode.kind === "global")
    faults.push(
      invalid(name, "x-davit.replace_after has no effect on a global service: its tasks always wait for their node"),
    );
  if (!(replaceAfterMs >= 0 && replaceAfterMs <= MAX_REPLACE_AFTER_MS))
    faults.push(
      invalid(
        name,
        `x-davit.replace_after is ${replaceAfterMs / 1_000} s: it must be from 0 to ${MAX_REPLACE_AFTER_MS / 86_400_000} days`,
      ),
    );
  return faults;
}

/** In network mode host, a container's ports are the host's own. In network mode none, the container is unreachable. */
function networkFaults(where: string, { container, ports, networks, health }: TaskTemplate): readonly Fault[] {
  const mode = container.networkMode;
  if (mode === undefined) return [];
  const faults: Fault[] = [];
  if (ports.length > 0) faults.push(invalid(where, `has network mode ${mode}, so it cannot publish ports`));
  if (networks.length > 0) faults.push(invalid(where, `has network mode ${mode}, so it cannot be on networks`));
  if (mode === "none" && "port" in health.probe)
    faults.push(invalid(where, `has network mode none, so a ${health.probe.kind} health check cannot reach it`));
  return faults;
}

/** Validates the settings for how clients reach the service, such as the drain time and the access policy. */
function reachFaults({ name, mode, template, reach = {} }: ServiceSpec): readonly Fault[] {
  const { drainMs = 0, policy = [] } = reach;
  const faults: Fault[] = [];
  if (drainMs < 0 || drainMs > MAX_DRAIN_MS)
    faults.push(invalid(name, `drain is ${drainMs} ms: it must be from 0 to ${MAX_DRAIN_MS}`));
  for (const { from, ports } of policy) {
    if (ports.length === 0) faults.push(invalid(name, `policy: ${from} has no ports: list some, or remove the entry`));
    const wrong = ports.find(({ port }) => !isPort(port));
    if (wrong !== undefined) faults.push(invalid(name, `policy: ${from}: port ${wrong.port} is not from 1 to 65535`));
  }
  const isUnreached = isJobMode(mode) || template.container.networkMode !== undefined;
  if (isUnreached && Object.keys(reach).length > 0)
    faults.push(
      invalid(name, "is a job or not on davit's network, so endpoint_mode, balance, drain and policy are not possible"),
    );
  return faults;
}

function replicaFaults(where: string, replicas: number): readonly Fault[] {
  const isFine = Number.isSafeInteger(replicas) && replicas >= 0 && replicas <= MAX_REPLICAS;
  return isFine
    ? []
    : [invalid(where, `${replicas} replicas are not possible: use a whole number from 0 to ${MAX_REPLICAS}`)];
}

function portFaults(where: string, ports: readonly PortSpec[]): readonly Fault[] {
  const faults: Fault[] = [];
  ports.forEach((port, at) => {
    const { from, to } = port.published;
    if (![port.target, from, to].every(isPort) || from > to)
      faults.push(
        invalid(
          where,
          `port ${from}-${to}:${port.target}: ports must be from 1 to 65535, and a range must not end before it starts`,
        ),
      );
    const wrong = hostIpProblem(port.hostIp);
    if (wrong !== undefined) faults.push(invalid(where, `port ${from}: ${wrong}`));
    const earlier = ports.slice(0, at).flatMap(singlePort);
    if (singlePort(port).some((single) => portOwner(single, earlier) !== undefined))
      faults.push({ code: "conflict", where, message: `publishes ${port.protocol} port ${from} twice` });
  });
  return faults;
}

function referenceFaults(service: ServiceSpec, stack: StackSpec): readonly Fault[] {
  const volumes = new Set(stack.volumes.map((volume) => volume.name));
  const networks = new Set(stack.networks.map((network) => network.name));
  const mounted = service.template.container.mounts.flatMap((mount) => (mount.kind === "volume" ? [mount.volume] : []));
  return [
    ...mounted
      .filter((name) => !volumes.has(name))
      .map((name) => invalid(service.name, `mounts volume '${name}', which is not defined in the stack`)),
    ...service.template.networks
      .filter(({ network }) => !networks.has(network))
      .map(({ network }) => invalid(service.name, `is on network '${network}', which is not defined in the stack`)),
  ];
}

/**
 * Returns a message if two services publish the same port and one of them runs on every node. The other could then
 * never be placed.
 */
export function certainPortConflict(a: ServiceSpec, b: ServiceSpec): string | undefined {
  const isEverywhere = (spec: ServiceSpec): boolean =>
    spec.mode.kind === "global" &&
    spec.template.placement.constraints.length === 0 &&
    spec.template.placement.platforms.length === 0;
  if (!isEverywhere(a) && !isEverywhere(b)) return undefined;
  const others = b.template.ports.flatMap(singlePort);
  const port = a.template.ports.flatMap(singlePort).find((one) => portOwner(one, others) !== undefined);
  if (port === undefined) return undefined;
  return `${port.protocol} port ${port.published} is published by both ${a.name} and ${b.name}, and one of them runs on every node`;
}
