// Finds and loads the Compose files of a command: the files given with `-f`. Without `-f`, loads the default file and
// its override file from the current directory or the nearest parent that has one. Reports all problems together.

import { existsSync } from "node:fs";
import { dirname, join, relative, resolve } from "node:path";
import { hashBytes, readDiskFile } from "#compose-disk/read-file.ts";
import type { SourceFile } from "#compose/assemble.ts";
import type { LoadResult, LoadInput } from "#compose/load.ts";
import type { DeployedPaths, WritableFolder } from "#compose/resources/local-mounts.ts";
import type { SecretSource } from "#compose/resources/secrets.ts";
import type { BuildSpec } from "#compose/spec/build.ts";
import { textOfFile } from "#compose/tree/disk.ts";
import { parseEnvFile } from "#compose/tree/env-file.ts";
import type { Variables } from "#compose/tree/interpolate.ts";
import type { MapNode, Problem } from "#compose/tree/node.ts";
import { DavitError } from "#core/base/errors.ts";
import type { LocalProject } from "#core/facts/stacks/stack-projects.ts";
import { START_AUTO } from "#core/model/functions/function-files.ts";
import type { StackSpec } from "#core/model/services/service-spec.ts";
import { isStackName, STACK_NAME_RULE } from "#core/model/services/stack-name.ts";
import type { PackedFolder } from "#core/model/volumes/stored-folder.ts";
import type { BundleResult } from "#function-build/bundle.ts";
import { type CliContext, printInfo } from "../../base/context.ts";
import { repeatableFlag, stringFlag } from "../../base/flags.ts";
import { readContexts } from "../../connection/saved-contexts.ts";
import { type DeployedForms, findDeployedForms, loadInDeployedForms } from "./function-forms.ts";
import { identifyProject } from "./identity.ts";

export const COMPOSE_FLAGS = {
  file: repeatableFlag(
    "FILE",
    "Compose file; later files override earlier ones; - reads standard input (default: compose.yaml)",
  ),
  name: stringFlag("NAME", "the stack's name; overrides the name in the file"),
  envFile: repeatableFlag(
    "FILE",
    "file with variables for the Compose files (default: COMPOSE_ENV_FILES, or .env next to the first one)",
  ),
  profile: repeatableFlag("NAME", "activate this profile; * activates all"),
  projectDirectory: stringFlag("DIR", "base directory for relative paths (default: directory of the first file)"),
} as const;
export type ComposeFlags = {
  readonly file?: readonly string[];
  readonly name?: string;
  readonly envFile?: readonly string[];
  readonly profile?: readonly string[];
  readonly projectDirectory?: string;
};
/** Loading also activates the profiles of the services in `requestedServices`. */
type LoadOptions = ComposeFlags & { readonly requestedServices?: readonly string[]; readonly keepsFile?: true };

const DEFAULT_FILE_NAMES = ["compose.yaml", "compose.yml", "docker-compose.yaml", "docker-compose.yml"];
const OVERRIDE_FILE_NAMES = [
  "compose.override.yaml",
  "compose.override.yml",
  "docker-compose.override.yaml",
  "docker-compose.override.yml",
];

/** The variables of a command, and the absolute paths of the env files among their origins. */
export type LoadedEnv = { readonly variables: Variables; readonly files: readonly string[] };

/** A stack, its merged Compose file, the images to build, and the sources of its secrets. */
export type ComposeResult = LocalProject & {
  readonly stack: StackSpec;
  readonly merged: MapNode;
  readonly builds: readonly BuildSpec[];
  readonly folders: readonly PackedFolder[];
  readonly writableFolders?: readonly WritableFolder[];
  readonly secrets: readonly SecretSource[];
  /** The absolute project directory. */
  readonly directory: string;
  readonly env: LoadedEnv;
  /** The Compose files, as seen from that directory, and whether a flag or a variable names the stack. */
  readonly naming: { readonly composeFiles: readonly string[]; readonly isNameGiven: boolean };
};

/** Asks the coordinator which local directories have already been converted to volumes. */
type FindVolumes = (stack: string, likelyVolumes?: StackSpec["volumes"]) => Promise<DeployedPaths>;

