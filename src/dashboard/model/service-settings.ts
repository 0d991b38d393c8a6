// Translates a service's specification back to the keys of a Compose file, so that users see the words that they wrote.
// Services, volumes and networks appear under their full names, as everywhere else in the dashboard. Pure.

import type { HealthSpec, Probe } from "#contract/services/container.ts";
import type { IngressSpec } from "#contract/services/ingress-spec.ts";
import type * as specs from "#contract/services/service-spec.ts";
import type { CountOrPercent, UpdatePolicy, UpdateStrategy } from "#contract/services/update-policy.ts";
import { withBrackets } from "#core/base/ip-address.ts";
import { renderConstraint } from "#core/facts/nodes/constraint.ts";
import { DEFAULT_SETTLE_MS } from "#core/model/services/service-spec.ts";
import { DEFAULT_UPDATE_POLICY } from "#core/model/services/update-policy.ts";
import { containerSettings } from "./container-settings.ts";
import {
  describeConverted,
  formatComposeDuration,
  describeFields,
  groupedByKey,
  describeItems,
  maskValues,
  nonEmpty,
  nonZero,
  type Setting,
  settingsAt,
  formatComposeSize,
} from "./settings.ts";

/** For fields that have no Compose key, or that `serviceSettings` shows together with another field. */
const omitted = (): readonly Setting[] => [];
const durationUnlessZero = (ms: number): string | undefined => formatComposeDuration(nonZero(ms));

const placementSettings = describeFields<specs.PlacementSpec>({
  constraints: describeItems("deploy.placement.constraints", renderConstraint),
  spreadOver: describeItems("deploy.placement.preferences", (spread) => ({ spread })),
  maxPerNode: describeConverted("deploy.placement.max_replicas_per_node", nonZero),
  platforms: describeItems("platform"),
  affinity: describeItems("x-davit.affinity"),
  antiAffinity: describeItems("x-davit.anti_affinity"),
  with: "x-davit.with",
  priority: "x-davit.priority",
  preempt: "x-davit.preempt",
  strategy: "x-davit.strategy",
});

const templateSettings = describeFields<specs.TaskTemplate>({
  container: containerSettings,
  ports: describeItems("ports", describePort),
  networks: describeItems("networks", ({ network, aliases }) =>
    aliases.length === 0 ? network : { [network]: { aliases } },
  ),
  health: omitted,
  resources: describeConverted("deploy.resources", describeResources),
  placement: placementSettings,
  restart: describeFields<specs.RestartPolicy>({
    condition: "deploy.restart_policy.condition",
    delayMs: describeConverted("deploy.restart_policy.delay", formatComposeDuration),
    maxAttempts: describeConverted("deploy.restart_policy.max_attempts", nonZero),
    windowMs: describeConverted("deploy.restart_policy.window", durationUnlessZero),
  }),
  settleMs: describeConverted("x-davit.settle", (ms) =>
    ms === DEFAULT_SETTLE_MS ? undefined : formatComposeDuration(ms),
  ),
  onLeaseLost: describeConverted("x-davit.on_lease_lost", (action) => (action === "keep" ? undefined : action)),
  leaseMs: describeConverted("x-davit.lease", formatComposeDuration),
  sleepsWithStack: omitted,
});

const jobSettings = describeFields<specs.JobSpec>({
  schedule: "x-davit.schedule",
  after: describeConverted("x-davit.after", nonEmpty),
  overlap: "x-davit.job.overlap",
  startingDeadlineMs: describeConverted("x-davit.job.starting_deadline", formatComposeDuration),
  timeoutMs: describeConverted("x-davit.job.timeout", durationUnlessZero),
  keptRuns: "x-davit.job.history",
});

const endpointSettings = describeFields<specs.EndpointSpec>({
  names: describeItems("container_name"),
  endpointMode: "deploy.endpoint_mode",
  balance: "x-davit.balance",
  drainMs: describeConverted("x-davit.drain", formatComposeDuration),
  policy: describeConverted("x-davit.policy", (callers) =>
    callers.map(({ from, ports }) => ({ from, ports: ports.map(({ port, protocol }) => `${port}/${protocol}`) })),
  ),
});

