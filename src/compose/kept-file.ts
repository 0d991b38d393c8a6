// Prepares the merged Compose file that a deployment keeps for `davit export --compose`. It has the names of variables,
// and none of their values. Pure except for reading files.

import { posix } from "node:path";
import { MAX_COMPOSE_FILE_BYTES } from "#contract/base/constants.ts";
import type { ComposeFile } from "#contract/services/service-spec.ts";
import { jsonBytes } from "#core/base/sizes.ts";
import { renderComposeTemplate } from "./render.ts";
import { type ReadFile, textOfFile } from "./tree/disk.ts";
import type { Environment } from "./tree/interpolate.ts";
import { type ComposeNode, get, mapAt, type MapNode, nonNull, scalarsOf } from "./tree/node.ts";
import { absolutePath } from "./tree/paths.ts";

/** Every shell or deployment sets these by itself. */
const AUTOMATIC_VARIABLES = ["HOME", "PWD", "COMPOSE_PROJECT_NAME"];

export type KeptFileInput = {
  readonly name: string;
  readonly directory: string;
  readonly environment: Environment;
  readonly read: ReadFile;
  /** The absolute paths of the Compose files, and of the env files for their variables. */
  readonly secretFiles: readonly string[];
};

/** Returns undefined if the result is too large to keep. */
export function keptFileOf(merged: MapNode, input: KeptFileInput): ComposeFile | undefined {
  const { name, directory, environment, read } = input;
  const services = entriesOf(mapAt(merged, "services")).map(([, service]) => service);
  const pathsAt = (key: string): readonly string[] => services.flatMap((service) => pathsOf(get(service, key)));
  const filesOf = (section: string): readonly (readonly [key: string, path: string])[] =>
    entriesOf(mapAt(merged, section)).flatMap(([key, map]) =>
      pathsOf(get(map, "file")).map((path) => [key, path] as const),
    );
  const privateFiles = [
    ...input.secretFiles,
    ".env",
    ...pathsAt("env_file"),
    ...filesOf("secrets").map(([, path]) => path),
  ];
  const labelFiles = pathsAt("label_file").flatMap((path) => {
    const content = textOfFile(read(absolutePath(path, directory, environment["HOME"])));
    return "text" in content ? [[path, content.text] as const] : [];
  });
  const file = {
    text: renderComposeTemplate(merged, name),
    ...variablesOf(merged, services, environment),
    configFiles: Object.fromEntries(filesOf("configs")),
    labelFiles: Object.fromEntries(labelFiles),
    privateFiles: [...new Set(privateFiles.flatMap((path) => spellingsOf(path, input)))].sort(),
  };
  return jsonBytes(file) <= MAX_COMPOSE_FILE_BYTES ? file : undefined;
}

function variablesOf(
  merged: MapNode,
  services: readonly MapNode[],
  environment: Environment,
): Pick<ComposeFile, "variables" | "conflictingVariables"> {
  const uses = scalarsOf(merged)
    .flatMap(({ origin }) => Object.entries(origin?.variables ?? {}))
    .filter(([name]) => !AUTOMATIC_VARIABLES.includes(name));
  const hooks = services.flatMap((service) => ["post_start", "pre_stop"].flatMap((key) => itemsOf(get(service, key))));
  const passedOn = [
    ...[...services, ...hooks].flatMap((owner) => (owner.kind === "map" ? bareNamesOf(get(owner, "environment")) : [])),
    ...["configs", "secrets"]
      .flatMap((section) => entriesOf(mapAt(merged, section)))
      .flatMap(([, map]) => pathsOf(get(map, "environment"))),
  ];
  const set = [
    ...uses.flatMap(([name, origin]) => (origin === "not set" ? [] : name)),
    ...passedOn.filter((name) => Object.hasOwn(environment, name)),
  ];
  const conflicting = [...Map.groupBy(uses, ([name]) => name)].flatMap(([name, same]) =>
    new Set(same.map(([, origin]) => origin)).size > 1 ? name : [],
  );
  return { variables: [...new Set(set)].sort(), conflictingVariables: conflicting.sort() };
}

/** A name without a value takes the value of that variable. */
function bareNamesOf(environment: ComposeNode | undefined): readonly string[] {
  if (environment?.kind !== "map") return pathsOf(environment).filter((item) => !item.includes("="));
  return [...environment.entries].flatMap(([name, { node }]) => (nonNull(node) === undefined ? name : []));
}

/** A mount can name a file outside the project in three ways. */
function spellingsOf(path: string, { directory, environment }: KeptFileInput): readonly string[] {
  const home = environment["HOME"];
  const absolute = absolutePath(path, directory, home);
  const relative = posix.relative(directory, absolute);
  if (!relative.startsWith("../")) return [`./${relative}`];
  const inHome = home !== undefined && absolute.startsWith(`${home}/`) ? [`~${absolute.slice(home.length)}`] : [];
  return [relative, absolute, ...inHome];
}

function entriesOf(section: MapNode | undefined): readonly (readonly [string, MapNode])[] {
  return [...(section?.entries ?? [])].flatMap(([key, { node }]) =>
    node.kind === "map" ? [[key, node] as const] : [],
  );
}

function itemsOf(node: ComposeNode | undefined): readonly ComposeNode[] {
  return node?.kind === "list" ? node.items : [nonNull(node) ?? []].flat();
}

/** Reads a text, a list of texts, or a list of mappings with `path`. */
function pathsOf(node: ComposeNode | undefined): readonly string[] {
  return itemsOf(node).flatMap((item) => {
    const path = item.kind === "map" ? get(item, "path") : item;
    return path?.kind === "scalar" ? path.text : [];
  });
}
