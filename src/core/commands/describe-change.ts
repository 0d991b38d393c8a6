// Describes the difference between two service specifications, like "image web:v1 → web:v2, replicas 2 → 3". Values of
// environment variables are omitted, because they may be secret. Pure.

import { spanOf } from "../facts/rollouts.ts";
import { BUNDLE_FOLDER } from "../model/function.ts";
import { isSame } from "../model/canonical.ts";
import { shortDigest, shortReference } from "../model/image.ts";
import { type IngressSpec, needsReload, routeKey } from "../model/ingress.ts";
import type { Mount } from "../model/mounts.ts";
import type { PortSpec, ServiceMode, ServiceSpec } from "../model/service-spec.ts";
import type { UpdateStrategy } from "../model/update-policy.ts";

/** The number of differences that are listed. Further ones are only counted. */
const SHOWN = 8;
/** Longer values are truncated. */
const MAX_VALUE = 60;

/**
 * Custom descriptions of settings, matched by exact path. An empty description, or no entry, falls back to comparing
 * field by field.
 */
const NAMED: readonly { readonly path: string; readonly tell: (before: unknown, after: unknown) => string }[] = [
  { path: "template.container.image", tell: (before, after) => `image ${show(before)} → ${show(after)}` },
  { path: "template.container.env", tell: (before, after) => `environment ${keys(before, after)}` },
  { path: "template.container.secretEnv", tell: () => "secrets in environment variables" },
  { path: "template.container.labels", tell: (before, after) => `container labels ${keys(before, after)}` },
  { path: "template.container.mounts", tell: (before, after) => mounts(before, after) },
  { path: "template.container.postStart", tell: () => "post_start hooks" },
  { path: "template.container.preStop", tell: () => "pre_stop hooks" },
  { path: "template.container", tell: () => "" },
  { path: "template.ports", tell: (before, after) => `ports ${ports(before)} → ${ports(after)}` },
  { path: "template.placement.constraints", tell: () => "placement constraints" },
  { path: "template.health", tell: () => "health check" },
  { path: "template.restart", tell: () => "restart policy" },
  { path: "template.networks", tell: () => "networks" },
  { path: "template", tell: () => "" },
  { path: "imageCheck", tell: () => "timing of the image's health check" },
  { path: "exposed", tell: () => "ports of expose that new tasks wait for" },
  { path: "reach.policy", tell: () => "network policy" },
  { path: "reach.names", tell: () => "network aliases" },
  { path: "reach", tell: () => "" },
  { path: "dependsOn", tell: () => "depends_on" },
  { path: "links", tell: () => "links" },
  { path: "update.strategy", tell: (before, after) => `update strategy ${strategy(before)} → ${strategy(after)}` },
  { path: "ingress", tell: (before, after) => ingress(before, after) },
  { path: "scale", tell: () => "scale-down when idle" },
  { path: "labels", tell: (before, after) => `labels ${keys(before, after)}` },
];

/** Returns the differences in a fixed order. Ignores `mode`: see `describeMode`. */
export function describeSpecChange(before: ServiceSpec, after: ServiceSpec): readonly string[] {
  const { mode: _before, ...left } = before;
  const { mode: _after, ...right } = after;
  return differences("", left, right);
}

/** Returns text like "replicas 2 → 3", or undefined if the modes are equal. */
export function describeMode(before: ServiceMode, after: ServiceMode): string | undefined {
  if (isSame(before, after)) return undefined;
  if (before.kind === "replicated" && after.kind === "replicated")
    return `replicas ${before.replicas} → ${after.replicas}`;
  return before.kind === after.kind
    ? `${renderMode(before)} → ${renderMode(after)}`
    : `mode ${before.kind} → ${after.kind}`;
}

