// Describes the difference between two service specifications, like "image web:v1 → web:v2, replicas 2 → 3". Commands and
// the values of environment variables are omitted, because they may be secret. Pure.

import { deepEqual } from "../../base/canonical.ts";
import { formatBytes } from "../../base/format-bytes.ts";
import { withBrackets } from "../../base/ip-address.ts";
import { formatRoundedDuration } from "../../facts/services/rollouts.ts";
import { FILES_FOLDER, PREVIOUS_FILES_FOLDER } from "../../model/functions/function-files.ts";
import { BUNDLE_FOLDER } from "../../model/functions/function.ts";
import { type IngressSpec, routeKey } from "../../model/network/ingress.ts";
import { withShortDigest, shortReference } from "../../model/services/image.ts";
import type { Mount } from "../../model/services/mounts.ts";
import type {
  AutoscaleSpec,
  ContainerSpec,
  PortSpec,
  ServiceMode,
  ServiceSpec,
} from "../../model/services/service-spec.ts";
import { type UpdateStrategy, chosenOrderOf, chosenFailureActionOf } from "../../model/services/update-policy.ts";

/** The maximum number of differences that are listed. Further differences are only counted. */
const MAX_LISTED = 8;
/** The maximum length of a displayed value. Longer values are truncated. */
const MAX_VALUE_CHARS = 60;

/**
 * Custom descriptions of settings, matched by exact path. If a path has no entry or its description is empty, the
 * values are compared field by field.
 */
const DESCRIBERS: readonly { readonly path: string; readonly describe: (before: unknown, after: unknown) => string }[] =
  [
    {
      path: "template.container.image",
      describe: (before, after) => `image ${formatValue(before)} → ${formatValue(after)}`,
    },
    { path: "template.container.env", describe: (before, after) => `environment ${describeKeyChanges(before, after)}` },
    { path: "template.container.command", describe: () => "command changed" },
    { path: "template.container.entrypoint", describe: () => "entrypoint changed" },
    { path: "template.container.logging", describe: () => "logging" },
    {
      path: "template.container.secretEnv",
      describe: (before, after) =>
        `secrets in environment variables ${describeKeyChanges(secretsByVariable(before), secretsByVariable(after))}`.trim(),
    },
    {
      path: "template.container.labels",
      describe: (before, after) => `container labels ${describeKeyChanges(before, after)}`,
    },
    { path: "template.container.mounts", describe: (before, after) => describeMountChanges(before, after) },
    { path: "template.container.postStart", describe: () => "post_start hooks" },
    { path: "template.container.preStop", describe: () => "pre_stop hooks" },
    { path: "template.container", describe: () => "" },
    { path: "template.ports", describe: (before, after) => `ports ${formatPorts(before)} → ${formatPorts(after)}` },
    { path: "template.placement.constraints", describe: () => "placement constraints" },
    { path: "template.health", describe: () => "health check" },
    { path: "template.restart", describe: () => "restart policy" },
    { path: "template.networks", describe: () => "networks" },
    {
      path: "template.sleepsWithStack",
      describe: (_before, after) => `new containers that ${after === true ? "can" : "do not"} sleep with the stack`,
    },
    { path: "template", describe: () => "" },
    { path: "imageCheck", describe: () => "timing of the image's health check" },
    { path: "exposed", describe: () => "exposed ports that new tasks wait for" },
    { path: "reach.policy", describe: () => "network policy" },
    { path: "reach.names", describe: () => "network aliases" },
    { path: "reach.drainMs", describe: (before, after) => `drain ${formatDrain(before)} → ${formatDrain(after)}` },
    { path: "dependsOn", describe: () => "depends_on" },
    { path: "links", describe: () => "links" },
    {
      path: "update.strategy",
      describe: (before, after) => `update strategy ${formatStrategy(before)} → ${formatStrategy(after)}`,
    },
    { path: "ingress", describe: (before, after) => describeIngressChanges(before, after) },
    { path: "stackIdleMs", describe: (before, after) => `x-davit.idle ${formatIdle(before)} → ${formatIdle(after)}` },
    { path: "scale", describe: () => "scale-down when idle" },
    {
      path: "autoscale",
      describe: (before, after) => `autoscaling ${formatAutoscale(before)} → ${formatAutoscale(after)}`,
    },
    { path: "labels", describe: (before, after) => `labels ${describeKeyChanges(before, after)}` },
  ];

/** Returns the differences in a fixed order. Ignores `mode`: see `describeModeChange`. */
export function describeSpecChange(before: ServiceSpec, after: ServiceSpec): readonly string[] {
  const areBothKnown = before.automatic !== undefined && after.automatic !== undefined;
  const isRestartKnown = before.hasDefaultRestart !== undefined && after.hasDefaultRestart !== undefined;
  const shown = ({ mode: _mode, automatic = [], hasDefaultRestart, ...spec }: ServiceSpec): object => {
    const policies = { ...spec, automatic: areBothKnown ? automatic : [] };
    const order = chosenOrderOf(policies) ?? "automatic";
    const failureAction = chosenFailureActionOf(policies) ?? "automatic";
    const rollbackOrder = policies.automatic.includes("rollbackOrder") ? "automatic" : spec.rollback.order;
    return {
      ...spec,
      template: {
        ...spec.template,
        restart: { ...spec.template.restart, isDefault: isRestartKnown && hasDefaultRestart },
      },
      reach: spec.reach ?? {},
      update: { ...spec.update, order, failureAction },
      rollback: { ...spec.rollback, order: rollbackOrder },
    };
  };
  return differences("", shown(before), shown(after));
}

