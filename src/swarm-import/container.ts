// Translates the container settings of a Swarm service to Compose keys. Mounts, secrets and configs refer to objects of
// the stack, so stack-objects.ts translates them. Pure.

import { unknownPlaceholders } from "#core/assignments/templates.ts";
import { SECURITY_OPTIONS } from "#docker-api/conventions.ts";
import type { SwarmContainerSpec, SwarmHealthcheck, SwarmPrivileges } from "#docker-api/swarm-types.ts";
import { userLabels } from "./swarm.ts";
import { type AddDifference, type Fields, formatDuration, ifSet, reportUnsupported, withoutEmpty } from "./values.ts";

const DEFAULT_STOP_GRACE_NS = 10e9;

export function containerKeys(
  spec: Omit<SwarmContainerSpec, "Mounts" | "Secrets" | "Configs">,
  addDifference: AddDifference,
): Fields {
  const { Image = "", Command, Args, Env = [], Labels, Hostname, Dir, User, Groups, Init, TTY, ...others } = spec;
  const { OpenStdin, ReadOnly, StopSignal, StopGracePeriod, Healthcheck, Hosts = [], DNSConfig, ...rest } = others;
  const { Privileges, Sysctls, CapabilityAdd, CapabilityDrop, Ulimits = [], OomScoreAdj, ...remaining } = rest;
  const { Isolation, ...unsupported } = remaining;
  reportUnsupported(addDifference, "ContainerSpec", {
    ...unsupported,
    Isolation: Isolation === "default" ? "" : Isolation,
  });
  if (!Image.includes("@"))
    addDifference(
      `the Swarm has no digest for ${Image}. If no registry has this image, send it with \`davit image push\``,
    );
  for (const placeholder of new Set([...Env, Hostname ?? ""].flatMap(unknownPlaceholders)))
    addDifference(`davit does not fill in ${placeholder}: write its value`);
  return withoutEmpty({
    image: Image,
    entrypoint: Command,
    command: Args,
    environment: environmentOf(Env, addDifference),
    labels: userLabels(Labels),
    hostname: ifSet(Hostname),
    working_dir: ifSet(Dir),
    user: ifSet(User),
    group_add: Groups,
    init: ifSet(Init),
    tty: ifSet(TTY),
    stdin_open: ifSet(OpenStdin),
    read_only: ifSet(ReadOnly),
    stop_signal: ifSet(StopSignal),
    stop_grace_period: StopGracePeriod === DEFAULT_STOP_GRACE_NS ? undefined : formatDuration(StopGracePeriod),
    healthcheck: healthcheckOf(Healthcheck ?? {}, addDifference),
    extra_hosts: Hosts.flatMap((line) => {
      const [address, ...names] = line.trim().split(/\s+/);
      return names.map((name) => `${name}:${address}`);
    }),
    dns: DNSConfig?.Nameservers,
    dns_search: DNSConfig?.Search,
    dns_opt: DNSConfig?.Options,
    sysctls: Sysctls,
    cap_add: CapabilityAdd,
    cap_drop: CapabilityDrop,
    security_opt: securityOptionsOf(Privileges ?? {}, addDifference),
    ulimits: Object.fromEntries(Ulimits.map(({ Name = "", Soft = 0, Hard = 0 }) => [Name, { soft: Soft, hard: Hard }])),
    oom_score_adj: ifSet(OomScoreAdj),
  });
}

/** A name without a value is left out, because a Compose file would take the value from the user's shell. */
function environmentOf(entries: readonly string[], addDifference: AddDifference): Fields {
  return Object.fromEntries(
    entries.flatMap((entry) => {
      const at = entry.indexOf("=");
      if (at > 0) return [[entry.slice(0, at), entry.slice(at + 1)]];
      addDifference(`the variable '${at === 0 ? "" : entry}' is left out, because it lacks a name or a value`);
      return [];
    }),
  );
}

function healthcheckOf(check: SwarmHealthcheck, addDifference: AddDifference): Fields {
  const { Test, Interval, Timeout, Retries, StartPeriod, StartInterval, ...unsupported } = check;
  reportUnsupported(addDifference, "Healthcheck", unsupported);
  if (Test?.[0] === "NONE") return { disable: true };
  return withoutEmpty({
    test: Test,
    interval: formatDuration(ifSet(Interval)),
    timeout: formatDuration(ifSet(Timeout)),
    retries: ifSet(Retries),
    start_period: formatDuration(ifSet(StartPeriod)),
    start_interval: formatDuration(ifSet(StartInterval)),
  });
}

function securityOptionsOf(privileges: SwarmPrivileges, addDifference: AddDifference): readonly string[] {
  const { NoNewPrivileges, Seccomp, AppArmor, SELinuxContext, ...unsupported } = privileges;
  reportUnsupported(addDifference, "Privileges", { ...unsupported, "Seccomp.Profile": Seccomp?.Profile });
  const { Disable, ...context } = SELinuxContext ?? {};
  return [
    ...(NoNewPrivileges === true ? [SECURITY_OPTIONS.noNewPrivileges] : []),
    ...(Seccomp?.Mode === "unconfined" ? [SECURITY_OPTIONS.noSeccomp] : []),
    ...(AppArmor?.Mode === "disabled" ? [SECURITY_OPTIONS.noAppArmor] : []),
    ...(Disable === true ? ["label=disable"] : []),
    ...Object.entries(context).flatMap(([name, value]) => (value === "" ? [] : `label=${name.toLowerCase()}:${value}`)),
  ];
}
