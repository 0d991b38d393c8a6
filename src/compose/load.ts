// Compose files to a stack, or to everything that is wrong with them. The files are read through a function, so that all else is pure.

import { posix } from "node:path";
import { MAX_SERVICES } from "../core/commands/check-spec.ts";
import type { NextTick } from "../core/model/job.ts";
import type { NetworkSpec, ServiceSpec, StackSpec } from "../core/model/service-spec.ts";
import { isStackName, STACK_NAME_RULE } from "../core/model/stack-name.ts";
import { KNOWN_KEYS } from "./keys/table.ts";
import { profilesOf } from "./profiles.ts";
import { type BuildSpec, readBuild } from "./spec/build.ts";
import { Configs } from "./spec/configs.ts";
import { Secrets, type SecretSource } from "./spec/secrets.ts";
import { readLinks } from "./spec/links.ts";
import { type HasVolume, LocalMounts } from "./spec/local-mounts.ts";
import { readDependencies, withDependencies } from "./spec/dependencies.ts";
import { MAX_ENV_CHARS } from "./spec/env-files.ts";
import { writableSources } from "./spec/mounts.ts";
import { readNetworks } from "./spec/networks.ts";
import { warnOfOneShots } from "./spec/one-shot.ts";
import { named, Reader } from "./spec/reader.ts";
import { readService, type ServiceContext } from "./spec/service.ts";
import { UnnamedVolumes } from "./spec/unnamed-volumes.ts";
import { readVolumes } from "./spec/volumes.ts";
import { Assembler, type Project, type SourceFile } from "./tree/assemble.ts";
import type { ReadFile } from "./tree/disk.ts";
import { reportedProblems, reportedWarnings } from "./diagnostics.ts";
import { Growth, interpolateText, type Variables, type VariableTrail } from "./tree/interpolate.ts";
import { type ComposeNode, get, type MapNode, type Place, type Problem, written } from "./tree/node.ts";
import { withFunctionDefaults } from "./x-davit/function-defaults.ts";
import { type FindBundle, withFunctions } from "./x-davit/function.ts";

export type LoadInput = {
  /** In the order of -f: later ones win. */
  readonly files: readonly SourceFile[];
  /** The project's directory, absolute: where relative paths begin. */
  readonly directory: string;
  /** The environment of the command, over the values of .env. */
  readonly variables: Variables;
  /** The stack's name, over the file's own; without either, that of the directory. */
  readonly name?: string;
  readonly profiles: readonly string[];
  readonly read: ReadFile;
  /** Lower-case hex of SHA-256. */
  readonly hash: (bytes: Uint8Array) => string;
  readonly nextTick: NextTick;
  /** Folders by their paths from the project's directory; absent: no stack has a volume for any. */
  readonly hasVolume?: HasVolume;
  /** The code of functions; absent: a function is a problem. */
  readonly bundle?: FindBundle;
};

export type Loaded = {
  /** Absent when there are problems. */
  readonly stack?: StackSpec;
  /** What the services build, if anything; absent when there are problems. */
  readonly builds?: readonly BuildSpec[];
  /** Where the values of the stack's own secrets come from; absent when there are problems. */
  readonly secrets?: readonly SecretSource[];
  /** The merged file, all variables filled in; absent when it could not be read at all. */
  readonly merged?: MapNode;
  readonly problems: readonly Problem[];
  readonly warnings: readonly Problem[];
};

/** Never throws for what a file holds. */
export function loadStack(input: LoadInput): Loaded {
  const reader = new Reader(KNOWN_KEYS);
  const trail: VariableTrail = { unset: new Map(), unfilled: new Set(), spaces: new Map() };
  const assembler = assemblerOf(reader, input, trail);
  const name = readName(reader, input, assembler);
  const project = projectOf(input, name);
  const merged = assembler.assemble(input.files, project);
  if (merged === undefined && reader.problems.length === 0)
    reader.problem(startOf(input), "", "the file is empty: it needs services:");
  if (merged === undefined || reader.problems.some((problem) => !trail.unfilled.has(problem)))
    return finish(reader, trail, merged, undefined);
  if (merged.entries.has("apiVersion") && merged.entries.has("kind") && !merged.entries.has("services")) {
    reader.problem(merged.at, "", "is a Kubernetes manifest: davit deploys Compose files, which have services:");
    return finish(reader, trail, merged, undefined);
  }
  if (isFirstVersion(merged)) {
    reader.problem(
      merged.at,
      "",
      "is in the format of Compose version 1: add services: as the first line, and indent the rest below it",
    );
    return finish(reader, trail, merged, undefined);
  }
  const chosen = chosenServices(reader, input, merged);
  const context = { reader, directory: input.directory, environment: project.variables.values };
  const secrets = new Secrets({ ...context, read: input.read }, merged, name);
  const stack = readStack(reader, input, project, merged, name, chosen, secrets);
  const builds = chosen.flatMap(([key, map]) => readBuild(context, name, key, map) ?? []);
  return {
    ...finish(reader, trail, merged, stack),
    ...(reader.problems.length > 0 ? {} : { builds, secrets: secrets.used }),
  };
}

