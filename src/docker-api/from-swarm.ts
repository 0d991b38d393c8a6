// Translates Swarm's specification of a service to davit's. Absent settings get the same defaults, and lists the same
// order, as in davit's Compose loader. So `docker stack deploy` and `davit deploy` give the same specification. Pure.

import { DEFAULT_RESTART } from "#compose/spec/deploy.ts";
import { HEALTHCHECK_DEFAULTS } from "#compose/spec/health.ts";
import { comparePorts, DYNAMIC_PORTS } from "#compose/spec/ports.ts";
import { DEFAULT_JOB, DEFAULT_JOB_RESTART_POLICY } from "#compose/x-davit/job.ts";
import { MIN_HEALTH_DURATION_MS } from "#contract/base/constants.ts";
import { unknownPlaceholders } from "#core/assignments/templates.ts";
import { byName, compareBy } from "#core/base/compare.ts";
import { parseConstraint, renderConstraint } from "#core/facts/nodes/constraint.ts";
import {
  DEFAULT_STOP_GRACE_MS,
  type ContainerSpec,
  DEFAULT_SETTLE_MS,
  HEALTH_TIMING_FIELDS,
  isJobMode,
  type NetworkAttachment,
  type PlacementSpec,
  type PortSpec,
  type Probe,
  type ResourceSpec,
  type RestartPolicy,
  type RuntimeOptions,
  type ServiceMode,
  type ServiceSpec,
} from "#core/model/services/service-spec.ts";
import { DEFAULT_UPDATE_POLICY, type UpdatePolicy } from "#core/model/services/update-policy.ts";
import {
  defined,
  HOST_NETWORK,
  IMAGE_LABEL,
  NANO_CPUS_PER_CORE,
  NANOSECONDS_PER_MS,
  PULL_DIGEST,
  type References,
  SECURITY_OPTIONS,
  shortNameOf,
  SPELLING_LABEL,
  splitStackLabel,
  STACK_LABEL,
  unlessEmpty,
} from "./conventions.ts";
import { fromSwarmMounts } from "./from-swarm-mounts.ts";
import { invalidField, quote, unsupported } from "./shapes.ts";
import type * as Swarm from "./swarm-types.ts";

const milliseconds = (duration: number | undefined): number | undefined =>
  duration === undefined ? undefined : Math.round(duration / NANOSECONDS_PER_MS);
const sortedUnique = (values: readonly string[] | undefined): readonly string[] | undefined =>
  unlessEmpty([...new Set(values)].sort());

/** Whether the client has asked for the newest image of the tag. */
export function wantsPull({ TaskTemplate }: Swarm.SwarmServiceSpec): boolean {
  return TaskTemplate?.ContainerSpec?.Image?.endsWith(`@${PULL_DIGEST}`) === true;
}

export function fromSwarmSpec(swarm: Swarm.SwarmServiceSpec, references: References): ServiceSpec {
  const { Name: name = "", TaskTemplate: task = {}, EndpointSpec: endpoint = {} } = swarm;
  const { labels: allLabels, stack } = splitStackLabel(swarm.Labels);
  const { [IMAGE_LABEL]: _image, ...labels } = allLabels;
  const mode = fromMode(swarm.Mode ?? {});
  const attachments = unlessEmpty(task.Networks) ?? swarm.Networks ?? [];
  const others = attachments.filter(({ Target }) => Target !== HOST_NETWORK);
  const usesHostNetwork = others.length < attachments.length;
  const { health, imageCheck } = fromHealthcheck(task.ContainerSpec?.Healthcheck ?? {});
  return withSortedLists({
    name,
    ...defined({ stack, imageCheck, job: isJobMode(mode) ? DEFAULT_JOB : undefined }),
    labels: { ...labels, ...spellingLabelOf(task.Placement?.Constraints ?? []) },
    mode,
    template: {
      container: { ...fromContainer(task, name, stack, references), ...(usesHostNetwork && { networkMode: "host" }) },
      resources: fromResources(task.Resources ?? {}),
      placement: fromPlacement(task.Placement ?? {}),
      restart: fromRestartPolicy(task.RestartPolicy, mode),
      health,
      ports: (endpoint.Ports ?? []).map(fromPort),
      networks: others.map((attachment) => fromAttachment(attachment, shortNameOf(name, stack), references)),
      settleMs: DEFAULT_SETTLE_MS,
      onLeaseLost: "keep",
    },
    // Jobs and services on the host's network have no virtual address in either mode.
    ...(endpoint.Mode === "dnsrr" && !isJobMode(mode) && !usesHostNetwork && { reach: { endpointMode: "dnsrr" } }),
    update: fromUpdateConfig(swarm.UpdateConfig ?? {}),
    rollback: fromUpdateConfig(swarm.RollbackConfig ?? {}),
  });
}