/**
 * Loads the Compose files and prints warnings to standard error. Throws `invalid_input` with all problems. Without
 * `findVolumes`, assumes that no directory has a volume yet, and does not ask the coordinator.
 */
export async function readCompose(
  context: CliContext,
  flags: LoadOptions,
  findVolumes?: FindVolumes,
): Promise<ComposeResult> {
  const [loadResult, { renderWarnings }] = await Promise.all([
    loadCompose(context, flags, findVolumes),
    import("#compose/diagnostics.ts"),
  ]);
  for (const warning of renderWarnings(loadResult.warnings)) printInfo(context, `warning: ${warning}`);
  const {
    stack,
    merged,
    builds,
    folders = [],
    writableFolders = [],
    secrets = [],
    problems,
    directory,
    project,
    isNamedAfterFolder,
    env,
    naming,
  } = loadResult;
  if (stack !== undefined && merged !== undefined && builds !== undefined)
    return {
      stack,
      merged,
      builds,
      folders,
      writableFolders,
      secrets,
      directory,
      project,
      isNamedAfterFolder,
      env,
      naming,
    };
  const files = flags.file ?? [];
  throw new DavitError(
    "invalid_input",
    `${formatProblemCount(problems)} in ${files.length === 0 ? "the Compose file" : files.map((file) => (file === "-" ? "stdin" : file)).join(", ")}`,
    {
      details: problems.map(toErrorDetail),
      hint: "`davit help compose` describes all keys. Nothing was changed",
    },
  );
}

/** Loads the files and returns the result with its problems. Throws only if a file does not exist or cannot be read. */
export async function loadCompose(
  context: CliContext,
  flags: LoadOptions,
  findVolumes?: FindVolumes,
): Promise<LoadResult & LocalProject & Pick<ComposeResult, "directory" | "env" | "naming">> {
  if (flags.name !== undefined && flags.name !== "" && !isStackName(flags.name))
    throw new DavitError("invalid_input", `--name '${flags.name}' is not a valid stack name`, {
      hint: `${STACK_NAME_RULE}, such as my-shop`,
    });
  const source = await readInput(context, flags);
  if (source === undefined)
    throw new DavitError(
      "invalid_input",
      `there is no Compose file in this directory or its parents (${DEFAULT_FILE_NAMES.join(", ")})`,
      { hint: "use -f to name one" },
    );
  const { input, warnings, env } = source;
  const bundles = new Map<string, BundleResult>();
  const { name, isNamedAfterFolder, isNameGiven, contextName } = (await import("#compose/load.ts")).loadStackName(
    input,
  );
  const findForms = async (): Promise<DeployedForms | undefined> => {
    if (findVolumes === undefined || !isStackName(name)) return undefined;
    context.cluster.requireContext(contextName);
    return await findDeployedForms(await context.client(), name);
  };
  let loadResult = await loadWithBundles(context, input, bundles, findForms);
  context.cluster.requireContext(loadResult.contextName);
  // What becomes of a writable local path, and whether its size matters, depends on what the cluster already has.
  const { problems, hasWritablePaths = false } = loadResult;
  const mayLoad = problems.length === 0 || problems.some(({ path }) => path.includes(".volumes["));
  if (findVolumes !== undefined && hasWritablePaths && mayLoad)
    loadResult = await loadWithBundles(
      context,
      { ...input, deployed: await findVolumes(name, loadResult.stack?.volumes) },
      bundles,
      findForms,
    );
  return {
    ...loadResult,
    directory: input.directory,
    env,
    project: identifyProject(input.directory),
    isNamedAfterFolder,
    naming: {
      composeFiles: input.files.map((file) => relative(input.directory, resolve(context.cwd, file.name))),
      isNameGiven,
    },
    warnings: [...warnings, ...loadResult.warnings],
  };
}

/**
 * Returns the stack's name without loading the whole Compose file, and selects the cluster that the file names in
 * `x-davit.context`. Returns undefined if there is neither a Compose file nor COMPOSE_PROJECT_NAME. Throws
 * `invalid_input` if the name cannot be read.
 */