function readStack(
  reader: Reader,
  input: LoadInput,
  project: Project,
  merged: MapNode,
  name: string,
  chosen: readonly (readonly [string, MapNode])[],
  secrets: Secrets,
): StackSpec {
  reader.keys(merged, "", "");
  reader.section(get(merged, "x-davit"), "x-davit", "x-davit");
  const environment = project.variables.values;
  const { read, hash, directory, hasVolume } = input;
  const volumes = readVolumes({ reader, nextTick: input.nextTick }, merged, name);
  const declared = [...volumes.values()];
  const networks = readNetworks(reader, merged, name, chosen);
  const files = { reader, read, hash, directory, environment };
  const configs = new Configs(files, merged);
  const names = new Set(declared.map(({ spec }) => spec.name));
  const writable = [...writableSources(merged), ...declared.flatMap(({ folder = [] }) => folder)];
  const localInput = { ...files, home: environment["HOME"], stack: name, configs, names, hasVolume };
  const localMounts = new LocalMounts(localInput, writable);
  const unnamedVolumes = new UnnamedVolumes({ reader, stack: name, hash, names });
  const all = new Set(reader.map(get(merged, "services"), "services")?.entries.keys());
  const envChars = { left: MAX_ENV_CHARS };
  const context: ServiceContext = {
    ...files,
    keys: KNOWN_KEYS,
    stack: name,
    configs,
    secrets,
    localMounts,
    unnamedVolumes,
    envChars,
    nextTick: input.nextTick,
    volumes,
    networkName: (network) => networks.get(network)?.name,
    networkKeys: () => networks.keys(),
    serviceName: (service) => (all.has(service) ? `${name}_${service}` : service),
  };
  const specs = chosen.map(([key, map]) => readService(context, key, withFunctionDefaults(reader, key, map)));
  const links = readLinks(reader, chosen, all);
  const services = withDependencies(specs, chosen, readDependencies(reader, chosen, all, links), links);
  if (reader.problems.length === 0) warnOfOneShots(reader, chosen, services);
  const others = declared.flatMap(({ spec, folder }) => (folder === undefined ? spec : []));
  return {
    name,
    services: withFunctions({ ...context, bundle: input.bundle }, services, chosen),
    volumes: [...others, ...localMounts.volumes, ...unnamedVolumes.volumes],
    networks: neededNetworks([...new Set(networks.values())], services, name),
    ...(configs.used.length === 0 ? {} : { configs: configs.used }),
  };
}

/** The default network is there for those who use it. */
function neededNetworks(
  networks: readonly NetworkSpec[],
  services: readonly ServiceSpec[],
  stack: string,
): readonly NetworkSpec[] {
  const used = new Set(services.flatMap(({ template }) => template.networks.map(({ network }) => network)));
  return networks.filter(({ name }) => used.has(name) || name !== `${stack}_default`);
}

/** The services at the top, as before there were versions. */
function isFirstVersion(merged: MapNode): boolean {
  const entries = named(merged).map(([, { node }]) => node);
  const isService = (node: ComposeNode): boolean =>
    node.kind === "map" && (node.entries.has("image") || node.entries.has("build"));
  return entries.length > 0 && !merged.entries.has("services") && entries.every(isService);
}

function finish(
  reader: Reader,
  trail: VariableTrail,
  merged: MapNode | undefined,
  stack: StackSpec | undefined,
): Loaded {
  return {
    problems: reportedProblems(reader.problems, trail),
    warnings: reportedWarnings(reader.warnings),
    ...(merged === undefined ? {} : { merged }),
    ...(stack === undefined || reader.problems.length > 0 ? {} : { stack }),
  };
}