/** Returns text like "replicas 2 → 3", or undefined if the modes are equal. */
export function describeModeChange(before: ServiceMode, after: ServiceMode): string | undefined {
  if (deepEqual(before, after)) return undefined;
  if (before.kind === "replicated" && after.kind === "replicated")
    return `replicas ${before.replicas} → ${after.replicas}`;
  return before.kind === after.kind
    ? `${renderMode(before)} → ${renderMode(after)}`
    : `mode ${before.kind} → ${after.kind}`;
}

/** Returns text like "a job" or "a job of 100 tasks, 4 at once". */
function renderJob({ completions, concurrency }: Extract<ServiceMode, { kind: "replicated-job" }>): string {
  const concurrencyNote = concurrency === 0 || concurrency === completions ? "" : `, ${concurrency} at once`;
  return completions === 1 ? "a job" : `a job of ${completions} tasks${concurrencyNote}`;
}

/** Returns text like "2 replicas" or "one task on every node". */
export function renderMode(mode: ServiceMode): string {
  switch (mode.kind) {
    case "replicated":
      return mode.replicas === 1 ? "1 replica" : `${mode.replicas} replicas`;
    case "global":
      return "one task on every node";
    case "replicated-job":
      return renderJob(mode);
    case "global-job":
      return "a job on every node";
  }
}

/** Joins several differences into one line. */
export function joinDifferences(descriptions: readonly string[]): string {
  const listed = descriptions.slice(0, MAX_LISTED).join(", ");
  return descriptions.length > MAX_LISTED ? `${listed} and ${descriptions.length - MAX_LISTED} more` : listed;
}

function differences(path: string, before: unknown, after: unknown): readonly string[] {
  if (deepEqual(before, after)) return [];
  const describer = DESCRIBERS.find((entry) => entry.path === path);
  const description = describer?.describe(before, after) ?? "";
  if (description !== "") return [description];
  if (!isObject(before) || !isObject(after))
    return [`${displayPath(path)} ${formatSetting(path, before)} → ${formatSetting(path, after)}`];
  const fields = [...new Set([...Object.keys(before), ...Object.keys(after)])].sort(importantFirst);
  return fields.flatMap((field) => differences(path === "" ? field : `${path}.${field}`, before[field], after[field]));
}

/** Orders field names so that the image and the ports come first, and no long list hides them. */
function importantFirst(a: string, b: string): number {
  const ranks = ["image", "container", "ports", "template"];
  return ranks.indexOf(b) - ranks.indexOf(a) || (a < b ? -1 : 1);
}

