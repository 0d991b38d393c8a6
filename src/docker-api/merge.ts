// Applies a Swarm specification to a deployed service, and keeps what Swarm cannot express. It is a three-way merge:
// the current specification is translated to Swarm's and back, which gives the merge base. Only the differences between
// the base and the request are applied. So this file needs no list of the settings that only davit has, and also keeps
// those that future releases add. Pure.

import { deepEqual } from "#core/base/canonical.ts";
import { isClusterImage, normalizeImageName } from "#core/model/services/image.ts";
import type { Mount } from "#core/model/services/mounts.ts";
import type { NetworkAttachment, PortSpec, ServiceSpec } from "#core/model/services/service-spec.ts";
import { automaticAfter } from "#core/model/services/update-policy.ts";
import { fromSwarmSpec, withSortedLists } from "./from-swarm.ts";
import { isRecord } from "./shapes.ts";
import type { SwarmServiceSpec } from "./swarm-types.ts";
import { type TranslationContext, toSwarmSpec } from "./to-swarm.ts";

type KeyOf = (item: never) => string;

/** The lists that can have items or fields that Swarm cannot express, by their path in the specification. */
const KEY_OF_ITEM: ReadonlyMap<string, KeyOf> = new Map<string, KeyOf>([
  [".template.container.mounts", ({ target }: Mount) => target],
  [".template.container.runtime.securityOpt", (option: string) => option],
  [".template.networks", ({ network }: NetworkAttachment) => network],
  [
    ".template.ports",
    ({ target, protocol, published: { from, to } }: PortSpec) => `${from === to ? from : "any"}:${target}/${protocol}`,
  ],
]);
/** The optional fields that are absent when they are empty. */
const OMITTED_IF_EMPTY: ReadonlySet<string> = new Set([".reach", ".template.container.runtime.securityOpt"]);

export function mergeSwarmSpec(
  current: ServiceSpec,
  request: SwarmServiceSpec,
  context: TranslationContext,
): ServiceSpec {
  const base = fromSwarmSpec(toSwarmSpec(current, context), context);
  const next = withImageSpelling(fromSwarmSpec(request, context), base.template.container.image);
  const merged = {
    ...(merge(current, base, next, "") as ServiceSpec),
    ...automaticAfter(current, (policy, field) => base[policy][field] !== next[policy][field]),
  };
  return deepEqual(merged.template, current.template) ? merged : withSortedLists(merged);
}

/**
 * The docker CLI shortens `docker.io/library/nginx` to `nginx` whenever it sends a specification. If `spec` names the
 * same image as `image`, this function restores the spelling of `image`, so that the tasks are not replaced.
 */
function withImageSpelling(spec: ServiceSpec, image: string): ServiceSpec {
  const { template } = spec;
  const isSame = !isClusterImage(image) && normalizeImageName(image) === normalizeImageName(template.container.image);
  return isSame ? { ...spec, template: { ...template, container: { ...template.container, image } } } : spec;
}

function merge(current: unknown, base: unknown, next: unknown, path: string): unknown {
  if (deepEqual(base, next)) return current;
  const keyOf = KEY_OF_ITEM.get(path);
  if (keyOf !== undefined) return omitIfEmpty(mergeLists([current ?? [], base ?? [], next ?? []], keyOf, path), path);
  const [ours, before, after] = [current, base, next].map((value) => value ?? (OMITTED_IF_EMPTY.has(path) && {}));
  if (!isRecord(ours) || !isRecord(before) || !isRecord(after)) return next;
  // If a mount, probe or mode changes its `kind`, its old fields no longer apply, so it is replaced as a whole. The
  // path is checked because a user's label can be named `kind` too.
  if (/(mounts\[\]|probe|mode)$/.test(path) && ours["kind"] !== after["kind"]) return next;
  const entries = [...new Set([ours, before, after].flatMap((record) => Object.keys(record)))].map((key) => {
    const valueIn = (record: Readonly<Record<string, unknown>>): unknown =>
      Object.hasOwn(record, key) ? record[key] : undefined;
    return [key, merge(valueIn(ours), valueIn(before), valueIn(after), `${path}.${key}`)] as const;
  });
  return omitIfEmpty(Object.fromEntries(entries.filter(([, value]) => value !== undefined)), path);
}

function mergeLists(lists: readonly unknown[], keyOf: KeyOf, path: string): readonly unknown[] {
  const [current = [], base = [], next = []] = lists as readonly (readonly never[])[];
  const find = (list: readonly never[], item: never): unknown => list.find((other) => keyOf(other) === keyOf(item));
  const kept = current.map((item) => merge(item, find(base, item), find(next, item), `${path}[]`));
  return [...kept.filter((item) => item !== undefined), ...next.filter((item) => find(current, item) === undefined)];
}

function omitIfEmpty(value: object, path: string): object | undefined {
  return OMITTED_IF_EMPTY.has(path) && Object.keys(value).length === 0 ? undefined : value;
}
