// Prepares the deployment of a function that may already run. Without flags it keeps its settings. With flags it gets
// only those, so the user is told what goes away.

import { accessSync, constants, existsSync, readdirSync, readFileSync, statSync } from "node:fs";
import { resolve } from "node:path";
import { parseEnvFile } from "#compose/tree/env-file.ts";
import type { StackProject } from "#contract/services/service-spec.ts";
import { type Danger, DavitError } from "#core/base/errors.ts";
import { relationOf } from "#core/facts/stacks/stack-projects.ts";
import { FILE_VARIABLES, FILES_FOLDER, functionHas } from "#core/model/functions/function-files.ts";
import {
  functionStackName,
  isServerlessFunction,
  RUNTIME_VARIABLES,
  SCHEDULED_SUFFIX,
} from "#core/model/functions/function.ts";
import type { ServiceSpec, StackSpec } from "#core/model/services/service-spec.ts";
import { folderContains, isPrivateName } from "#function-build/files-rules.ts";
import { isFolder, readProject } from "#function-build/project.ts";
import { type CliContext, printInfo } from "../../base/context.ts";
import { sanitize } from "../../base/sanitize.ts";
import { findRecordedProject } from "../../operations/project/other-project.ts";
import { completeCommand } from "./complete-command.ts";
import { loadForDeployment } from "./files-deploy.ts";
import { FUNCTION_FLAGS, type FunctionFlags } from "./flags.ts";
import type { FunctionSource } from "./load.ts";
import { droppedLabels, findLosses } from "./losses.ts";
import { type DeployedFunction, flagsOf, readNotes, withNewCode, withNotes } from "./settings.ts";

/** `root` is the project's folder. */
type UpdateSource = FunctionSource & { readonly root: string; readonly project: StackProject };
type Update = {
  readonly loaded: Awaited<ReturnType<typeof loadForDeployment>>;
  readonly keepsSettings: boolean;
  readonly losses: readonly string[];
  /** Set if flags replace the settings of a deployed function. */
  readonly hint?: string;
};

/** These flags say what to deploy, and are no settings. */
const OTHER_FLAGS = ["name", "build", "start"];
const MAX_ENV_FILE_BYTES = 64 * 1024;

export async function loadUpdate(context: CliContext, source: UpdateSource): Promise<Update> {
  const { name, path, root } = source;
  const kept = hasSettings(source.flags) ? undefined : await findSettingsToKeep(context, source);
  const deployed =
    kept ??
    (await readDeployed(context, name).catch(async (error: unknown) => {
      // Errors in the sources are reported also without a coordinator.
      await loadForDeployment(context, source);
      throw error;
    }));
  const flags = { ...(await withKeptVariables(context, source.flags, deployed)), ...(kept && flagsOf(kept, root)) };
  const secretFiles = deployed === undefined ? [] : findEnvFiles(deployed.service, source);
  const loaded = await loadForDeployment(context, { name, path, flags, secretFiles });
  if (kept !== undefined) checkKeepsFiles(name, kept.service, loaded.stack);
  const wranglerVariables = readProject(path, context.cwd).wrangler?.defaults.variables;
  const dropped = deployed && droppedLabels(deployed, loaded.stack);
  const services = loaded.stack.services.map((spec) => {
    if (spec.job !== undefined) return kept?.job === undefined ? spec : withNewCode(kept.job, spec);
    const service =
      kept === undefined ? { ...spec, labels: { ...spec.labels, ...dropped } } : withNewCode(kept.service, spec);
    return withNotes(service, deployed?.service, { flags, cwd: context.cwd, root, secretFiles, wranglerVariables });
  });
  if (kept !== undefined) printInfo(context, `${name} keeps its settings`);
  return {
    loaded: { ...loaded, stack: { ...loaded.stack, services } },
    keepsSettings: kept !== undefined,
    ...(kept === undefined && deployed ? describeLosses(context, source, deployed, loaded.stack) : { losses: [] }),
  };
}

function describeLosses(
  { cwd, cluster }: CliContext,
  { path, root, flags }: UpdateSource,
  deployed: DeployedFunction,
  stack: StackSpec,
): Pick<Update, "losses" | "hint"> {
  const next = stack.services[0] ?? deployed.service;
  const update = { deployed, next, given: flags, path, root, cwd, cluster: cluster.current };
  return {
    losses: findLosses(deployed, stack, flags),
    hint: `flags replace all settings. To keep the other flags, run: \`${sanitize(completeCommand(update))}\``,
  };
}

export function lossDangers(name: string, { losses, hint }: Update): readonly Danger[] {
  if (losses.length === 0 || hint === undefined) return [];
  const message = `${name} would lose ${sanitize(losses.join(", "))}`;
  return [{ kind: "settings_dropped", subject: name, message, hint }];
}

function hasSettings(flags: FunctionFlags): boolean {
  return Object.keys(FUNCTION_FLAGS).some(
    (name) => !OTHER_FLAGS.includes(name) && Reflect.get(flags, name) !== undefined,
  );
}

