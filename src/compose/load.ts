// Loads Compose files and returns a stack spec, or all problems found in them. Files are read through an injected
// function, so the rest is pure.

import { posix } from "node:path";
import { MAX_COMPOSE_FILE_BYTES } from "#contract/base/constants.ts";
import { MAX_SERVICES } from "#core/commands/checks/check-spec.ts";
import { withStackIdle } from "#core/model/scale.ts";
import type { NextRunTime } from "#core/model/services/job.ts";
import type { NetworkSpec, ServiceSpec, StackSpec } from "#core/model/services/service-spec.ts";
import { isStackName, STACK_NAME_RULE } from "#core/model/services/stack-name.ts";
import type { PackedFolder } from "#core/model/volumes/stored-folder.ts";
import { ComposeTreeAssembler, type Project, type SourceFile } from "./assemble.ts";
import { reportedProblems, reportedWarnings } from "./diagnostics.ts";
import { type KeptFileInput, keptFileOf } from "./kept-file.ts";
import { KNOWN_KEYS } from "./keys/table.ts";
import { profilesOf } from "./profiles.ts";
import { AnonymousVolumes } from "./resources/anonymous-volumes.ts";
import { Configs } from "./resources/configs.ts";
import { warnOfUnusedDeviceKeys } from "./resources/device-volumes.ts";
import { type DeployedPaths, type WritableFolder, LocalMounts } from "./resources/local-mounts.ts";
import { Secrets, type SecretSource } from "./resources/secrets.ts";
import type { ServiceContext } from "./resources/service-context.ts";
import { readVolumes } from "./resources/volumes.ts";
import { type BuildSpec, readBuild } from "./spec/build.ts";
import { readDependencies, withDependencies } from "./spec/dependencies.ts";
import { MAX_ENV_CHARS } from "./spec/env-files.ts";
import { readLinks } from "./spec/links.ts";
import { localSources } from "./spec/mounts.ts";
import { readNetworks } from "./spec/networks.ts";
import { readService } from "./spec/service.ts";
import { withSidecarReplicas } from "./spec/sidecars.ts";
import type { ReadFile } from "./tree/disk.ts";
import { SizeBudget, interpolateText, type Variables, type ProblemCauses } from "./tree/interpolate.ts";
import { type ComposeNode, get, mapAt, type MapNode, type SourceLocation, type Problem, nonNull } from "./tree/node.ts";
import { nonExtensionEntries, ComposeReader } from "./values/reader.ts";
import { withSnapshots } from "./x-davit/function-data.ts";
import { withFunctionDefaults } from "./x-davit/function-defaults.ts";
import { type FindBundle, withFunctions } from "./x-davit/function.ts";
import { withProgramImage } from "./x-davit/program.ts";
import { readStackIdleMs } from "./x-davit/scale.ts";

export type LoadInput = {
  /** In the order of the -f options. Later files override earlier ones. */
  readonly files: readonly SourceFile[];
  /** The absolute project directory. Relative paths are resolved against it. */
  readonly directory: string;
  /** The values from .env, overridden by the environment of the command. */
  readonly variables: Variables;
  /** Overrides the stack name in the file. Without either, the directory name is used. */
  readonly name?: string;
  readonly profiles: readonly string[];
  /** The services that are named on the command line. As in Docker Compose, naming a service activates its profiles. */
  readonly requestedServices?: readonly string[];
  /** The absolute paths of further files that a function's project must not send, such as those of --env-file. */
  readonly secretFiles?: readonly string[];
  readonly read: ReadFile;
  /** Returns the SHA-256 hash in lower-case hex. */
  readonly hash: (bytes: Uint8Array) => string;
  readonly nextRunTime: NextRunTime;
  /** Without this, no local path is assumed to have a volume. */
  readonly deployed?: DeployedPaths;
  /**
   * Looks up the bundled code of a function (a TypeScript file that runs as a service). If absent, each function is
   * reported as a problem.
   */
  readonly findBundle?: FindBundle;
  /** Adds `composeFile` to the stack, which only a deployment needs. */
  readonly keepsFile?: boolean;
};

