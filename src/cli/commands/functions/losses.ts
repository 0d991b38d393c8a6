// Tells what an update with flags takes away from a deployed function. Flags replace all its settings, also those from
// a Compose file that no flag can express. Pure.

import { formatBytes } from "#core/base/format-bytes.ts";
import { DROPPED_LABEL_PREFIX } from "#core/facts/stacks/rollback-warnings.ts";
import { FILE_VARIABLES } from "#core/model/functions/function-files.ts";
import { RUNTIME_VARIABLES } from "#core/model/functions/function.ts";
import type { IngressSpec } from "#core/model/network/ingress.ts";
import { deployedMode } from "#core/model/scale.ts";
import type { Labels, ServiceSpec, StackSpec } from "#core/model/services/service-spec.ts";
import { formatFlags } from "./complete-command.ts";
import type { FunctionFlags } from "./flags.ts";
import { type DeployedFunction, RUNTIME_PREFIX } from "./settings.ts";

/** The Compose keys of a route's options, where they are not the field's name in snake case. */
const KEY_BY_FIELD: Readonly<Record<string, string>> = {
  plainHttp: "http",
  responseTimeoutMs: "timeout",
  tunnelTimeoutMs: "tunnel_timeout",
  maxBodyBytes: "max_body",
  redirectTo: "the redirect",
};

/** A setting is no loss if one of the `given` flags takes its place. */
export function findLosses(
  { service, job, backup }: DeployedFunction,
  stack: StackSpec,
  given: FunctionFlags,
): readonly string[] {
  const [next] = stack.services;
  if (next === undefined) return [];
  const namesScale = (given.replicas ?? given.max) !== undefined || given.data === true;
  const kept = new Set([
    ...namedSettings(next),
    ...(namesScale ? ["--max"] : []),
    ...(given.publish === undefined ? [] : portNames(service).slice(0, 1)),
  ]);
  const { had, has } = replicaCounts(service, next);
  const [hadBytes = 0, hasBytes = 0] = [service, next].map(({ template }) => template.resources.limits.memoryBytes);
  const hasBackups = stack.volumes.some((volume) => volume.backup !== undefined);
  return [
    ...lostVariables(service, next),
    ...(has < had && !namesScale ? [`${had - has} of ${had} replicas`] : []),
    ...(hasBytes < hadBytes && given.memory === undefined
      ? [`${formatBytes(hadBytes - hasBytes)} of its memory limit`]
      : []),
    ...(backup?.repository !== undefined && !hasBackups ? ["its backups"] : []),
    ...(job !== undefined && stack.services.every((spec) => spec.job === undefined) ? ["its schedule"] : []),
    ...(service.ingress ?? []).flatMap((route) => lossOfRoute(route, next)),
    ...namedSettings(service).filter((name) => !kept.has(name)),
  ];
}

/**
 * Returns the labels that record the losses which a rollback does not undo. Each stays until its setting returns, so
 * that the same deployment again changes nothing.
 */
export function droppedLabels({ service, job, backup }: DeployedFunction, stack: StackSpec): Labels {
  const { had, has } = replicaCounts(service, stack.services[0] ?? service);
  const schedule = job?.job?.schedule;
  const settings = [
    {
      name: "backups",
      isSet: stack.volumes.some((volume) => volume.backup !== undefined),
      flags: backup?.cron === undefined ? {} : { backup: backup.repository, backupSchedule: backup.cron },
    },
    {
      name: "schedule",
      isSet: stack.services.some((spec) => spec.job !== undefined),
      flags: { schedule: schedule?.cron, timezone: schedule?.timezone },
    },
    {
      name: "replicas",
      isSet: has !== 1,
      flags: has < had && service.autoscale === undefined ? { replicas: had } : {},
    },
  ];
  return Object.fromEntries(
    settings.flatMap(({ name, isSet, flags }) => {
      const label = `${DROPPED_LABEL_PREFIX}${name}`;
      const value = formatFlags(flags) || service.labels[label];
      return isSet || value === undefined ? [] : [[label, value]];
    }),
  );
}

function replicaCounts(deployed: ServiceSpec, next: ServiceSpec): { readonly had: number; readonly has: number } {
  const [had = 0, has = 0] = [deployed.mode, deployedMode(next, deployed.mode)].map((mode) =>
    mode.kind === "replicated" ? mode.replicas : 0,
  );
  return { had, has };
}

function lostVariables(deployed: ServiceSpec, next: ServiceSpec): readonly string[] {
  const [before, after] = [deployed.template.container, next.template.container];
  const kept = new Set([...Object.keys(after.env), ...(after.secretEnv ?? []).map(({ variable }) => variable)]);
  return [
    ...(before.secretEnv ?? [])
      .filter(({ variable }) => !kept.has(variable))
      .map(({ variable, secret }) => `the secret ${secret} in ${variable}`),
    ...Object.keys(before.env)
      .filter((name) => !kept.has(name) && !name.startsWith(RUNTIME_PREFIX))
      .map((name) => `the variable ${name}`),
  ];
}

/** The options of a removed route are named too, because a route with another host name may take its place. */
function lossOfRoute(route: IngressSpec, { ingress = [] }: ServiceSpec): readonly string[] {
  const next = ingress.find(({ host, path }) => host === route.host && path === route.path);
  const kept = next === undefined ? [] : optionsOf(next);
  const lost = optionsOf(route)
    .filter((key) => !kept.includes(key))
    .join(" and ");
  const name = `the route ${route.host}${route.path}`;
  if (next === undefined) return [lost === "" ? name : `${name} with ${lost}`];
  return lost === "" ? [] : [`${lost} of ${name}`];
}

function optionsOf(route: IngressSpec): readonly string[] {
  return Object.keys(route)
    .filter((field) => !["host", "path", "port"].includes(field) && (field !== "tls" || route.tls !== "auto"))
    .map((field) => KEY_BY_FIELD[field] ?? field.replaceAll(/[A-Z]/g, "_$&").toLowerCase())
    .sort();
}

/** Names the settings that a function either has or lacks. */
function namedSettings(spec: ServiceSpec): readonly string[] {
  const { stack, template, scale, autoscale, reach } = spec;
  const { env, mounts } = template.container;
  const values = {
    "--idle": scale,
    "--sleep": scale?.sleep,
    "--max": autoscale,
    "--cpus": template.resources.limits.cpus,
    "--request-timeout": env[RUNTIME_VARIABLES.timeoutMs],
    "--max-body": env[RUNTIME_VARIABLES.maxBodyBytes],
    "--assets": env[FILE_VARIABLES.assets],
    "--fallback": env[FILE_VARIABLES.fallback],
    "its list of allowed callers": reach?.policy,
    "its placement constraints": template.placement.constraints.length,
  };
  return [
    ...portNames(spec),
    ...template.networks.flatMap(({ network }) => (network === `${stack}_default` ? [] : `the network ${network}`)),
    ...mounts.flatMap((mount) => (mount.kind === "volume" ? `the volume ${mount.volume}` : [])),
    ...Object.entries(values).flatMap(([name, value]) => (value === undefined || value === 0 ? [] : name)),
  ];
}

function portNames({ template }: ServiceSpec): readonly string[] {
  return template.ports.map(({ published }) => `the port ${published.from}`);
}