const specSettings = describeFields<specs.ServiceSpec>({
  name: omitted,
  stack: omitted,
  template: templateSettings,
  imageCheck: omitted,
  exposed: "expose",
  ingress: describeItems("x-davit.ingress", describeRoute),
  dependsOn: (dependencies) =>
    dependencies.flatMap(({ service, condition, required, restart }) =>
      settingsAt(`depends_on.${service}`, {
        condition,
        // Both fields are shown only if they differ from their defaults (`required: true`, `restart: false`).
        required: required && undefined,
        restart: restart || undefined,
      }),
    ),
  links: describeItems("links", ({ service, name }) => `${service}:${name}`),
  mode: modeSettings,
  labels: "deploy.labels",
  update: (policy) => policySettings("update", policy),
  rollback: (policy) => policySettings("rollback", policy),
  job: jobSettings,
  reach: endpointSettings,
  automatic: () => [],
  hasDefaultRestart: () => [],
  unpinned: describeConverted("x-davit.unpinned", (paths) => paths),
  replaceAfterMs: describeConverted("x-davit.replace_after", formatComposeDuration),
  scale: describeConverted("x-davit.scale", ({ min, idleMs, sleep }) => ({
    min,
    idle: formatComposeDuration(idleMs),
    sleep,
  })),
  stackIdleMs: describeConverted("x-davit.idle", formatComposeDuration),
  autoscale: describeConverted("x-davit.scale", ({ min, max, cpuCores, requestsPerSecond }) => ({
    min,
    max,
    cpu: cpuCores,
    requests: requestsPerSecond,
  })),
  rebalance: "x-davit.rebalance",
});

/** Lists the settings of a service: first the plain keys, then those under `deploy`, then those under `x-davit`. */
export function serviceSettings(spec: specs.ServiceSpec): readonly Setting[] {
  const sectionOf = ({ key }: Setting): number => ["deploy.", "x-davit."].findIndex((start) => key.startsWith(start));
  const settings = [...specSettings(spec), ...healthSettings(spec.template.health, spec.imageCheck)];
  // Both `scale` and `autoscale` have the minimum.
  const firstMin = settings.find(({ key }) => key === "x-davit.scale.min");
  const distinct = settings.filter((setting) => setting.key !== firstMin?.key || setting === firstMin);
  return groupedByKey(distinct).toSorted((a, b) => sectionOf(a) - sectionOf(b));
}

function modeSettings(mode: specs.ServiceMode): readonly Setting[] {
  if (mode.kind === "replicated") return settingsAt("deploy.replicas", mode.replicas);
  if (mode.kind !== "replicated-job") return settingsAt("deploy.mode", mode.kind);
  const { kind, completions, concurrency } = mode;
  return [
    ...settingsAt("deploy", { mode: kind, replicas: nonZero(concurrency) ?? completions }),
    ...settingsAt("x-davit.job.completions", concurrency === 0 ? undefined : completions),
  ];
}

function describePort({ target, published: { from, to }, protocol, mode, hostIp, names }: specs.PortSpec): unknown {
  const published = from === to ? from : `${from}-${to}`;
  if (mode === "host" || names !== undefined)
    return { target, published, protocol, mode, host_ip: hostIp, name: names?.join(", ") };
  return `${hostIp === undefined ? "" : `${withBrackets(hostIp)}:`}${published}:${target}${protocol === "tcp" ? "" : `/${protocol}`}`;
}

function describeResources({ limits, reservations }: specs.ResourceSpec): object {
  const generic = Object.entries(reservations.generic).map(([kind, value]) => ({
    discrete_resource_spec: { kind, value },
  }));
  return {
    limits: {
      cpus: nonZero(limits.cpus),
      memory: formatComposeSize(nonZero(limits.memoryBytes)),
      pids: nonZero(limits.pids),
    },
    reservations: {
      cpus: nonZero(reservations.cpus),
      memory: formatComposeSize(nonZero(reservations.memoryBytes)),
      generic_resources: nonEmpty(generic),
    },
  };
}