export async function findStackName(context: CliContext, flags: ComposeFlags): Promise<string | undefined> {
  const source = await readInput(context, flags);
  if (source === undefined) return flags.name ?? (context.env["COMPOSE_PROJECT_NAME"] || undefined);
  const { loadStackName } = await import("#compose/load.ts");
  const { name, contextName, problems } = loadStackName(source.input);
  context.cluster.requireContext(contextName);
  const blockingProblems = problems.filter(({ path }) => flags.name === undefined || path === "x-davit.context");
  if (blockingProblems.length === 0) return flags.name ?? name;
  throw new DavitError("invalid_input", "cannot read the stack's name and context from the Compose file", {
    details: blockingProblems.map(toErrorDetail),
    hint: "correct the file, or run the command in another folder and name the stack with --project-name",
  });
}

/** Returns the stack and the project of the Compose file, if there is a readable one, and selects the file's cluster. */
export async function findStackOfFolder(
  context: CliContext,
  flags: ComposeFlags,
): Promise<(LocalProject & { readonly name: string; readonly serviceKeys: readonly string[] }) | undefined> {
  const source = await readInput(context, flags);
  if (source === undefined) return undefined;
  const { loadStackName } = await import("#compose/load.ts");
  const { name, isNamedAfterFolder, serviceKeys, contextName, problems } = loadStackName(source.input);
  if (problems.length > 0) return undefined;
  context.cluster.requireContext(contextName);
  return { name, serviceKeys, isNamedAfterFolder, project: identifyProject(source.input.directory) };
}

/**
 * If this folder's Compose file names a cluster in `x-davit.context`, that cluster becomes the default for every
 * command. The user then need not add `--context` to the commands that davit suggests in its hints.
 */
export async function preferComposeFileCluster(context: CliContext): Promise<void> {
  try {
    // Most users have no saved clusters (contexts), and their commands need not load the Compose parser.
    if (readContexts(context.env).contexts.length === 0 || context.env["COMPOSE_FILE"] === "-") return;
    const source = await readInput(context, {});
    if (source === undefined) return;
    const { contextName } = (await import("#compose/load.ts")).loadStackName(source.input);
    if (contextName !== undefined) context.cluster.setDefaultContext(contextName);
  } catch (error) {
    // Ignore an invalid contexts file or Compose file here. A command that needs the file reports the error itself.
    if (!(error instanceof DavitError)) throw error;
  }
}

export async function hasComposeFile(context: CliContext, flags: ComposeFlags): Promise<boolean> {
  return (await readInput(context, flags)) !== undefined;
}

/** If this folder's Compose file has the service, selects the file's cluster and returns the stack's name. */
export async function findStackWithService(context: CliContext, serviceKey: string): Promise<string | undefined> {
  const source = await readInput(context, {});
  if (source === undefined) return undefined;
  const { loadStackName } = await import("#compose/load.ts");
  const { name, serviceKeys, contextName, problems } = loadStackName(source.input);
  if (problems.length > 0 || !serviceKeys.includes(serviceKey)) return undefined;
  context.cluster.requireContext(contextName);
  return name;
}

/** Asks the coordinator what has become of the local paths. With `replacesTasks`, copies need not stay copies. */
export function createVolumeFinder(context: CliContext, replacesTasks = false): FindVolumes {
  return async (name) => {
    const client = await context.client();
    const volumes = (await client("GET /v1/volumes")).filter(({ stack }) => stack === name);
    const hasVolume: DeployedPaths["hasVolume"] = (folder, declaredName) =>
      volumes.some((volume) => volume.folder === folder || volume.name === declaredName);
    const paths = await client("GET /v1/stacks/{name}/local-paths", { name });
    return { hasVolume, paths: replacesTasks ? { ...paths, copies: [] } : paths };
  };
}