export type LoadResult = {
  /** Absent when there are problems. */
  readonly stack?: StackSpec;
  /** The images to build. Absent when there are problems. */
  readonly builds?: readonly BuildSpec[];
  /** The large folders that the stack's services mount. Absent when there are problems. */
  readonly folders?: readonly PackedFolder[];
  readonly writableFolders?: readonly WritableFolder[];
  /** Whether the result depends on `LoadInput.deployed`. */
  readonly hasWritablePaths?: boolean;
  /** The sources of the stack's non-external secrets. Absent when there are problems. */
  readonly secrets?: readonly SecretSource[];
  /** The value of `x-davit.context`: the only cluster that the files may be used with. */
  readonly contextName?: string;
  /** The merged file with all variables interpolated. Absent when it could not be read at all. */
  readonly merged?: MapNode;
  readonly problems: readonly Problem[];
  readonly warnings: readonly Problem[];
};

/**
 * Loads the files and builds the stack spec. Never throws because of file contents: errors are returned as problems.
 */
export function loadStack(input: LoadInput): LoadResult {
  const reader = new ComposeReader(KNOWN_KEYS);
  const causes = emptyProblemCauses();
  // Compose files may contain passwords, and so may the files that they include.
  const secretFiles = [...(input.secretFiles ?? []), ...input.files.flatMap(({ path }) => path ?? [])];
  const read: ReadFile = (path) => {
    secretFiles.push(path);
    return input.read(path);
  };
  const assembler = createAssembler(reader, { ...input, read }, causes);
  const name = readName(reader, input, assembler);
  const project = projectOf(input, name);
  const merged = assembler.assemble(input.files, project);
  if (merged === undefined && reader.problems.length === 0)
    reader.reportProblem(firstFileStart(input), "", "the file is empty: it needs services:");
  if (merged === undefined || reader.problems.some((problem) => !causes.interpolationErrors.has(problem)))
    return toResult(reader, causes, merged, undefined);
  if (merged.entries.has("apiVersion") && merged.entries.has("kind") && !merged.entries.has("services")) {
    reader.reportProblem(
      merged.at,
      "",
      "is a Kubernetes manifest: davit deploys Compose files, which have a top-level 'services' key",
    );
    return toResult(reader, causes, merged, undefined);
  }
  if (isVersion1Format(merged)) {
    reader.reportProblem(
      merged.at,
      "",
      "is in the format of Compose version 1: add 'services:' as the first line, and indent the rest below it",
    );
    return toResult(reader, causes, merged, undefined);
  }
  const contextName = readContextName(reader, merged);
  const activeServices = readActiveServices(reader, input, merged);
  const context = { reader, directory: input.directory, environment: project.variables.values };
  const secrets = new Secrets({ ...context, readFile: input.read }, merged, name);
  const stackInput = { ...input, secretFiles };
  const { stack, folders, ...writable } = readStack(reader, stackInput, project, merged, name, activeServices, secrets);
  const buildContext = { ...context, declaredSecrets: get(merged, "secrets") };
  const builds = activeServices.flatMap(([key, map]) => readBuild(buildContext, name, key, map) ?? []);
  const kept =
    input.keepsFile === true && keepFile(reader, merged, { ...context, name, read: input.read, secretFiles });
  return {
    ...toResult(reader, causes, merged, { ...stack, ...kept }),
    ...writable,
    ...(contextName === undefined ? {} : { contextName }),
    ...(reader.problems.length > 0 ? {} : { builds, folders, secrets: secrets.usedSources }),
  };
}

function keepFile(reader: ComposeReader, merged: MapNode, input: KeptFileInput): Pick<StackSpec, "composeFile"> {
  const composeFile = keptFileOf(merged, input);
  if (composeFile !== undefined) return { composeFile };
  const message = `the merged file is larger than ${MAX_COMPOSE_FILE_BYTES / 1_048_576} MiB, so the cluster does not keep it for \`davit export --compose\``;
  reader.reportWarning(merged.at, "", message);
  return {};
}

/**
 * Reads only the stack's name, its `x-davit.context` and the names of its services, so that errors elsewhere in the
 * files do not matter. These values are valid if `problems` is empty.
 */