/** `overriddenFields` names the timing fields that replace those of the image's own HEALTHCHECK. */
function healthSettings(health: HealthSpec, overriddenFields: readonly string[] = []): readonly Setting[] {
  const { probe } = health;
  const timing = (field: specs.HealthTimingField): number | undefined =>
    probe.kind === "image" && !overriddenFields.includes(field) ? undefined : health[field];
  if (probe.kind === "none") return settingsAt("healthcheck.disable", true);
  const [key, check] = describeProbe(probe);
  return settingsAt(key, {
    ...check,
    interval: formatComposeDuration(timing("intervalMs")),
    timeout: formatComposeDuration(timing("timeoutMs")),
    retries: timing("retries"),
    start_period: formatComposeDuration(timing("startPeriodMs")),
    start_interval: formatComposeDuration(timing("startIntervalMs")),
  });
}

function describeProbe(probe: Probe): readonly [key: string, check: object] {
  if (probe.kind === "image") return ["healthcheck", {}];
  if (probe.kind === "command") return ["healthcheck", { test: ["CMD", ...probe.argv] }];
  if (probe.kind === "shell") return ["healthcheck", { test: probe.command }];
  const { kind, ...options } = probe;
  return ["x-davit.health", { [kind]: options }];
}

/** Omits the values that equal davit's defaults, which would otherwise take twelve rows for each service. */
function policySettings(name: "update" | "rollback", policy: UpdatePolicy): readonly Setting[] {
  const unlessDefault = <Field extends keyof UpdatePolicy>(field: Field): UpdatePolicy[Field] | undefined =>
    policy[field] === DEFAULT_UPDATE_POLICY[field] ? undefined : policy[field];
  const { parallelismPercent: percent, progressDeadlineMs, strategy } = policy;
  return [
    ...settingsAt(`deploy.${name}_config`, {
      parallelism: unlessDefault("parallelism"),
      delay: formatComposeDuration(unlessDefault("delayMs")),
      order: unlessDefault("order"),
      failure_action: unlessDefault("failureAction"),
      max_failure_ratio: unlessDefault("maxFailureRatio"),
      monitor: formatComposeDuration(unlessDefault("monitorMs")),
    }),
    ...settingsAt(`x-davit.${name}`, {
      ...(strategy && describeStrategy(strategy)),
      parallelism: percent === undefined ? undefined : describeCount({ percent }),
      progress_deadline: formatComposeDuration(progressDeadlineMs),
      by_site: policy.bySite,
    }),
  ];
}

function describeStrategy(strategy: UpdateStrategy): object {
  const common = { strategy: strategy.kind, hold: formatComposeDuration(strategy.holdMs) ?? "until-promoted" };
  return strategy.kind === "canary"
    ? { ...common, canaries: describeCount(strategy.canaries), weight: strategy.weight }
    : { ...common, keep: formatComposeDuration(strategy.keepMs) };
}

function describeCount(count: CountOrPercent): string | number {
  return "tasks" in count ? count.tasks : `${count.percent}%`;
}

/** Omits password hashes and the HTML of pages, and masks request headers, which may hold tokens. */
function describeRoute(route: IngressSpec): object {
  const { host, path, port, tls, protocol, sticky, rateLimit, allow, deny } = route;
  return {
    host,
    path,
    port,
    tls,
    http: route.plainHttp === true ? "serve" : undefined,
    protocol,
    sticky,
    strip_path: route.stripPath,
    timeout: formatComposeDuration(route.responseTimeoutMs),
    tunnel_timeout: formatComposeDuration(route.tunnelTimeoutMs),
    max_body: formatComposeSize(route.maxBodyBytes),
    users: route.users?.map(({ name }) => name),
    request_headers: maskValues(route.requestHeaders),
    response_headers: route.responseHeaders,
    rate_limit: rateLimit && { requests: rateLimit.requests, per: formatComposeDuration(rateLimit.perMs) },
    allow,
    deny,
    maintenance_page: route.maintenancePage === undefined ? undefined : "…",
    error_pages: route.errorPages && Object.fromEntries(Object.keys(route.errorPages).map((status) => [status, "…"])),
    compress: route.compress,
    redirects_to: route.redirectTo,
    access_log: route.accessLog,
  };
}