function isObject(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

/** Spells the path as a Compose file does. The unit moves to the value. */
function displayPath(path: string): string {
  return path
    .replace(/^template\.(container\.)?|^reach\./, "")
    .replace(/^(update|rollback)\./, "$1_config.")
    .replace(/(Ms|Bytes)$/, "")
    .replace(/(?<=[a-z])[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);
}

function formatSetting(path: string, value: unknown): string {
  if (typeof value !== "number") return formatValue(value);
  if (path.endsWith("Bytes")) return formatBytes(value);
  return path.endsWith("Ms") ? `${value / 1_000} s` : formatValue(value);
}

function formatValue(value: unknown): string {
  if (value === undefined) return "none";
  const text = typeof value === "string" ? withShortDigest(shortReference(value)) : JSON.stringify(value);
  return text.length > MAX_VALUE_CHARS ? `${text.slice(0, MAX_VALUE_CHARS)}…` : text;
}

/** Returns text like "+A -B ~C" for added, removed and changed keys. */
function describeKeyChanges(before: unknown, after: unknown): string {
  const left = isObject(before) ? before : {};
  const right = isObject(after) ? after : {};
  const allKeys = [...new Set([...Object.keys(left), ...Object.keys(right)])].sort();
  const changedKeys = allKeys.filter((key) => left[key] !== right[key]);
  const listed = changedKeys
    .slice(0, MAX_LISTED)
    .map((key) => `${key in left ? (key in right ? "~" : "-") : "+"}${key}`);
  return `${listed.join(" ")}${changedKeys.length > MAX_LISTED ? ` and ${changedKeys.length - MAX_LISTED} more` : ""}`;
}

/** Returns text like "config nginx.conf changed, mounts +/data -/cache". */
function describeMountChanges(before: unknown, after: unknown): string {
  const left = mountsByTarget(before);
  const right = mountsByTarget(after);
  const targets = [...new Set([...left.keys(), ...right.keys()])].sort();
  const descriptions: string[] = [];
  const changedTargets: string[] = [];
  for (const target of targets) {
    const [oldMount, newMount] = [left.get(target), right.get(target)];
    if (deepEqual(oldMount, newMount)) continue;
    if (oldMount?.kind === "config" && newMount?.kind === "config")
      descriptions.push(`config ${newMount.name} changed`);
    else if (oldMount?.kind === "secret" && newMount?.kind === "secret" && oldMount.value !== newMount.value)
      descriptions.push(`secret ${newMount.secret} changed`);
    else if (target === PREVIOUS_FILES_FOLDER)
      descriptions.push(`the previous assets ${newMount === undefined ? "go" : "stay"}`);
    else if (target === FILES_FOLDER) descriptions.push("files changed");
    else if (oldMount?.kind === "folder" && newMount?.kind === "folder")
      descriptions.push(`${target === BUNDLE_FOLDER ? "code of" : "folder"} ${newMount.name} changed`);
    else if (deepEqual({ ...oldMount, edit: "" }, { ...newMount, edit: "" })) descriptions.push(`${target} changed`);
    else changedTargets.push(`${oldMount === undefined ? "+" : newMount === undefined ? "-" : "~"}${target}`);
  }
  if (descriptions.length === 0 && changedTargets.length === 0) return "order of mounts";
  return [...descriptions, ...(changedTargets.length === 0 ? [] : [`mounts ${changedTargets.join(" ")}`])].join(", ");
}

function secretsByVariable(list: unknown): Readonly<Record<string, string>> {
  const secrets = (list as ContainerSpec["secretEnv"]) ?? [];
  return Object.fromEntries(secrets.map(({ variable, secret, value = "" }) => [variable, `${secret} ${value}`]));
}

function mountsByTarget(value: unknown): ReadonlyMap<string, Mount> {
  const list = Array.isArray(value) ? (value as readonly Mount[]) : [];
  return new Map(list.map((mount) => [mount.target, mount]));
}

/** Returns text like "canary of 20 %, weight 10, waits 5 min". */
function formatStrategy(value: unknown): string {
  if (value === undefined) return "rolling";
  const { holdMs, ...rest } = value as UpdateStrategy;
  const promotionText =
    holdMs === undefined ? "waits until promoted" : holdMs === 0 ? "no wait" : `waits ${formatRoundedDuration(holdMs)}`;
  if (rest.kind === "blue-green")
    return `${rest.kind}, ${promotionText}, keeps the old tasks for ${formatRoundedDuration(rest.keepMs)}`;
  const { canaries, weight } = rest;
  const canarySize = "tasks" in canaries ? canaries.tasks : `${canaries.percent} %`;
  return `${rest.kind} of ${canarySize}, weight ${weight}, ${promotionText}`;
}

/** Returns text like "ingress +shop.example.com/ ~api.example.com/". */
function describeIngressChanges(before: unknown, after: unknown): string {
  const [left, right] = [routesByKey(before), routesByKey(after)];
  const changedKeys = [...new Set([...left.keys(), ...right.keys()])]
    .sort()
    .filter((key) => !deepEqual(left.get(key), right.get(key)));
  const listed = changedKeys.slice(0, MAX_LISTED).map((key) => {
    const { host = "", path = "" } = right.get(key) ?? left.get(key) ?? {};
    return `${left.has(key) ? (right.has(key) ? "~" : "-") : "+"}${host}${path}`;
  });
  const omittedNote = changedKeys.length > MAX_LISTED ? ` and ${changedKeys.length - MAX_LISTED} more` : "";
  return `ingress ${listed.join(" ")}${omittedNote}`;
}

/** Describes the routes of a new service. */
export function renderRoutes(routes: readonly IngressSpec[]): readonly string[] {
  if (routes.length === 0) return [];
  return [`ingress ${routes.map(({ host, path }) => `${host}${path}`).join(" ")}`];
}

function routesByKey(value: unknown): ReadonlyMap<string, IngressSpec> {
  const list = Array.isArray(value) ? (value as readonly IngressSpec[]) : [];
  return new Map(list.map((route) => [routeKey(route), route]));
}

export function formatPorts(value: unknown): string {
  const list = Array.isArray(value) ? (value as readonly PortSpec[]) : [];
  if (list.length === 0) return "none";
  return list
    .map(
      ({ published: { from, to }, target, protocol, hostIp }) =>
        `${hostIp === undefined ? "" : `${withBrackets(hostIp)}:`}${from === to ? from : `${from}-${to}`}:${target}/${protocol}`,
    )
    .join(" ");
}

function formatIdle(value: unknown): string {
  return typeof value === "number" ? formatRoundedDuration(value) : "none";
}

function formatDrain(value: unknown): string {
  return typeof value === "number" ? `${value / 1_000} s` : "default";
}

function formatAutoscale(value: unknown): string {
  if (value === undefined) return "off";
  const { min, max, cpuCores, requestsPerSecond } = value as AutoscaleSpec;
  const targets = Object.entries({ cpu: cpuCores, requests: requestsPerSecond }).filter(([, one]) => one !== undefined);
  return `${min} to ${max} (${targets.map(([key, target]) => `${key} ${target}`).join(", ")})`;
}