export function withSortedLists(spec: ServiceSpec): ServiceSpec {
  const { template } = spec;
  const { container, ports, networks } = template;
  return {
    ...spec,
    template: {
      ...template,
      container: { ...container, mounts: container.mounts.toSorted(compareBy(({ target }) => target)) },
      ports: ports.toSorted(comparePorts),
      networks: networks.toSorted(compareBy(({ network }) => network)),
    },
  };
}

function fromContainer(
  { ContainerSpec: container, LogDriver: logDriver }: Swarm.SwarmTaskSpec,
  service: string,
  stack: string | undefined,
  references: References,
): ContainerSpec {
  if (!container?.Image) throw invalidField("TaskTemplate.ContainerSpec", "needs an Image");
  const labels = Object.entries(container.Labels ?? {}).filter(
    ([key, value]) => key !== STACK_LABEL || value !== stack,
  );
  // Only Swarm's placeholders, such as {{.Service.Labels}}, are refused if davit cannot fill them in. Other text in
  // braces belongs to the application.
  const placeholder = [...(container.Env ?? []), container.Hostname ?? ""]
    .flatMap(unknownPlaceholders)
    .find((text) => /\.(Service|Node|Task)\b/.test(text));
  if (placeholder !== undefined) throw unsupported(`the placeholder ${quote(placeholder)}`, "write its value");
  // A name without a value means that the variable is not set.
  const env = (container.Env ?? []).filter((pair) => pair.includes("=")).map((pair) => pair.split(/=(.*)/s, 2));
  const hasLogging = Boolean(logDriver?.Name) || unlessEmpty(logDriver?.Options) !== undefined;
  return {
    image: container.Image.replace(`@${PULL_DIGEST}`, ""),
    pullPolicy: "missing",
    env: Object.fromEntries(env) as Record<string, string>,
    labels: Object.fromEntries(labels),
    mounts: fromSwarmMounts(container, service, references),
    stopGraceMs: milliseconds(container.StopGracePeriod) ?? DEFAULT_STOP_GRACE_MS,
    runtime: fromRuntimeOptions(container),
    ...defined({
      entrypoint: unlessEmpty(container.Command),
      command: unlessEmpty(container.Args),
      stopSignal: container.StopSignal || undefined,
      workingDir: container.Dir || undefined,
      user: container.User || undefined,
      groups: unlessEmpty(container.Groups),
      hostname: container.Hostname || undefined,
      init: container.Init,
      tty: container.TTY || undefined,
      openStdin: container.OpenStdin || undefined,
      readOnly: container.ReadOnly || undefined,
      logging: hasLogging ? { driver: logDriver?.Name || "json-file", options: logDriver?.Options ?? {} } : undefined,
    }),
  };
}