/** Returns text like "a job" or "a job of 100 tasks, 4 at once". */
function renderJob({ completions, concurrency }: Extract<ServiceMode, { kind: "replicated-job" }>): string {
  const atOnce = concurrency === 0 || concurrency === completions ? "" : `, ${concurrency} at once`;
  return completions === 1 ? "a job" : `a job of ${completions} tasks${atOnce}`;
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
export function joinDifferences(differing: readonly string[]): string {
  const shown = differing.slice(0, SHOWN).join(", ");
  return differing.length > SHOWN ? `${shown} and ${differing.length - SHOWN} more` : shown;
}

function differences(path: string, before: unknown, after: unknown): readonly string[] {
  if (isSame(before, after)) return [];
  const named = NAMED.find((entry) => entry.path === path);
  const told = named?.tell(before, after) ?? "";
  if (told !== "") return [told];
  if (!isObject(before) || !isObject(after)) return [`${shortName(path)} ${show(before)} → ${show(after)}`];
  const fields = [...new Set([...Object.keys(before), ...Object.keys(after)])].sort(byImportance);
  return fields.flatMap((field) => differences(path === "" ? field : `${path}.${field}`, before[field], after[field]));
}

/** Sorts the path to the image first, and the other fields by name. */
function byImportance(a: string, b: string): number {
  const first = ["template", "container", "image"];
  return Number(first.includes(b)) - Number(first.includes(a)) || (a < b ? -1 : 1);
}

function isObject(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

function shortName(path: string): string {
  return path.replace(/^template\.(container\.)?|^reach\./, "");
}

function show(value: unknown): string {
  if (value === undefined) return "none";
  const text = typeof value === "string" ? shortDigest(shortReference(value)) : JSON.stringify(value);
  return text.length > MAX_VALUE ? `${text.slice(0, MAX_VALUE)}…` : text;
}

/** Returns text like "+A -B ~C" for added, removed and changed keys. */
function keys(before: unknown, after: unknown): string {
  const left = isObject(before) ? before : {};
  const right = isObject(after) ? after : {};
  const all = [...new Set([...Object.keys(left), ...Object.keys(right)])].sort();
  const changed = all.filter((key) => left[key] !== right[key]);
  const shown = changed.slice(0, SHOWN).map((key) => `${key in left ? (key in right ? "~" : "-") : "+"}${key}`);
  return `${shown.join(" ")}${changed.length > SHOWN ? ` and ${changed.length - SHOWN} more` : ""}`;
}

/** Returns text like "config nginx.conf changed, mounts +/data -/cache". */
function mounts(before: unknown, after: unknown): string {
  const left = mountsByTarget(before);
  const right = mountsByTarget(after);
  const targets = [...new Set([...left.keys(), ...right.keys()])].sort();
  const told: string[] = [];
  const named: string[] = [];
  for (const target of targets) {
    const [was, is] = [left.get(target), right.get(target)];
    if (isSame(was, is)) continue;
    if (was?.kind === "config" && is?.kind === "config") told.push(`config ${is.name} changed`);
    else if (was?.kind === "secret" && is?.kind === "secret" && was.value !== is.value)
      told.push(`secret ${is.secret} changed`);
    else if (was?.kind === "folder" && is?.kind === "folder")
      told.push(`${target === BUNDLE_FOLDER ? "code of" : "folder"} ${is.name} changed`);
    else named.push(`${was === undefined ? "+" : is === undefined ? "-" : "~"}${target}`);
  }
  if (told.length === 0 && named.length === 0) return "order of mounts";
  return [...told, ...(named.length === 0 ? [] : [`mounts ${named.join(" ")}`])].join(", ");
}

function mountsByTarget(value: unknown): ReadonlyMap<string, Mount> {
  const list = Array.isArray(value) ? (value as readonly Mount[]) : [];
  return new Map(list.map((mount) => [mount.target, mount]));
}

/** Returns text like "canary of 20 %, weight 10, waits 5 min". */
function strategy(value: unknown): string {
  if (value === undefined) return "rolling";
  const { holdMs, ...rest } = value as UpdateStrategy;
  const held = holdMs === undefined ? "waits until promoted" : holdMs === 0 ? "no wait" : `waits ${spanOf(holdMs)}`;
  if (rest.kind === "blue-green") return `${rest.kind}, ${held}, keeps the old tasks for ${spanOf(rest.keepMs)}`;
  const { canaries, weight } = rest;
  const share = "tasks" in canaries ? canaries.tasks : `${canaries.percent} %`;
  return `${rest.kind} of ${share}, weight ${weight}, ${held}`;
}

/** Returns text like "ingress +shop.example.com/ ~api.example.com/", with a note if the change needs a proxy reload. */
function ingress(before: unknown, after: unknown): string {
  const [left, right] = [routesByKey(before), routesByKey(after)];
  const changed = [...new Set([...left.keys(), ...right.keys()])]
    .sort()
    .filter((key) => !isSame(left.get(key), right.get(key)));
  const shown = changed.slice(0, SHOWN).map((key) => {
    const { host = "", path = "" } = right.get(key) ?? left.get(key) ?? {};
    return `${left.has(key) ? (right.has(key) ? "~" : "-") : "+"}${host}${path}`;
  });
  const more = changed.length > SHOWN ? ` and ${changed.length - SHOWN} more` : "";
  return `ingress ${shown.join(" ")}${more}${reloadNote(changed.flatMap((key) => right.get(key) ?? []))}`;
}

/** Describes the routes of a new service. */
export function renderRoutes(routes: readonly IngressSpec[]): readonly string[] {
  if (routes.length === 0) return [];
  return [`ingress ${routes.map(({ host, path }) => `${host}${path}`).join(" ")}${reloadNote(routes)}`];
}

/** Returns a note if any of these routes needs a reload of the ingress proxies, otherwise an empty string. */
function reloadNote(routes: readonly IngressSpec[]): string {
  return routes.some(needsReload) ? " (applied when the ingress proxies reload, within a minute)" : "";
}

function routesByKey(value: unknown): ReadonlyMap<string, IngressSpec> {
  const list = Array.isArray(value) ? (value as readonly IngressSpec[]) : [];
  return new Map(list.map((route) => [routeKey(route), route]));
}

function ports(value: unknown): string {
  const list = Array.isArray(value) ? (value as readonly PortSpec[]) : [];
  if (list.length === 0) return "none";
  return list
    .map(
      ({ published: { from, to }, target, protocol }) =>
        `${from === to ? from : `${from}-${to}`}:${target}/${protocol}`,
    )
    .join(" ");
}
