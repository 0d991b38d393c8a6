// Translates davit's specification of a service to Swarm's. Settings that Swarm cannot express are left out, and
// merge.ts keeps them when a client sends the specification back in an update. Pure.

import { deepEqual } from "#core/base/canonical.ts";
import { isIpv4, isIpv6 } from "#core/base/ip-address.ts";
import { parseConstraint, renderConstraint } from "#core/facts/nodes/constraint.ts";
import { isClusterImage, splitDigest, withTag } from "#core/model/services/image.ts";
import type { ConfigMount, Mount, SecretMount } from "#core/model/services/mounts.ts";
import {
  type Constraint,
  type ContainerSpec,
  HEALTH_TIMING_FIELDS,
  type HealthTimingField,
  type PortSpec,
  type ServiceMode,
  type ServiceSpec,
} from "#core/model/services/service-spec.ts";
import type { UpdatePolicy } from "#core/model/services/update-policy.ts";
import {
  defined,
  HOST_NETWORK,
  IMAGE_LABEL,
  NANO_CPUS_PER_CORE,
  NANOSECONDS_PER_MS,
  type References,
  SECRETS_FOLDER,
  SECURITY_OPTIONS,
  shortNameOf,
  SPELLING_LABEL,
  unlessEmpty,
  withStackLabel,
} from "./conventions.ts";
import { withNumbersInRange } from "./number-ranges.ts";
import type * as Swarm from "./swarm-types.ts";

/**
 * The input of a translation besides the service itself: the objects that services refer to, and whether the client
 * knows the newer API fields. A client drops the fields that it does not know when it sends a specification back. So
 * clients that are older than API version 1.46 do not get the newer fields, and merge.ts keeps those settings as it
 * keeps the ones that Swarm lacks.
 */
export type TranslationContext = References & { readonly knowsNewFields: boolean };

const nanoseconds = (durationMs: number): number => Math.round(durationMs * NANOSECONDS_PER_MS);
const nanoCpus = (cpus: number): number | undefined => Math.round(cpus * NANO_CPUS_PER_CORE) || undefined;

export function toSwarmSpec(spec: ServiceSpec, context: TranslationContext): Swarm.SwarmServiceSpec {
  const { name, stack, template } = spec;
  const { [SPELLING_LABEL]: _spellings, ...labels } = spec.labels;
  const imageLabel = stack === undefined ? {} : { [IMAGE_LABEL]: template.container.image };
  return {
    Name: name,
    Labels: withStackLabel({ ...labels, ...imageLabel }, stack),
    TaskTemplate: toSwarmTask(spec, context),
    Mode: withNumbersInRange(toMode(spec.mode)),
    UpdateConfig: toUpdateConfig(spec.update),
    RollbackConfig: toUpdateConfig(spec.rollback),
    EndpointSpec: {
      Mode: spec.reach?.endpointMode ?? "vip",
      ...defined({ Ports: unlessEmpty(template.ports.map(toPort)) }),
    },
  };
}

export function toSwarmTask(spec: ServiceSpec, context: TranslationContext): Swarm.SwarmTaskSpec {
  const { container, resources, restart, placement } = spec.template;
  const { limits, reservations } = resources;
  const generic = Object.entries(reservations.generic).map(([Kind, Value]) => ({
    DiscreteResourceSpec: { Kind, Value },
  }));
  const platforms = placement.platforms.map((platform) => {
    const [OS = "", Architecture] = platform.split("/");
    return defined({ OS, Architecture });
  });
  const { logging } = container;
  return withNumbersInRange({
    ContainerSpec: toContainer(spec, context),
    Resources: {
      Limits: defined({
        NanoCPUs: nanoCpus(limits.cpus),
        MemoryBytes: limits.memoryBytes || undefined,
        Pids: limits.pids || undefined,
      }),
      Reservations: defined({
        NanoCPUs: nanoCpus(reservations.cpus),
        MemoryBytes: reservations.memoryBytes || undefined,
        GenericResources: unlessEmpty(generic),
      }),
    },
    RestartPolicy: {
      Condition: restart.condition,
      Delay: nanoseconds(restart.delayMs),
      MaxAttempts: restart.maxAttempts,
      ...defined({ Window: nanoseconds(restart.windowMs) || undefined }),
    },
    Placement: defined({
      Constraints: unlessEmpty(placement.constraints.map((constraint) => spellConstraint(constraint, spec))),
      Preferences: unlessEmpty(placement.spreadOver.map((SpreadDescriptor) => ({ Spread: { SpreadDescriptor } }))),
      MaxReplicas: placement.maxPerNode || undefined,
      Platforms: unlessEmpty(platforms),
    }),
    ...defined({
      Networks: unlessEmpty(toAttachments(spec, context)),
      LogDriver: logging && defined({ Name: logging.driver, Options: unlessEmpty(logging.options) }),
    }),
    ForceUpdate: 0,
    Runtime: "container",
  });
}