export function loadStackName(input: LoadInput): {
  readonly name: string;
  readonly isNamedAfterFolder: boolean;
  readonly isNameGiven: boolean;
  readonly serviceKeys: readonly string[];
} & Pick<LoadResult, "contextName" | "problems"> {
  const reader = new ComposeReader(KNOWN_KEYS);
  const assembler = createAssembler(reader, input, emptyProblemCauses());
  const name = readName(reader, input, assembler);
  // Without this check, a name with a missing variable would silently become the directory's name.
  const node = input.files.map((file) => nonNull(get(assembler.parseCached(file), "name"))).findLast(Boolean);
  if (
    node !== undefined &&
    !input.variables.values["COMPOSE_PROJECT_NAME"] &&
    interpolatedName(node, input.variables) === undefined
  )
    reader.reportProblem(node.at, "name", "needs a variable that is not set");
  const contextNode = input.files
    .map((file) => get(mapAt(assembler.parseCached(file), "x-davit"), "context"))
    .findLast(Boolean);
  const contextName = contextNode && interpolatedName(contextNode, input.variables);
  if (contextNode !== undefined && !contextName) reportEmptyContext(reader, contextNode);
  const serviceKeys = input.files.flatMap((file) =>
    nonExtensionEntries(mapAt(assembler.parseCached(file), "services")).map(([key]) => key),
  );
  const isNamedOutside = Boolean(input.name ?? input.variables.values["COMPOSE_PROJECT_NAME"]);
  const isNamedAfterFolder = node === undefined && !isNamedOutside;
  const isNameGiven = isNamedOutside || (node?.kind === "scalar" && node.text !== name);
  return {
    name,
    isNamedAfterFolder,
    isNameGiven,
    serviceKeys,
    ...(contextName && { contextName }),
    problems: reader.problems,
  };
}

/**
 * Creates an empty record of likely causes of problems, such as unset variables. It is used to explain the
 * problems later.
 */
function emptyProblemCauses(): ProblemCauses {
  return { unsetVariables: new Map(), interpolationErrors: new Set(), unicodeSpaces: new Map() };
}

function readContextName(reader: ComposeReader, merged: MapNode): string | undefined {
  const node = get(reader.section(get(merged, "x-davit"), "x-davit", "x-davit"), "context");
  if (node === undefined) return undefined;
  if (node.kind === "scalar" && (nonNull(node) === undefined || node.text === ""))
    return reportEmptyContext(reader, node);
  return reader.text(node, "x-davit.context");
}

/**
 * Reports an empty `x-davit.context`. The empty value may come from an unset variable. Ignoring it would allow a
 * deployment to the wrong cluster.
 */
function reportEmptyContext(reader: ComposeReader, { at }: ComposeNode): undefined {
  return reader.reportProblem(at, "x-davit.context", "is empty: write the name of a context, or remove the key");
}

function readStack(
  reader: ComposeReader,
  input: LoadInput,
  project: Project,
  merged: MapNode,
  name: string,
  activeServices: readonly (readonly [string, MapNode])[],
  secrets: Secrets,
): Required<Pick<LoadResult, "stack" | "folders" | "writableFolders" | "hasWritablePaths">> {
  reader.checkKeys(merged, "", "");
  const environment = project.variables.values;
  const { read: readFile, hash, directory, deployed, findBundle, secretFiles = [] } = input;
  const volumes = readVolumes({ reader, nextRunTime: input.nextRunTime }, merged, name);
  const declaredVolumes = [...volumes.values()];
  const networks = readNetworks(reader, merged, name, activeServices);
  const fileContext = { reader, readFile, hash, directory, environment };
  const configs = new Configs(fileContext, merged, name);
  const usedNames = new Set(declaredVolumes.map(({ spec }) => spec.name));
  const sources = localSources(merged, volumes);
  const localInput = { ...fileContext, home: environment["HOME"], stack: name, configs, usedNames, deployed };
  const localMounts = new LocalMounts(localInput, sources, volumes);
  const anonymousVolumes = new AnonymousVolumes({ reader, stack: name, hash, usedNames });
  const allServices = new Set(reader.map(get(merged, "services"), "services")?.entries.keys());
  const context: ServiceContext = {
    ...fileContext,
    keys: KNOWN_KEYS,
    stack: name,
    configs,
    secrets,
    localMounts,
    anonymousVolumes,
    envCharBudget: { remaining: MAX_ENV_CHARS },
    nextRunTime: input.nextRunTime,
    volumes,
    networkName: (network) => networks.get(network)?.name,
    networkKeys: () => networks.keys(),
    fullServiceNameOf: (service) => (allServices.has(service) ? `${name}_${service}` : service),
  };
  const specs = activeServices.map(([key, map]) => readService(context, key, withDefaults(reader, key, map)));
  const links = readLinks(reader, activeServices, allServices);
  const services = withDependencies(
    withSidecarReplicas(reader, specs, activeServices, allServices),
    activeServices,
    readDependencies(reader, activeServices, allServices, links),
    links,
  );
  const allSpecs = withFunctions({ ...context, findBundle, merged, secretFiles }, services, activeServices);
  if (reader.problems.length === 0) warnOfUnusedDeviceKeys(reader, merged, localMounts.devices, localMounts.volumes);
  const nonFolderVolumes = declaredVolumes.flatMap(({ spec, folder }) => (folder === undefined ? spec : []));
  const stackIdleMs = readStackIdleMs(reader, mapAt(merged, "x-davit"));
  const stack = {
    name,
    services: allSpecs.map((spec) => withStackIdle(spec, stackIdleMs)),
    volumes: [...withSnapshots(nonFolderVolumes, allSpecs), ...localMounts.volumes, ...anonymousVolumes.volumes],
    networks: neededNetworks([...new Set(networks.values())], services, name),
    ...(configs.usedConfigs.length === 0 ? {} : { configs: configs.usedConfigs }),
  };
  const hasWritablePaths = sources.some(({ isWritable }) => isWritable);
  return { stack, folders: configs.packedFolders, writableFolders: localMounts.writableFolders, hasWritablePaths };
}