/** Reads the Compose files and the variables. Returns undefined if there is no Compose file. */
async function readInput(
  context: CliContext,
  flags: LoadOptions,
): Promise<{ readonly input: LoadInput; readonly env: LoadedEnv; readonly warnings: readonly Problem[] } | undefined> {
  const shellVariables = readShellVariables(context);
  const listedFiles = context.env["COMPOSE_ENV_FILES"]?.match(/[^,\s]([^,]*[^,\s])?/g) ?? undefined;
  const envFiles = flags.envFile ?? listedFiles;
  // The variable stays set outside the project, where its files are missing and not needed.
  const initialFiles = flags.envFile ?? listedFiles?.filter((name) => existsSync(resolve(context.cwd, name)));
  const initialEnv = withEnvFiles(context, shellVariables, initialFiles, flags.projectDirectory ?? ".");
  const fileNames = findFiles(context.cwd, flags, initialEnv.variables.values["COMPOSE_FILE"]);
  if (fileNames.length === 0) return undefined;
  const directory = resolve(
    context.cwd,
    flags.projectDirectory ?? dirname(fileNames[0] === "-" ? "." : (fileNames[0] ?? ".")),
  );
  if (flags.projectDirectory !== undefined && readDiskFile(directory).kind !== "directory")
    throw new DavitError("invalid_input", `cannot use ${flags.projectDirectory}: it is not a directory`, {
      hint: "--project-directory needs the base directory for relative paths",
    });
  const files: SourceFile[] = [];
  for (const name of fileNames) files.push(await readSource(context, name));
  const { warnings, ...env } = withEnvFiles(context, shellVariables, envFiles, directory);
  const { variables } = env;
  const profiles =
    flags.profile ?? (variables.values["COMPOSE_PROFILES"] ?? "").split(",").filter((name) => name !== "");
  const input: LoadInput = {
    files,
    directory,
    variables,
    profiles,
    secretFiles: (envFiles ?? []).map((name) => resolve(context.cwd, name)),
    requestedServices: flags.requestedServices ?? [],
    keepsFile: flags.keepsFile === true,
    read: readDiskFile,
    hash: hashBytes,
    nextRunTime: await context.loadNextRunTime(),
    ...(flags.name === undefined ? {} : { name: flags.name }),
  };
  return { input, env, warnings };
}

/**
 * Loads the stack and bundles the source files of its serverless functions. The loader is synchronous and cannot await
 * the bundler, so a first pass only collects the source files, and a second pass uses the bundles. The bundles are
 * added to `bundles`. `findForms` is called only for projects without `start`; without it, they are bundled.
 */
export async function loadWithBundles(
  { cwd }: CliContext,
  input: LoadInput,
  bundles: Map<string, BundleResult>,
  findForms?: () => Promise<DeployedForms | undefined>,
): Promise<LoadResult> {
  const { loadStack } = await import("#compose/load.ts");
  const functions = new Map<string, readonly [path: string, start: string | undefined, hasData: boolean]>();
  const loadResult = loadStack({
    ...input,
    findBundle: (path, start, hasData, key) => void functions.set(key, [path, start, hasData]),
  });
  if (functions.size === 0) return loadResult;
  const { prepareFunction } = await import("#function-build/prepare.ts");
  const load = async (wholeKeys: readonly string[]): Promise<LoadResult> => {
    const byService = new Map<string, BundleResult | undefined>();
    for (const [key, [path, ownStart, hasData]] of functions) {
      const start = wholeKeys.includes(key) ? START_AUTO : ownStart;
      const id = JSON.stringify([path, start, hasData]);
      if (!bundles.has(id)) bundles.set(id, await prepareFunction(path, cwd, start, hasData));
      byService.set(key, bundles.get(id));
    }
    return loadStack({ ...input, findBundle: (_path, _start, _hasData, key) => byService.get(key) });
  };
  const undecidedKeys = [...functions]
    .filter(([, [path, start]]) => start === undefined && existsSync(join(path, "package.json")))
    .map(([key]) => key);
  if (findForms === undefined) return await load([]);
  const [found] = await Promise.allSettled([findForms()]);
  if (found.status === "fulfilled") return await loadInDeployedForms(undecidedKeys, found.value, load);
  // Errors in the sources are reported also without a coordinator.
  const result = undecidedKeys.length === 0 ? await load([]) : undefined;
  if (result === undefined || result.problems.length === 0) throw found.reason;
  return result;
}