function spellConstraint(constraint: Constraint, { labels }: ServiceSpec): string {
  const spellings = labels[SPELLING_LABEL]?.split("\n") ?? [];
  return spellings.find((text) => deepEqual(parseConstraint(text), { constraint })) ?? renderConstraint(constraint);
}

function toContainer(spec: ServiceSpec, context: TranslationContext): Swarm.SwarmContainerSpec {
  const { container } = spec.template;
  const { image, runtime, mounts } = container;
  const secrets = mounts.flatMap((mount) => (mount.kind === "secret" ? toSecret(mount, context) : []));
  const configs = mounts.flatMap((mount) => (mount.kind === "config" ? toConfig(mount, spec.name, context) : []));
  // Newer clients cannot decode a name server that is no address.
  const Nameservers = runtime.dns?.filter((server) => isIpv4(server) || isIpv6(server));
  return defined({
    Image: isClusterImage(image) || splitDigest(image).digest !== undefined ? image : withTag(image),
    Labels: unlessEmpty(withStackLabel(container.labels, spec.stack)),
    Command: unlessEmpty(container.entrypoint),
    Args: unlessEmpty(container.command),
    Hostname: container.hostname,
    Env: unlessEmpty(Object.entries(container.env).map(([name, value]) => `${name}=${value}`)),
    Dir: container.workingDir,
    User: container.user,
    Groups: container.groups,
    Privileges: context.knowsNewFields ? toPrivileges(container) : undefined,
    Init: container.init,
    StopSignal: container.stopSignal,
    TTY: container.tty,
    OpenStdin: container.openStdin,
    ReadOnly: container.readOnly,
    Mounts: unlessEmpty(mounts.flatMap((mount) => toMount(mount, context) ?? [])),
    StopGracePeriod: nanoseconds(container.stopGraceMs),
    Healthcheck: toHealthcheck(spec, context),
    Hosts: runtime.extraHosts?.map((host) => host.replace(/^([^:]*):(.*)$/, "$2 $1")),
    DNSConfig: defined({ Nameservers, Search: runtime.dnsSearch, Options: runtime.dnsOptions }),
    Secrets: unlessEmpty(secrets),
    Configs: unlessEmpty(configs),
    Isolation: "default",
    Sysctls: runtime.sysctls,
    CapabilityAdd: runtime.capAdd,
    CapabilityDrop: runtime.capDrop,
    Ulimits: runtime.ulimits?.map(({ name, soft, hard }) => ({ Name: name, Soft: soft, Hard: hard })),
    OomScoreAdj: context.knowsNewFields ? runtime.oomScoreAdj : undefined,
  });
}

function toPrivileges({ runtime: { securityOpt = [] } }: ContainerSpec): Swarm.SwarmPrivileges | undefined {
  return unlessEmpty(
    defined({
      NoNewPrivileges: securityOpt.includes(SECURITY_OPTIONS.noNewPrivileges) || undefined,
      Seccomp: securityOpt.includes(SECURITY_OPTIONS.noSeccomp) ? { Mode: "unconfined" } : undefined,
      AppArmor: securityOpt.includes(SECURITY_OPTIONS.noAppArmor) ? { Mode: "disabled" } : undefined,
    }),
  );
}

function toMount(mount: Mount, { knowsNewFields }: TranslationContext): Swarm.SwarmMount | undefined {
  const ifKnown = <Value>(value: Value): Value | undefined => (knowsNewFields ? value : undefined);
  if (mount.kind === "tmpfs") {
    const Options = ifKnown(mount.options?.map((option) => option.split(/=(.*)/, 2)));
    const TmpfsOptions = unlessEmpty(defined({ SizeBytes: mount.sizeBytes, Mode: mount.mode, Options }));
    return defined({ Type: "tmpfs", Target: mount.target, TmpfsOptions });
  }
  if (mount.kind !== "volume" && mount.kind !== "bind") return undefined;
  const common = { Type: mount.kind, Target: mount.target, ReadOnly: mount.readOnly || undefined };
  if (mount.kind === "volume") {
    const VolumeOptions = unlessEmpty(defined({ NoCopy: mount.noCopy, Subpath: ifKnown(mount.subpath) }));
    return defined({ ...common, Source: mount.volume, VolumeOptions });
  }
  const options = defined({ Propagation: mount.propagation, CreateMountpoint: ifKnown(mount.createSource) });
  return defined({ ...common, Source: mount.source, BindOptions: unlessEmpty(options) });
}

