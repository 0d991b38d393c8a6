// Resolves `extends`: merges the keys of a service onto its base service, which may be in another file. Pure: files are
// loaded through the scope.

import { nearest } from "../../core/model/nearest.ts";
import { type MergedKeys, mergeNodes } from "./merge.ts";
import { type ComposeNode, get, type MapNode, type Place, type Problem, withoutEntry, written } from "./node.ts";
import { absolutePath, isRemote, rebaseService } from "./paths.ts";

/** A longer chain of `extends` is assumed to be a mistake. */
const MAX_CHAIN = 50;

/** A file in which base services are looked up. */
export type ExtendScope = {
  readonly keys: MergedKeys;
  /** Identifies the file for cycle detection. */
  readonly id: string;
  readonly services: MapNode | undefined;
  /** Services of files that were merged before this one. */
  readonly earlier: MapNode | undefined;
  /** The directory against which the file's relative paths are resolved. */
  readonly directory: string;
  readonly home: string | undefined;
  /**
   * Opens another file as a scope. If it cannot be read, reports a problem at the given location and returns undefined.
   */
  readonly open: (path: string, at: Place, where: string) => ExtendScope | undefined;
  readonly complain: (problem: Problem) => void;
  /** Cache of the services whose `extends` is already resolved. */
  readonly done: Map<string, MapNode>;
};

/** Returns the services of a file with all `extends` keys resolved. */
export function extendServices(scope: ExtendScope): MapNode | undefined {
  const { services } = scope;
  if (services === undefined) return undefined;
  const extending = [...services.entries].filter(([, { node }]) => node.kind === "map" && node.entries.has("extends"));
  if (extending.length === 0) return services;
  const entries = new Map(services.entries);
  for (const [name, entry] of extending)
    if (entry.node.kind === "map") entries.set(name, { ...entry, node: extended(scope, name, entry.node, []) });
  return { ...services, entries };
}

function extended(scope: ExtendScope, name: string, service: MapNode, chain: readonly string[]): MapNode {
  const known = scope.done.get(name);
  if (known !== undefined) return known;
  const node = written(get(service, "extends"));
  const own = withoutEntry(service, "extends");
  const base = node === undefined ? undefined : baseOf(scope, name, node, [...chain, `${scope.id}#${name}`]);
  const merged = base === undefined ? own : mergeNodes(scope.keys, base, own, "services.*");
  const result = merged.kind === "map" ? merged : own;
  scope.done.set(name, result);
  return result;
}

function baseOf(
  scope: ExtendScope,
  name: string,
  node: ComposeNode,
  chain: readonly string[],
): ComposeNode | undefined {
  const complain = (message: string): undefined =>
    scope.complain({ at: node.at, path: `services.${name}.extends`, message }) as undefined;
  const target = targetOf(node);
  if (target === undefined) return complain("needs the name of a service, or service: and file:");
  if (target.file !== undefined && isRemote(target.file))
    return complain(`'${target.file}' is remote: download it and name the file`);
  const from =
    target.file === undefined
      ? scope
      : scope.open(absolutePath(target.file, scope.directory, scope.home), node.at, `services.${name}.extends`);
  if (from === undefined) return undefined;
  const where = target.file === undefined ? "" : ` in ${target.file}`;
  const found = get(from.services, target.service) ?? get(from.earlier, target.service);
  if (found === undefined) {
    const near = nearest(target.service, [...(from.services?.entries.keys() ?? [])]);
    const hint = near === undefined ? "" : `; did you mean ${near}?`;
    return complain(`there is no service '${target.service}'${where}${hint}`);
  }
  if (found.kind !== "map") return complain(`service '${target.service}'${where} is empty`);
  if (chain.includes(`${from.id}#${target.service}`))
    return complain(`is circular: '${target.service}'${where} extends this service, directly or through others`);
  if (chain.length > MAX_CHAIN) return complain(`is a chain of more than ${MAX_CHAIN} services`);
  return rebaseService(extended(from, target.service, found, chain), from.directory, scope.directory);
}

function targetOf(node: ComposeNode): { readonly service: string; readonly file: string | undefined } | undefined {
  if (node.kind === "scalar") return { service: node.text, file: undefined };
  if (node.kind !== "map") return undefined;
  const [service, file] = [written(get(node, "service")), written(get(node, "file"))];
  if (service?.kind !== "scalar" || (file !== undefined && file.kind !== "scalar")) return undefined;
  return { service: service.text, file: file?.text };
}