export function formatProblemCount(problems: readonly unknown[]): string {
  return `${problems.length} ${problems.length === 1 ? "problem" : "problems"}`;
}

function toErrorDetail({ at, path, message }: Problem): DavitError["details"][number] {
  return { at, ...(path === "" ? {} : { where: path }), message };
}

/** Returns the paths of the Compose files, relative to `cwd`. Empty if there is no Compose file. */
function findFiles(cwd: string, flags: ComposeFlags, composeFileVariable: string | undefined): readonly string[] {
  if (flags.file !== undefined && flags.file.length > 0) return flags.file;
  if (composeFileVariable !== undefined && composeFileVariable !== "")
    return composeFileVariable.split(":").filter((name) => name !== "");
  const inProjectDirectory = flags.projectDirectory === undefined ? [] : [resolve(cwd, flags.projectDirectory)];
  for (const candidate of [cwd, ...inProjectDirectory, ...ancestorsOf(dirname(cwd))]) {
    const find = (names: readonly string[]) =>
      names.map((name) => join(candidate, name)).find((path) => existsSync(path));
    const base = find(DEFAULT_FILE_NAMES);
    if (base !== undefined) return [base, find(OVERRIDE_FILE_NAMES) ?? []].flat().map((path) => relative(cwd, path));
  }
  return [];
}

/** Returns the directory and its parents, nearest first. */
function ancestorsOf(directory: string): readonly string[] {
  const parent = dirname(directory);
  return parent === directory ? [directory] : [directory, ...ancestorsOf(parent)];
}

async function readSource(context: CliContext, name: string): Promise<SourceFile> {
  if (name === "-") return { name: "stdin", text: await context.readStdin() };
  const path = resolve(context.cwd, name);
  return { name, path, text: readText(path, name) };
}

function readText(path: string, name: string): string {
  const content = readDiskFile(path);
  const result = textOfFile(content);
  if ("text" in result) return result.text;
  const hint =
    content.kind === "directory"
      ? `name a file in this directory, such as ${join(name, DEFAULT_FILE_NAMES[0] ?? "")}`
      : content.kind === "file"
        ? undefined
        : "check the path and its permissions";
  throw new DavitError("invalid_input", `cannot read ${name}: it ${result.error}`, { hint });
}

export function readShellVariables({ env }: CliContext): Variables {
  const values: Record<string, string> = {};
  for (const [name, value] of Object.entries(env)) if (value !== undefined) values[name] = value;
  return { values, origins: Object.fromEntries(Object.keys(values).map((name) => [name, "the shell"])) };
}

/**
 * Merges the shell's variables with those of the env files. The shell overrides the files, and later files override
 * earlier ones.
 */
function withEnvFiles(
  context: CliContext,
  shell: Variables,
  envFiles: readonly string[] | undefined,
  directory: string,
): LoadedEnv & { readonly warnings: readonly Problem[] } {
  const defaultEnvFile = join(directory, ".env");
  const names = envFiles ?? (existsSync(resolve(context.cwd, defaultEnvFile)) ? [defaultEnvFile] : []);
  const values: Record<string, string> = {};
  const origins: Record<string, string> = {};
  const warnings: Problem[] = [];
  for (const name of names) {
    const parsed = parseEnvFile(readText(resolve(context.cwd, name), name), shell.values, values);
    if (parsed.problems.length > 0)
      throw new DavitError("invalid_input", `${formatProblemCount(parsed.problems)} in ${name}`, {
        details: parsed.problems.map(({ line, message }) => ({ at: { file: name, line, column: 1 }, message })),
      });
    for (const { line, message } of parsed.warnings)
      warnings.push({ at: { file: name, line, column: 1 }, path: "", message });
    Object.assign(values, parsed.values);
    for (const variable of Object.keys(parsed.values)) origins[variable] = name;
  }
  const variables = { values: { ...values, ...shell.values }, origins: { ...origins, ...shell.origins } };
  return { variables, files: names.map((name) => resolve(context.cwd, name)), warnings };
}
