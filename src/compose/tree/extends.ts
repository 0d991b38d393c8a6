// Resolves `extends`: merges the keys of a service onto its base service, which may be in another file. Pure: the
// caller supplies the function that opens other files (`ExtendScope.open`).

import { closestMatch } from "#core/base/closest-match.ts";
import { type MergeRuleTable, mergeNodes } from "./merge.ts";
import {
  type ComposeNode,
  get,
  type MapNode,
  type SourceLocation,
  type Problem,
  withoutEntry,
  nonNull,
} from "./node.ts";
import { absolutePath, isRemote, rebaseService } from "./paths.ts";

/** Maximum length of an `extends` chain. A longer chain is assumed to be a mistake. */
const MAX_CHAIN_LENGTH = 50;

/** A file in which base services are looked up. */
export type ExtendScope = {
  readonly mergeRules: MergeRuleTable;
  /** Identifies the file for cycle detection. */
  readonly id: string;
  readonly services: MapNode | undefined;
  /** Services of files that were merged before this one. */
  readonly earlierServices: MapNode | undefined;
  /** The directory against which the file's relative paths are resolved. */
  readonly directory: string;
  readonly home: string | undefined;
  /**
   * Opens another file as a scope. If the file cannot be read, reports a problem at `at` and returns undefined.
   */
  readonly open: (path: string, at: SourceLocation, keyPath: string) => ExtendScope | undefined;
  readonly report: (problem: Problem) => void;
  /** Cache of the services whose `extends` is already resolved. */
  readonly resolved: Map<string, MapNode>;
};

/** Returns the services of a file with all `extends` keys resolved. */
export function extendServices(scope: ExtendScope): MapNode | undefined {
  const { services } = scope;
  if (services === undefined) return undefined;
  const extendingServices = [...services.entries].filter(
    ([, { node }]) => node.kind === "map" && node.entries.has("extends"),
  );
  if (extendingServices.length === 0) return services;
  const entries = new Map(services.entries);
  for (const [name, entry] of extendingServices)
    if (entry.node.kind === "map") entries.set(name, { ...entry, node: resolveExtends(scope, name, entry.node, []) });
  return { ...services, entries };
}

function resolveExtends(scope: ExtendScope, name: string, service: MapNode, chain: readonly string[]): MapNode {
  const cached = scope.resolved.get(name);
  if (cached !== undefined) return cached;
  const node = nonNull(get(service, "extends"));
  const ownKeys = withoutEntry(service, "extends");
  const base =
    node === undefined ? undefined : resolveBaseService(scope, name, node, [...chain, `${scope.id}#${name}`]);
  const merged = base === undefined ? ownKeys : mergeNodes(scope.mergeRules, base, ownKeys, "services.*");
  const result = merged.kind === "map" ? merged : ownKeys;
  scope.resolved.set(name, result);
  return result;
}

function resolveBaseService(
  scope: ExtendScope,
  name: string,
  node: ComposeNode,
  chain: readonly string[],
): ComposeNode | undefined {
  const report = (message: string): undefined =>
    scope.report({ at: node.at, path: `services.${name}.extends`, message }) as undefined;
  const target = targetOf(node);
  if (target === undefined) return report("needs the name of a service, or the keys 'service' and 'file'");
  if (target.file !== undefined && isRemote(target.file))
    return report(`'${target.file}' is remote: download it and use the path of the local file`);
  const baseScope =
    target.file === undefined
      ? scope
      : scope.open(absolutePath(target.file, scope.directory, scope.home), node.at, `services.${name}.extends`);
  if (baseScope === undefined) return undefined;
  const inFile = target.file === undefined ? "" : ` in ${target.file}`;
  const baseService = get(baseScope.services, target.service) ?? get(baseScope.earlierServices, target.service);
  if (baseService === undefined) {
    const suggestion = closestMatch(target.service, [...(baseScope.services?.entries.keys() ?? [])]);
    const hint = suggestion === undefined ? "" : `; did you mean ${suggestion}?`;
    return report(`there is no service '${target.service}'${inFile}${hint}`);
  }
  if (baseService.kind !== "map") return report(`service '${target.service}'${inFile} is empty`);
  if (chain.includes(`${baseScope.id}#${target.service}`))
    return report(`is circular: '${target.service}'${inFile} extends this service, directly or through others`);
  if (chain.length > MAX_CHAIN_LENGTH) return report(`is a chain of more than ${MAX_CHAIN_LENGTH} services`);
  return rebaseService(
    resolveExtends(baseScope, target.service, baseService, chain),
    baseScope.directory,
    scope.directory,
  );
}

function targetOf(node: ComposeNode): { readonly service: string; readonly file: string | undefined } | undefined {
  if (node.kind === "scalar") return { service: node.text, file: undefined };
  if (node.kind !== "map") return undefined;
  const [service, file] = [nonNull(get(node, "service")), nonNull(get(node, "file"))];
  if (service?.kind !== "scalar" || (file !== undefined && file.kind !== "scalar")) return undefined;
  return { service: service.text, file: file?.text };
}
