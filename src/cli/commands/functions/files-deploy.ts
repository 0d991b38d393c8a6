// Loads a function for `davit function deploy`, and compares its files and data with those of the deployed version.

import { DavitError } from "#core/base/errors.ts";
import { FILE_VARIABLES, FILES_FOLDER, functionHas, WHOLE_FOLDER } from "#core/model/functions/function-files.ts";
import { functionStackName } from "#core/model/functions/function.ts";
import type { ContainerSpec, StackSpec } from "#core/model/services/service-spec.ts";
import type { BundleResult } from "#function-build/bundle.ts";
import { isFolder } from "#function-build/project.ts";
import { type CliContext, printInfo } from "../../base/context.ts";
import { type FunctionSource, loadFunction } from "./load.ts";

/** Loads a function in the form of its deployed version. Errors in the sources are reported also without a coordinator. */
export async function loadForDeployment(context: CliContext, source: FunctionSource): ReturnType<typeof loadFunction> {
  if (source.flags.build === true) await (await import("./build-script.ts")).runBuildScript(context, source.path);
  const result = await (isFolder(source.path) ? loadFolder : loadFile)(context, source);
  const files = filesOf(result.stack);
  if (files !== undefined) printInfo(context, `files that come along: ${files}`);
  return result;
}

/** Without --start, a folder starts as its deployed version does. */
async function loadFolder(context: CliContext, source: FunctionSource): ReturnType<typeof loadFunction> {
  const { name, flags } = source;
  const deployed = await findDeployedContainer(context, name).catch(async (error: unknown) => {
    await loadFunction(context, source);
    throw error;
  });
  const start = flags.start ?? deployed?.env[FILE_VARIABLES.start];
  if (start !== undefined) return await loadFunction(context, { ...source, flags: { ...flags, start } });
  const bundles = new Map<string, BundleResult>();
  const first =
    deployed === undefined ? await loadFunction(context, source, bundles).catch(returnFilesProblem) : undefined;
  if (first !== undefined && !(first instanceof DavitError)) return first;
  if (first !== undefined && !bundles.values().some(({ project }) => project?.asIs !== undefined)) throw first;
  // A folder that cannot be sent whole, for example because of its size, may still fit into a bundle.
  return await loadFunction(context, { ...source, flags: { ...flags, staysBundled: true } });
}

function returnFilesProblem(error: unknown): DavitError {
  if (error instanceof DavitError && error.kind === "files_not_sent") return error;
  throw error;
}

/** If the deployed version has no uploaded project files, the new one gets none either, unless a flag asks for them. */
async function loadFile(context: CliContext, source: FunctionSource): ReturnType<typeof loadFunction> {
  const { name, flags } = source;
  const first = await loadFunction(context, source).catch(returnFilesProblem);
  const deployed = await findDeployedContainer(context, name);
  const asksForFiles = (flags.files ?? flags.assets ?? flags.data) !== undefined;
  const staysWithoutFiles = deployed !== undefined && !functionHas(deployed, "files") && !asksForFiles;
  const hasFiles = first instanceof DavitError || filesOf(first.stack) !== undefined;
  const result =
    staysWithoutFiles && hasFiles ? await loadFunction(context, { ...source, flags: { ...flags, files: [] } }) : first;
  if (result instanceof DavitError) throw result;
  return result;
}

/** Throws `conflict` if the deployed version has a data volume and --data is missing. */
export async function checkKeepsData(
  context: CliContext,
  { name, flags }: FunctionSource,
  hint = "add --data",
): Promise<void> {
  const deployed = await findDeployedContainer(context, name);
  if (deployed !== undefined && functionHas(deployed, "data") && flags.data !== true)
    throw new DavitError("conflict", `cannot deploy ${name}: without --data it would no longer see its data`, {
      details: [{ message: `to do without the data, first run \`davit function rm ${name}\`; the volume stays` }],
      hint,
    });
}

async function findDeployedContainer(context: CliContext, name: string): Promise<ContainerSpec | undefined> {
  const client = await context.client();
  const stack = functionStackName(name);
  const service = (await client("GET /v1/services", { stack })).find((each) => each.name === `${stack}_${name}`);
  return service && (await client("GET /v1/services/{ref}", { ref: service.id })).spec.template.container;
}

function filesOf({ services }: StackSpec): string | undefined {
  const mount = services[0]?.template.container.mounts.find(({ target }) => target === FILES_FOLDER);
  if (mount?.kind !== "folder") return undefined;
  return mount.name === WHOLE_FOLDER ? "the folder, except private files and any that a warning names" : mount.name;
}