/** Drops the default network if no service uses it. */
function neededNetworks(
  networks: readonly NetworkSpec[],
  services: readonly ServiceSpec[],
  stack: string,
): readonly NetworkSpec[] {
  const usedNetworkNames = new Set(services.flatMap(({ template }) => template.networks.map(({ network }) => network)));
  return networks.filter(({ name }) => usedNetworkNames.has(name) || name !== `${stack}_default`);
}

/**
 * Adds default keys, such as `image`, to services that have no image of their own: programs (which run under systemd)
 * and functions (which run a source file).
 */
function withDefaults(reader: ComposeReader, serviceName: string, map: MapNode): MapNode {
  return withFunctionDefaults(reader, serviceName, withProgramImage(reader, serviceName, map));
}

/** Detects Compose file format 1, which has the services at the top level. */
function isVersion1Format(merged: MapNode): boolean {
  const entries = nonExtensionEntries(merged).map(([, { node }]) => node);
  const isService = (node: ComposeNode): boolean =>
    node.kind === "map" && (node.entries.has("image") || node.entries.has("build"));
  return entries.length > 0 && !merged.entries.has("services") && entries.every(isService);
}

function toResult(
  reader: ComposeReader,
  causes: ProblemCauses,
  merged: MapNode | undefined,
  stack: StackSpec | undefined,
): LoadResult {
  return {
    problems: reportedProblems(reader.problems, causes),
    warnings: reportedWarnings(reader.warnings),
    ...(merged === undefined ? {} : { merged }),
    ...(stack === undefined || reader.problems.length > 0 ? {} : { stack }),
  };
}

/** Returns the project's directory and variables. The stack name is added as the variable `COMPOSE_PROJECT_NAME`. */
function projectOf({ directory, variables }: LoadInput, name: string): Project {
  return {
    directory,
    variables: {
      values: { ...variables.values, COMPOSE_PROJECT_NAME: name },
      origins: { ...variables.origins, COMPOSE_PROJECT_NAME: "the stack's name" },
    },
  };
}

function createAssembler(
  reader: ComposeReader,
  { files, directory, read }: LoadInput,
  causes: ProblemCauses,
): ComposeTreeAssembler {
  const displayDirectory = posix.dirname(files[0]?.name ?? "");
  const nameOf = (path: string): string => posix.join(displayDirectory, posix.relative(directory, path));
  const diagnostics = { problems: reader.problems, warnings: reader.warnings, sizeBudget: new SizeBudget(), causes };
  return new ComposeTreeAssembler(KNOWN_KEYS, read, nameOf, diagnostics);
}