async function findSettingsToKeep(context: CliContext, source: UpdateSource): Promise<DeployedFunction | undefined> {
  const client = await context.client();
  const deployed = await readDeployed(context, source.name);
  if (deployed === undefined) return undefined;
  const obstacle = findObstacle(deployed, await findRecordedProject(client, functionStackName(source.name)), source);
  if (obstacle === undefined) return deployed;
  printInfo(context, `the settings of ${source.name} cannot be kept: ${obstacle}`);
  return undefined;
}

function findObstacle(
  deployed: DeployedFunction,
  recorded: StackProject | undefined,
  { name, flags, root, project }: UpdateSource,
): string | undefined {
  const { service } = deployed;
  if (flags.name === undefined && (recorded === undefined || relationOf(recorded, project) !== "same"))
    return `it may belong to another project. If it is this one, add --name ${name} once`;
  if (readNotes(service) === undefined && RUNTIME_VARIABLES.worker in service.template.container.env)
    return "an earlier davit did not record which of them are from the Wrangler file";
  // Whoever may edit the service must not choose which of this machine's folders is published.
  const { assets = root } = flagsOf(deployed, root);
  const isInProject = folderContains(root, assets) && !assets.slice(root.length).includes("/.");
  return isInProject && (flags.build === true || existsSync(assets))
    ? undefined
    : "its --assets are not a visible folder of this project";
}

/** Earlier releases did not record --env-file. Its files are then those near the top that set a deployed variable. */
function findEnvFiles(deployed: ServiceSpec, { path, root }: UpdateSource): readonly string[] {
  const notes = readNotes(deployed);
  if (notes !== undefined || !isFolder(path)) return (notes?.envFiles ?? []).map((file) => resolve(root, file));
  const { env } = deployed.template.container;
  return listSmallFiles(root, 2).filter((file) => {
    const { values, problems } = parseEnvFile(readFileSync(file, "utf8"), {}, {});
    return problems.length === 0 && Object.entries(values).some(([name, value]) => env[name] === value);
  });
}

/** Leaves out what cannot be read, because that cannot be sent either. */
function listSmallFiles(path: string, depth: number): readonly string[] {
  try {
    accessSync(path, constants.R_OK);
    const stats = statSync(path);
    if (stats.isFile()) return stats.size <= MAX_ENV_FILE_BYTES ? [path] : [];
    const names = depth === 0 ? [] : readdirSync(path).filter((name) => !isPrivateName(name));
    return names.sort().flatMap((name) => listSmallFiles(resolve(path, name), depth - 1));
  } catch {
    return [];
  }
}

/** Earlier releases did not record --files, so other files than before may mean that the flag was used. */
function checkKeepsFiles(name: string, deployed: ServiceSpec, { services: [next] }: StackSpec): void {
  const [before, after] = [deployed, next].map(
    (spec) =>
      spec?.template.container.mounts
        .filter((mount) => mount.kind === "folder")
        .find(({ target }) => target === FILES_FOLDER)?.name,
  );
  const isSentWhole = next?.template.container.env[FILE_VARIABLES.start] !== undefined;
  if (readNotes(deployed) !== undefined || isSentWhole || before === after) return;
  throw new DavitError(
    "conflict",
    `cannot deploy ${name} without flags: it has other files, and an earlier davit did not record its --files`,
    {
      hint: "deploy it once with all its flags",
    },
  );
}

async function readDeployed(context: CliContext, name: string): Promise<DeployedFunction | undefined> {
  const client = await context.client();
  const stack = functionStackName(name);
  const functions = (await client("GET /v1/services", { stack })).filter(isServerlessFunction);
  const [service, job] = await Promise.all(
    ["", SCHEDULED_SUFFIX].map(async (suffix) => {
      const view = functions.find((each) => each.name === `${stack}_${name}${suffix}`);
      return view && (await client("GET /v1/services/{ref}", { ref: view.id })).spec;
    }),
  );
  if (service === undefined) return undefined;
  const volumes = functionHas(service.template.container, "data") ? await client("GET /v1/volumes") : [];
  return { service, job, backup: volumes.find((volume) => volume.name === `${stack}_data`)?.backup };
}

/**
 * Adds the variables of --keep-env to `env`. Earlier versions count too, so that the flag also brings back a variable
 * that an update has dropped. Throws `not_found` if no stored version has one of them.
 */
async function withKeptVariables(
  context: CliContext,
  flags: FunctionFlags,
  deployed: DeployedFunction | undefined,
): Promise<FunctionFlags> {
  if (flags.keepEnv === undefined) return flags;
  const client = await context.client();
  const view = deployed && (await client("GET /v1/services/{ref}", { ref: deployed.service.name }));
  const versions = (view?.versions ?? []).toSorted((a, b) => b.version - a.version);
  const previous = versions.find(({ version }) => version === view?.previousVersion);
  const environments = [view, previous, ...versions].map((each) => each?.spec.template.container.env ?? {});
  const kept = flags.keepEnv.map((name) => {
    const value = environments.find((env) => Object.hasOwn(env, name))?.[name];
    if (value !== undefined) return `${name}=${value}`;
    throw new DavitError("not_found", `cannot keep the variable ${name}: no stored version of the function has it`, {
      hint: `set it with --env ${name}=VALUE instead`,
    });
  });
  return { ...flags, env: [...kept, ...(flags.env ?? [])] };
}