function fromRuntimeOptions(container: Swarm.SwarmContainerSpec): RuntimeOptions {
  const { Privileges: privileges = {}, DNSConfig: dns = {} } = container;
  const hosts = container.Hosts?.flatMap((line) => {
    const [address, ...names] = line.trim().split(/\s+/);
    if (names.length === 0) throw invalidField("Hosts", `has ${quote(line)}, which is not an address with host names`);
    return names.map((name) => `${name}:${address}`);
  });
  const ulimits = container.Ulimits?.map(({ Name = "", Soft = 0, Hard = 0 }) => ({
    name: Name,
    soft: Soft,
    hard: Hard,
  }));
  return defined({
    capAdd: sortedUnique(container.CapabilityAdd),
    capDrop: sortedUnique(container.CapabilityDrop),
    securityOpt: sortedUnique([
      ...(privileges.NoNewPrivileges === true ? [SECURITY_OPTIONS.noNewPrivileges] : []),
      ...(privileges.Seccomp?.Mode === "unconfined" ? [SECURITY_OPTIONS.noSeccomp] : []),
      ...(privileges.AppArmor?.Mode === "disabled" ? [SECURITY_OPTIONS.noAppArmor] : []),
    ]),
    sysctls: unlessEmpty(container.Sysctls),
    ulimits: unlessEmpty(ulimits?.sort(byName)),
    extraHosts: sortedUnique(hosts),
    dns: unlessEmpty(dns.Nameservers),
    dnsSearch: unlessEmpty(dns.Search),
    dnsOptions: unlessEmpty(dns.Options),
    oomScoreAdj: container.OomScoreAdj || undefined,
  });
}

function fromHealthcheck(check: Swarm.SwarmHealthcheck) {
  // Zero means the default.
  const duration = (field: "Interval" | "Timeout" | "StartInterval"): number | undefined => {
    if (!check[field]) return undefined;
    const durationMs = milliseconds(check[field]) ?? 0;
    if (durationMs >= MIN_HEALTH_DURATION_MS) return durationMs;
    throw invalidField(`Healthcheck.${field}`, `is too short: the minimum is ${MIN_HEALTH_DURATION_MS}ms`);
  };
  const timings = defined({
    intervalMs: duration("Interval"),
    timeoutMs: duration("Timeout"),
    retries: check.Retries || undefined,
    startPeriodMs: milliseconds(check.StartPeriod) || undefined,
    startIntervalMs: duration("StartInterval"),
  });
  const probe = fromTest(check.Test ?? []);
  const imageCheck = HEALTH_TIMING_FIELDS.filter((field) => probe.kind === "image" && field in timings);
  return { health: { ...HEALTHCHECK_DEFAULTS, ...timings, probe }, imageCheck: unlessEmpty(imageCheck) };
}

function fromTest([kind, ...argv]: readonly string[]): Probe {
  if (kind === undefined) return { kind: "image" };
  if (kind === "NONE") return { kind: "none" };
  if (kind === "CMD" && argv.length > 0) return { kind: "command", argv };
  if (kind === "CMD-SHELL" && argv.length > 0) return { kind: "shell", command: argv.join(" ") };
  throw invalidField("Healthcheck.Test", "must be NONE, or CMD or CMD-SHELL with a command");
}

function fromResources({ Limits = {}, Reservations = {} }: Swarm.SwarmTaskSpec["Resources"] & object): ResourceSpec {
  const generic = (Reservations.GenericResources ?? []).map(({ DiscreteResourceSpec: { Kind, Value = 0 } = {} }) => {
    if (!Kind) throw invalidField("GenericResources", "needs a DiscreteResourceSpec with a Kind in each entry");
    return [Kind, Value] as const;
  });
  return {
    limits: {
      cpus: (Limits.NanoCPUs ?? 0) / NANO_CPUS_PER_CORE,
      memoryBytes: Limits.MemoryBytes ?? 0,
      pids: Math.max(0, Limits.Pids ?? 0),
    },
    reservations: {
      cpus: (Reservations.NanoCPUs ?? 0) / NANO_CPUS_PER_CORE,
      memoryBytes: Reservations.MemoryBytes ?? 0,
      generic: Object.fromEntries(generic),
    },
  };
}

function spellingLabelOf(constraints: readonly string[]): Swarm.SwarmLabels {
  const spellings = constraints.filter((text) => {
    const parsed = parseConstraint(text);
    return "constraint" in parsed && renderConstraint(parsed.constraint) !== text;
  });
  return spellings.length === 0 ? {} : { [SPELLING_LABEL]: spellings.sort().join("\n") };
}