function toFile({ mode, uid = 0, gid = 0 }: SecretMount | ConfigMount, Name: string): Swarm.SwarmFile {
  return { Name, UID: String(uid), GID: String(gid), Mode: mode };
}

function toSecret(mount: SecretMount, { secrets }: TranslationContext): Swarm.SwarmSecretReference {
  const { secret, target } = mount;
  return {
    File: toFile(mount, target.startsWith(SECRETS_FOLDER) ? target.slice(SECRETS_FOLDER.length) : target),
    SecretID: secrets.find(({ name }) => name === secret)?.id ?? secret,
    SecretName: secret,
  };
}

/** The config of a Compose file has no ID of its own, so the hash of its contents takes that place. */
function toConfig(mount: ConfigMount, service: string, { configs }: TranslationContext): Swarm.SwarmConfigReference {
  const named = configs.find(({ name, services }) => name === mount.name && services.includes(service));
  const file = toFile(mount, mount.target === `/${mount.name}` ? mount.name : mount.target);
  return { File: file, ConfigID: named?.id ?? mount.config, ConfigName: mount.name };
}

function toHealthcheck(
  { template, imageCheck = [] }: ServiceSpec,
  context: TranslationContext,
): Swarm.SwarmHealthcheck | undefined {
  const { health } = template;
  const { probe } = health;
  if (probe.kind === "none") return { Test: ["NONE"] };
  const Test =
    probe.kind === "command"
      ? ["CMD", ...probe.argv]
      : probe.kind === "shell"
        ? ["CMD-SHELL", probe.command]
        : undefined;
  const shown: readonly HealthTimingField[] = Test === undefined ? imageCheck : HEALTH_TIMING_FIELDS;
  const duration = (field: HealthTimingField): number | undefined =>
    shown.includes(field) ? nanoseconds(health[field]) : undefined;
  return unlessEmpty(
    defined({
      Test,
      Interval: duration("intervalMs"),
      Timeout: duration("timeoutMs"),
      Retries: shown.includes("retries") ? health.retries : undefined,
      StartPeriod: duration("startPeriodMs"),
      StartInterval: context.knowsNewFields ? duration("startIntervalMs") : undefined,
    }),
  );
}

function toAttachments(
  { name, stack, template }: ServiceSpec,
  context: TranslationContext,
): readonly Swarm.SwarmAttachment[] {
  if (template.container.networkMode === "host") return [{ Target: HOST_NETWORK }];
  return template.networks.map(({ network, aliases }) =>
    defined({
      Target: context.networks.find((each) => each.name === network)?.id ?? network,
      Aliases: unlessEmpty([...new Set([...aliases, shortNameOf(name, stack) ?? []].flat())]),
    }),
  );
}

function toMode(mode: ServiceMode): Swarm.SwarmMode {
  switch (mode.kind) {
    case "replicated":
      return { Replicated: { Replicas: mode.replicas } };
    case "global":
      return { Global: {} };
    case "replicated-job":
      return {
        ReplicatedJob: { MaxConcurrent: mode.concurrency || mode.completions, TotalCompletions: mode.completions },
      };
    case "global-job":
      return { GlobalJob: {} };
  }
}

function toUpdateConfig(policy: UpdatePolicy): Swarm.SwarmUpdateConfig {
  return withNumbersInRange({
    Parallelism: policy.parallelism,
    ...defined({ Delay: nanoseconds(policy.delayMs) || undefined }),
    FailureAction: policy.failureAction,
    Monitor: nanoseconds(policy.monitorMs),
    MaxFailureRatio: policy.maxFailureRatio,
    Order: policy.order,
  });
}

/**
 * Swarm has no port ranges. A range is shown without `PublishedPort`, which means that the cluster chooses the port.
 */
function toPort({ target, published, protocol, mode, names }: PortSpec): Swarm.SwarmPort {
  return defined({
    Name: names?.[0],
    Protocol: protocol,
    TargetPort: target,
    PublishedPort: published.from === published.to ? published.from : undefined,
    PublishMode: mode,
  });
}