function firstFileStart({ files }: LoadInput): SourceLocation {
  return { file: files[0]?.name ?? "compose.yaml", line: 1, column: 1 };
}

/**
 * Returns the stack name, which is needed before variables can be interpolated. The first of these that is set is used:
 * `--name`, `COMPOSE_PROJECT_NAME`, `name:` in the last file that has one, the directory name.
 */
function readName(reader: ComposeReader, input: LoadInput, assembler: ComposeTreeAssembler): string {
  const { name: flagName, files, directory, variables } = input;
  const explicitName = flagName ?? variables.values["COMPOSE_PROJECT_NAME"] ?? "";
  const nodes = files.map((file) => nonNull(get(assembler.parseCached(file), "name")));
  const node = explicitName === "" ? nodes.findLast((candidate) => candidate?.kind === "scalar") : undefined;
  // Like Docker Compose, sanitize a directory name but not an explicit name.
  const fallback = posix
    .basename(directory)
    .toLowerCase()
    .replaceAll(/[^a-z0-9_-]/g, "")
    .replace(/^[_-]+/, "");
  const name = explicitName === "" ? (interpolatedName(node, variables) ?? fallback) : explicitName;
  if (isStackName(name)) return name;
  const source = flagName !== undefined ? " of --name" : explicitName !== "" ? " of COMPOSE_PROJECT_NAME" : "";
  const sourceText =
    node === undefined && explicitName === "" ? `, from the directory ${posix.basename(directory)},` : source;
  reader.reportProblem(
    node?.at ?? firstFileStart(input),
    node === undefined ? "" : "name",
    `'${name}'${sourceText} is not a valid stack name: ${STACK_NAME_RULE}, and set it with --name`,
  );
  return "stack";
}

/** Returns undefined if interpolation fails. That error is reported later, with the other problems of the file. */
function interpolatedName(node: ComposeNode | undefined, { values }: Variables): string | undefined {
  if (node?.kind !== "scalar") return undefined;
  try {
    return interpolateText(node.text, values).text;
  } catch {
    return undefined;
  }
}

/** Warns about a profile that no service has. It is probably a typo, so the intended services would be missing. */
function checkProfiles(reader: ComposeReader, input: LoadInput, services: MapNode): void {
  const knownProfiles = new Set([...services.entries.values()].flatMap(({ node }) => profilesOf(node)));
  for (const profile of input.profiles)
    if (profile !== "*" && !knownProfiles.has(profile))
      reader.reportWarning(
        firstFileStart(input),
        "",
        `no service has the profile '${profile}'${reader.didYouMean(profile, knownProfiles)}`,
      );
}

function readActiveServices(
  reader: ComposeReader,
  input: LoadInput,
  merged: MapNode,
): readonly (readonly [string, MapNode])[] {
  const services = reader.map(get(merged, "services"), "services");
  if (services === undefined || services.entries.size === 0) {
    reader.reportProblem(merged.at, "services", "there are no services");
    return [];
  }
  if (services.entries.size > MAX_SERVICES) {
    reader.reportProblem(
      services.at,
      "services",
      `the stack has ${services.entries.size} services, and the limit is ${MAX_SERVICES}`,
    );
    return [];
  }
  checkProfiles(reader, input, services);
  const activeProfiles = [
    ...input.profiles,
    ...nonExtensionEntries(services).flatMap(([key, { node }]) =>
      input.requestedServices?.includes(key) ? profilesOf(node) : [],
    ),
  ];
  return nonExtensionEntries(services).flatMap(([key, { keyAt, node }]) => {
    const path = `services.${key}`;
    if (!/^[a-zA-Z0-9][a-zA-Z0-9._-]*$/.test(key))
      return reader.reportProblem(keyAt, path, "is not a valid service name: use letters, digits, dots, - and _") ?? [];
    const map = reader.map(node, path);
    if (map === undefined)
      return nonNull(node) === undefined
        ? (reader.reportProblem(keyAt, path, "is empty: it needs an image") ?? [])
        : [];
    const profiles = reader.textList(get(map, "profiles"), `${path}.profiles`);
    const isActive =
      profiles.length === 0 ||
      profiles.some((profile) => activeProfiles.includes(profile)) ||
      input.profiles.includes("*");
    return isActive ? [[key, map] as const] : [];
  });
}