function fromPlacement(placement: Swarm.SwarmPlacement): PlacementSpec {
  const constraints = (placement.Constraints ?? []).map((constraint) => {
    const parsed = parseConstraint(constraint);
    if ("problem" in parsed) throw invalidField("Placement.Constraints", `has a mistake: ${parsed.problem}`);
    return parsed.constraint;
  });
  return {
    constraints: constraints.sort(compareBy((one) => JSON.stringify(one))),
    spreadOver: (placement.Preferences ?? []).map(({ Spread }) => Spread?.SpreadDescriptor ?? ""),
    maxPerNode: placement.MaxReplicas ?? 0,
    platforms: (placement.Platforms ?? []).map(({ OS, Architecture }) =>
      [OS || "linux", Architecture || []].flat().join("/"),
    ),
  };
}

/** As in Swarm, a job's task that has succeeded is never restarted. */
function fromRestartPolicy(policy: Swarm.SwarmTaskSpec["RestartPolicy"], mode: ServiceMode): RestartPolicy {
  if (policy === undefined) return isJobMode(mode) ? DEFAULT_JOB_RESTART_POLICY : DEFAULT_RESTART;
  const condition = (policy.Condition ?? "any") as RestartPolicy["condition"];
  return {
    condition: condition === "any" && isJobMode(mode) ? "on-failure" : condition,
    delayMs: milliseconds(policy.Delay) ?? DEFAULT_RESTART.delayMs,
    maxAttempts: policy.MaxAttempts ?? 0,
    windowMs: milliseconds(policy.Window) ?? 0,
  };
}

function fromPort(port: Swarm.SwarmPort): PortSpec {
  const { TargetPort: target = 0, PublishedPort: published, Name: name } = port;
  return {
    protocol: port.Protocol === "udp" ? "udp" : "tcp",
    mode: port.PublishMode === "host" ? "host" : "ingress",
    ...(name ? { names: [name.toLowerCase()] } : {}),
    target,
    published: published ? { from: published, to: published } : DYNAMIC_PORTS,
  };
}

/**
 * Drops the alias that equals the service's short name (`web` for `shop_web`), because davit's DNS resolves that name
 * anyway.
 */
function fromAttachment(
  { Target = "", Aliases = [] }: Swarm.SwarmAttachment,
  shortName: string | undefined,
  { networks }: References,
): NetworkAttachment {
  return {
    network: networks.find(({ id }) => id === Target)?.name ?? Target,
    aliases: sortedUnique(Aliases.filter((alias) => alias !== shortName)) ?? [],
  };
}

function fromMode(mode: Swarm.SwarmMode): ServiceMode {
  if (Object.keys(mode).length > 1) throw invalidField("Mode", "must have only one field");
  if (mode.Global !== undefined) return { kind: "global" };
  if (mode.GlobalJob !== undefined) return { kind: "global-job" };
  if (mode.ReplicatedJob === undefined) return { kind: "replicated", replicas: mode.Replicated?.Replicas ?? 1 };
  const { MaxConcurrent = 1, TotalCompletions: completions = MaxConcurrent } = mode.ReplicatedJob;
  return { kind: "replicated-job", completions, concurrency: MaxConcurrent < completions ? MaxConcurrent : 0 };
}

function fromUpdateConfig(config: Swarm.SwarmUpdateConfig): UpdatePolicy {
  return {
    ...DEFAULT_UPDATE_POLICY,
    ...defined({
      parallelism: config.Parallelism,
      delayMs: milliseconds(config.Delay),
      order: config.Order as UpdatePolicy["order"] | undefined,
      failureAction: config.FailureAction as UpdatePolicy["failureAction"] | undefined,
      maxFailureRatio: config.MaxFailureRatio,
      monitorMs: milliseconds(config.Monitor) || undefined,
    }),
  };
}
