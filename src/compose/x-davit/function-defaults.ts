// Applies default Compose keys to a serverless function, and rejects the keys that it cannot have. A function is a
// service with `x-davit.function`, which runs a source file instead of an image. Pure.

import { FUNCTION_IMAGE, FUNCTION_PORT } from "#core/model/functions/function.ts";
import type { ServiceSpec } from "#core/model/services/service-spec.ts";
import { type ComposeNode, get, type MapNode, textNode, withEntry, withoutEntry, nonNull } from "../tree/node.ts";
import type { ComposeReader } from "../values/reader.ts";

/** A default value for a key. The default is not applied if the file sets `path` or any of the `overridingPaths`. */
type KeyDefault = readonly [path: string, value: string, ...overridingPaths: string[]];

/** The default memory limit of a function. */
export const FUNCTION_MEMORY_BYTES = 256 * 1024 * 1024;
const FORBIDDEN_KEYS = ["image", "build", "pull_policy", "entrypoint", "command", "working_dir"];
const COMMON_DEFAULTS: readonly KeyDefault[] = [
  ["image", FUNCTION_IMAGE],
  ["user", "65534:65534"],
  ["read_only", "true"],
  ["cap_drop", "ALL"],
  ["security_opt", "no-new-privileges:true"],
  ["mem_limit", String(FUNCTION_MEMORY_BYTES), "deploy.resources.limits.memory"],
];
/**
 * Defaults for functions that serve requests. All new tasks start at once, and an old task stops only when its
 * replacement is ready.
 */
const SERVER_DEFAULTS: readonly KeyDefault[] = [
  ["expose", String(FUNCTION_PORT)],
  ...["update", "rollback"].flatMap((key): readonly KeyDefault[] => [
    [`deploy.${key}_config.parallelism`, "0", `x-davit.${key}.parallelism`, `deploy.${key}_config`],
    [`deploy.${key}_config.order`, "start-first", "x-davit.function.data"],
  ]),
];

/** Applies the defaults to a function. Other services are returned unchanged. */
export function withFunctionDefaults(reader: ComposeReader, serviceName: string, map: MapNode): MapNode {
  const extension = get(map, "x-davit");
  if (extension?.kind !== "map" || nodeAt(extension, "function") === undefined) return map;
  for (const name of FORBIDDEN_KEYS) {
    const node = nodeAt(map, name);
    if (node !== undefined)
      reader.reportProblem(
        node.at,
        `services.${serviceName}.${name}`,
        "cannot be combined with x-davit.function: remove one of them",
      );
  }
  const mode = nodeAt(map, "deploy.mode");
  if (mode?.kind === "scalar" && mode.text.endsWith("-job")) return COMMON_DEFAULTS.reduce(withDefault, map);
  // Remove the job keys. They apply to a separate job that is created for the function's scheduled runs.
  const serviceExtension = ["schedule", "after", "job"].reduce(withoutEntry, withDefaultRoutePorts(extension));
  return [...COMMON_DEFAULTS, ...SERVER_DEFAULTS].reduce(withDefault, withEntry(map, "x-davit", serviceExtension));
}

/** Applies a framework's memory limit, unless the file limits the service's memory or swap. */
export function withDefaultMemory(
  spec: ServiceSpec,
  file: MapNode,
  key: string,
  memoryBytes: number | undefined,
): ServiceSpec {
  const services = get(file, "services");
  const written = services?.kind === "map" ? get(services, key) : undefined;
  const limitPaths = ["mem_limit", "memswap_limit", "deploy.resources.limits.memory"];
  if (memoryBytes === undefined || limitPaths.some((path) => nodeAt(written, path) !== undefined)) return spec;
  const { resources } = spec.template;
  return {
    ...spec,
    template: { ...spec.template, resources: { ...resources, limits: { ...resources.limits, memoryBytes } } },
  };
}

/** Returns the value at a dotted path such as `deploy.mode`. */
export function nodeAt(root: ComposeNode | undefined, path: string): ComposeNode | undefined {
  return path.split(".").reduce((node, key) => (node?.kind === "map" ? nonNull(get(node, key)) : undefined), root);
}

function withDefaultRoutePorts(extension: MapNode): MapNode {
  const routes = get(extension, "ingress");
  if (routes?.kind !== "list") return extension;
  const items = routes.items.map((route) =>
    route.kind === "map" ? withDefault(route, ["port", String(FUNCTION_PORT)]) : route,
  );
  return withEntry(extension, "ingress", { ...routes, items });
}

function withDefault(map: MapNode, [path, value, ...overridingPaths]: KeyDefault): MapNode {
  if ([path, ...overridingPaths].some((candidate) => nodeAt(map, candidate) !== undefined)) return map;
  const [key = "", ...rest] = path.split(".");
  if (rest.length === 0) return withEntry(map, key, textNode(value, map.at));
  const inner = nodeAt(map, key) ?? { kind: "map", at: map.at, entries: new Map() };
  return inner.kind === "map" ? withEntry(map, key, withDefault(inner, [rest.join("."), value])) : map;
}
