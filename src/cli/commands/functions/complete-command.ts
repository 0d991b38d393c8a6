// Builds the command that repeats all flags of a deployed function, for the hint of an update that gives only some.
// Deployed variables appear without their values, because the hint may end up in the log of a CI job. Pure.

import { relative, resolve } from "node:path";
import { quoteWord } from "#core/base/shell-word.ts";
import { DATA_FOLDER } from "#core/model/functions/function-files.ts";
import { RUNTIME_VARIABLES } from "#core/model/functions/function.ts";
import type { ServiceSpec } from "#core/model/services/service-spec.ts";
import { type Cluster, isNamedOrRemote } from "../../connection/choose-cluster.ts";
import { FUNCTION_FLAGS, type FunctionFlags } from "./flags.ts";
import { type DeployedFunction, flagsOf, RUNTIME_PREFIX } from "./settings.ts";

export type FlagValues = { readonly [Name in keyof FunctionFlags]?: FunctionFlags[Name] | number | undefined };

/** `given` are the user's flags, and `next` is the service that they produce. */
type PartialUpdate = {
  readonly deployed: DeployedFunction;
  readonly next: ServiceSpec;
  readonly given: FunctionFlags & { readonly dryRun?: boolean };
  readonly path: string;
  readonly root: string;
  readonly cwd: string;
  readonly cluster: Cluster;
};

const MIB = 1024 * 1024;

export function completeCommand(update: PartialUpdate): string {
  const { deployed, given, path, root, cwd, cluster } = update;
  const { ingress = [], template } = deployed.service;
  const present = flagsOf(deployed, root);
  const local = (file: string): string => relative(cwd, resolve(cwd, file)) || ".";
  const hosts = ingress.map((route) => (route.path === "/" ? route.host : `${route.host}${route.path}`));
  const flags: FlagValues = {
    ...present,
    ...limitFlags(update),
    ...scaleFlags(update),
    publish: template.ports[0]?.published.from,
    sticky: ingress.some(({ sticky }) => sticky),
    files: present.files?.map(local),
    assets: present.assets && local(present.assets),
    ...Object.fromEntries(Object.entries<unknown>(given).filter(([, value]) => value !== undefined)),
    host: [...hosts, ...(given.host ?? [])],
    network: [...(present.network ?? []), ...(given.network ?? [])],
    ...variableFlags(update, present),
  };
  const target = cluster.name === undefined ? ["--host", cluster.host ?? ""] : ["--context", cluster.name];
  const words = ["davit", ...(isNamedOrRemote(cluster) ? target : []), "function", "deploy", local(path)];
  return `${words.map(quoteWord).join(" ")} ${formatFlags(flags)}${given.dryRun === true ? " --dry-run" : ""}`;
}

export function formatFlags(flags: FlagValues): string {
  return (Object.keys(FUNCTION_FLAGS) as (keyof typeof FUNCTION_FLAGS)[])
    .flatMap((name) => {
      const flag = `--${name.replaceAll(/[A-Z]/g, "-$&").toLowerCase()}`;
      const values = [...new Set([flags[name] ?? []].flat())].filter((value) => value !== false);
      return values.map((value) => (value === true ? flag : `${flag} ${quoteWord(String(value))}`));
    })
    .join(" ");
}

function variableFlags({ given, next }: PartialUpdate, present: FunctionFlags): FlagValues {
  const nameOf = (entry: string): string => entry.replace(/=.*/s, "");
  const { env } = next.template.container;
  const { env: givenEnv = [], secret: givenSecrets = [], keepEnv = [] } = given;
  const givenNames = new Set([...givenEnv, ...givenSecrets, ...(given.envFile ? Object.keys(env) : [])].map(nameOf));
  const forgotten = (entries: readonly string[] = []): readonly string[] =>
    entries.filter((entry) => !givenNames.has(nameOf(entry)) && !entry.startsWith(RUNTIME_PREFIX));
  const lost = forgotten(present.env)
    .filter((entry) => entry !== `${nameOf(entry)}=${env[nameOf(entry)]}`)
    // --data sets this variable.
    .filter((entry) => present.data !== true || entry !== `DATA_DIR=${DATA_FOLDER}`);
  const hidden = givenEnv.filter((entry) => entry.includes("=") && present.env?.includes(entry));
  return {
    env: givenEnv.filter((entry) => !hidden.includes(entry)),
    keepEnv: [...keepEnv, ...lost, ...hidden].map(nameOf),
    secret: [...forgotten(present.secret), ...givenSecrets],
  };
}

function limitFlags({ deployed, next }: PartialUpdate): FlagValues {
  const { resources, container } = deployed.service.template;
  const { memoryBytes, cpus } = resources.limits;
  const timeoutMs = container.env[RUNTIME_VARIABLES.timeoutMs];
  const maxBodyBytes = container.env[RUNTIME_VARIABLES.maxBodyBytes];
  return {
    memory: memoryBytes === next.template.resources.limits.memoryBytes ? undefined : sizeText(memoryBytes),
    cpus: cpus === 0 ? undefined : cpus,
    requestTimeout: timeoutMs && timeText(Number(timeoutMs)),
    maxBody: maxBodyBytes && sizeText(Number(maxBodyBytes)),
  };
}

/** Leaves out the flags that cannot be combined with those of the user. */
function scaleFlags({ deployed, given }: PartialUpdate): FlagValues {
  const { scale, autoscale, mode } = deployed.service;
  const idle = { idle: scale && timeText(scale.idleMs), sleep: scale?.sleep };
  if (given.replicas !== undefined || given.data === true) return idle;
  if (autoscale !== undefined) {
    const { min, max, cpuCores, requestsPerSecond } = autoscale;
    return { ...idle, min, max, targetCpu: cpuCores, targetRequests: requestsPerSecond };
  }
  const hasReplicas = given.max === undefined && mode.kind === "replicated" && mode.replicas > 1;
  return hasReplicas ? { ...idle, replicas: mode.replicas } : idle;
}

function sizeText(bytes: number): string {
  return bytes % MIB === 0 ? `${bytes / MIB}m` : String(bytes);
}

function timeText(ms: number): string {
  return ms % 1_000 === 0 ? `${ms / 1_000}s` : `${ms}ms`;
}