/** The project's name is a variable too. */
function projectOf({ directory, variables }: LoadInput, name: string): Project {
  return {
    directory,
    variables: {
      values: { ...variables.values, COMPOSE_PROJECT_NAME: name },
      origins: { ...variables.origins, COMPOSE_PROJECT_NAME: "the stack's name" },
    },
  };
}

function assemblerOf(reader: Reader, { files, directory, read }: LoadInput, trail: VariableTrail): Assembler {
  const shown = posix.dirname(files[0]?.name ?? "");
  const nameOf = (path: string): string => posix.join(shown, posix.relative(directory, path));
  const to = { problems: reader.problems, warnings: reader.warnings, growth: new Growth(), trail };
  return new Assembler(KNOWN_KEYS, read, nameOf, to);
}

function startOf({ files }: LoadInput): Place {
  return { file: files[0]?.name ?? "compose.yaml", line: 1, column: 1 };
}

/** --name, COMPOSE_PROJECT_NAME, the last file's `name:`, the directory's name; needed before anything else can be filled in. */
function readName(reader: Reader, input: LoadInput, assembler: Assembler): string {
  const { name: given, files, directory, variables } = input;
  const chosen = given ?? variables.values["COMPOSE_PROJECT_NAME"] ?? "";
  const nodes = files.map((file) => written(get(assembler.parsed(file), "name")));
  const node = chosen === "" ? nodes.findLast((found) => found?.kind === "scalar") : undefined;
  // a directory's name is made to fit, as Compose does; a name that somebody wrote is not
  const fallback = posix
    .basename(directory)
    .toLowerCase()
    .replaceAll(/[^a-z0-9_-]/g, "")
    .replace(/^[_-]+/, "");
  const name = chosen === "" ? (filledName(node, variables) ?? fallback) : chosen;
  if (isStackName(name)) return name;
  const from = given !== undefined ? " of --name" : chosen !== "" ? " of COMPOSE_PROJECT_NAME" : "";
  const where = node === undefined && chosen === "" ? `, from the directory ${posix.basename(directory)},` : from;
  reader.problem(
    node?.at ?? startOf(input),
    node === undefined ? "" : "name",
    `'${name}'${where} is not a valid stack name: ${STACK_NAME_RULE}, and set it with --name`,
  );
  return "stack";
}

/** Undefined when its variables cannot be filled in: that is said with all other problems of the file. */
function filledName(node: ComposeNode | undefined, { values }: Variables): string | undefined {
  if (node?.kind !== "scalar") return undefined;
  try {
    return interpolateText(node.text, values).text;
  } catch {
    return undefined;
  }
}

/** A profile that nothing has is a slip of the command, and what it should have chosen is missing. */
function checkProfiles(reader: Reader, input: LoadInput, services: MapNode): void {
  const known = new Set([...services.entries.values()].flatMap(({ node }) => profilesOf(node)));
  for (const profile of input.profiles)
    if (profile !== "*" && !known.has(profile))
      reader.warning(startOf(input), "", `no service has the profile '${profile}'${reader.near(profile, known)}`);
}

function chosenServices(reader: Reader, input: LoadInput, merged: MapNode): readonly (readonly [string, MapNode])[] {
  const services = reader.map(get(merged, "services"), "services");
  if (services === undefined || services.entries.size === 0) {
    reader.problem(merged.at, "services", "there are no services");
    return [];
  }
  if (services.entries.size > MAX_SERVICES) {
    reader.problem(services.at, "services", `${services.entries.size} services are more than ${MAX_SERVICES}`);
    return [];
  }
  checkProfiles(reader, input, services);
  return named(services).flatMap(([key, { keyAt, node }]) => {
    const path = `services.${key}`;
    if (!/^[a-zA-Z0-9][a-zA-Z0-9._-]*$/.test(key))
      return reader.problem(keyAt, path, "is not a valid service name: use letters, digits, dots, - and _") ?? [];
    const map = reader.map(node, path);
    if (map === undefined)
      return written(node) === undefined ? (reader.problem(keyAt, path, "is empty: it needs an image") ?? []) : [];
    const profiles = reader.texts(get(map, "profiles"), `${path}.profiles`);
    const isChosen =
      profiles.length === 0 ||
      profiles.some((profile) => input.profiles.includes(profile)) ||
      input.profiles.includes("*");
    return isChosen ? [[key, map] as const] : [];
  });
}
